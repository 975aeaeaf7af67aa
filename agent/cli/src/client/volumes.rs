//! Requests about pinned volumes.

use swarmer_runtime::http_client::escape_path;

pub(crate) const VOLUMES: &str = "/v1/swarmer/volumes/";

/// `act`: `-move` and so on, or nothing.
pub(crate) fn path(act: &str, volume: &str) -> String {
    format!("/v1/swarmer/volumes{act}/{}", escape_path(volume))
}
