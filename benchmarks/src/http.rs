//! Single HTTP requests; the load has its own client.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::Result;
use harness::http::Connection;
use harness::place::Place;

/// The body of the answer; any status but 200 is an error.
pub(crate) fn ask(address: SocketAddr, method: &str, path: &str, body: &str) -> Result<String> {
    let mut connection = Connection::open(&Place::Loopback, address, Duration::from_secs(10))?;
    let answer = connection.call(method, path, body.as_bytes())?;
    Ok(answer.ok()?.text())
}

/// The value of a header in the head of an answer. `name` in lower case.
pub(crate) fn header<'a>(head: &'a str, name: &str) -> Option<&'a str> {
    head.lines().find_map(|line| {
        let (key, value) = line.split_once(':')?;
        key.eq_ignore_ascii_case(name).then(|| value.trim())
    })
}
