//! Gives reqsign our HTTP client, aws-lc-rs, files and subprocesses.

use std::fmt;
use std::time::Duration;

use aws_lc_rs::{digest, hmac};
use bytes::Bytes;
use hyper::{Request, Response};
use reqsign_core::crypto::CryptoProvider;
use reqsign_core::{
    CommandExecute, CommandOutput, Context, Error, FileRead, HttpSend, Result, StaticEnv,
};
use swarmer_runtime::http_client::HttpClient;
use swarmer_runtime::subprocess;
use tokio::process::Command;

/// The timeout of a profile's `credential_process`.
const PROCESS_TIMEOUT: Duration = Duration::from_secs(30);

pub(super) fn context(variables: StaticEnv, http: HttpClient) -> Context {
    Context::new()
        .with_env(variables)
        .with_http_send(Http(http))
        .with_file_read(Host)
        .with_command_execute(Host)
        .with_crypto(Ring)
}

struct Http(HttpClient);

impl fmt::Debug for Http {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Http")
    }
}

impl HttpSend for Http {
    async fn http_send(&self, request: Request<Bytes>) -> Result<Response<Bytes>> {
        let answer = self.0.send(request).await;
        answer.map_err(|error| Error::unexpected(error.to_string()))
    }
}

#[derive(Debug)]
struct Host;

impl FileRead for Host {
    async fn file_read(&self, path: &str) -> Result<Vec<u8>> {
        let content = tokio::fs::read(path).await;
        content.map_err(|error| Error::config_invalid(format!("{path}: {error}")))
    }
}

impl CommandExecute for Host {
    async fn command_execute(&self, program: &str, args: &[&str]) -> Result<CommandOutput> {
        let output = subprocess::output(Command::new(program).args(args), PROCESS_TIMEOUT)
            .await
            .map_err(|error| Error::unexpected(format!("cannot run {program}: {error}")))?;
        Ok(CommandOutput {
            status: output.status.code().unwrap_or(-1),
            stdout: output.stdout,
            stderr: output.stderr,
        })
    }
}

#[derive(Debug)]
pub(super) struct Ring;

impl CryptoProvider for Ring {
    fn sha1(&self, input: &[u8]) -> Result<[u8; 20]> {
        array(digest::digest(&digest::SHA1_FOR_LEGACY_USE_ONLY, input))
    }

    fn sha256(&self, input: &[u8]) -> Result<[u8; 32]> {
        array(digest::digest(&digest::SHA256, input))
    }

    fn hmac_sha1(&self, key: &[u8], input: &[u8]) -> Result<[u8; 20]> {
        let key = hmac::Key::new(hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY, key);
        array(hmac::sign(&key, input))
    }

    fn hmac_sha256(&self, key: &[u8], input: &[u8]) -> Result<[u8; 32]> {
        array(hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, key), input))
    }
}

fn array<const N: usize>(hash: impl AsRef<[u8]>) -> Result<[u8; N]> {
    let array = hash.as_ref().try_into();
    array.map_err(|_| Error::unexpected("a hash has the wrong length"))
}
