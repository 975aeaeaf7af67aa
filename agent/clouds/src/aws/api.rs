//! Signed requests to AWS's services.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use hyper::header::CONTENT_TYPE;
use hyper::http::request::Builder;
use hyper::{Request, Response};
use reqsign_aws_v4::{Credential, RequestSigner};
use serde_json::Value;
use tokio::sync::OnceCell;

use super::KIND;
use super::calls::Call;
use super::credentials::{CredentialsCache, redact};
use super::endpoint::{self, Service};
use super::environment::{AwsEnvironment, Variables};
use super::error::AwsError;
use super::region;
use super::service::{FORM, ServiceEndpoint, form, text};
use super::sign::sign;
use crate::ProviderError;

const JSON: &str = "application/x-amz-json-1.1";

/// A client for AWS's services. Clones share credentials and region.
#[derive(Clone)]
pub struct Api {
    inner: Arc<Inner>,
}

struct Inner {
    env: AwsEnvironment,
    cache: CredentialsCache,
    region: OnceCell<String>,
    given_region: Option<String>,
    given_ec2: Option<String>,
}

impl Api {
    /// With the arguments of an entry of `join` (`region`, `access_key_id`, `secret_access_key`,
    /// `session_token`, and `endpoint` for EC2). Missing ones come from the environment, the shared
    /// files and the metadata service, as in AWS's own programs. Sends no request yet.
    pub fn new(args: &BTreeMap<String, String>) -> Result<Self, ProviderError> {
        Self::with_environment(args, AwsEnvironment::new(Variables::of_this_process()))
    }

    pub(super) fn with_environment(
        args: &BTreeMap<String, String>,
        env: AwsEnvironment,
    ) -> Result<Self, ProviderError> {
        let arg = |key: &str| args.get(key).map(String::as_str);
        let wrong = |key, expected: &str| ProviderError::argument(KIND, key, expected);
        let given = match (arg("access_key_id"), arg("secret_access_key")) {
            (Some(id), Some(secret)) => Some(Credential {
                access_key_id: id.to_owned(),
                secret_access_key: secret.to_owned(),
                session_token: args.get("session_token").cloned(),
                expires_in: None,
            }),
            (None, None) if arg("session_token").is_none() => None,
            (None, _) => {
                return Err(wrong(
                    "access_key_id",
                    "set together with secret_access_key",
                ));
            }
            (_, None) => {
                return Err(wrong(
                    "secret_access_key",
                    "set together with access_key_id",
                ));
            }
        };
        let given_region = match arg("region") {
            Some(text) if !region::is_valid(text) => return Err(wrong("region", region::EXPECTED)),
            text => text.map(str::to_owned),
        };
        let given_ec2 = match arg("endpoint") {
            Some(text) => {
                let read = endpoint::read(text);
                Some(read.ok_or_else(|| wrong("endpoint", endpoint::EXPECTED))?)
            }
            None => None,
        };
        let inner = Inner {
            env,
            cache: CredentialsCache::new(given),
            region: OnceCell::new(),
            given_region,
            given_ec2,
        };
        Ok(Self {
            inner: Arc::new(inner),
        })
    }

    pub fn imds(&self) -> &super::imds::Imds {
        &self.inner.env.imds
    }

    /// Looked up once.
    pub async fn region(&self) -> Result<&str, ProviderError> {
        let inner = &self.inner;
        let find = || region::find(inner.given_region.as_deref(), &inner.env);
        inner.region.get_or_try_init(find).await.map(String::as_str)
    }

    /// Sends a form; the answer is XML.
    pub(super) async fn query(
        &self,
        call: Call,
        parameters: &[(&str, &str)],
    ) -> Result<String, ProviderError> {
        let request = Request::post("/").header(CONTENT_TYPE, FORM);
        let answer = self.send(call, request, form(call, parameters)).await?;
        text(call, answer)
    }

    pub(super) async fn json(&self, call: Call, body: &Value) -> Result<Value, ProviderError> {
        let request = Request::post("/")
            .header(CONTENT_TYPE, JSON)
            .header("x-amz-target", format!("{}.{}", call.target(), call.action));
        let answer = self.send(call, request, body.to_string()).await?;
        // The parser's error may quote the secret.
        serde_json::from_slice(answer.body())
            .map_err(|_| ProviderError::unreadable(call.action, "it is not valid JSON"))
    }

    async fn send(
        &self,
        call: Call,
        request: Builder,
        body: String,
    ) -> Result<Response<Bytes>, ProviderError> {
        let inner = &self.inner;
        let env = &inner.env;
        let region = self.region().await?;
        let given = inner.given_ec2.as_deref();
        let given = given.filter(|_| call.service == Service::Ec2);
        let service = ServiceEndpoint::of(call, region, given, &env.variables)?;
        let credential = inner.cache.take(call.action, region, env).await?;
        let signer = RequestSigner::new(call.service.name(), region);
        let request = sign(service.request(request, body)?, &credential, &signer).await;
        let request = request.map_err(|_| ProviderError::Credentials {
            call: call.action,
            tried: "the credentials that were found contain invalid characters".to_owned(),
        })?;
        let answer = service.send(request, &env.http).await?;
        if answer.status().is_success() {
            return Ok(answer);
        }
        let body = String::from_utf8_lossy(answer.body());
        let message = AwsError::read(&redact(&credential, &body));
        if message.is_stale() {
            inner.cache.forget().await;
        }
        Err(message.error(call, &answer))
    }
}
