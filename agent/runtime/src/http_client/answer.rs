//! An agent's answer.

use bytes::Bytes;
use serde::de::DeserializeOwned;

#[derive(Clone, Debug)]
pub struct Answer {
    pub status: u16,
    /// `X-Consul-Index`, if there is one.
    pub index: Option<u64>,
    /// `X-Consul-LastContact`: the milliseconds since the responding node last heard from the leader.
    pub contact: Option<u64>,
    /// `X-Swarmer-Error`: the stable code of an error.
    pub error_code: Option<String>,
    pub body: Bytes,
    pub from: String,
}

impl Answer {
    pub(super) fn new(from: String, answer: hyper::Response<Bytes>) -> Self {
        let text = |header: &str| answer.headers().get(header)?.to_str().ok();
        let number = |header: &str| -> Option<u64> { text(header)?.parse().ok() };
        Self {
            status: answer.status().as_u16(),
            index: number("x-consul-index"),
            contact: number("x-consul-lastcontact"),
            error_code: text("x-swarmer-error").map(str::to_owned),
            body: answer.into_body(),
            from,
        }
    }

    pub fn is_success(&self) -> bool {
        (200..300).contains(&self.status)
    }

    /// The body as text, without white space around it.
    pub fn text(&self) -> String {
        String::from_utf8_lossy(&self.body).trim().to_owned()
    }

    pub fn json<T: DeserializeOwned>(&self) -> Result<T, serde_json::Error> {
        serde_json::from_slice(&self.body)
    }
}
