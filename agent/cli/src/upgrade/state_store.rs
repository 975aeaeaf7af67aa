//! Where the state of a roll is: in the cluster, so that any terminal can go on with it. Servers of version
//! 0.1.0 can't be asked for it; until there is a newer one, it is in the operator's own files.

use std::path::{Path, PathBuf};

use semver::Version;
use serde::Serialize;
use serde_json::json;

use crate::client::connect::{self, Connect};
use crate::failure::Failure;
use swarmer_core::model::ClusterStatus;
use swarmer_core::plan::upgrade::rolling::RollingUpgrade;
use swarmer_core::plan::upgrade::settings::Settings;
use swarmer_node::http::responses::StoredUpgrade;
use swarmer_runtime::disk;
use swarmer_runtime::http_client::{AgentClient, Request};

const PATH: &str = "/v1/swarmer/upgrade/roll";
const FILE: &str = "upgrade.json";
/// The fields that the services had before the roll.
const SETTINGS: &str = "/v1/swarmer/upgrade/settings";
const SETTINGS_FILE: &str = "upgrade-services.json";
/// The first version whose servers keep it.
const SINCE: Version = Version::new(0, 2, 0);

/// Whether servers of this version do.
pub(super) fn keeps_rolls(version: &str) -> bool {
    Version::parse(version).is_ok_and(|version| version >= SINCE)
}

pub(super) struct StateStore<'c> {
    connect: &'c Connect<'c>,
    file: PathBuf,
    settings: PathBuf,
    /// Of the cluster's record.
    index: u64,
    /// What the file had in it last.
    seen: Vec<u8>,
}

impl<'c> StateStore<'c> {
    pub(super) fn of(connect: &'c Connect<'c>) -> Result<Self, Failure> {
        let files = connect.files()?.ok_or_else(|| {
            Failure::usage(
                "`swarmer upgrade` requires a login from a machine outside the cluster, because it interrupts every node",
                "run `swarmer login ADDRESS` on your machine, and then `swarmer upgrade` there",
            )
        })?;
        Ok(Self {
            connect,
            file: files.folder().join(FILE),
            settings: files.folder().join(SETTINGS_FILE),
            index: 0,
            seen: Vec::new(),
        })
    }

    /// The newer one of both places: servers of 0.1.0 don't keep the cluster's up to date.
    pub(super) async fn load(
        &mut self,
        status: &ClusterStatus,
    ) -> Result<Option<RollingUpgrade>, Failure> {
        let mut found = None;
        for server in self.servers(status) {
            if let Ok(answer) = connect::read::<StoredUpgrade>(&server, PATH).await {
                (self.index, found) = (answer.index, answer.roll);
                break;
            }
        }
        self.seen = read(&self.file)?;
        let own: Option<RollingUpgrade> = serde_json::from_slice(&self.seen).ok();
        let heard = |roll: &Option<RollingUpgrade>| roll.as_ref().map(|roll| roll.driver.heard);
        Ok(if heard(&own) > heard(&found) {
            own
        } else {
            found
        })
    }

    /// Refused with 400 if another command has changed it meanwhile.
    pub(super) async fn save(
        &mut self,
        status: &ClusterStatus,
        roll: &RollingUpgrade,
    ) -> Result<(), Failure> {
        let servers = self.servers(status);
        if servers.is_empty() && read(&self.file)? != self.seen {
            return Err(Failure::Refused {
                from: self.file.display().to_string(),
                status: 400,
                text: "another command changed the upgrade's state at the same time".to_owned(),
            });
        }
        let mut result = Ok(());
        for server in servers {
            let body = json!({ "Index": self.index, "Roll": roll });
            let answer = connect::ask(&server, Request::json("PUT", PATH, &body)).await;
            match answer {
                Ok(answer) => {
                    self.index = connect::parse::<StoredUpgrade>(&answer)?.index;
                    result = Ok(());
                    break;
                }
                Err(failure @ Failure::Refused { status: 400, .. }) => return Err(failure),
                Err(failure) => result = Err(failure),
            }
        }
        self.seen = write(&self.file, roll)?;
        result
    }

    /// Keeps the services' fields in the cluster, and in the operator's files for when all servers are of 0.1.0.
    pub(super) async fn save_settings(
        &self,
        status: &ClusterStatus,
        settings: &Settings,
    ) -> Result<(), Failure> {
        write(&self.settings, settings)?;
        let body = serde_json::to_value(settings)
            .map_err(|error| Failure::file("write", SETTINGS, error.into()))?;
        let mut result = Ok(());
        for server in self.servers(status) {
            let answer = connect::ask(&server, Request::json("PUT", SETTINGS, &body)).await;
            result = answer.map(drop);
            if result.is_ok() {
                break;
            }
        }
        result
    }

    /// Those that were kept before the roll that was begun then.
    pub(super) async fn load_settings(
        &self,
        status: &ClusterStatus,
        begun: u64,
    ) -> Result<Option<Settings>, Failure> {
        let own: Option<Settings> = serde_json::from_slice(&read(&self.settings)?).ok();
        let is_meant = |settings: &Settings| settings.begun == begun;
        if let Some(own) = own.filter(is_meant) {
            return Ok(Some(own));
        }
        for server in self.servers(status) {
            let answer = connect::read::<Option<Settings>>(&server, SETTINGS).await;
            if let Ok(Some(settings)) = answer {
                return Ok(Some(settings).filter(is_meant));
            }
        }
        Ok(None)
    }

    fn servers(&self, status: &ClusterStatus) -> Vec<AgentClient> {
        let members = super::servers(status).filter(|server| keeps_rolls(&server.version));
        let addresses = members.filter_map(|member| member.address_of(|ports| ports.https));
        let clients = addresses.filter_map(|address| self.connect.client_at(address).ok());
        clients.collect()
    }
}

/// Empty: there is no such file.
fn read(file: &Path) -> Result<Vec<u8>, Failure> {
    match std::fs::read(file) {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(Vec::new()),
        read => read.map_err(|error| Failure::file("read", file.display(), error)),
    }
}

/// Returns what it has written.
fn write(file: &Path, what: &impl Serialize) -> Result<Vec<u8>, Failure> {
    let cannot = |error| Failure::file("write", file.display(), error);
    let text = serde_json::to_vec(what).map_err(|error| cannot(error.into()))?;
    disk::replace_user_file(file, &text, 0o600).map_err(cannot)?;
    Ok(text)
}
