//! Restricted tokens in clusters with an old release.

mod two_versions;
