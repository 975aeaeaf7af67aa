//! Sticky sessions (session affinity) for services with the label `swarmer.sticky`.
//!
//! The cookie holds the task's opaque ID, which is the same on all nodes. The proxy keeps no session state, so the
//! cookie works through any node and after a restart.

use aws_lc_rs::digest::{SHA256, digest};
use hyper::HeaderMap;
use hyper::header::{COOKIE, HeaderValue, SET_COOKIE};
use swarmer_core::proxy::site::Site;

use crate::routing_table::TaskId;

/// The cookie grants no access, so it may accompany cross-site requests, which socket.io clients often send.
const ATTRIBUTES: &str = "Path=/; Secure; HttpOnly; SameSite=None";

pub(crate) struct StickyCookie {
    /// Each site has its own name, because several sites can share a host name.
    name: String,
    /// The task that the request's cookie names. It may no longer exist.
    pub(crate) task: Option<TaskId>,
}

impl StickyCookie {
    pub(crate) fn read(site: &Site, request: &HeaderMap) -> Self {
        let hash = digest(&SHA256, site.id.as_bytes());
        let hash = hash.as_ref().first_chunk().copied().unwrap_or_default();
        let name = format!("swarmer_{:08x}", u32::from_be_bytes(hash));
        // Other cookies in the same header may contain bytes that are not ASCII.
        let headers = request.get_all(COOKIE).iter();
        let mut cookies = headers.flat_map(|header| header.as_bytes().split(|byte| *byte == b';'));
        let task = cookies.find_map(|cookie| {
            let (key, value) = str::from_utf8(cookie).ok()?.trim().split_once('=')?;
            (key == name).then(|| value.parse().ok())?
        });
        Self { name, task }
    }

    /// Sets the cookie if another task than the requested one has answered.
    pub(crate) fn update(&self, answered: TaskId, response: &mut HeaderMap) {
        if self.task == Some(answered) {
            return;
        }
        let cookie = format!("{}={answered}; {ATTRIBUTES}", self.name);
        if let Ok(cookie) = HeaderValue::try_from(cookie) {
            response.append(SET_COOKIE, cookie);
        }
    }
}
