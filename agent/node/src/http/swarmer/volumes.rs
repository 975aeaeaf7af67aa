//! `/v1/swarmer/volumes`, for `swarmer volume`. Requests are recorded and answered at once. The volume's fields
//! `doing` and `failures` report their progress.

use serde_json::json;

use crate::http::base::{Api, Outcome, Problem, Reply, Request};
use crate::http::responses::VolumeDetails;
use crate::volumes::record;
use crate::volumes::{VolumeError, backup_state, pinning};
use swarmer_core::model::{NodeId, Subject};
use swarmer_core::plan::volumes::{Kind, Summary, Volume, VolumeRequest};
use swarmer_runtime::task::{Chain, clock};

impl From<VolumeError> for Problem {
    fn from(error: VolumeError) -> Self {
        match error {
            VolumeError::Store(error) => Self::Store(error),
            VolumeError::Unknown(_) => Self::Missing(error.to_string()),
            VolumeError::Refused(why) => Self::Bad(why),
            other => Self::Failed(Chain(&other).to_string()),
        }
    }
}

/// The volume that ends the path.
pub(super) async fn named<'r>(
    api: &Api,
    request: &'r Request,
) -> Result<(&'r str, Volume), Problem> {
    api.parts().authority()?;
    let name = request.argument("Missing volume name")?;
    let mut all = record::read(api.store()).await?;
    Ok((name, record::find(&mut all, name)?.clone()))
}

/// Like [`named`], but also finds an unpinned volume whose key and backups are kept.
async fn named_or_unpinned<'r>(
    api: &Api,
    request: &'r Request,
) -> Result<(&'r str, Volume), Problem> {
    let missing = match named(api, request).await {
        Err(missing @ Problem::Missing(_)) => missing,
        found => return found,
    };
    let name = request.argument("Missing volume name")?;
    let kept = pinning::read(api.store()).await?.unpinned.remove(name);
    Ok((name, kept.ok_or(missing)?))
}

pub(super) fn target(api: &Api, request: &Request) -> Result<Option<NodeId>, Problem> {
    let found = |name| super::members::member_named(api, name);
    request.query.some("to").map(found).transpose()
}

/// Without a name, lists all.
pub(crate) async fn show(api: Api, request: Request) -> Outcome {
    if request.tail().is_empty() {
        api.parts().authority()?;
        let all = record::read(api.store()).await?;
        let mut health = backup_state::read(api.store())?.report(&all);
        let mut summaries = all.summaries();
        for summary in &mut summaries {
            summary.backup_health = health.remove(&summary.name).unwrap_or_default();
        }
        return Ok(Reply::json(request.pretty(), &summaries));
    }
    let (name, volume) = named_or_unpinned(&api, &request).await?;
    let mut state = backup_state::read(api.store())?.of(name, &volume);
    state
        .sizes
        .retain(|size| volume.copies.iter().any(|backup| backup.time == size.time));
    let answer = VolumeDetails {
        summary: Summary {
            backup_health: state.health,
            ..Summary::of(name, &volume)
        },
        sizes: state.sizes,
        backups: volume.copies,
        repository: volume.repository.shown,
        before: volume.schedule.before,
    };
    Ok(Reply::json(request.pretty(), &answer))
}

pub(crate) async fn key(api: Api, request: Request) -> Outcome {
    let (_, volume) = named_or_unpinned(&api, &request).await?;
    let key = record::password(&api.parts().authority()?.data_key(), &volume)?;
    Ok(Reply::json(request.pretty(), &json!({ "key": key })))
}

pub(crate) async fn move_to(api: Api, request: Request) -> Outcome {
    let (name, _) = named(&api, &request).await?;
    let preferred = request.query.get("prefer").unwrap_or_default().split(',');
    let away = VolumeRequest::Evacuate(preferred.filter_map(|id| id.parse().ok()).collect());
    let wanted = target(&api, &request)?.map_or(away, VolumeRequest::Move);
    let query = &request.query;
    let is_forced = query.has("force");
    let is_checked = (query.some("to").is_some() || query.has("check")) && !is_forced;
    pinning::change(api.store(), |pins| {
        pins.checked_moves.retain(|other| other != name);
        pins.checked_moves.extend(is_checked.then(|| name.into()));
        pins.forced_moves.retain(|other| other != name);
        pins.forced_moves.extend(is_forced.then(|| name.into()));
    })
    .await?;
    ask(&api, name, &wanted).await
}

pub(super) async fn ask(api: &Api, name: &str, wish: &VolumeRequest) -> Outcome {
    if wish.kind() != Kind::Move {
        pinning::end_forced_moves(api.store(), [name.to_owned()].into()).await?;
    }
    record::change(api.store(), |all| {
        all.ask(name, wish, clock::unix_millis());
        Ok(())
    })
    .await?;
    Ok(Reply::empty())
}

pub(crate) async fn forget(api: Api, request: Request) -> Outcome {
    let (name, volume) = named_or_unpinned(&api, &request).await?;
    if volume.blocked.is_none() && (volume.stopped || !volume.services.is_empty()) {
        let why = format!(
            "volume {name} is in use: first remove its services, or run `swarmer volume unpin {name}`"
        );
        return Err(Problem::Bad(why));
    }
    record::change(api.store(), |all| {
        all.volumes.remove(name);
        Ok(())
    })
    .await?;
    pinning::change(api.store(), |pins| drop(pins.unpinned.remove(name))).await?;
    backup_state::remove(api.store(), name).await?;
    tell(&api, &request, format!("volume {name} was forgotten")).await;
    if let Ok(images) = api.parts().images() {
        images.delete_repository_of(name).await?;
    }
    Ok(Reply::empty())
}

pub(super) async fn tell(api: &Api, request: &Request, what: String) {
    super::swarm_services::tell(api, request, Subject::Cluster, what, String::new()).await;
}
