//! Finding credentials in the order of AWS's SDKs: the environment, a web identity, the shared files,
//! the container, the instance's role.

use super::super::environment::{AwsEnvironment, Variables};
use super::super::imds::Imds;
use super::super::profile::{self, Profile};
use super::Credentials;
use super::container;
use super::web_identity::{self, WebIdentity};
use crate::ProviderError;

pub(super) enum Lookup {
    Found(Credentials),
    /// The source is not in use, for this reason.
    NotConfigured(String),
}

/// The first credentials that are found. A configured source that fails ends the search, so that no
/// other identity is used by accident.
pub(super) async fn find(
    call: &'static str,
    region: &str,
    env: &AwsEnvironment,
) -> Result<Credentials, ProviderError> {
    let variables = &env.variables;
    let fail = |tried: String| ProviderError::Credentials { call, tried };
    let mut tried = Vec::new();
    match from_variables(variables).map_err(fail)? {
        Lookup::Found(found) => return Ok(found),
        Lookup::NotConfigured(why) => tried.push(why),
    }
    let profile = profile::load(variables).map_err(fail)?;
    let identity = WebIdentity::of(variables, profile.as_ref()).map_err(fail)?;
    match identity {
        Some(identity) => return web_identity::exchange(&identity, region, env).await,
        None => tried.push("AWS_WEB_IDENTITY_TOKEN_FILE is not set".to_owned()),
    }
    match from_profile(profile.as_ref(), variables).map_err(fail)? {
        Lookup::Found(found) => return Ok(found),
        Lookup::NotConfigured(why) => tried.push(why),
    }
    match container::look(env).await.map_err(fail)? {
        Lookup::Found(found) => return Ok(found),
        Lookup::NotConfigured(why) => tried.push(why),
    }
    match from_instance_role(&env.imds).await {
        Ok(Lookup::Found(found)) => return Ok(found),
        Ok(Lookup::NotConfigured(why)) => tried.push(why),
        Err(error) => tried.push(error.to_string()),
    }
    Err(fail(tried.join("; ")))
}

fn from_variables(variables: &Variables) -> Result<Lookup, String> {
    let [id, secret] = ["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"].map(|n| variables.get(n));
    match (id, secret) {
        (Some(id), Some(secret)) => {
            let token = variables.get("AWS_SESSION_TOKEN");
            let found = Credentials::new(&id, &secret, token.as_deref());
            Ok(Lookup::Found(found))
        }
        (None, None) => Ok(Lookup::NotConfigured(
            "AWS_ACCESS_KEY_ID is not set".to_owned(),
        )),
        (Some(_), None) => {
            Err("AWS_ACCESS_KEY_ID is set, but AWS_SECRET_ACCESS_KEY is not".to_owned())
        }
        (None, Some(_)) => {
            Err("AWS_SECRET_ACCESS_KEY is set, but AWS_ACCESS_KEY_ID is not".to_owned())
        }
    }
}

/// Settings of profiles that are not supported. With a `role_arn`, the first two mean that role, also
/// if the profile has keys.
const UNSUPPORTED: [&str; 5] = [
    "source_profile",
    "credential_source",
    "credential_process",
    "sso_session",
    "sso_start_url",
];

fn from_profile(profile: Option<&Profile>, variables: &Variables) -> Result<Lookup, String> {
    let name = profile::name(variables);
    let Some(profile) = profile else {
        let why = format!("the AWS config and credentials files have no profile {name}");
        return match variables.get("AWS_PROFILE") {
            Some(_) => Err(format!("{why} (selected by AWS_PROFILE)")),
            None => Ok(Lookup::NotConfigured(why)),
        };
    };
    let unsupported = |ways: &[&str]| {
        let way = ways.iter().find(|way| profile.get(way).is_some())?;
        Some(format!(
            "profile {name} uses {way}, which Swarmer does not support: use an access key, a web identity or the instance's role"
        ))
    };
    if profile.get("role_arn").is_some()
        && let Some(why) = unsupported(&UNSUPPORTED[..2])
    {
        return Err(why);
    }
    let key = ["aws_access_key_id", "aws_secret_access_key"].map(|key| profile.get(key));
    match key {
        [Some(id), Some(secret)] => {
            let token = profile.get("aws_session_token");
            Ok(Lookup::Found(Credentials::new(id, secret, token)))
        }
        [None, None] => match unsupported(&UNSUPPORTED) {
            Some(why) => Err(why),
            None => Ok(Lookup::NotConfigured(format!(
                "profile {name} has no access key"
            ))),
        },
        _ => Err(format!(
            "profile {name} has only one of aws_access_key_id and aws_secret_access_key"
        )),
    }
}

const ROLES: &str = "iam/security-credentials/";

async fn from_instance_role(imds: &Imds) -> Result<Lookup, ProviderError> {
    let none = || Ok(Lookup::NotConfigured("the instance has no role".to_owned()));
    let Some(roles) = imds.get(ROLES).await? else {
        return none();
    };
    let Some(role) = roles.lines().map(str::trim).find(|line| !line.is_empty()) else {
        return none();
    };
    let Some(text) = imds.get(&format!("{ROLES}{role}")).await? else {
        return none();
    };
    Ok(match Credentials::parsed(&text) {
        Ok(found) => Lookup::Found(found),
        Err(why) => Lookup::NotConfigured(format!("the instance's role {role}: {why}")),
    })
}
