//! Requests to one AWS service.

use bytes::Bytes;
use hyper::http::request::Builder;
use hyper::{Request, Response, Uri};

use super::KIND;
use super::calls::Call;
use super::endpoint;
use super::environment::Variables;
use crate::ProviderError;
use swarmer_runtime::http_client::{HttpClient, escape};

pub(super) const FORM: &str = "application/x-www-form-urlencoded; charset=utf-8";

pub(super) struct ServiceEndpoint<'a> {
    call: Call,
    base: String,
    /// `None` if the endpoint was configured.
    region: Option<&'a str>,
}

impl<'a> ServiceEndpoint<'a> {
    /// The endpoint is `given`, or comes from the environment, or is AWS's public one.
    pub(super) fn of(
        call: Call,
        region: &'a str,
        given: Option<&str>,
        variables: &Variables,
    ) -> Result<Self, ProviderError> {
        let named = match given {
            Some(given) => Ok(Some(given.to_owned())),
            None => endpoint::from_environment(call.service, variables),
        };
        let wrong = |key| ProviderError::argument(KIND, key, endpoint::EXPECTED);
        let named = named.map_err(wrong)?;
        Ok(Self {
            call,
            region: named.is_none().then_some(region),
            base: named.unwrap_or_else(|| endpoint::public(call.service, region)),
        })
    }

    /// The request with its `Host` header, which must be signed.
    pub(super) fn request(
        &self,
        request: Builder,
        body: String,
    ) -> Result<Request<Bytes>, ProviderError> {
        let uri: Uri = format!("{}/", self.base)
            .parse()
            .map_err(|_| self.invalid_request())?;
        let host = uri.authority().map_or("", |authority| authority.as_str());
        let request = request.header("host", host).uri(uri.clone());
        request
            .body(body.into())
            .map_err(|_| self.invalid_request())
    }

    pub(super) async fn send(
        &self,
        request: Request<Bytes>,
        http: &HttpClient,
    ) -> Result<Response<Bytes>, ProviderError> {
        let answer = http.send(request).await;
        answer.map_err(|error| ProviderError::Unreachable {
            call: self.call.action,
            at: error.at,
            why: match self.region {
                Some(region) => format!(
                    "{} (check that {region} is the right region, and that it is reachable through a NAT gateway or a VPC endpoint for {})",
                    error.cause,
                    self.call.service.name()
                ),
                None => error.cause.to_string(),
            },
        })
    }

    fn invalid_request(&self) -> ProviderError {
        ProviderError::unreadable(self.call.action, "the request is invalid")
    }
}

pub(super) fn text(call: Call, answer: Response<Bytes>) -> Result<String, ProviderError> {
    String::from_utf8(answer.into_body().into())
        .map_err(|_| ProviderError::unreadable(call.action, "it is not UTF-8"))
}

/// Action, version and parameters as a form.
pub(super) fn form(call: Call, parameters: &[(&str, &str)]) -> String {
    let head = [("Action", call.action), ("Version", call.version())];
    let pairs = head.iter().chain(parameters);
    let pairs = pairs.map(|(name, value)| format!("{}={}", escape(name), escape(value)));
    pairs.collect::<Vec<_>>().join("&")
}

#[cfg(test)]
mod tests {
    use super::super::calls::DESCRIBE_INSTANCES;
    use super::*;

    #[test]
    fn forms_are_escaped() {
        let text = form(
            DESCRIBE_INSTANCES,
            &[("Filter.1.Name", "tag:a b"), ("V", "ü&=")],
        );
        assert_eq!(
            text,
            "Action=DescribeInstances&Version=2016-11-15&Filter.1.Name=tag%3Aa%20b&V=%C3%BC%26%3D"
        );
    }
}
