//! Finding the region.

use super::environment::AwsEnvironment;
use super::profile::{self, Profile};
use crate::ProviderError;

pub(super) const EXPECTED: &str = "a region's name, such as eu-central-1";

const CALL: &str = "region";

/// Whether it is safe in a host name.
pub(super) fn is_valid(text: &str) -> bool {
    let is_allowed = |b: u8| b.is_ascii_lowercase() || b.is_ascii_digit() || b == b'-';
    (1..=40).contains(&text.len()) && text.bytes().all(is_allowed) && !text.starts_with('-')
}

/// From the argument, the environment, the shared files or the instance's metadata, in this order.
pub(super) async fn find(
    given: Option<&str>,
    env: &AwsEnvironment,
) -> Result<String, ProviderError> {
    let variables = &env.variables;
    let named = given
        .map(str::to_owned)
        .or_else(|| variables.get("AWS_REGION"))
        .or_else(|| variables.get("AWS_DEFAULT_REGION"))
        .or_else(|| from_files(env));
    let found = match named {
        Some(region) => Some(region),
        None => env.imds.get("placement/region").await.map_err(none)?,
    };
    match found.as_deref().map(str::trim) {
        Some(region) if is_valid(region) => Ok(region.to_owned()),
        Some(_) => Err(ProviderError::unreadable(
            CALL,
            format!("the detected region is not {EXPECTED}"),
        )),
        None => Err(ProviderError::Refused {
            call: CALL,
            message: "no region was found".to_owned(),
            hint: Some(HINT),
        }),
    }
}

const HINT: &str = "add region=REGION after provider=aws, or set AWS_REGION; on an EC2 instance, the region comes from the metadata service";

fn none(error: ProviderError) -> ProviderError {
    ProviderError::Refused {
        call: CALL,
        message: format!("no region was found: {error}"),
        hint: Some(HINT),
    }
}

fn from_files(env: &AwsEnvironment) -> Option<String> {
    let profile = profile::load(&env.variables).ok()?;
    profile.as_ref().and_then(Profile::region)
}
