//! Query parameters, as Go's `net/url` reads them.

use swarmer_runtime::http_client::{escape, unescape};

/// Query parameters in the order given.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Query(Vec<(String, String)>);

impl Query {
    /// `None`: an escape is broken, or a `;` separates parameters.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let mut pairs = Vec::new();
        for pair in text.split('&').filter(|pair| !pair.is_empty()) {
            if pair.contains(';') {
                return None;
            }
            let (key, value) = pair.split_once('=').unwrap_or((pair, ""));
            let [key, value] = [key, value].map(|part| {
                unescape(&part.replace('+', " "))
                    .map(|bytes| String::from_utf8_lossy(&bytes).into_owned())
            });
            pairs.push((key?, value?));
        }
        Some(Self(pairs))
    }

    /// Whether the key is there, with any value: `?stale`, `?stale=` and `?stale=0` are the same.
    pub fn has(&self, key: &str) -> bool {
        self.0.iter().any(|(name, _)| name == key)
    }

    pub fn get(&self, key: &str) -> Option<&str> {
        self.all(key).next()
    }

    /// The first value of `key`, unless empty.
    pub fn some(&self, key: &str) -> Option<&str> {
        self.get(key).filter(|value| !value.is_empty())
    }

    pub(crate) fn all(&self, key: &str) -> impl Iterator<Item = &str> {
        self.0
            .iter()
            .filter(move |(name, _)| name == key)
            .map(|(_, value)| value.as_str())
    }

    /// Sorted by key (Go's `Values.Encode`).
    pub(crate) fn encode(&self) -> String {
        let mut pairs: Vec<_> = self.0.iter().collect();
        pairs.sort_by(|a, b| a.0.cmp(&b.0));
        let parts: Vec<_> = pairs
            .into_iter()
            .map(|(key, value)| format!("{}={}", escape(key), escape(value)).replace("%20", "+"))
            .collect();
        parts.join("&")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_may_be_empty_and_may_repeat() {
        let query = Query::parse("stale&tag=a&tag=b+c%2F&index=").unwrap();
        assert!(query.has("stale") && query.has("index") && !query.has("wait"));
        assert_eq!(query.all("tag").collect::<Vec<_>>(), ["a", "b c/"]);
        assert_eq!(query.some("index"), None);
    }

    #[test]
    fn broken_queries_are_refused() {
        for bad in ["a=%", "a=%1", "a=%zz", "a=1;b=2"] {
            assert_eq!(Query::parse(bad), None, "{bad}");
        }
    }

    #[test]
    fn encoding_sorts_by_key() {
        let query = Query::parse("release=y&acquire=a%20b&cas").unwrap();
        assert_eq!(query.encode(), "acquire=a+b&cas=&release=y");
    }
}
