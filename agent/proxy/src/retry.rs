//! The retry policy.
//!
//! Once any part of a request was written, the task may have processed it, even if it resets the connection. Only
//! GET and HEAD requests without a body are sent again after that. No request is sent again after a timeout.

use hyper::body::Body as _;
use hyper::http::request::Parts;
use hyper::{Method, Request};

use crate::pool::Reuse;
use crate::request_body::RequestBody;

/// How often a GET or HEAD is sent at most. A request that crashes its task must not crash all of them.
const MAX_SENT: u8 = 3;
/// How many connections may fail before anything of the request is written.
const MAX_UNSENT: u8 = 4;

pub(crate) struct Retry {
    /// The head of a request that may be sent again.
    repeatable: Option<Parts>,
    sent: u8,
    unsent: u8,
}

impl Retry {
    pub(crate) fn new(parts: &Parts, body: &RequestBody) -> Self {
        let is_safe = matches!(parts.method, Method::GET | Method::HEAD) && body.is_end_stream();
        Self {
            repeatable: is_safe.then(|| parts.clone()),
            sent: 0,
            unsent: 0,
        }
    }

    /// Whether the request could be sent once more after the present attempt.
    pub(crate) fn may_repeat(&self) -> bool {
        self.repeatable.is_some() && self.sent + 1 < MAX_SENT
    }

    /// The pooled connections that the next attempt may use. After a failure, the others may be broken as well.
    pub(crate) fn reuse(&self) -> Reuse {
        match (self.sent + self.unsent, &self.repeatable) {
            (0, Some(_)) => Reuse::Any,
            (0, None) => Reuse::Recent,
            _ => Reuse::Never,
        }
    }

    /// Returns the request for the next attempt, if one is allowed. `unsent` is the failed request if nothing of it
    /// was written.
    pub(crate) fn after_failure(
        &mut self,
        unsent: Option<Request<RequestBody>>,
    ) -> Option<Request<RequestBody>> {
        if unsent.is_some() {
            self.unsent += 1;
            return unsent.filter(|_| self.unsent < MAX_UNSENT);
        }
        self.sent += 1;
        if self.sent >= MAX_SENT {
            return None;
        }
        let parts = self.repeatable.as_ref()?;
        Some(Request::from_parts(parts.clone(), RequestBody::default()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_get_and_head_are_sent_again_after_they_were_written() {
        for (method, attempts, reuse) in [
            ("GET", 3, Reuse::Any),
            ("HEAD", 3, Reuse::Any),
            ("POST", 1, Reuse::Recent),
            ("PUT", 1, Reuse::Recent),
            ("DELETE", 1, Reuse::Recent),
            ("OPTIONS", 1, Reuse::Recent),
        ] {
            let request = Request::builder()
                .method(method)
                .body(RequestBody::default());
            let (parts, body) = request.unwrap().into_parts();
            let mut retry = Retry::new(&parts, &body);
            assert_eq!(retry.reuse(), reuse, "{method}");
            let unsent = Request::from_parts(parts, body);
            assert!(retry.after_failure(Some(unsent)).is_some(), "{method}");
            assert_eq!(retry.reuse(), Reuse::Never);
            let repeated = std::iter::from_fn(|| retry.after_failure(None)).count();
            assert_eq!(1 + repeated, attempts, "{method}");
        }
    }
}
