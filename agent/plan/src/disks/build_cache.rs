//! Decides which records of an engine's build cache are deleted.
//!
//! BuildKit does not record who has made a record. A record therefore counts as Swarmer's if it was created while
//! `swarmer up` was building on this node.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use serde_json::Value;
use swarmer_core::model::UnixMillis;

use crate::spec::image::ImageRef;
use crate::spec::json::{string, unix_millis};

/// The cache that so many of an image's newest builds have used is kept.
const KEPT_BUILDS: usize = 5;
/// A record that no build has used for this long is deleted, as after the removal of its stack.
const KEPT_FOR: Duration = Duration::from_hours(30 * 24);

/// A build of `swarmer up` on this node, including its push.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Build {
    /// The image's name with its tag.
    pub image: String,
    pub began: UnixMillis,
    /// For a running build, the present time.
    pub ended: UnixMillis,
}

impl Build {
    fn has_created(&self, record: &CacheRecord) -> bool {
        (self.began..=self.ended).contains(&record.created)
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CacheRecord {
    id: String,
    created: UnixMillis,
    last_used: UnixMillis,
    is_in_use: bool,
    /// The record is a layer of an image, so deleting it frees nothing.
    is_shared: bool,
}

impl CacheRecord {
    /// Reads the answer to `GET /system/df`.
    pub fn parse_all(answer: &Value) -> Vec<Self> {
        let records = super::listed(answer, "BuildCache", "BuildCacheUsage").map(|record| {
            let created = unix_millis(&record["CreatedAt"]);
            Self {
                id: string(&record["ID"]).to_owned(),
                created,
                last_used: unix_millis(&record["LastUsedAt"]).max(created),
                is_in_use: record["InUse"] == true,
                is_shared: record["Shared"] == true,
            }
        });
        // An empty ID would match every record in a request to prune.
        records.filter(|record| !record.id.is_empty()).collect()
    }
}

/// The builds that may have left something on this node, the oldest first.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Builds(pub(super) Vec<Build>);

impl Builds {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Adds a build, or updates the end of a known one.
    pub fn record(&mut self, build: Build) {
        (self.0).retain(|known| (known.began, &known.image) != (build.began, &build.image));
        self.0.push(build);
        self.0.sort_by_key(|build| build.began);
    }

    /// The time since which a record of this build's repository must have been used to be kept.
    fn kept_since(&self, build: &Build, now: UnixMillis) -> UnixMillis {
        let repository = ImageRef(&build.image).repository();
        let newest = self.0.iter().rev();
        let mut same = newest.filter(|other| ImageRef(&other.image).repository() == repository);
        let oldest_kept = same
            .nth(KEPT_BUILDS - 1)
            .map_or_default(|build| build.began);
        oldest_kept.max(now - KEPT_FOR)
    }

    /// Returns the IDs of the records to delete. The newest comes first, because BuildKit keeps a record while it has
    /// children.
    pub fn unwanted_cache(
        &self,
        records: &[CacheRecord],
        is_low: bool,
        now: UnixMillis,
    ) -> Vec<String> {
        let is_unwanted = |record: &&CacheRecord| {
            let build = self.0.iter().find(|build| build.has_created(record));
            let is_expired = |build| record.last_used < self.kept_since(build, now);
            !record.is_in_use
                && build.is_some_and(|build| is_expired(build) || (is_low && !record.is_shared))
        };
        let mut unwanted: Vec<&CacheRecord> = records.iter().filter(is_unwanted).collect();
        unwanted.sort_by_key(|record| std::cmp::Reverse(record.created));
        unwanted
            .into_iter()
            .map(|record| record.id.clone())
            .collect()
    }

    /// Forgets the old builds of which no record is left.
    pub fn forget_old(&mut self, records: &[CacheRecord], now: UnixMillis) {
        let matters = |build: &&Build| {
            build.began >= self.kept_since(build, now)
                || records.iter().any(|record| build.has_created(record))
        };
        self.0 = self.0.iter().filter(matters).cloned().collect();
    }
}

#[cfg(test)]
mod tests {
    use swarmer_core::model::duration;

    use super::*;

    /// `blog` was built from 0 to 9, and `shop` from 100 to 109, from 200 to 209, and so on until 709.
    fn builds() -> Builds {
        let mut builds = Builds::default();
        for number in 0..8 {
            let name = if number == 0 { "blog" } else { "shop" };
            builds.record(Build {
                image: format!("r:5000/{name}/web:{number}"),
                began: UnixMillis(number * 100),
                ended: UnixMillis(number * 100 + 9),
            });
        }
        builds
    }

    fn records() -> Vec<CacheRecord> {
        let record = |(id, created, last_used): (&str, u64, u64)| CacheRecord {
            id: id.to_owned(),
            created: UnixMillis(created),
            last_used: UnixMillis(last_used),
            is_in_use: id == "busy",
            is_shared: id == "layer",
        };
        let all = [
            ("blog", 5, 5),
            ("users", 50, 50),
            ("parent", 101, 101),
            ("child", 102, 102),
            ("reused", 103, 705),
            ("busy", 104, 104),
            ("recent", 305, 305),
            ("layer", 705, 705),
        ];
        all.map(record).into()
    }

    #[test]
    fn only_the_cache_of_swarmer_s_older_builds_is_deleted() {
        for (is_low, now, expected) in [
            (false, 800, "child parent"),
            (true, 800, "recent reused child parent blog"),
            (false, duration::millis(KEPT_FOR) + 100, "child parent blog"),
        ] {
            let unwanted = builds().unwanted_cache(&records(), is_low, UnixMillis(now));
            assert_eq!(unwanted.join(" "), expected);
        }
    }

    #[test]
    fn a_build_is_remembered_while_it_is_recent_or_has_records() {
        let mut builds = builds();
        builds.forget_old(&records(), UnixMillis(800));
        let began: Vec<u64> = builds.0.iter().map(|build| build.began.0).collect();
        assert_eq!(began, [0, 100, 300, 400, 500, 600, 700]);
        builds.forget_old(&[], UnixMillis::ZERO + 2 * KEPT_FOR);
        assert!(builds.is_empty());
    }
}
