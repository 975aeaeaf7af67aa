//! Digests of image data and packages.

use aws_lc_rs::digest::{SHA256, SHA512};
use swarmer_plan::registry::{Algorithm, Digest};

/// The digest of content in memory.
pub fn digest_of(bytes: &[u8], algorithm: Algorithm) -> Digest {
    let hash = match algorithm {
        Algorithm::Sha256 => aws_lc_rs::digest::digest(&SHA256, bytes),
        Algorithm::Sha512 => aws_lc_rs::digest::digest(&SHA512, bytes),
    };
    Digest::new(algorithm, hash.as_ref())
}
