//! Sessions and the keys that they hold.

use std::time::Duration;

use anyhow::{Result, ensure};
use harness::wait;

use super::api::{SOON, cluster, get, index_of, json, meanwhile, put, session, worker};

/// The shortest that Consul allows.
const TTL: Duration = Duration::from_secs(10);

#[test]
fn a_held_key_is_not_given_to_another_session() -> Result<()> {
    let one = session("")?;
    let two = session("{}")?;
    let path = |act: &str, session: &str| format!("/v1/kv/row4?{act}={session}");
    put(&path("acquire", &one), "1", 200, "true")?;
    put(&path("acquire", &two), "2", 200, "false")?;
    put(&path("acquire", &one), "3", 200, "true")?;
    let entry = &json("/v1/kv/row4")?[0];
    ensure!(
        entry["LockIndex"] == 1 && entry["Session"] == one,
        "{entry}"
    );
    put(&path("release", &two), "", 200, "false")?;
    for bogus in ["bogus", "00000000-0000-0000-0000-00000000000a"] {
        let text = format!("invalid session \"{bogus}\"");
        put(&path("acquire", bogus), "", 500, &text)?;
    }
    Ok(())
}

#[test]
fn nobody_gets_a_key_during_the_lock_delay() -> Result<()> {
    let delay = Duration::from_secs(2);
    let one = session(r#"{"LockDelay": "2s"}"#)?;
    let two = session("")?;
    let take = |session: &str| format!("/v1/kv/row5?acquire={session}");
    put(&take(&one), "", 200, "true")?;
    let (took, freed) = wait::timed(|| {
        put(&format!("/v1/session/destroy/{one}"), "", 200, "true")?;
        put(&take(&two), "", 200, "false")?;
        let entry = &json("/v1/kv/row5")?[0];
        ensure!(entry.get("Session").is_none(), "{entry}");
        cluster().wait("the lock delay ends", SOON, || {
            put(&take(&two), "", 200, "true").map(drop)
        })
    });
    freed?;
    ensure!(took > delay - Duration::from_millis(50), "after {took:?}");
    // After a release there is none.
    put(&format!("/v1/kv/row5?release={two}"), "", 200, "true")?;
    let three = session("")?;
    put(&take(&three), "", 200, "true").map(drop)
}

#[test]
fn a_session_lives_between_one_and_two_ttls() -> Result<()> {
    for (ttl, nanos) in [("9s", "9000000000"), ("86401s", "86401000000000")] {
        let body = format!(r#"{{"TTL": "{ttl}"}}"#);
        let text = format!("Invalid Session TTL '{nanos}', must be between [10s=24h0m0s]");
        put("/v1/session/create", &body, 500, &text)?;
    }
    let body = r#"{"TTL": "10s"}"#;
    let left = session(body)?;
    let renewed = session(body)?;
    let lives = |id: &str| {
        let found = json(&format!("/v1/session/info/{id}"))?;
        Ok::<_, anyhow::Error>(found.as_array().is_some_and(|found| !found.is_empty()))
    };
    let renew = || {
        let path = format!("/v1/session/renew/{renewed}");
        worker().http_put(&path, "")?.ok().map(drop)
    };
    wait::holds_for("the session lives", TTL - Duration::from_secs(1), || {
        ensure!(lives(&left)?, "it is gone");
        wait::briefly(Duration::from_millis(200));
        renew()
    })?;
    cluster().wait("the session is gone", TTL + SOON, || {
        wait::briefly(Duration::from_millis(200));
        renew()?;
        ensure!(!lives(&left)?, "it lives");
        Ok(())
    })?;
    ensure!(lives(&renewed)?, "a renewed session ended");
    let text = format!("Session id '{left}' not found");
    put(&format!("/v1/session/renew/{left}"), "", 404, &text).map(drop)
}

#[test]
fn the_end_of_a_session_frees_or_deletes_its_keys_and_wakes_watchers() -> Result<()> {
    for (behavior, status) in [("release", 200), ("delete", 404)] {
        for query in ["", "?recurse"] {
            let holder = session(&format!(
                r#"{{"Behavior": "{behavior}", "LockDelay": "0s"}}"#
            ))?;
            let key = format!("/v1/kv/row7/{behavior}");
            put(&format!("{key}?acquire={holder}"), "v", 200, "true")?;
            let before = index_of(&format!("{key}{query}"))?;
            let joint = if query.is_empty() { '?' } else { '&' };
            let path = format!("{key}{query}{joint}index={before}&wait=30s");
            let (took, answer) = meanwhile(worker(), &path, || {
                put(&format!("/v1/session/destroy/{holder}"), "", 200, "true").map(drop)
            })?;
            ensure!(took < SOON, "{path} waited for {took:?}");
            ensure!(answer.status == status, "{path}: {answer:?}");
            ensure!(!answer.text().contains("Session"), "{}", answer.text());
            ensure!(index_of(&key)? > before, "{path}: the index stayed");
        }
    }
    get("/v1/kv/row7/release?raw", 200, "v").map(drop)
}
