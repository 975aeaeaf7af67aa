//! The web page under `/ui/`, which `agent/ui` builds: its files are a part of this program.

use std::io::Read as _;

use flate2::read::GzDecoder;
use swarmer_http::base::{Outcome, Problem, Reply, Request};

/// Path, media type, gzipped content.
static FILES: [(&str, &str, &[u8]); 4] = [
    (
        "",
        "text/html; charset=utf-8",
        include_bytes!("../../../../ui/dist/index.html.gz"),
    ),
    (
        "app.js",
        "text/javascript; charset=utf-8",
        include_bytes!("../../../../ui/dist/app.js.gz"),
    ),
    (
        "chart.js",
        "text/javascript; charset=utf-8",
        include_bytes!("../../../../ui/dist/chart.js.gz"),
    ),
    (
        "app.css",
        "text/css; charset=utf-8",
        include_bytes!("../../../../ui/dist/app.css.gz"),
    ),
];
/// Names and checks' output are foreign text: nothing but our own files may run or load.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'";

pub(crate) async fn serve(request: Request) -> Outcome {
    let name = request.tail();
    let file = FILES.iter().find(|(path, ..)| *path == name);
    let missing = || Problem::Missing(format!("the web UI has no file {name:?}: open /ui/"));
    let (_, kind, packed) = file.ok_or_else(missing)?;
    let tag = format!("\"{:08x}\"", crc32fast::hash(packed));
    let reply = Reply::empty()
        .with("content-type", *kind)
        .with("content-security-policy", POLICY)
        .with("x-content-type-options", "nosniff")
        .with("referrer-policy", "no-referrer")
        .with("cache-control", "no-cache")
        .with("etag", tag.clone());
    if request.header("if-none-match") == Some(&*tag) {
        return Ok(reply.status(304));
    }
    let accepts = request.header("accept-encoding").unwrap_or_default();
    if accepts.contains("gzip") {
        let body = (*packed).into();
        return Ok(Reply { body, ..reply }.with("content-encoding", "gzip"));
    }
    let mut plain = Vec::new();
    let unpacked = GzDecoder::new(*packed).read_to_end(&mut plain);
    unpacked.map_err(Problem::failed)?;
    let body = plain.into();
    Ok(Reply { body, ..reply })
}
