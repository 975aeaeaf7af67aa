//! `/v1/swarmer/entry`: the API for the proxy's settings and certificates, used by `swarmer proxy`.

use std::time::Duration;

use serde::Deserialize;
use serde_json::{Value, json};

use crate::http::base::{Api, Outcome, Problem, Reply, Request};
use crate::proxy::{self, ProxyError};
use swarmer_core::model::{Member, Requester, Topic};
use swarmer_core::plan::proxy::{CHALLENGES, Certificate, Setting};

const NEWS: Duration = Duration::from_secs(5);

impl From<ProxyError> for Problem {
    fn from(error: ProxyError) -> Self {
        match error {
            ProxyError::Store(error) => Self::Store(error),
            ProxyError::Wrong(why) => Self::Bad(why),
            ProxyError::Pki(error) => Self::Bad(error.to_string()),
            other => Self::Failed(other.to_string()),
        }
    }
}

pub(crate) async fn show(api: Api, request: Request) -> Outcome {
    api.parts().authority()?;
    let state = api.store().state();
    let Some(setting) = proxy::setting(&state)? else {
        return Ok(Reply::json(request.pretty(), &json!({ "Setting": null })));
    };
    let found = proxy::sites(&state, &setting, api.node())?;
    let members: Vec<&Member> = state.members().map(AsRef::as_ref).collect();
    let certificates = proxy::certificates(&state)?;
    let certificates = certificates.iter();
    let certificates = certificates.map(|(name, (one, _))| about(name, one));
    let answer = json!({
        "Setting": setting,
        "Gone": setting.gone(&members),
        "Sites": found.sites.iter().map(|site| json!({
            "Service": site.name,
            "Places": site.places.iter().map(ToString::to_string).collect::<Vec<_>>(),
            "Redirects": site.redirects,
            "Closed": site.closed,
            "Stopped": site.stopped,
        })).collect::<Vec<_>>(),
        "Problems": found.problems.iter().map(|problem| json!({
            "Service": problem.service,
            "What": problem.what,
        })).collect::<Vec<_>>(),
        "Certificates": certificates.collect::<Vec<_>>(),
    });
    Ok(Reply::json(request.pretty(), &answer))
}

/// What a CA asks that checks whether a name leads here. Another program on this node passes it on.
pub(crate) async fn challenge(api: Api, request: Request) -> Outcome {
    let token = request.argument("Missing token")?;
    let key = format!("{CHALLENGES}{token}");
    let changes = api.store().watch(vec![Topic::Internal]);
    let answer = async {
        loop {
            if let Some((answer, _)) = api.store().state().internal(&key) {
                return String::from_utf8_lossy(answer).into_owned();
            }
            changes.changed().await;
        }
    };
    // The CA may be faster than the news of its question.
    match tokio::time::timeout(NEWS, answer).await {
        Ok(answer) => Ok(Reply::text(200, answer)),
        Err(_) => Err(Problem::Missing(
            "no ACME challenge with this token is pending".into(),
        )),
    }
}

/// All but its key. Times are in Unix seconds.
fn about(name: &str, certificate: &Certificate) -> Value {
    json!({
        "Name": name,
        "By": certificate.by,
        "Ends": certificate.is_there().then_some(certificate.ends),
        "Error": certificate.error,
        "Next": (certificate.failures > 0).then_some(certificate.next),
    })
}

/// A certificate and its key, both in PEM.
#[derive(Deserialize)]
struct Given {
    chain: String,
    key: String,
}

pub(crate) async fn certificates(api: Api, request: Request) -> Outcome {
    api.parts().authority()?;
    let all = proxy::certificates(&api.store().state())?;
    let all: Vec<Value> = all
        .iter()
        .map(|(name, (one, _))| about(name, one))
        .collect();
    Ok(Reply::json(request.pretty(), &all))
}

pub(crate) async fn put_certificate(api: Api, request: Request) -> Outcome {
    let authority = api.parts().authority()?;
    // Not the error's own text: it may quote the key.
    let wrong = |_| Problem::bad("expected JSON with `chain` and `key`, both in PEM");
    let given: Given = serde_json::from_slice(&request.body).map_err(wrong)?;
    let put = proxy::put_certificate(api.store(), authority, &given.chain, &given.key);
    Ok(Reply::json(request.pretty(), &put.await?))
}

pub(crate) async fn remove_certificate(api: Api, request: Request) -> Outcome {
    api.parts().authority()?;
    let name = request.argument("Missing certificate name")?;
    proxy::remove_certificate(api.store(), name).await?;
    Ok(Reply::empty())
}

pub(crate) async fn switch_on(api: Api, request: Request) -> Outcome {
    api.parts().authority()?;
    let wrong = |error| Problem::Bad(format!("invalid proxy settings: {error}"));
    let setting = Setting::parse(&request.body).map_err(wrong)?;
    let state = api.store().state();
    let members: Vec<&Member> = state.members().map(AsRef::as_ref).collect();
    let setting = setting.admit(&members).map_err(Problem::Bad)?;
    let by = Requester::Operator(request.caller.operator());
    proxy::set(api.store(), by, Some(&setting)).await?;
    Ok(Reply::json(request.pretty(), &setting))
}

pub(crate) async fn switch_off(api: Api, request: Request) -> Outcome {
    api.parts().authority()?;
    let by = Requester::Operator(request.caller.operator());
    proxy::set(api.store(), by, None).await?;
    Ok(Reply::empty())
}
