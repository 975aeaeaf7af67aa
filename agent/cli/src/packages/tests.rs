//! Tests of the choice of a package.

use std::fs;

use flate2::Compression;
use flate2::write::GzEncoder;
use swarmer_api::digest::digest_of;
use swarmer_plan::registry::Algorithm;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use super::*;

fn deb(name: &str, version: &str, architecture: &str) -> Vec<u8> {
    let control = format!("Package: {name}\nVersion: {version}\nArchitecture: {architecture}\n");
    let mut archive = tar::Builder::new(GzEncoder::new(Vec::new(), Compression::fast()));
    let mut header = tar::Header::new_gnu();
    header.set_size(control.len() as u64);
    archive
        .append_data(&mut header, "./control", control.as_bytes())
        .unwrap();
    let control = archive.into_inner().unwrap().finish().unwrap();
    let mut bytes = b"!<arch>\n".to_vec();
    for (name, content) in [
        ("debian-binary", &b"2.0\n"[..]),
        ("control.tar.gz", &control),
        ("data.tar", b"data"),
    ] {
        bytes.extend(format!("{name:<48}{:<10}`\n", content.len()).as_bytes());
        bytes.extend(content);
        bytes.extend(b"\n".repeat(content.len() % 2));
    }
    bytes
}

/// The name of the package for an ARM64 host, or the error.
async fn chosen(files: &[PathBuf], release: Option<&str>) -> String {
    let choice = async { Source::new(files, release)?.package("arm64").await };
    choice
        .await
        .map_or_else(|error| error.to_string(), |package| package.name)
}

#[tokio::test]
async fn a_file_is_chosen_by_its_content_and_a_wrong_one_is_named() {
    let arm = deb("swarmer", "1", "arm64");
    let amd = deb("swarmer", "1", "amd64");
    let cases: [(&[&[u8]], &str); 7] = [
        (&[&amd, &arm], "1.deb"),
        (&[&amd], "only packages for amd64"),
        (&[&arm, &arm], "same architecture"),
        (&[&amd, &deb("swarmer", "2", "arm64")], "different versions"),
        (&[&deb("restic", "1", "arm64")], "the package restic"),
        (&[&arm[..arm.len() - 1]], "is incomplete"),
        (&[b"<html>"], "not a Debian package"),
    ];
    let directory = tempfile::tempdir().unwrap();
    for (contents, expected) in cases {
        let write = |(index, content): (usize, &&[u8])| {
            let path = directory.path().join(format!("{index}.deb"));
            fs::write(&path, content).unwrap();
            path
        };
        let files: Vec<PathBuf> = contents.iter().enumerate().map(write).collect();
        let found = chosen(&files, None).await;
        assert!(
            found.ends_with(expected) || found.contains(&format!(" {expected}")),
            "{found}"
        );
    }
}

fn sum(name: &str, content: &[u8]) -> String {
    let digest = digest_of(content, Algorithm::Sha256);
    format!("{}  {name}\n", &digest.as_str()["sha256:".len()..])
}

#[tokio::test]
async fn a_release_with_a_wrong_digest_version_or_cpu_is_refused() {
    let name = format!("swarmer_{VERSION}_arm64.deb");
    let right = deb("swarmer", VERSION, "arm64");
    let old = deb("swarmer", "0.7.0", "arm64");
    let other_cpu = deb("swarmer", VERSION, "amd64");
    let windows = format!(
        "\u{feff}{}",
        sum(&name, &right).replace("  ", " *").replace('\n', "\r\n")
    );
    let directory = tempfile::tempdir().unwrap();
    for (sums, content, error) in [
        (sum(&name, &right), &right, None),
        (windows, &right, None),
        (sum(&name, &old), &right, Some("does not have the digest")),
        (
            sum("swarmer_0.7.0_arm64.deb", &old),
            &right,
            Some("lists swarmer_0.7.0_arm64.deb"),
        ),
        (String::new(), &right, Some("lists no package")),
        (sum(&name, &old), &old, Some("contains version 0.7.0")),
        (sum(&name, &other_cpu), &other_cpu, Some("for amd64")),
    ] {
        fs::write(directory.path().join("SHA256SUMS"), sums).unwrap();
        fs::write(directory.path().join(&name), content).unwrap();
        let found = chosen(&[], directory.path().to_str()).await;
        assert!(
            error.map_or(found == name, |error| found.contains(error)),
            "{found}"
        );
    }
}

#[tokio::test]
async fn a_download_follows_redirects() {
    let name = format!("swarmer_{VERSION}_arm64.deb");
    let package = deb("swarmer", VERSION, "arm64");
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let serve = async {
        loop {
            let mut stream = listener.accept().await.unwrap().0;
            let mut request = [0; 1024];
            let length = stream.read(&mut request).await.unwrap();
            let request = String::from_utf8_lossy(&request[..length]).into_owned();
            let (status, body) = match request.split(' ').nth(1).unwrap() {
                "/v1/SHA256SUMS" => ("200 OK".to_owned(), sum(&name, &package).into_bytes()),
                "/storage" => ("200 OK".to_owned(), package.clone()),
                path if path.ends_with(".deb") => {
                    (format!("302 Found\r\nLocation: {url}/storage"), Vec::new())
                }
                _ => ("404 Not Found".to_owned(), Vec::new()),
            };
            let head = format!(
                "HTTP/1.1 {status}\r\nConnection: close\r\nContent-Length: {}\r\n\r\n",
                body.len()
            );
            stream
                .write_all(&[head.as_bytes(), &body].concat())
                .await
                .unwrap();
        }
    };
    let download = async {
        assert_eq!(chosen(&[], Some(&format!("{url}/v1/"))).await, name);
        assert!(chosen(&[], Some(&url)).await.ends_with("404 Not Found"));
    };
    tokio::select! {
        () = serve => {}
        () = download => {}
    }
}
