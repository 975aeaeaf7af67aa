//! Credentials of ECS tasks and EKS pods, from the container's host.
//!
//! <https://docs.aws.amazon.com/sdkref/latest/guide/feature-container-credentials.html>

use bytes::Bytes;
use hyper::header::AUTHORIZATION;
use hyper::{Request, Uri};

use super::super::environment::{AwsEnvironment, Variables};
use super::super::sign::hidden;
use super::Credentials;
use super::sources::Lookup;

const ECS: &str = "http://169.254.170.2";
/// The only hosts to which a token is sent over plain HTTP.
const HTTP_HOSTS: [&str; 6] = [
    "127.0.0.1",
    "localhost",
    "[::1]",
    "169.254.170.2",
    "169.254.170.23",
    "[fd00:ec2::23]",
];

pub(super) async fn look(env: &AwsEnvironment) -> Result<Lookup, String> {
    let variables = &env.variables;
    let Some(uri) = uri(variables)? else {
        let why = "AWS_CONTAINER_CREDENTIALS_FULL_URI is not set";
        return Ok(Lookup::NotConfigured(why.to_owned()));
    };
    let at = uri
        .authority()
        .map_or_else(String::new, ToString::to_string);
    let mut request = Request::get(uri);
    if let Some(token) = token(variables)? {
        let token =
            hidden(&token).map_err(|_| "the container's token is not a valid HTTP header value")?;
        request = request.header(AUTHORIZATION, token);
    }
    let request = request
        .body(Bytes::new())
        .map_err(|error| error.to_string())?;
    let answer = env.http.clone().without_proxies().send(request).await;
    let answer =
        answer.map_err(|error| format!("cannot get the container's credentials: {error}"))?;
    if !answer.status().is_success() {
        let status = answer.status();
        return Err(format!(
            "cannot get the container's credentials from {at}: {status}"
        ));
    }
    let text = String::from_utf8_lossy(answer.body());
    let issued = Credentials::parsed(&text);
    let issued =
        issued.map_err(|why| format!("cannot get the container's credentials from {at}: {why}"))?;
    Ok(Lookup::Found(issued))
}

fn uri(variables: &Variables) -> Result<Option<Uri>, String> {
    if let Some(path) = variables.get("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI") {
        let uri = format!("{ECS}{path}").parse::<Uri>();
        let uri = uri.ok().filter(|uri| uri.host() == Some("169.254.170.2"));
        let wrong = "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI must be a path";
        return uri.map(Some).ok_or_else(|| wrong.to_owned());
    }
    let Some(text) = variables.get("AWS_CONTAINER_CREDENTIALS_FULL_URI") else {
        return Ok(None);
    };
    let uri = text
        .parse::<Uri>()
        .ok()
        .filter(|uri| match uri.scheme_str() {
            Some("https") => true,
            Some("http") => uri.host().is_some_and(|host| HTTP_HOSTS.contains(&host)),
            _ => false,
        });
    let wrong = "AWS_CONTAINER_CREDENTIALS_FULL_URI must be an https:// URL, or an http:// URL of a local address";
    uri.map(Some).ok_or_else(|| wrong.to_owned())
}

fn token(variables: &Variables) -> Result<Option<String>, String> {
    let Some(file) = variables.get("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE") else {
        return Ok(variables.get("AWS_CONTAINER_AUTHORIZATION_TOKEN"));
    };
    let text = std::fs::read_to_string(&file);
    let text = text.map_err(|error| format!("{file} cannot be read: {error}"))?;
    Ok(Some(text.trim().to_owned()))
}
