//! `swarmer kv export` and `import`, in the form of Consul's commands
//! (<https://developer.hashicorp.com/consul/commands/kv/export>).

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::client::connect;
use crate::client::kv::{self, KeyValue};
use crate::failure::Failure;
use crate::terminal::output;
use swarmer_runtime::http_client::{AgentClient, Request};

#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Exported {
    key: String,
    #[serde(default)]
    flags: u64,
    /// Base 64.
    #[serde(default)]
    value: Option<String>,
    /// What newer versions of Consul write, and have no use for.
    #[serde(default, skip_serializing, rename = "namespace")]
    _namespace: IgnoredAny,
    #[serde(default, skip_serializing, rename = "partition")]
    _partition: IgnoredAny,
}

pub(crate) async fn export(client: &AgentClient, prefix: &str, stale: bool) -> Result<(), Failure> {
    let path = format!(
        "{}?recurse{}",
        kv::path(prefix),
        if stale { "&stale" } else { "" }
    );
    let answer = client.send(Request::get(&path)).await?;
    let entries: Vec<KeyValue> = match answer.status {
        200 => connect::parse(&answer)?,
        404 => Vec::new(),
        _ => return Err(connect::refused(&answer)),
    };
    if stale {
        connect::note_stale(&answer);
    }
    let exported = entries.into_iter().map(|entry| Exported {
        key: entry.key,
        flags: entry.flags,
        value: Some(entry.value.unwrap_or_default()),
        _namespace: IgnoredAny,
        _partition: IgnoredAny,
    });
    output::json(&exported.collect::<Vec<_>>())
}

pub(crate) async fn import(
    client: &AgentClient,
    text: &str,
    prefix: &str,
    (json, as_consul): (bool, bool),
) -> Result<(), Failure> {
    // Consul's prefix is a folder.
    let prefix = if as_consul && !prefix.is_empty() {
        format!("{}/", prefix.trim_end_matches('/'))
    } else {
        prefix.to_owned()
    };
    // Everything is parsed before anything is written.
    let entries = parse(text)?;
    for (key, flags, value) in &entries {
        let key = format!("{prefix}{key}");
        kv::put(client, &key, value.clone(), None, Some(*flags)).await?;
        if as_consul && !json {
            output::line(&format!("Imported: {key}"))?;
        }
    }
    if json {
        output::json(&json!({"imported": entries.len()}))
    } else if as_consul {
        Ok(())
    } else {
        output::line(&format!("imported {} keys", entries.len()))
    }
}

fn parse(text: &str) -> Result<Vec<(String, u64, Vec<u8>)>, Failure> {
    const FORM: &str = "expected the output of `swarmer kv export`: [{\"key\": …, \"flags\": 0, \"value\": BASE64}, …]";
    let wrong = |found: String| Failure::new(found, FORM);
    let entries: Vec<Exported> = serde_json::from_str(text).map_err(|error| {
        wrong(format!(
            "the input is not a valid key-value export: {error}"
        ))
    })?;
    let decode = |entry: Exported| {
        let value = STANDARD.decode(entry.value.unwrap_or_default());
        let value = value.map_err(|error| {
            wrong(format!(
                "the value of {:?} is not valid base64: {error}",
                entry.key
            ))
        })?;
        Ok((entry.key, entry.flags, value))
    };
    entries.into_iter().map(decode).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_export_is_parsed_and_other_input_is_refused() {
        let read = parse(
            r#"[{"key":"a","flags":7,"value":"aGk="},{"key":"b","value":null,"namespace":"default"}]"#,
        );
        let expected = vec![
            ("a".to_owned(), 7, b"hi".to_vec()),
            ("b".to_owned(), 0, Vec::new()),
        ];
        assert_eq!(read.unwrap(), expected);
        for bad in [
            "",
            "{}",
            r#"[{"key":"a","value":"???"}]"#,
            r#"[{"value":""}]"#,
            r#"[{"key":"a","vlaue":""}]"#,
        ] {
            assert!(parse(bad).is_err(), "{bad}");
        }
    }
}
