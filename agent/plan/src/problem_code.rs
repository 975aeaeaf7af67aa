//! The stable codes of risks, and of the other problems of a deploy's plan.

swarmer_core::codes! {
    /// The kind of a problem. A problem can be a risk if its code has an [`Acceptance`].
    ProblemCode {
        // The risks.
        AnonymousDataLost = "anonymous_data_lost",
        BackupAfterLoss = "backup_after_loss",
        BackupFailed = "backup_failed",
        CertificateUntrusted = "certificate_untrusted",
        CheckoutOutdated = "checkout_outdated",
        DataInSourceMount = "data_in_source_mount",
        DataMissing = "data_missing",
        DataNotPinned = "data_not_pinned",
        DataPerReplica = "data_per_replica",
        DataStranded = "data_stranded",
        EnvFileOfOtherStack = "env_file_of_other_stack",
        ExternalVolumeMissing = "external_volume_missing",
        HostDataLeftBehind = "host_data_left_behind",
        HostDropped = "host_dropped",
        HostTaken = "host_taken",
        ImageFilesHidden = "image_files_hidden",
        InputsChanged = "inputs_changed",
        LocalDataLeftBehind = "local_data_left_behind",
        NameAmbiguous = "name_ambiguous",
        PortOfSsh = "port_of_ssh",
        ServiceOutsideProject = "service_outside_project",
        StackConverted = "stack_converted",
        StartGuardMissing = "start_guard_missing",
        ValueReverted = "value_reverted",
        VariablesOverridden = "variables_overridden",
        VariablesVanished = "variables_vanished",
        VolumeAbandoned = "volume_abandoned",
        VolumeOfOtherStack = "volume_of_other_stack",
        VolumeReplaced = "volume_replaced",
        WriterAdded = "writer_added",

        // The other problems.
        ApiLabelInvalid = "api_label_invalid",
        AuthServiceRemoved = "auth_service_removed",
        CopyLabelInvalid = "copy_label_invalid",
        /// The code of the warning that a deploy undoes what `docker service update` has changed in an environment.
        DockerChangeUndone = "docker_change_undone",
        ImageLookupFailed = "image_lookup_failed",
        /// The registry has answered that a service's image does not exist.
        ImageMissing = "image_missing",
        /// An outside image has no copy in the cluster's registry. Only the answer for a stack without changes has this.
        ImageNotCopied = "image_not_copied",
        JobRunning = "job_running",
        JobSettings = "job_settings",
        KeysHidden = "keys_hidden",
        LoginNeeded = "login_needed",
        LoginNotAccepted = "login_not_accepted",
        LoginNotApplied = "login_not_applied",
        MemoryInsufficient = "memory_insufficient",
        NeedsConvert = "needs_convert",
        NetworkChanged = "network_changed",
        ObjectOfOtherStack = "object_of_other_stack",
        ObjectShared = "object_shared",
        PlacementUnmet = "placement_unmet",
        PortHeld = "port_held",
        PortNotFloating = "port_not_floating",
        PortOfAgent = "port_of_agent",
        PortOfProxy = "port_of_proxy",
        ProxyDisabled = "proxy_disabled",
        ProxyLabelIgnored = "proxy_label_ignored",
        ProxyLabelInvalid = "proxy_label_invalid",
        ReplicationContinues = "replication_continues",
        RollbackChangesNothing = "rollback_changes_nothing",
        RollbackNote = "rollback_note",
        RouteTagsKept = "route_tags_kept",
        ServiceOrphaned = "service_orphaned",
        ServiceRejected = "service_rejected",
        SettingDeferred = "setting_deferred",
        SiteCaEmpty = "site_ca_empty",
        SiteCaUnavailable = "site_ca_unavailable",
        StackInvalid = "stack_invalid",
        StackIsPreview = "stack_is_preview",
        /// The code of the warning that the stack does not exist, but one with a similar name does.
        StackNameSimilar = "stack_name_similar",
        /// A remark about the Compose file, which stays true until the file changes.
        StackNote = "stack_note",
        VariablesKept = "variables_kept",
        /// The code of the warning that a change was only stored.
        VariablesNotDeployed = "variables_not_deployed",
        /// The code of the warning that a deploy leaves a part of the change out.
        VariablesPartlyDeployed = "variables_partly_deployed",
        VolumeAmbiguous = "volume_ambiguous",
        VolumeAnonymous = "volume_anonymous",
        VolumeChanged = "volume_changed",
        VolumeFinding = "volume_finding",

        VolumeNotMounted = "volume_not_mounted",
        VolumeNotReplicated = "volume_not_replicated",

    }
}

/// How a script accepts a kind of risk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Acceptance {
    /// With `--accept` or `--yes`. No risk to data gets this, because scripts pass `--yes` for other reasons.
    Yes,
    /// With `--accept`, for one request.
    Once,
    /// With `--accept`. The risk describes the project, so the stack remembers the acceptance.
    Remembered,
}

impl ProblemCode {
    /// Returns `None` if the code is not that of a risk.
    pub fn acceptance(&self) -> Option<Acceptance> {
        match self {
            Self::InputsChanged | Self::ServiceOutsideProject | Self::StackConverted => {
                Some(Acceptance::Yes)
            }
            Self::AnonymousDataLost
            | Self::BackupAfterLoss
            | Self::BackupFailed
            | Self::CertificateUntrusted
            | Self::CheckoutOutdated
            | Self::DataMissing
            | Self::DataNotPinned
            | Self::DataStranded
            | Self::ExternalVolumeMissing
            | Self::HostDataLeftBehind
            | Self::HostDropped
            | Self::LocalDataLeftBehind
            | Self::ValueReverted
            | Self::VariablesOverridden
            | Self::VariablesVanished
            | Self::VolumeAbandoned
            | Self::VolumeOfOtherStack
            | Self::VolumeReplaced
            | Self::WriterAdded => Some(Acceptance::Once),
            Self::DataInSourceMount
            | Self::DataPerReplica
            | Self::EnvFileOfOtherStack
            | Self::HostTaken
            | Self::ImageFilesHidden
            | Self::NameAmbiguous
            | Self::PortOfSsh
            | Self::StartGuardMissing => Some(Acceptance::Remembered),
            _ => None,
        }
    }
}
