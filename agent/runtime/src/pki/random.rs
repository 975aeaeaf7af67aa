//! Random numbers from the operating system.

use aws_lc_rs::rand::{SecureRandom as _, SystemRandom};

/// `N` random bytes. Aborts if the system has none.
pub fn bytes<const N: usize>() -> [u8; N] {
    let mut bytes = [0; N];
    if SystemRandom::new().fill(&mut bytes).is_err() {
        tracing::error!("cannot get random bytes from the operating system; aborting");
        std::process::abort();
    }
    bytes
}

/// A version 4 UUID (RFC 9562) as a number.
pub fn u128() -> u128 {
    uuid::Builder::from_random_bytes(bytes())
        .into_uuid()
        .as_u128()
}

pub fn u64() -> u64 {
    u64::from_be_bytes(bytes())
}
