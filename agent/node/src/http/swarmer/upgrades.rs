//! `/v1/swarmer/upgrade/`: the state of rolling upgrades, this host's package and boot ID, and the end of an upgrade.

use serde_json::json;
use swarmer_api::responses::{NOT_RESTARTED, PackageStatus, StoredUpgrade, UpgradeFinished};
use swarmer_cluster::upgrade;
use swarmer_core::model::{MemberStatus, Requester};
use swarmer_http::base::{Outcome, Problem, Reply, Request, parse_uint};
use swarmer_plan::registry::Digest;
use swarmer_plan::upgrade::rolling::in_place::IN_PLACE;
use swarmer_plan::upgrade::rolling::{ROLLING_UPGRADE, RollingUpgrade};
use swarmer_plan::upgrade::settings::Settings;
use swarmer_plan::versions;

use crate::http::Api;
use crate::machine::boot_status;
use crate::machine::package::{PackageError, program_was_replaced};

/// Answers with the oldest version that can read what the cluster writes from now on.
pub(crate) async fn finish(api: Api, request: Request) -> Outcome {
    let by = Requester::Operator(request.caller.operator());
    let readers = upgrade::finish(api.store(), by).await?;
    let answer = UpgradeFinished {
        version: swarmer_cluster::VERSION.to_owned(),
        oldest_reader: readers.oldest.to_string(),
    };
    Ok(Reply::json(&answer))
}

pub(crate) async fn roll(api: Api) -> Outcome {
    let (roll, index) = upgrade::roll(api.store(), ROLLING_UPGRADE).await?;
    let answer = StoredUpgrade { index, roll };
    Ok(Reply::json(&answer))
}

pub(crate) async fn in_place(api: Api) -> Outcome {
    let (roll, index) = upgrade::roll(api.store(), IN_PLACE).await?;
    let answer = StoredUpgrade { index, roll };
    Ok(Reply::json(&answer))
}

pub(crate) async fn boot(_: Api) -> Outcome {
    let answer = boot_status::read().await;
    Ok(Reply::json(&answer))
}

pub(crate) async fn save_rolling_upgrade(api: Api, request: Request) -> Outcome {
    let kept: StoredUpgrade<RollingUpgrade> = request.json("invalid rolling upgrade state")?;
    let by = Requester::Operator(request.caller.operator());
    let index = upgrade::save_rolling_upgrade(api.store(), by, kept.index, &kept.roll).await?;
    Ok(Reply::json(&json!({ "Index": index })))
}

impl From<PackageError> for Problem {
    fn from(error: PackageError) -> Self {
        match error {
            PackageError::Disk(_) | PackageError::Registry(_) => Self::Failed(error.to_string()),
            _ => Self::Bad(error.to_string()),
        }
    }
}

pub(crate) async fn package(api: Api) -> Outcome {
    let last = match api.parts().package() {
        Ok(package) => package.last().map_err(PackageError::from)?,
        Err(_) => None,
    };
    let state = api.store().state();
    let members = state.members().map(|member| &**member);
    let others = members.filter(|member| member.id != api.node().id);
    let outdated = versions::check_members(others).err();
    let answer = PackageStatus {
        last,
        outdated_members: outdated.map(|older| older.to_string()),
        problem: health_problem(&api),
        version: swarmer_cluster::VERSION.to_owned(),
    };
    Ok(Reply::json(&answer))
}

pub(crate) async fn install_package(api: Api, request: Request) -> Outcome {
    let digest = request.query.some("digest").and_then(Digest::parse);
    let digest = digest.ok_or(Problem::bad("Missing or invalid package digest"))?;
    let seconds = parse_uint(request.query.some("seconds").unwrap_or("600"))?;
    api.parts().package()?.install(&digest, seconds).await?;
    Ok(Reply::empty())
}

/// Why this agent is not healthy, or an empty string. Problems of other nodes do not count.
fn health_problem(api: &Api) -> String {
    if program_was_replaced() {
        return NOT_RESTARTED.to_owned();
    }
    if let Some(problem) = api.store().contact().problem() {
        return problem.to_string();
    }
    let state = api.store().state();
    match state.member(api.node().id) {
        None => api.waits(),
        Some(member) if member.status != MemberStatus::Alive => {
            "the cluster does not list the node as alive".to_owned()
        }
        Some(member) if member.version != swarmer_cluster::VERSION => {
            "the cluster has not recorded the node's version yet".to_owned()
        }
        Some(_) => String::new(),
    }
}

pub(crate) async fn settings(api: Api) -> Outcome {
    let settings = upgrade::settings(api.store()).await?;
    Ok(Reply::json(&settings))
}

pub(crate) async fn keep_settings(api: Api, request: Request) -> Outcome {
    let settings: Settings = request.json("invalid snapshot of service settings")?;
    let by = Requester::Operator(request.caller.operator());
    upgrade::keep_settings(api.store(), by, settings).await?;
    Ok(Reply::empty())
}
