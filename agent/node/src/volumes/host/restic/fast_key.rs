//! Gives a repository inside the cluster a second key file, with the same password and a cheap key derivation.
//!
//! restic spends half a second of CPU time on scrypt in every command, so that passwords are slow to guess. A
//! volume's password has 256 random bits, which nobody can guess. If the hinted key is missing, restic tries the other.

use aes256ctr_poly1305aes::Aes256CtrPoly1305Aes;
use aes256ctr_poly1305aes::aead::Aead;
use aws_lc_rs::hmac;
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use serde_json::{Value, json};
use swarmer_runtime::disk;

use super::Restic;
use crate::volumes::error::{Result, refused};
use crate::volumes::record::PASSWORD;

/// The file in the volume's directory that has the key's ID.
const HINT: &str = "key-hint";
const LOG_N: u8 = 4;

/// Every server computes the same file, so a repository gets only one. The salt depends on the master key, so
/// each derived key encrypts only one message, and a fixed nonce is safe.
fn key_file(password: &str, master_key: &Value) -> Result<String> {
    let plain = master_key.to_string();
    let salt = hmac::sign(
        &hmac::Key::new(hmac::HMAC_SHA512, password.as_bytes()),
        plain.as_bytes(),
    );
    let mut key = [0; 64];
    let nonce = [1; 16];
    let cost = scrypt::Params::new(LOG_N, 1, 1).map_err(refused)?;
    scrypt::scrypt(password.as_bytes(), salt.as_ref(), &cost, &mut key).map_err(refused)?;
    let sealed = Aes256CtrPoly1305Aes::new(&key.into())
        .encrypt(&nonce.into(), plain.as_bytes())
        .map_err(refused)?;
    let salt = BASE64_STANDARD.encode(salt);
    let data = BASE64_STANDARD.encode([&nonce[..], &sealed].concat());
    let file = json!({
        "username": "swarmer", "kdf": "scrypt", "N": 1 << LOG_N, "r": 1, "p": 1, "salt": salt, "data": data,
    });
    Ok(file.to_string())
}

impl Restic<'_> {
    /// The ID of the fast key, if the repository has it.
    pub(super) fn key_hint(&self) -> Option<String> {
        let images = self.own?;
        let id = std::fs::read_to_string(self.directory.path(HINT)).ok()?;
        images
            .has_restic_key(&self.directory.volume, &id)
            .then_some(id)
    }

    pub(super) async fn add_fast_key(&self) -> Result {
        let (Some(images), Some(password), None) =
            (self.own, self.environment.get(PASSWORD), self.key_hint())
        else {
            return Ok(());
        };
        let master_key = self
            .ask(&["cat", "masterkey", "--no-lock", "--quiet"])
            .await?;
        let file = key_file(password, &serde_json::from_str(&master_key)?)?;
        let id = images
            .add_restic_key(&self.directory.volume, file.into())
            .await
            .map_err(refused)?;
        Ok(disk::replace(
            &self.directory.path(HINT),
            id.as_bytes(),
            0o600,
        )?)
    }
}
