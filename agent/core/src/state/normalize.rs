//! Normalizes names for comparison. As in Consul, lookups ignore case and responses preserve it.

use std::borrow::Cow;
use std::net::IpAddr;

/// `name` in lower case (ASCII only: Unicode's tables differ between builds, and replicas of two
/// builds must agree); allocates only if that changes it.
pub(super) fn lowercase(name: &str) -> Cow<'_, str> {
    if name.bytes().any(|byte| byte.is_ascii_uppercase()) {
        Cow::Owned(name.to_ascii_lowercase())
    } else {
        Cow::Borrowed(name)
    }
}

/// Normalizes an address for comparison, so that `::1` equals `0:0::1`, and the host name `Web` equals `web`.
pub(super) fn normalize_address(address: &str) -> Cow<'_, str> {
    match address.parse::<IpAddr>() {
        Ok(ip) => Cow::Owned(ip.to_string()),
        Err(_) => lowercase(address),
    }
}
