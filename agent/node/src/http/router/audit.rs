//! The route of the audit log.

use swarmer_http::endpoint::{Endpoint, operator};

use crate::http::swarmer::audit;

#[rustfmt::skip]
pub(super) fn audit_log() -> Vec<Endpoint> {
    vec![
        operator("/v1/swarmer/audit")
            .on("GET", audit::list).description("Lists who has requested which change, newest first").query(&[
                ("kind", "changes (default), keys, refused or all"),
                ("match", "Return only entries whose sender, address, node or request contains this text"),
                ("since", "Return only entries that are at most this old, such as 2h"),
                ("limit", "Maximum number of entries (default: 200)"),
                ("stale", "Answer from this server's own state, which works without a leader but may be outdated"),
            ]),
    ]
}
