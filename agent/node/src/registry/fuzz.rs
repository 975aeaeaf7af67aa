//! Whoever may pull can send all of this.

use hyper::header::{CONTENT_RANGE, HeaderMap, HeaderValue, RANGE};
use swarmer_plan::registry::{Digest, ImageName, ImageRecord, Manifest, OldFile, Target, is_tag};

use super::reading::part;
use super::uploads::{Upload, fits};

#[test]
fn fuzz_manifests_ranges_and_names() {
    let digest = format!("sha256:{}", "0f".repeat(32));
    let seeds = [
        format!(
            r#"{{"schemaVersion": 2, "mediaType": "m", "subject": {{"digest": "{digest}"}}, "config": {{"digest": "{digest}", "size": 18446744073709551615}},
                "layers": [{{"mediaType": "x", "digest": "{digest}", "size": 18446744073709551615}}], "manifests": []}}"#
        ),
        "bytes=0-18446744073709551615".into(),
        "bytes=-5".into(),
        "5-9".into(),
        format!("host:5000/team/app:1.0@{digest}"),
        format!("images/team/app:manifest:{digest}"),
        "docker/registry/v2/repositories/a/_manifests/tags/1/current/link".into(),
        format!("/v2/v2/team/blobs/blobs/{digest}"),
        ["0f".repeat(16), "1e".repeat(16), "2d".repeat(16)].join("-"),
    ];
    let seeds = seeds.map(String::into_bytes).into();
    swarmer_runtime::test_fuzz::run("registry", seeds, |input| {
        let _ = Manifest::parse(input, "any");
        if let Ok(value) = HeaderValue::from_bytes(input) {
            let headers = [(RANGE, value.clone()), (CONTENT_RANGE, value)];
            let headers: HeaderMap = headers.into_iter().collect();
            for length in [0, 7, u64::MAX] {
                let _ = (part(&headers, length), fits(&headers, length));
            }
        }
        let text = String::from_utf8_lossy(input);
        let _ = (
            Digest::parse(&text),
            ImageRecord::parse(&text),
            is_tag(&text),
        );
        let _ = (ImageName::parse(&text), OldFile::parse(&text));
        let _ = (Upload::parse(&text), Target::parse(&text));
    });
}
