//! Decides which certificates an upload takes out of service.

use std::collections::BTreeMap;

use super::certificates::{Certificate, Inventory, prefers_wildcard, wildcard_of};

impl Inventory {
    /// The certificates that are served now, and in whose place `upload` would be served if it were stored under
    /// `names`, by host name. A name's own certificate can displace a wildcard, and the other way round.
    pub fn displaced_by(
        &self,
        names: &[String],
        upload: &Certificate,
    ) -> BTreeMap<String, &Certificate> {
        let mut after = self.clone();
        for name in names {
            after.certificates.insert(name.clone(), upload.clone());
        }
        let hosts = after.certificates.keys();
        let taken = hosts.filter(|host| after.served(host) == Some(upload));
        taken
            .filter_map(|host| Some((host.clone(), self.served(host)?)))
            .collect()
    }

    fn served(&self, host: &str) -> Option<&Certificate> {
        let find = |name: &str| self.certificates.get(name).filter(|found| found.is_there());
        let wildcard = wildcard_of(host).and_then(|name| find(&name));
        match (find(host), wildcard) {
            (Some(own), Some(wildcard)) if prefers_wildcard(own, wildcard, &self.ca, self.now) => {
                Some(wildcard)
            }
            (own, wildcard) => own.or(wildcard),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::proxy::BY_HAND;

    #[test]
    fn an_upload_displaces_what_was_served_for_its_names() {
        let uploaded = |chain: &str, days: u64| Certificate {
            by: BY_HAND.to_owned(),
            chain: chain.to_owned(),
            ends: days * 86_400,
            ..Certificate::default()
        };
        // The stored certificate lasts 50 days.
        for (stored, name, days, displaced) in [
            ("x.a.com", "x.a.com", 10, Some("x.a.com")),
            ("x.a.com", "y.a.com", 90, None),
            ("*.a.com", "*.a.com", 10, Some("*.a.com")),
            ("*.a.com", "x.a.com", 90, Some("x.a.com")),
            ("*.a.com", "x.a.com", 10, None),
            ("x.a.com", "*.a.com", 90, Some("x.a.com")),
            ("x.a.com", "*.a.com", 10, None),
        ] {
            let old = uploaded("old", 50);
            let inventory = Inventory {
                certificates: [(stored.to_owned(), old.clone())].into(),
                ..Inventory::default()
            };
            let found = inventory.displaced_by(&[name.to_owned()], &uploaded("new", days));
            let expected = BTreeMap::from_iter(displaced.map(|host| (host.to_owned(), &old)));
            assert_eq!(found, expected, "{name} over {stored}");
        }
    }
}
