//! JSON files with a version number. [`JsonVersion`] documents which changes need a new version.

use std::path::Path;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::error::DiskError;
use swarmer_core::model::JsonVersion;

#[derive(Serialize)]
struct Written<'a, T> {
    version: u32,
    body: &'a T,
}

#[derive(Deserialize)]
struct Version {
    version: u32,
}

#[derive(Deserialize)]
struct Body<T> {
    body: T,
}

/// `{"version": …, "body": …}`, indented.
pub(super) fn encode<T: Serialize>(
    path: &Path,
    version: JsonVersion,
    body: &T,
) -> Result<Vec<u8>, DiskError> {
    let version = version.number();
    let written = Written { version, body };
    let mut bytes = serde_json::to_vec_pretty(&written).map_err(|source| DiskError::Encode {
        path: path.to_owned(),
        source,
    })?;
    bytes.push(b'\n');
    Ok(bytes)
}

/// Decodes the body of a file whose version is `known` or older.
pub(super) fn decode<T: DeserializeOwned>(
    path: &Path,
    known: JsonVersion,
    bytes: &[u8],
) -> Result<T, DiskError> {
    let found = serde_json::from_slice::<Version>(bytes)
        .map_err(damaged(path))?
        .version;
    if found > known.number() {
        return Err(DiskError::Newer {
            path: path.to_owned(),
            found,
            known: known.number(),
        });
    }
    if found == known.number() {
        let read = serde_json::from_slice::<Body<T>>(bytes).map_err(damaged(path))?;
        return Ok(read.body);
    }
    let old = serde_json::from_slice::<Body<Value>>(bytes).map_err(damaged(path))?;
    let body = known.read(found, old.body);
    let body = body.and_then(|body| serde_json::from_value(body).ok());
    body.ok_or_else(|| DiskError::Damaged {
        path: path.to_owned(),
        what: format!("its content does not match format version {found}"),
    })
}

/// Converts a parse error, and drops serde's message because it may quote the file's content.
fn damaged(path: &Path) -> impl Fn(serde_json::Error) -> DiskError {
    move |error| DiskError::Damaged {
        path: path.to_owned(),
        what: format!(
            "invalid content at line {}, column {}",
            error.line(),
            error.column()
        ),
    }
}
