//! `/v1/kv/<key>` (<https://developer.hashicorp.com/consul/api-docs/kv>).

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde::Serialize;
use swarmer_core::model::{KvEntry, KvOp, Op, SessionId, Topic};
use swarmer_core::state::State;

use crate::base::{Api, Outcome, Problem, Reply, Request, done, parse_uint, read};

/// An entry as clients read it. A key without a lock has no `Session` at all.
#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct EntryView<'a> {
    lock_index: u64,
    key: &'a str,
    flags: u64,
    value: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    session: Option<SessionId>,
    create_index: u64,
    modify_index: u64,
}

impl<'a> From<&'a KvEntry> for EntryView<'a> {
    fn from(entry: &'a KvEntry) -> Self {
        Self {
            lock_index: entry.lock_index,
            key: &entry.key,
            flags: entry.flags,
            value: (!entry.value.is_empty()).then(|| STANDARD.encode(&entry.value)),
            session: entry.session,
            create_index: entry.create_index,
            modify_index: entry.modify_index,
        }
    }
}

pub(crate) fn check_key(key: &str) -> Result<(), Problem> {
    let length = key.len();
    let limit = KvEntry::KEY_LIMIT;
    if length > limit {
        return Err(Problem::Bad(format!(
            "Key name is too long: {length} bytes, at most {limit} are allowed"
        )));
    }
    Ok(())
}

pub(crate) async fn get(api: Api, request: Request) -> Outcome {
    check_key(request.tail())?;
    let key = request.tail();
    let query = &request.query;
    if query.has("keys") || query.has("recurse") {
        // The index of a prefix without keys is the whole store's, so any write ends the wait. Spring's
        // clients rely on that: they wait for one prefix after the other.
        let is_empty = api.store().state().kv().range(key).next().is_none();
        let watched = if is_empty { "" } else { key };
        let topics = vec![Topic::Prefix(watched.to_owned())];
        let index = |state: &State| state.kv().prefix_index(key);
        let render = |state: &State| {
            if query.has("keys") {
                keys(state, &request)
            } else {
                subtree(state, &request)
            }
        };
        return read(&api, &request, topics, index, render).await;
    }
    if key.is_empty() {
        return Err(Problem::bad("Missing key name"));
    }
    let topics = vec![Topic::Key(key.to_owned())];
    let index = |state: &State| state.kv().key_index(key);
    read(&api, &request, topics, index, |state| one(state, &request)).await
}

fn one(state: &State, request: &Request) -> Outcome {
    let kv = state.kv();
    let Some(entry) = kv.get(request.tail()) else {
        return Ok(Reply::empty().status(404));
    };
    if !request.query.has("raw") {
        return Ok(Reply::json(&[EntryView::from(&*entry)]));
    }
    Ok(Reply {
        body: entry.value.clone(),
        ..Reply::empty()
    }
    .with("content-type", "text/plain")
    .with("x-content-type-options", "nosniff")
    .with("content-security-policy", "sandbox"))
}

fn subtree(state: &State, request: &Request) -> Outcome {
    let kv = state.kv();
    let entries = kv.range(request.tail());
    let views: Vec<_> = entries.map(|entry| EntryView::from(&**entry)).collect();
    if views.is_empty() {
        return Ok(Reply::empty().status(404));
    }
    Ok(Reply::json(&views))
}

fn keys(state: &State, request: &Request) -> Outcome {
    let prefix = request.tail();
    let query = &request.query;
    // The misspelling is Consul's own, and clients have copied it.
    let separator = query.some("separator").or_else(|| query.some("seperator"));
    let keys = state.kv().names(prefix, separator);
    if keys.is_empty() && !prefix.is_empty() {
        return Ok(Reply::empty().status(404));
    }
    Ok(Reply::json(&keys))
}

pub(crate) async fn put(api: Api, request: Request) -> Outcome {
    check_key(request.tail())?;
    api.check_dc(&request)?;
    let query = &request.query;
    let key = request.argument("Missing key name")?.to_owned();
    refuse_conflicts(&request, &["cas", "acquire", "release"])?;
    let value = request.body.clone();
    let flags = query.some("flags").map_or(Ok(0), parse_uint)?;
    let op = if let Some(session) = query.get("acquire") {
        let session = match session {
            "" => return Err(Problem::failed("missing session")),
            text => text.parse().map_err(|_| no_session(text))?,
        };
        KvOp::Acquire {
            key,
            value,
            flags,
            session,
        }
    } else if let Some(text) = query.get("release") {
        // An invalid id can't hold the lock.
        let Ok(session) = text.parse() else {
            return Ok(Reply::json(&false));
        };
        KvOp::Release {
            key,
            value,
            flags,
            session,
        }
    } else {
        let cas = query.get("cas").map(parse_uint).transpose()?;
        KvOp::Put {
            key,
            value,
            flags,
            cas,
        }
    };
    write(&api, &request, op).await
}

pub(crate) async fn delete(api: Api, request: Request) -> Outcome {
    check_key(request.tail())?;
    api.check_dc(&request)?;
    let query = &request.query;
    refuse_conflicts(&request, &["recurse", "cas"])?;
    let op = if query.has("recurse") {
        KvOp::DeletePrefix {
            prefix: request.tail().to_owned(),
        }
    } else {
        KvOp::Delete {
            key: request.argument("Missing key name")?.to_owned(),
            cas: query.get("cas").map(parse_uint).transpose()?,
        }
    };
    write(&api, &request, op).await
}

async fn write(api: &Api, request: &Request, op: KvOp) -> Outcome {
    let yes = done(api.write(request, Op::Kv(op)).await?)?;
    Ok(Reply::json(&yes))
}

fn no_session(text: &str) -> Problem {
    Problem::Failed(format!("invalid session {text:?}"))
}

fn refuse_conflicts(request: &Request, flags: &[&str]) -> Result<(), Problem> {
    if flags.iter().filter(|flag| request.query.has(flag)).count() > 1 {
        let query = request.query.encode();
        return Err(Problem::Bad(format!("Conflicting flags: {query}\n")));
    }
    Ok(())
}
