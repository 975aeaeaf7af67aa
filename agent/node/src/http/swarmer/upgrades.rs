//! `/v1/swarmer/upgrade/`: how far a roll through the machines is, this host's package, and the end of an upgrade.

use serde_json::json;

use crate::http::base::{Api, Outcome, Problem, Reply, Request, parse_uint};
use crate::http::responses::{PackageStatus, StoredUpgrade, UpgradeFinished};
use crate::machine::package::PackageError;
use crate::upgrade::{self, UpgradeError};
use swarmer_core::model::{MemberStatus, Requester};
use swarmer_core::plan::registry::Digest;
use swarmer_core::plan::upgrade::rolling::RollingUpgrade;
use swarmer_core::plan::upgrade::settings::Settings;

impl From<UpgradeError> for Problem {
    fn from(error: UpgradeError) -> Self {
        match error {
            UpgradeError::Store(error) => Self::Store(error),
            UpgradeError::Older(_) | UpgradeError::Changed => Self::Bad(error.to_string()),
            UpgradeError::Record(_) => Self::Failed(error.to_string()),
        }
    }
}

/// Answers with the oldest version that can read what the cluster writes from now on.
pub(crate) async fn finish(api: Api, request: Request) -> Outcome {
    let by = Requester::Operator(request.caller.operator());
    let readers = upgrade::finish(api.store(), by).await?;
    let answer = UpgradeFinished {
        version: crate::VERSION.to_owned(),
        oldest_reader: readers.oldest.to_string(),
    };
    Ok(Reply::json(request.pretty(), &answer))
}

pub(crate) async fn roll(api: Api, request: Request) -> Outcome {
    let (roll, index) = upgrade::roll(api.store()).await?;
    let answer = StoredUpgrade { index, roll };
    Ok(Reply::json(request.pretty(), &answer))
}

pub(crate) async fn keep_roll(api: Api, request: Request) -> Outcome {
    let kept: StoredUpgrade<RollingUpgrade> = serde_json::from_slice(&request.body)
        .map_err(|error| Problem::Bad(format!("invalid rolling upgrade state: {error}")))?;
    let by = Requester::Operator(request.caller.operator());
    let index = upgrade::keep_roll(api.store(), by, kept.index, &kept.roll).await?;
    Ok(Reply::json(request.pretty(), &json!({ "Index": index })))
}

impl From<PackageError> for Problem {
    fn from(error: PackageError) -> Self {
        match error {
            PackageError::Disk(_) | PackageError::Registry(_) => Self::Failed(error.to_string()),
            _ => Self::Bad(error.to_string()),
        }
    }
}

pub(crate) async fn package(api: Api, request: Request) -> Outcome {
    let last = match api.parts().package.get() {
        Some(package) => package.last().map_err(PackageError::from)?,
        None => None,
    };
    let answer = PackageStatus {
        last,
        problem: not_whole(&api),
    };
    Ok(Reply::json(request.pretty(), &answer))
}

pub(crate) async fn install_package(api: Api, request: Request) -> Outcome {
    let digest = request.query.some("digest").and_then(Digest::parse);
    let digest = digest.ok_or(Problem::bad("Missing or invalid package digest"))?;
    let seconds = parse_uint(request.query.some("seconds").unwrap_or("600"))?;
    api.parts().package()?.install(&digest, seconds).await?;
    Ok(Reply::empty())
}

/// Why this agent does not do its part in the cluster; empty: it does. What others lack is not its fault.
fn not_whole(api: &Api) -> String {
    if let Some(problem) = api.store().contact().problem() {
        return problem.to_string();
    }
    let state = api.store().state();
    match state.member(api.node().id) {
        None => api.waits(),
        Some(member) if member.status != MemberStatus::Alive => {
            "the cluster does not list the node as alive".to_owned()
        }
        Some(member) if member.version != crate::VERSION => {
            "the cluster has not recorded the node's version yet".to_owned()
        }
        Some(_) => String::new(),
    }
}

pub(crate) async fn settings(api: Api, request: Request) -> Outcome {
    let settings = upgrade::settings(api.store()).await?;
    Ok(Reply::json(request.pretty(), &settings))
}

pub(crate) async fn keep_settings(api: Api, request: Request) -> Outcome {
    let settings: Settings = serde_json::from_slice(&request.body)
        .map_err(|error| Problem::Bad(format!("invalid snapshot of service settings: {error}")))?;
    let by = Requester::Operator(request.caller.operator());
    upgrade::keep_settings(api.store(), by, settings).await?;
    Ok(Reply::empty())
}
