//! Reads: their consistency, and blocking queries.

use std::pin::pin;
use std::time::Duration;

use swarmer_core::model::{Topic, duration};
use swarmer_core::state::State;
use swarmer_core::state::epoch::first_index;

use super::api::Api;
use super::reply::{Outcome, Problem, Reply};
use super::request::{Request, parse_uint};

/// How long a blocking query waits if the request has no `wait` parameter.
const WAIT_DEFAULT: Duration = Duration::from_secs(300);
/// The longest wait, without jitter.
const WAIT_MAX: Duration = Duration::from_secs(600);
/// A wait is extended at random by up to `1 / JITTER` of its length, so that clients do not all return at once.
const JITTER: u32 = 16;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    /// Linearizable. A blocking query is linearizable only when it begins.
    Default,
    /// Linearizable each time that a blocking query checks for changes.
    Consistent,
    /// From this node's copy of the state.
    Stale,
}

/// The parameters that all reads share.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReadOptions {
    pub(crate) mode: Mode,
    /// The index after which a blocking query returns. With 0, the read does not block.
    pub(crate) index: u64,
    pub(crate) wait: Duration,
}

impl ReadOptions {
    /// `age`: the time since this node last heard from the leader.
    pub(crate) fn parse(request: &Request, age: Duration) -> Result<Self, Problem> {
        let query = &request.query;
        let index = match query.some("index") {
            Some(text) => parse_uint(text).map_err(|_| Problem::bad("Invalid index"))?,
            None => 0,
        };
        let wait = match query.some("wait") {
            Some(text) => {
                let nanos =
                    duration::parse_nanos(text).map_err(|_| Problem::bad("Invalid wait time"))?;
                // Negative waits count as absent.
                Duration::from_nanos(u64::try_from(nanos).unwrap_or(0))
            }
            None => Duration::ZERO,
        };
        check_cache_control(request)?;
        Ok(Self {
            mode: parse_mode(request, age)?,
            index,
            wait: if wait.is_zero() {
                WAIT_DEFAULT
            } else {
                wait.min(WAIT_MAX)
            },
        })
    }
}

fn parse_mode(request: &Request, age: Duration) -> Result<Mode, Problem> {
    let query = &request.query;
    let consistent = query.has("consistent");
    let mut stale = query.has("stale");
    let conflict = |flag| {
        Problem::Bad(format!(
            "Cannot specify ?{flag} with ?consistent, conflicting semantics."
        ))
    };
    if stale && consistent {
        return Err(conflict("stale"));
    }
    if query.has("cached") && consistent {
        return Err(conflict("cached"));
    }
    if let Some(text) = query.some("max_stale") {
        let most = duration::parse(text)
            .map_err(|_| Problem::Bad(format!("Invalid max_stale value {text:?}")))?;
        if consistent && !most.is_zero() {
            return Err(conflict("stale"));
        }
        stale = !most.is_zero() && age <= most;
    }
    Ok(if consistent {
        Mode::Consistent
    } else if stale || query.has("cached") {
        Mode::Stale
    } else {
        Mode::Default
    })
}

fn check_cache_control(request: &Request) -> Result<(), Problem> {
    let Some(header) = request.header("cache-control") else {
        return Ok(());
    };
    for part in header.split(',') {
        if let Some((name, value)) = part.trim().split_once('=')
            && matches!(name, "max-age" | "stale-if-error")
            && value.parse::<u64>().is_err()
        {
            return Err(Problem::bad("Invalid Cache-Control header."));
        }
    }
    Ok(())
}

/// Answers a read. A blocking query waits until `index` is greater than the client's or the wait is
/// over; `topics` wake it. Dropping the future ends the wait.
pub async fn read(
    api: &Api,
    request: &Request,
    topics: Vec<Topic>,
    index: impl Fn(&State) -> u64,
    render: impl FnOnce(&State) -> Outcome,
) -> Outcome {
    api.check_dc(request)?;
    let options = ReadOptions::parse(request, api.store().contact().age)?;
    // After a recovery, no index from the lost history may look current.
    let index = move |state: &State| index(state).max(first_index(state.index()));
    let is_list = !matches!(topics[..], [Topic::Key(_)]);
    if options.index > 0 {
        wait_for_change(api, &options, topics, &index).await?;
    } else {
        linearize(api, options.mode).await?;
    }
    let _turn = if is_list {
        api.turns().take(request, &api.store().state()).await
    } else {
        None
    };
    let state = api.store().state();
    let reply = match render(&state) {
        Ok(reply) => reply,
        // Blocking queries need the index of a 404, too.
        Err(problem @ Problem::Missing(_)) => problem.reply(),
        Err(other) => return Err(other),
    };
    let reply = stamp(api, options.mode, index(&state), reply);
    if !request.query.has("cached") {
        return Ok(reply);
    }
    // The cache is this node's copy of the state.
    let age = api.store().contact().age.as_secs();
    Ok(reply.with("x-cache", "HIT").with("age", age.to_string()))
}

pub async fn linearize(api: &Api, mode: Mode) -> Result<(), Problem> {
    match mode {
        Mode::Stale => Ok(()),
        Mode::Default | Mode::Consistent => Ok(api.store().linearize().await?),
    }
}

/// Prepares a read of this server's state that does not block. It is linearizable unless the request has `?stale`.
pub async fn prepare_read(api: &Api, request: &Request) -> Result<Mode, Problem> {
    let mode = parse_mode(request, api.store().contact().age)?;
    linearize(api, mode).await?;
    Ok(mode)
}

async fn wait_for_change(
    api: &Api,
    options: &ReadOptions,
    topics: Vec<Topic>,
    index: &impl Fn(&State) -> u64,
) -> Result<(), Problem> {
    let mut over = pin!(tokio::time::sleep(
        options.wait + (options.wait / JITTER).mul_f64(fastrand::f64())
    ));
    let _waiting = api.metrics().waiting();
    let watch = api.store().watch(topics);
    linearize(api, options.mode).await?;
    let mut applied = 0;
    loop {
        let state = api.store().state();
        // A lower index means that a snapshot was restored, which is a change, too.
        if index(&state).max(1) > options.index || state.index() < applied {
            return Ok(());
        }
        applied = state.index();
        drop(state);
        tokio::select! {
            () = watch.changed() => {}
            () = &mut over => return Ok(()),
        }
        if options.mode == Mode::Consistent {
            linearize(api, options.mode).await?;
        }
    }
}

fn stamp(api: &Api, mode: Mode, index: u64, reply: Reply) -> Reply {
    stamp_contact(api, mode, reply)
        .with("x-consul-index", index.max(1).to_string())
        .with("x-consul-query-backend", "blocking-query")
}

/// Adds the headers that tell clients how fresh the answer is.
pub fn stamp_contact(api: &Api, mode: Mode, reply: Reply) -> Reply {
    let contact = api.store().contact();
    let (word, known, age) = match mode {
        Mode::Default => ("leader", true, 0),
        Mode::Consistent => ("consistent", true, 0),
        Mode::Stale => ("stale", contact.leader.is_some(), contact.millis()),
    };
    reply
        .with("x-consul-knownleader", known.to_string())
        .with("x-consul-lastcontact", age.to_string())
        .with("x-consul-effective-consistency", word)
}

#[cfg(test)]
mod tests {
    use super::super::caller::Via;
    use super::*;

    fn options(query: &str) -> Result<ReadOptions, String> {
        let uri = format!("/v1/kv/a?{query}");
        let request = Request::get(&uri, Via::Host).unwrap();
        ReadOptions::parse(&request, Duration::from_secs(5)).map_err(|error| error.to_string())
    }

    #[test]
    fn waits_are_five_minutes_by_default_and_ten_at_most() {
        assert_eq!(options("index=1").unwrap().wait, WAIT_DEFAULT);
        assert_eq!(options("index=1&wait=0").unwrap().wait, WAIT_DEFAULT);
        assert_eq!(options("index=1&wait=-5s").unwrap().wait, WAIT_DEFAULT);
        assert_eq!(
            options("wait=9.998s").unwrap().wait,
            Duration::from_millis(9998)
        );
        assert_eq!(options("wait=3h").unwrap().wait, WAIT_MAX);
    }

    #[test]
    fn conflicting_or_invalid_options_are_refused() {
        for (query, text) in [
            ("index=x", "Invalid index"),
            ("index=-1", "Invalid index"),
            ("wait=10", "Invalid wait time"),
            ("wait=x", "Invalid wait time"),
            (
                "stale&consistent",
                "Cannot specify ?stale with ?consistent, conflicting semantics.",
            ),
            (
                "cached&consistent",
                "Cannot specify ?cached with ?consistent, conflicting semantics.",
            ),
            ("max_stale=x", "Invalid max_stale value \"x\""),
        ] {
            assert_eq!(options(query).unwrap_err(), text, "{query}");
        }
    }

    #[test]
    fn max_stale_limits_the_age_of_stale_reads() {
        assert_eq!(options("max_stale=10s").unwrap().mode, Mode::Stale);
        assert_eq!(options("max_stale=1s").unwrap().mode, Mode::Default);
        assert_eq!(options("stale=0").unwrap().mode, Mode::Stale);
        assert_eq!(options("cached").unwrap().mode, Mode::Stale);
    }
}
