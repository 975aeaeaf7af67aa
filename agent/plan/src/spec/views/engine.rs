//! The views of one Docker Engine and of its containers, volumes and images.

use serde_json::Value;

use super::field::{Field, List, fields, labeled, views};

views! {
    /// What an engine reports about itself.
    InfoView {
        version: &'j str = ServerVersion;
        data_root: &'j str = DockerRootDir;
        node_id: &'j str = Swarm.NodeID;
        logging_driver: &'j str = LoggingDriver;
        default_runtime: &'j str = DefaultRuntime;
        runtimes: &'j Value = Runtimes;
        https_proxy: &'j str = HttpsProxy;
        no_proxy: &'j str = NoProxy;
        mirrors: List<'j, &'j str> = RegistryConfig.Mirrors;
    }

    /// A container in Docker's list.
    ListedContainerView {
        id: &'j str = Id;
        names: List<'j, &'j str> = Names;
        created_seconds: u64 = Created;
        image: &'j str = Image;
        image_id: &'j str = ImageID;
        state: &'j str = State;
        labels: &'j Value = Labels;
        mounts: List<'j, MountPointView<'j>> = Mounts;
    }

    /// A container as Docker inspects it.
    ContainerView {
        name: &'j str = Name;
        labels: &'j Value = Config.Labels;
        stop_timeout: Option<u64> = Config.StopTimeout;
        is_running: bool = State.Running;
        pid: Option<u64> = State.Pid;
        exit_code: Option<i64> = State.ExitCode;
        is_oom_killed: bool = State.OOMKilled;
        failing_streak: Option<u64> = State.Health.FailingStreak;
        mounts: List<'j, MountPointView<'j>> = Mounts;
        networks: &'j Value = NetworkSettings.Networks;
    }

    /// A mount of a container.
    MountPointView {
        kind: &'j str = Type;
        name: Option<&'j str> = Name;
        source: &'j str = Source;
        destination: &'j str = Destination;
        is_writable: bool = RW;
    }

    /// A volume as Docker describes it.
    VolumeView {
        name: &'j str = Name;
        driver: &'j str = Driver;
        options: &'j Value = Options;
        labels: &'j Value = Labels;
        mountpoint: &'j str = Mountpoint;
    }
}

labeled!(Self: ListedContainerView<'j>, ContainerView<'j>, VolumeView<'j>);

impl<'j> VolumeView<'j> {
    /// The host directory that the volume binds instead of having its own, unless it is read-only.
    pub fn writable_bind(self) -> Option<&'j str> {
        let flags = self.options()["o"].as_str()?;
        let has = |wanted| flags.split(',').any(|flag| flag == wanted);
        self.options()["device"]
            .as_str()
            .filter(|_| (has("bind") || has("rbind")) && !has("ro"))
    }

    /// Whether the volume is a plain directory, without another driver or options such as those of NFS.
    pub fn is_plain(self) -> bool {
        let options = self.options().as_object();
        self.driver() == "local" && options.is_none_or(|all| all.is_empty())
    }
}
