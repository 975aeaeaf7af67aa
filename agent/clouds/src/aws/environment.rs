//! The process's environment, as AWS's SDKs use it.

use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;

use super::imds::Imds;
use swarmer_runtime::http_client::HttpClient;

/// Environment variables; empty ones count as missing.
#[derive(Clone)]
pub(super) struct Variables(Arc<Lookup>);

type Lookup = dyn Fn(&str) -> Option<String> + Send + Sync;

impl Variables {
    pub(super) fn of_this_process() -> Self {
        Self(Arc::new(|name| std::env::var(name).ok()))
    }

    pub(super) fn get(&self, name: &str) -> Option<String> {
        (self.0)(name).filter(|value| !value.is_empty())
    }

    /// The file that the variable names, or the default one in the home directory.
    pub(super) fn file(&self, name: &str, default: &str) -> Option<PathBuf> {
        let named = self.get(name).map(PathBuf::from);
        named.or_else(|| Some(PathBuf::from(self.get("HOME")?).join(default)))
    }

    #[cfg(test)]
    pub(super) fn these(pairs: &[(&str, &str)]) -> Self {
        let pairs = pairs.iter().map(|(name, value)| (*name, *value));
        let map: std::collections::BTreeMap<String, String> = pairs
            .map(|(name, value)| (name.to_owned(), value.to_owned()))
            .collect();
        Self(Arc::new(move |name| map.get(name).cloned()))
    }
}

impl fmt::Debug for Variables {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Variables")
    }
}

#[derive(Clone)]
pub(super) struct AwsEnvironment {
    pub(super) variables: Variables,
    pub(super) http: HttpClient,
    pub(super) imds: Imds,
}

impl AwsEnvironment {
    pub(super) fn new(variables: Variables) -> Self {
        let http = crate::request::http_client();
        Self {
            imds: Imds::new(&variables, http.clone()),
            http,
            variables,
        }
    }
}
