//! The plan refuses what cannot work, and masks secret values.
