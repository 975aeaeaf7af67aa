//! Reads the site settings from the operator's file, or from a node.

use std::path::Path;

use swarmer_api::responses::SiteStatus;
use swarmer_core::config::SiteSettings;
use swarmer_runtime::http_client::AgentClient;
use swarmer_runtime::site::{parse, parse_without_files};

use crate::client::connect;
use crate::failure::Failure;
use crate::text_file;

pub(crate) const ROUTE: &str = "/v1/swarmer/site";

pub(crate) fn read(file: &Path) -> Result<SiteSettings, Failure> {
    parse(file, &text_file::read_yaml(file)?).map_err(Failure::Config)
}

/// The settings of the node that answers.
pub(crate) async fn fetch(node: &AgentClient) -> Result<SiteSettings, Failure> {
    let status: SiteStatus = connect::read(node, ROUTE).await?;
    let document = status.document.ok_or_else(|| {
        Failure::new(
            "a server's site settings are invalid, so a new node cannot take them",
            "Run `swarmer status` to see the error.",
        )
    })?;
    parse_without_files(&document).map_err(Failure::Config)
}
