//! `/v1/session/*` (<https://developer.hashicorp.com/consul/api-docs/session>).

use std::time::Duration;

use serde::Serialize;
use swarmer_cluster::store::{Answer, Question};
use swarmer_core::model::{Op, SERF_HEALTH, Session, SessionBehavior, SessionId, Topic, duration};
use swarmer_core::state::State;

use crate::base::{Api, Object, Outcome, Problem, Reply, Request, done, read};

const TTL_MIN: Duration = Duration::from_secs(10);
const TTL_MAX: Duration = Duration::from_secs(24 * 3600);
const LOCK_DELAY_DEFAULT: Duration = Duration::from_secs(15);
/// As in Consul, a lock delay below this many nanoseconds is interpreted as a number of seconds.
const LOCK_DELAY_NANOS: u128 = 1000;

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct SessionView<'a> {
    #[serde(rename = "ID")]
    id: SessionId,
    name: &'a str,
    node: &'a str,
    lock_delay: u64,
    behavior: SessionBehavior,
    #[serde(rename = "TTL")]
    ttl: &'a str,
    node_checks: &'a [String],
    service_checks: Option<Vec<ServiceCheckView<'a>>>,
    create_index: u64,
    modify_index: u64,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct ServiceCheckView<'a> {
    #[serde(rename = "ID")]
    id: &'a str,
    namespace: &'static str,
}

impl<'a> From<&'a Session> for SessionView<'a> {
    fn from(session: &'a Session) -> Self {
        let checks = session.service_checks.iter();
        let service_checks: Vec<_> = checks
            .map(|id| ServiceCheckView { id, namespace: "" })
            .collect();
        Self {
            id: session.id,
            name: &session.name,
            node: &session.node,
            lock_delay: u64::try_from(session.lock_delay.as_nanos()).unwrap_or(u64::MAX),
            behavior: session.behavior,
            ttl: &session.ttl_text,
            node_checks: &session.node_checks,
            service_checks: (!service_checks.is_empty()).then_some(service_checks),
            create_index: session.create_index,
            modify_index: session.modify_index,
        }
    }
}

pub(crate) async fn create(api: Api, request: Request) -> Outcome {
    api.check_dc(&request)?;
    let input = Object::parse_or_empty(&request.body)?;
    let ttl_text = input.text("TTL")?;
    let session = Session {
        id: SessionId(uuid::Uuid::new_v4()),
        name: input.text("Name")?,
        node: match input.text("Node")?.as_str() {
            "" => api.node().name.to_string(),
            node => node.to_owned(),
        },
        lock_delay: lock_delay(&input)?,
        behavior: behavior(&input)?,
        ttl: parse_ttl(&ttl_text)?,
        ttl_text,
        node_checks: node_checks(&input)?,
        service_checks: input
            .objects("ServiceChecks")?
            .iter()
            .map(|check| check.text("ID"))
            .collect::<Result<_, _>>()?,
        create_index: 0,
        modify_index: 0,
    };
    let id = session.id;
    let op = Op::SessionCreate(Box::new(session));
    done(api.write(&request, op).await?)?;
    let created = serde_json::json!({ "ID": id });
    Ok(Reply::json(&created))
}

fn lock_delay(input: &Object) -> Result<Duration, Problem> {
    let delay = input.duration("LockDelay")?.unwrap_or(LOCK_DELAY_DEFAULT);
    let nanos = delay.as_nanos();
    Ok(if nanos < LOCK_DELAY_NANOS {
        Duration::from_secs(u64::try_from(nanos).unwrap_or(0))
    } else {
        delay
    })
}

fn behavior(input: &Object) -> Result<SessionBehavior, Problem> {
    match input.text("Behavior")?.as_str() {
        "" | "release" => Ok(SessionBehavior::Release),
        "delete" => Ok(SessionBehavior::Delete),
        other => Err(Problem::Failed(format!(
            "Invalid Behavior setting '{other}'"
        ))),
    }
}

fn parse_ttl(text: &str) -> Result<Option<Duration>, Problem> {
    if text.is_empty() {
        return Ok(None);
    }
    let ttl = duration::parse(text)
        .map_err(|error| Problem::Failed(format!("Session TTL '{text}' invalid: {error}")))?;
    match ttl {
        Duration::ZERO => Ok(None),
        ttl if (TTL_MIN..=TTL_MAX).contains(&ttl) => Ok(Some(ttl)),
        ttl => Err(Problem::Failed(format!(
            "Invalid Session TTL '{}', must be between [10s=24h0m0s]",
            ttl.as_nanos()
        ))),
    }
}

/// `Checks` is the older name. If both are given, the one that differs from the default counts.
fn node_checks(input: &Object) -> Result<Vec<String>, Problem> {
    let default = vec![SERF_HEALTH.to_owned()];
    let newer = input.texts("NodeChecks")?;
    if input.has("NodeChecks") && (newer != default || !input.has("Checks")) {
        return Ok(newer);
    }
    if input.has("Checks") {
        return input.texts("Checks");
    }
    Ok(default)
}

pub(crate) async fn destroy(api: Api, request: Request) -> Outcome {
    api.check_dc(&request)?;
    // An invalid id matches no session, and destroying a session that does not exist is not an error.
    if let Ok(id) = request.argument("Missing session")?.parse() {
        done(api.write(&request, Op::SessionDestroy(id)).await?)?;
    }
    Ok(Reply::json(&true))
}

pub(crate) async fn renew(api: Api, request: Request) -> Outcome {
    api.check_dc(&request)?;
    let text = request.argument("Missing session")?;
    let missing = || Problem::Missing(format!("Session id '{text}' not found"));
    let id = text.parse().map_err(|_| missing())?;
    let question = Question::RenewSession(id);
    let Answer::Session(Some(session)) = api.store().leader()?.ask(question).await? else {
        return Err(missing());
    };
    let views = [SessionView::from(&session)];
    Ok(Reply::json(&views))
}

pub(crate) async fn info(api: Api, request: Request) -> Outcome {
    let id: Option<SessionId> = request.argument("Missing session")?.parse().ok();
    sessions(&api, &request, |session| Some(session.id) == id).await
}

pub(crate) async fn of_node(api: Api, request: Request) -> Outcome {
    let node = request.argument("Missing node name")?;
    sessions(&api, &request, |session| {
        session.node.eq_ignore_ascii_case(node)
    })
    .await
}

pub(crate) async fn list(api: Api, request: Request) -> Outcome {
    sessions(&api, &request, |_| true).await
}

async fn sessions(api: &Api, request: &Request, wanted: impl Fn(&Session) -> bool) -> Outcome {
    let index = |state: &State| state.sessions().index();
    let render = |state: &State| {
        let sessions = state.sessions();
        let found = sessions.iter().filter(|session| wanted(session));
        let views: Vec<_> = found.map(|session| SessionView::from(&**session)).collect();
        Ok(Reply::json(&views))
    };
    read(api, request, vec![Topic::Sessions], index, render).await
}

#[cfg(test)]
mod tests {
    use super::*;

    fn object(text: &str) -> Object {
        Object::parse(text.as_bytes()).unwrap()
    }

    #[test]
    fn the_error_for_a_ttl_out_of_range_has_it_in_nanoseconds() {
        assert_eq!(
            parse_ttl("15.000000s").unwrap(),
            Some(Duration::from_secs(15))
        );
        assert_eq!(parse_ttl("24h").unwrap(), Some(TTL_MAX));
        for none in ["", "0", "0s"] {
            assert_eq!(parse_ttl(none).unwrap(), None);
        }
        for (bad, start) in [
            (
                "9s",
                "Invalid Session TTL '9000000000', must be between [10s=24h0m0s]",
            ),
            ("86401s", "Invalid Session TTL '86401000000000', must be"),
            ("x", "Session TTL 'x' invalid: "),
        ] {
            let error = parse_ttl(bad).unwrap_err();
            assert!(error.to_string().starts_with(start), "{error}");
            assert_eq!(error.reply().status, 500);
        }
    }

    #[test]
    fn lock_delays_of_a_few_nanoseconds_mean_seconds() {
        let delay = |text: &str| lock_delay(&object(text)).unwrap();
        assert_eq!(delay("{}"), LOCK_DELAY_DEFAULT);
        assert_eq!(delay(r#"{"LockDelay":5}"#), Duration::from_secs(5));
        assert_eq!(delay(r#"{"LockDelay":"0s"}"#), Duration::ZERO);
        assert_eq!(delay(r#"{"lockdelay":"0.001s"}"#), Duration::from_millis(1));
        assert_eq!(delay(r#"{"LockDelay":"5000ms"}"#), Duration::from_secs(5));
    }

    #[test]
    fn the_older_name_of_the_checks_is_still_accepted() {
        let checks = |text: &str| node_checks(&object(text)).unwrap();
        assert_eq!(checks("{}"), [SERF_HEALTH]);
        assert!(checks(r#"{"Checks":[]}"#).is_empty());
        assert_eq!(
            checks(r#"{"NodeChecks":["serfHealth"],"Checks":["a"]}"#),
            ["a"]
        );
        assert_eq!(checks(r#"{"NodeChecks":["b"],"Checks":["a"]}"#), ["b"]);
    }
}
