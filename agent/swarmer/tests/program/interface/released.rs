//! What the last release offers to users and their programs, as recorded in `docs/interface/released/`. All of it
//! must still be there. `make fix` never writes these files. Whoever releases a version sets `SWARMER_RELEASE=1` once,
//! which adds what is new to them.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

/// What users must give. Later versions ask for no more than that.
pub(crate) const REQUIRED: &str = "required";

/// What can be named, with all that is true of it. `NAME: FACT; FACT` in the record.
#[derive(Default)]
pub(crate) struct Offers(BTreeMap<String, BTreeSet<String>>);

impl Offers {
    pub(crate) fn add(&mut self, name: &str, facts: impl IntoIterator<Item = impl Into<String>>) {
        let known = self.0.entry(name.to_owned()).or_default();
        known.extend(facts.into_iter().map(Into::into));
    }

    fn parse(text: &str) -> Self {
        let mut offers = Self::default();
        for line in text.lines() {
            let (name, facts) = line.split_once(": ").unwrap_or((line, ""));
            offers.add(name, facts.split("; ").filter(|fact| !fact.is_empty()));
        }
        offers
    }

    fn text(&self) -> String {
        let lines = self.0.iter().map(|(name, facts)| {
            let facts: Vec<&str> = facts.iter().map(String::as_str).collect();
            if facts.is_empty() {
                format!("{name}\n")
            } else {
                format!("{name}: {}\n", facts.join("; "))
            }
        });
        lines.collect()
    }

    /// What `released` has and this lacks.
    fn gone(&self, released: &Self) -> Vec<String> {
        let mut gone = Vec::new();
        for (name, facts) in &released.0 {
            let Some(now) = self.0.get(name) else {
                gone.push(name.clone());
                continue;
            };
            let facts = facts.difference(now).filter(|fact| *fact != REQUIRED);
            gone.extend(facts.map(|fact| format!("{name}: {fact}")));
        }
        gone
    }

    /// What this requires of users of `released`, which does not.
    fn asked(&self, released: &Self) -> Vec<&str> {
        let required = self.0.iter().filter(|(_, facts)| facts.contains(REQUIRED));
        let asked = required.filter(|(name, _)| match released.0.get(*name) {
            Some(facts) => !facts.contains(REQUIRED),
            None => name
                .rsplit_once([' ', '.'])
                .is_some_and(|(of, _)| released.0.contains_key(of)),
        });
        asked.map(|(name, _)| name.as_str()).collect()
    }
}

fn directory() -> PathBuf {
    // Crates at different depths include this file.
    let above = Path::new(env!("CARGO_MANIFEST_DIR")).ancestors();
    let mut candidates = above.map(|root| root.join("docs/interface/released"));
    candidates.find(|directory| directory.is_dir()).unwrap()
}

fn read(name: &str) -> Offers {
    Offers::parse(&fs::read_to_string(directory().join(name)).unwrap_or_default())
}

/// Adds what the record lacks. It removes only requirements that have ended, so that recording cannot hide an
/// incompatible change.
fn record(name: &str, now: &Offers) {
    let mut released = read(name);
    for (offer, facts) in &now.0 {
        if let Some(known) = released.0.get_mut(offer)
            && !facts.contains(REQUIRED)
        {
            known.remove(REQUIRED);
        }
        released.add(offer, facts);
    }
    fs::write(directory().join(name), released.text()).unwrap();
}

/// Fails if something of these parts of the interface no longer works as it did.
pub(crate) fn check(parts: &[(&str, &Offers)]) {
    let mut gone = Vec::new();
    let mut asked = Vec::new();
    for (name, now) in parts {
        if std::env::var_os("SWARMER_RELEASE").is_some() {
            record(name, now);
        }
        let released = read(name);
        assert!(!released.0.is_empty(), "there is no record {name}");
        gone.extend(now.gone(&released));
        asked.extend(now.asked(&released));
    }
    assert!(
        gone.is_empty() && asked.is_empty(),
        "users and their programs rely on what the last release offers (docs/interface/released). \
         Gone or changed: {gone:#?}. Required, and was not: {asked:#?}. Let the old way work beside \
         the new one."
    );
}
