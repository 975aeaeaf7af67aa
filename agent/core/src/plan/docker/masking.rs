//! Masks the values in a deploy plan that may be secret.
