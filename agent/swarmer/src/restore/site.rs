//! Chooses and checks the site settings of a restore, on the host that reads the backup.

use swarmer_cli::failure::Failure;
use swarmer_core::config::SiteSettings;
use swarmer_node::restore::Download;
use swarmer_node::{floating_ip, site};
use swarmer_plan::restore::{SiteChoice, choose_site};
use swarmer_runtime::site::of_this_host;

#[derive(Default)]
pub(crate) struct RestoredSite {
    /// The settings for all hosts, as YAML. `None` if there are none, or if the command has `--site`.
    pub(crate) document: Option<String>,
    pub(crate) is_from_backup: bool,
    /// Sentences for the operator.
    pub(crate) lines: Vec<String>,
}

impl RestoredSite {
    /// `is_given` means that the command has `--site`.
    pub(crate) async fn choose(download: &Download, is_given: bool) -> Result<Self, Failure> {
        let own = of_this_host().map_err(Failure::Config)?;
        match choose_site(&own, download.site(), is_given, download.is_rehearsal()) {
            SiteChoice::Given => Ok(Self::default()),
            SiteChoice::OfHost => Ok(Self {
                document: Some(own.to_yaml()),
                is_from_backup: false,
                lines: vec![format!(
                    "The cluster gets {} that the first host already has.",
                    own.describe()
                )],
            }),
            SiteChoice::OfBackup(settings) => Self::of_backup(settings).await,
            SiteChoice::Refused(address) => Err(Failure::new(
                format!(
                    "this host's site settings have the floating IP address {address}, which a rehearsal could take from the original cluster"
                ),
                format!(
                    "Remove `floating_ip` from {}, or rehearse on a blank host.",
                    SiteSettings::PATH
                ),
            )),
        }
    }

    /// The new hosts may be in another network, where a proxy that does not answer would cut them off.
    async fn of_backup(mut settings: SiteSettings) -> Result<Self, Failure> {
        let problems = site::problems(&SiteSettings::default(), &settings).await;
        if !problems.is_empty() {
            return Err(Failure::new(
                format!(
                    "the site settings in the backup do not work on this host: {}",
                    problems.join("; ")
                ),
                "Nothing was restored. Add --site with a file that has other settings, or `{}` for none. `restic dump latest --tag swarmer-cluster /cluster/site.yaml` prints those in the backup.",
            ));
        }
        let mut lines = Vec::new();
        if let Some(address) = settings.floating_ip
            && let Some(why) = floating_ip::problem(address, true, true).await
        {
            settings.floating_ip = None;
            lines.push(format!("The cluster gets no floating IP address, because {why}. Add one afterwards with `swarmer upgrade --site`."));
        }
        let document = (!settings.is_empty()).then(|| settings.to_yaml());
        if document.is_some() {
            lines.push(format!(
                "The cluster gets {} from the backup.",
                settings.describe()
            ));
        }
        Ok(Self {
            is_from_backup: document.is_some(),
            document,
            lines,
        })
    }
}
