//! The lock of several holders, Consul's semaphore: each has a key `PREFIX/SESSION`, and `PREFIX/.lock`
//! lists those whose turn it is.

use std::collections::{BTreeMap, BTreeSet};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde::{Deserialize, Serialize};

use super::{End, POLL, RETRY_AFTER, Session};
use crate::client::connect;
use crate::client::kv;
use crate::failure::Failure;
use swarmer_runtime::http_client::Request;

/// The keys' flags, by which Consul's clients recognize a semaphore.
const SEMAPHORE: u64 = 0xe0f6_9a2b_aa41_4de0;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct SemaphoreKey {
    key: String,
    flags: u64,
    #[serde(default)]
    session: String,
    value: Option<String>,
    modify_index: u64,
}

/// The value of `PREFIX/.lock`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Turns {
    limit: u32,
    #[serde(default)]
    holders: BTreeMap<String, bool>,
}

impl Turns {
    /// The same without those whose session has ended, or who have left.
    fn of_living(mut self, living: &BTreeSet<&str>) -> Self {
        self.holders.retain(|id, _| living.contains(id.as_str()));
        self
    }

    /// With `id`; `None`: as many hold it as may.
    fn with(mut self, id: &str) -> Option<Self> {
        if self.holders.len() >= self.limit as usize {
            return None;
        }
        self.holders.insert(id.to_owned(), true);
        Some(self)
    }
}

pub(super) struct Semaphore {
    pub(super) session: Session,
    pub(super) prefix: String,
    pub(super) key: String,
    pub(super) limit: u32,
}

/// What is there, and since when.
struct Seen {
    turns: Turns,
    /// 0: there is no list yet.
    modified: u64,
    /// For the next question.
    index: u64,
}

impl Semaphore {
    fn own_key(&self) -> String {
        format!("{}/{}", self.prefix, self.session.id)
    }

    /// Waits until fewer than `limit` hold it, and joins them.
    pub(super) async fn acquire(&self) -> Result<(), Failure> {
        let own = format!(
            "{}?acquire={}&flags={SEMAPHORE}",
            kv::path(&self.own_key()),
            self.session.id
        );
        connect::put(&self.session.client, &own, "").await?;
        let mut index = 0;
        loop {
            let seen = self.read(index).await?;
            match seen.turns.with(&self.session.id) {
                None => index = seen.index,
                Some(turns) if self.write(&turns, seen.modified).await? => return Ok(()),
                // Another was faster.
                Some(_) => index = 0,
            }
        }
    }

    /// Returns when this session is no holder any more.
    pub(super) async fn lost(&self) -> End {
        let mut index = 0;
        loop {
            match self.read(index).await {
                Ok(seen) if seen.turns.holders.contains_key(&self.session.id) => index = seen.index,
                Ok(_) => return End::Lost("its key was deleted, or its session has ended"),
                // `ending` decides how long the command may go on without an answer.
                Err(_) => tokio::time::sleep(RETRY_AFTER).await,
            }
        }
    }

    /// Makes room for another, and deletes the list if this was the last.
    pub(super) async fn release(&self) -> Result<(), Failure> {
        let client = &self.session.client;
        loop {
            let Seen {
                mut turns,
                modified,
                ..
            } = self.read(0).await?;
            if turns.holders.remove(&self.session.id).is_none() {
                break;
            }
            let done = if turns.holders.is_empty() {
                let path = format!("{}?cas={modified}", kv::path(&self.key));
                let answer = connect::delete(client, &path).await?;
                answer.text() == "true"
            } else {
                self.write(&turns, modified).await?
            };
            if done {
                break;
            }
        }
        connect::delete(client, &kv::path(&self.own_key())).await?;
        self.session.destroy().await
    }

    async fn write(&self, turns: &Turns, modified: u64) -> Result<bool, Failure> {
        let path = format!("{}?cas={modified}&flags={SEMAPHORE}", kv::path(&self.key));
        let value = serde_json::to_string(turns).unwrap_or_default();
        let answer = connect::put(&self.session.client, &path, value).await?;
        Ok(answer.text() == "true")
    }

    /// Waits for a change if `index` is not 0.
    async fn read(&self, index: u64) -> Result<Seen, Failure> {
        let prefix = kv::path(&format!("{}/", self.prefix));
        let path = format!("{prefix}?recurse&consistent&index={index}&wait={POLL}");
        let answer = self.session.client.send(Request::get(&path)).await?;
        let entries: Vec<SemaphoreKey> = match answer.status {
            200 => connect::parse(&answer)?,
            404 => Vec::new(),
            _ => return Err(connect::refused(&answer)),
        };
        let living = entries.iter().filter(|entry| !entry.session.is_empty());
        let living = living.filter_map(|entry| entry.key.rsplit('/').next());
        let living: BTreeSet<&str> = living.collect();
        let list = entries.iter().find(|entry| entry.key == self.key);
        let turns = match list {
            Some(list) => self.turns(list)?,
            None => Turns {
                limit: self.limit,
                ..Turns::default()
            },
        };
        Ok(Seen {
            turns: turns.of_living(&living),
            modified: list.map_or(0, |list| list.modify_index),
            index: answer.index.unwrap_or_default(),
        })
    }

    fn turns(&self, list: &SemaphoreKey) -> Result<Turns, Failure> {
        let value = STANDARD.decode(list.value.as_deref().unwrap_or_default());
        let turns = value.map(|value| serde_json::from_slice::<Turns>(&value));
        match turns {
            Ok(Ok(turns)) if list.flags == SEMAPHORE && turns.limit == self.limit => Ok(turns),
            Ok(Ok(turns)) if list.flags == SEMAPHORE => Err(Failure::new(
                format!(
                    "the lock {} already exists with a limit of {} holders",
                    self.key, turns.limit
                ),
                format!("use `-n {}`, or choose another lock name", turns.limit),
            )),
            _ => Err(Failure::new(
                format!(
                    "the key {} already exists and is not a semaphore (a lock with -n)",
                    self.key
                ),
                "choose another lock name, or omit -n",
            )),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn as_many_hold_it_as_may_and_the_dead_make_room() {
        let two = Turns {
            limit: 2,
            ..Turns::default()
        };
        let full = two.with("a").and_then(|turns| turns.with("b")).unwrap();
        assert_eq!(full.clone().with("c"), None);
        let one = full.of_living(&BTreeSet::from(["b", "c"]));
        let text = serde_json::to_string(&one.with("c").unwrap()).unwrap();
        assert_eq!(text, r#"{"Limit":2,"Holders":{"b":true,"c":true}}"#);
    }
}
