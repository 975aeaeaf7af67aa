//! Decides whether a pack that restic cannot read is removed from one of the cluster's own repositories.

/// The result of looking for an intact replica of a pack.
#[derive(Clone, Copy, Debug)]
pub struct PackSearch {
    /// All servers that were asked have answered that they do not have the pack.
    pub is_not_found: bool,
    /// The number of servers that were not asked, because they have lost their lease.
    pub unreachable_servers: usize,
    /// The registry has a bucket, which may not have been listed yet.
    pub has_bucket: bool,
}

impl PackSearch {
    /// Whether no intact replica can exist anywhere (V3).
    pub fn is_lost(self) -> bool {
        self.is_not_found && self.unreachable_servers == 0 && !self.has_bucket
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn v3_a_pack_is_not_lost_while_a_server_or_a_bucket_may_have_it() {
        for (is_not_found, unreachable_servers, has_bucket, expected) in [
            (true, 0, false, true),
            (true, 1, false, false),
            (true, 0, true, false),
            (false, 0, false, false),
        ] {
            let search = PackSearch {
                is_not_found,
                unreachable_servers,
                has_bucket,
            };
            assert_eq!(search.is_lost(), expected, "{search:?}");
        }
    }
}
