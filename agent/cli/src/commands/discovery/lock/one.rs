//! The lock of one holder: the key `PREFIX/.lock`, held by a session.

use serde::Deserialize;

use super::{End, POLL, RETRY_AFTER, Session};
use crate::client::connect;
use crate::client::kv;
use crate::failure::Failure;
use swarmer_runtime::http_client::{Answer, Request};

/// The key's flags, by which Consul's clients recognize a lock.
const LOCK: u64 = 0x2ddc_cbc0_58a5_0c18;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Held {
    flags: u64,
    #[serde(default)]
    session: String,
    modify_index: u64,
}

pub(super) struct Lock {
    pub(super) session: Session,
    pub(super) key: String,
}

impl Lock {
    /// Waits until no other session has the key, and takes it.
    pub(super) async fn acquire(&self) -> Result<(), Failure> {
        let mut index = 0;
        loop {
            let answer = self.read(index).await?;
            match held(&answer)? {
                Some(held) if held.flags != LOCK => {
                    return Err(Failure::new(
                        format!(
                            "the key {} already exists and is not a single-holder lock",
                            self.key
                        ),
                        "choose another lock name, or delete the key",
                    ));
                }
                Some(held) if !held.session.is_empty() => {
                    index = answer.index.unwrap_or_default();
                    continue;
                }
                _ => index = 0,
            }
            if self.put("acquire").await? {
                return Ok(());
            }
            // Another was faster, or its session has just ended: then nobody gets it for 15 s.
            tokio::time::sleep(RETRY_AFTER).await;
        }
    }

    /// Returns when the key is not this session's any more.
    pub(super) async fn lost(&self) -> End {
        let mut index = 0;
        loop {
            // Without an answer, `ending` decides how long the command may go on.
            let Ok(answer) = self.read(index).await else {
                tokio::time::sleep(RETRY_AFTER).await;
                continue;
            };
            match held(&answer) {
                Ok(Some(held)) if held.session == self.session.id => {
                    index = answer.index.unwrap_or_default();
                }
                Ok(_) => return End::Lost("its key was deleted, or its session has ended"),
                Err(_) => tokio::time::sleep(RETRY_AFTER).await,
            }
        }
    }

    /// Waits for a change if `index` is not 0.
    async fn read(&self, index: u64) -> Result<Answer, Failure> {
        let path = format!(
            "{}?consistent&index={index}&wait={POLL}",
            kv::path(&self.key)
        );
        let answer = self.session.client.send(Request::get(&path)).await?;
        match answer.status {
            200 | 404 => Ok(answer),
            _ => Err(connect::refused(&answer)),
        }
    }

    async fn put(&self, act: &str) -> Result<bool, Failure> {
        let path = format!(
            "{}?{act}={}&flags={LOCK}",
            kv::path(&self.key),
            self.session.id
        );
        let answer = connect::put(&self.session.client, &path, "").await?;
        Ok(answer.text() == "true")
    }

    /// Frees the key, and deletes it if nobody else has taken it.
    pub(super) async fn release(&self) -> Result<(), Failure> {
        let was_held = self.put("release").await?;
        self.session.destroy().await?;
        if was_held
            && let Some(held) = held(&self.read(0).await?)?
            && held.session.is_empty()
        {
            let path = format!("{}?cas={}", kv::path(&self.key), held.modify_index);
            connect::delete(&self.session.client, &path).await?;
        }
        Ok(())
    }
}

fn held(answer: &Answer) -> Result<Option<Held>, Failure> {
    if answer.status == 404 {
        return Ok(None);
    }
    let entries: Vec<Held> = connect::parse(answer)?;
    Ok(entries.into_iter().next())
}
