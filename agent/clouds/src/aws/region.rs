//! Finding the region.

use reqsign_aws_v4::SharedConfig;

use super::context::context;
use super::environment::AwsEnvironment;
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
    let context = context(env.variables.for_reqsign(), env.http.clone());
    let named = match given {
        Some(given) => Some(given.to_owned()),
        // The search for credentials reports an invalid file.
        None => SharedConfig::new()
            .resolve_region(&context)
            .await
            .ok()
            .flatten(),
    };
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
