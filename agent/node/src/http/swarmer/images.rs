//! `/v1/swarmer/images` and what removes some of them, for `swarmer registry`.

use serde_json::{Value, json};
use swarmer_core::model::Requester;
use swarmer_http::base::{Outcome, Problem, Reply, Request, parse_uint};
use swarmer_plan::registry::{ImageName, ImageSummary, Retention, belongs_to_stack};

use crate::http::Api;
use crate::registry::{self, RemoveError, removal, set_policy};

impl From<RemoveError> for Problem {
    fn from(error: RemoveError) -> Self {
        match error {
            RemoveError::Store(error) => Self::Store(error),
            RemoveError::Engine(_) => Self::Failed(error.to_string()),
            RemoveError::Missing(_) => Self::Missing(error.to_string()),
            RemoveError::NoManager | RemoveError::InUse(_) => Self::Bad(error.to_string()),
        }
    }
}

/// The image that ends the path.
fn image(request: &Request) -> Result<ImageName, Problem> {
    let text = request.argument("Missing image name")?;
    let image = ImageName::parse_own(text);
    image.ok_or_else(|| Problem::Bad(format!("{text:?} is not a valid image name")))
}

/// Shows an image; without a name, lists all.
pub(crate) async fn show(api: Api, request: Request) -> Outcome {
    let images = api.parts().images();
    let is_visible = |repository: &str| {
        let stack = repository.split('/').next();
        api.sees_stack(
            &request,
            stack.filter(|stack| belongs_to_stack(repository, stack)),
        )
    };
    if request.tail().is_empty() {
        let mut all = images?.list().await;
        all.retain(|image| is_visible(&image.repository));
        return Ok(Reply::json(request.pretty(), &all));
    }
    let image = image(&request)?;
    let missing = || Problem::Missing("there is no such image".into());
    if !is_visible(&image.repository) {
        return Err(missing());
    }
    let (digest, manifest) = images?.show(&image).await.ok_or_else(missing)?;
    let manifest: Value = serde_json::from_str(&manifest).unwrap_or_default();
    let answer = json!({ "Digest": digest, "Manifest": manifest });
    Ok(Reply::json(request.pretty(), &answer))
}

pub(crate) async fn remove(api: Api, request: Request) -> Outcome {
    let image = image(&request)?;
    let force = request.query.has("force");
    let engine = api.parts().manager().ok();
    let gone = api.parts().images()?.remove(&image, engine, force).await?;
    let seen = if force {
        "the deletion was forced, even for images that a service uses"
    } else {
        ""
    };
    record_event(&api, &request, &gone, seen).await;
    Ok(Reply::json(request.pretty(), &gone))
}

pub(crate) async fn prune(api: Api, request: Request) -> Outcome {
    let number = |key| request.query.some(key).map(parse_uint).transpose();
    let keep: Option<u64> = number("keep")?;
    let rule = Retention {
        repository: request.query.some("repository").unwrap_or("*").to_owned(),
        keep: keep.map(|keep| usize::try_from(keep).unwrap_or(usize::MAX)),
        older_than: number("older_than")?,
    };
    let images = api.parts().images()?;
    if rule.keep.is_none() && rule.older_than.is_none() {
        let why = "specify how many images to keep, or the minimum age of the images to delete";
        return Err(Problem::Bad(why.into()));
    }
    let only_say = request.query.has("dry_run");
    let engine = api.parts().manager().ok();
    let gone = images.prune(&[rule], engine, only_say).await?;
    if !only_say {
        record_event(&api, &request, &gone, "").await;
    }
    Ok(Reply::json(request.pretty(), &gone))
}

async fn record_event(api: &Api, request: &Request, gone: &[ImageSummary], seen: &str) {
    if !gone.is_empty() {
        let by = Requester::Operator(request.caller.operator());
        api.store().add_event(by, removal(gone, seen)).await;
    }
}

pub(crate) async fn policy(api: Api, request: Request) -> Outcome {
    api.parts().images()?;
    Ok(Reply::json(
        request.pretty(),
        &registry::policy(api.store()),
    ))
}

pub(crate) async fn change_policy(api: Api, request: Request) -> Outcome {
    let rules = serde_json::from_slice(&request.body);
    let wrong = |error| Problem::Bad(format!("invalid list of retention rules: {error}"));
    let rules: Vec<Retention> = rules.map_err(wrong)?;
    api.parts().images()?;
    set_policy(api.store(), &rules).await?;
    Ok(Reply::json(request.pretty(), &rules))
}
