//! A service account's key, and the token that it is exchanged for (RFC 7523 section 2.1).

use std::path::Path;
use std::time::UNIX_EPOCH;

use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::signature::{RSA_PKCS1_SHA256, RsaKeyPair};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use rustls::pki_types::PrivatePkcs8KeyDer;
use rustls::pki_types::pem::PemObject as _;
use serde::Deserialize;
use swarmer_core::config::Secret;
use swarmer_core::config::decode;

use crate::ProviderError;
use crate::oauth::{TokenResponse, request_token};
use swarmer_runtime::http_client::HttpClient;
use swarmer_runtime::task::clock;

const TOKEN: &str = "asking Google for the service account's token";
const SCOPE: &str = "https://www.googleapis.com/auth/compute.readonly";
const GRANT: &str = "urn:ietf:params:oauth:grant-type:jwt-bearer";
/// In seconds; the maximum.
const LIFETIME: u64 = 3600;

#[derive(Deserialize)]
pub(super) struct Account {
    client_email: String,
    private_key: Secret,
    #[serde(default)]
    private_key_id: String,
    #[serde(default = "token_service")]
    token_uri: String,
}

fn token_service() -> String {
    "https://oauth2.googleapis.com/token".to_owned()
}

impl Account {
    pub(super) fn read(path: &Path) -> Result<Self, ProviderError> {
        let bad = |why: String| ProviderError::Credentials {
            call: TOKEN,
            tried: format!("{}: {why}", path.display()),
        };
        let bytes = std::fs::read(path).map_err(|error| bad(error.to_string()))?;
        let text = decode(&bytes).map_err(|error| bad(error.to_string()))?;
        // serde's error may quote the key.
        serde_json::from_str(&text)
            .map_err(|_| bad("the file is not a service account key in JSON format".to_owned()))
    }

    pub(super) async fn token(&self, http: &HttpClient) -> Result<TokenResponse, ProviderError> {
        let assertion = self.assertion().ok_or_else(|| ProviderError::Credentials {
            call: TOKEN,
            tried: format!("the private key of {} is not an RSA key", self.client_email),
        })?;
        let form = [("grant_type", GRANT), ("assertion", &assertion)];
        let hint = "check that the key in credentials_file is still valid and that this host's clock is correct";
        request_token(http, TOKEN, &self.token_uri, &form, hint).await
    }

    /// RFC 7515 section 3.1, signed as RFC 7518 section 3.3 says.
    fn assertion(&self) -> Option<String> {
        let now = clock::wall().duration_since(UNIX_EPOCH).ok()?.as_secs();
        let head = serde_json::json!({"alg": "RS256", "typ": "JWT", "kid": self.private_key_id});
        let claims = serde_json::json!({
            "iss": self.client_email,
            "scope": SCOPE,
            "aud": self.token_uri,
            "iat": now,
            "exp": now + LIFETIME,
        });
        let part = |value: &serde_json::Value| URL_SAFE_NO_PAD.encode(value.to_string());
        let signed = format!("{}.{}", part(&head), part(&claims));
        let key = PrivatePkcs8KeyDer::from_pem_slice(self.private_key.expose().as_bytes()).ok()?;
        let key = RsaKeyPair::from_pkcs8(key.secret_pkcs8_der()).ok()?;
        let mut signature = vec![0; key.public_modulus_len()];
        let random = SystemRandom::new();
        key.sign(
            &RSA_PKCS1_SHA256,
            &random,
            signed.as_bytes(),
            &mut signature,
        )
        .ok()?;
        Some(format!("{signed}.{}", URL_SAFE_NO_PAD.encode(signature)))
    }
}
