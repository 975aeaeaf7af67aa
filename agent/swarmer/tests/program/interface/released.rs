//! What released versions offer to users and their programs, as recorded in `docs/interface/released/`.
//! All of it must still be there. The files directly in that directory describe 0.1.0 and 0.2.0, and each later
//! release has a subdirectory with what it added. `make fix` never writes these files. Whoever releases a version sets
//! `SWARMER_RELEASE=VERSION` once, which writes that subdirectory.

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

    /// The names and facts that this has and `released` lacks.
    fn added(&self, released: &Self) -> Self {
        let mut added = Self::default();
        for (name, facts) in &self.0 {
            match released.0.get(name) {
                Some(old) if facts.is_subset(old) => {}
                Some(old) => added.add(name, facts.difference(old)),
                None => added.add(name, facts),
            }
        }
        added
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

/// Reads the records with this file name of all releases.
fn read(name: &str) -> Offers {
    let later = fs::read_dir(directory()).unwrap();
    let all = later
        .map(|entry| entry.unwrap().path())
        .chain([directory()]);
    let texts = all.filter_map(|release| fs::read_to_string(release.join(name)).ok());
    Offers::parse(&texts.collect::<String>())
}

/// Appends what no release has recorded yet to the record of `version`.
fn record(version: &str, name: &str, now: &Offers) {
    assert!(
        version.split('.').count() == 3,
        "SWARMER_RELEASE must be a version such as 0.3.0"
    );
    let added = now.added(&read(name));
    if !added.0.is_empty() {
        let release = directory().join(version);
        fs::create_dir_all(&release).unwrap();
        let text = fs::read_to_string(release.join(name)).unwrap_or_default() + &added.text();
        fs::write(release.join(name), Offers::parse(&text).text()).unwrap();
    }
}

/// Fails if something of these parts of the interface no longer works as it did.
pub(crate) fn check(parts: &[(&str, &Offers)]) {
    let mut gone = Vec::new();
    let mut asked = Vec::new();
    for (name, now) in parts {
        if let Ok(version) = std::env::var("SWARMER_RELEASE") {
            record(&version, name, now);
        }
        let released = read(name);
        assert!(!released.0.is_empty(), "no release has a record {name}");
        gone.extend(now.gone(&released));
        asked.extend(now.asked(&released));
    }
    assert!(
        gone.is_empty() && asked.is_empty(),
        "users and their programs rely on what released versions offer (docs/interface/released). \
         Gone or changed: {gone:#?}. Required, and was not: {asked:#?}. Let the old way work beside \
         the new one."
    );
}
