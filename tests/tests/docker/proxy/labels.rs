//! What the other labels do, and what strangers may send.

use anyhow::{Result, ensure};
use harness::process;
use harness::{needs, phases::Phases};

use super::{Web, briefly, needed};

const STATUS: &[&str] = &["-o", "/dev/null", "-w", "%{http_code} %{redirect_url}"];

/// An address, more options of curl, and what the answer is.
const REQUESTS: &[(&str, &[&str], &str)] = &[
    ("https://a.example.com/x", &[], "200"),
    ("https://a.example.com/shopping", &[], "200"),
    ("https://a.example.com/shop/1", &[], "403"),
    (
        "https://a.example.com/shop",
        &["-H", "X-Forwarded-For: 192.0.2.1"],
        "403",
    ),
    (
        "https://www.example.com/x?y=z",
        &[],
        "308 https://a.example.com/x?y=z",
    ),
    ("https://c.example.com/", &[], "503"),
    ("http://nobody.example.com/", &[], "404"),
];

/// The status and where it leads, also if that is an error.
fn status(web: &Web, url: &str, options: &[&str]) -> Result<String> {
    let mut curl = web.curl_command(&web.ca()?, "s1", url)?;
    let output = process::output(curl.args(STATUS).args(options).arg(url))?;
    Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
}

#[test]
fn labels_redirect_and_lock_and_a_wrong_one_keeps_a_service_closed() -> Result<()> {
    if !needs::met(&needed()) {
        return Ok(());
    }
    let phases = Phases::of("several services share a name, some of them locked");
    let web = Web::start(1, 0)?;
    web.swarmer(&["proxy", "on", "--ca", "cluster"])?;
    let services = [
        (
            "main",
            "swarmer.host=a.example.com",
            "swarmer.redirect=www.example.com",
        ),
        (
            "shop",
            "swarmer.host=a.example.com/shop",
            "swarmer.allow=192.0.2.0/24",
        ),
        (
            "typo",
            "swarmer.host=b.example.com",
            "swarmer.alow=192.0.2.0/24",
        ),
        ("off", "swarmer.host=c.example.com", "swarmer.port=8080"),
    ];
    for (service, host, other) in services {
        let replicas = if service == "off" { 0 } else { 1 };
        let options = format!("--replicas {replicas} --label {host} --label {other}");
        web.create(service, &options)?;
    }
    web.wait("the first service answers", || {
        briefly();
        web.curl("s1", "https://a.example.com/", &[])
    })?;

    phases.phase("each request gets what its labels say");
    for (url, options, wanted) in REQUESTS {
        web.wait(&format!("{url} answers {wanted}"), || {
            briefly();
            let found = status(&web, url, options)?;
            ensure!(found == *wanted, "{found}");
            Ok(())
        })?;
    }
    let closed = status(&web, "https://b.example.com/", &[])?;
    ensure!(
        closed == "503" || closed == "000",
        "a service with a wrong label answers {closed}"
    );
    web.wait("the wrong label is a finding", || {
        briefly();
        let output = process::printed(&process::output(
            &mut web.cluster.swarmer("s1", &["status"])?,
        )?);
        ensure!(
            output.contains("typo is blocked by the proxy: swarmer.alow"),
            "{output}"
        );
        Ok(())
    })?;

    phases.phase("a deploy checks the labels, and authentication fails closed");
    deploy_with_authentication(&web)
}

/// `auth` has no label of its own, and allows every request.
const STACK: &str = r#"
services:
  web:
    image: app:test
    deploy:
      labels:
        swarmer.host: d.example.com:8080/.well-known/app
        swarmer.strip-prefix: "true"
        swarmer.forward-auth: auth/check
  auth:
    image: app:test
"#;

fn deploy_with_authentication(web: &Web) -> Result<()> {
    let file = web.cluster.folder().join("sso.yml");
    let deploy = |stack: &str| {
        std::fs::write(&file, stack)?;
        web.swarmer(&["deploy", &file.to_string_lossy(), "--detach"])
    };
    let refused = deploy(&STACK.replace("forward-auth", "forwardauth"));
    let refused = format!("{refused:?}");
    ensure!(
        refused.contains("use swarmer.forward-auth instead"),
        "{refused}"
    );
    deploy(STACK)?;
    let url = "https://d.example.com/.well-known/app/x";
    web.wait("the request arrives without its prefix", || {
        briefly();
        let echo = web.curl("s1", url, &[])?;
        ensure!(echo.starts_with("GET /x "), "{echo}");
        Ok(())
    })?;
    let listed = web.swarmer(&["proxy"])?;
    ensure!(listed.contains("authentication by sso_auth"), "{listed}");
    web.docker("service rm sso_auth")?;
    web.wait("the service is closed", || {
        briefly();
        let found = status(web, url, &["--max-time", "2"])?;
        ensure!(found == "503", "{found}");
        Ok(())
    })
}

#[test]
fn streams_uploads_and_sockets_pass() -> Result<()> {
    if !needs::met(&needed()) {
        return Ok(());
    }
    let phases =
        Phases::of("an app with event streams, large uploads and sockets, on another node");
    let web = Web::start(1, 1)?;
    web.swarmer(&["proxy", "on", "--ca", "cluster"])?;
    let options = "--label swarmer.host=a.example.com --constraint node.role==worker";
    web.create("main", options)?;
    web.wait("the service answers", || {
        briefly();
        web.curl("s1", "https://a.example.com/", &[])
    })?;
    phases.phase("a stream arrives line by line, uploads arrive whole, a socket speaks both ways");
    let stream = web.curl("s1", "https://a.example.com/stream", &["-N"])?;
    let times = stream
        .lines()
        .filter_map(|line| line.rsplit_once(' ')?.1.parse().ok());
    let times: Vec<u64> = times.collect();
    ensure!(times.len() == 3 && times[2] - times[0] >= 500, "{stream}");
    let large = web.cluster.folder().join("large");
    std::fs::write(&large, vec![b'x'; 30_000_000])?;
    let upload = format!("@{}", large.display());
    for version in ["--http1.1", "--http2"] {
        let output = web.curl(
            "s1",
            "https://a.example.com/?id=large",
            &[version, "--data-binary", &upload],
        )?;
        ensure!(output.contains(" 30000000 for="), "{output}");
    }
    let socket = "GET /socket HTTP/1.1\r\nHost: a.example.com\r\nConnection: Upgrade\r\nUpgrade: test\r\n\r\nhello\n";
    let output = raw(&web, socket)?;
    let both = output.contains("101 Switching") && output.contains("you said hello");
    ensure!(both, "{output}");

    phases.phase("a request that is hidden in another's body does not reach the app");
    let hidden = "GET /?id=hidden HTTP/1.1\r\nHost: a.example.com\r\n\r\n";
    let length = hidden.len() + 5;
    let outer = format!(
        "POST /?id=outer HTTP/1.1\r\nHost: a.example.com\r\nContent-Length: {length}\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n{hidden}"
    );
    let output = raw(&web, &outer)?;
    // The entry may answer the second as a request of its own, as it does with any that follows.
    ensure!(
        output.contains("POST /?id=outer  0 ") || output.contains(" 400 "),
        "{output}"
    );
    Ok(())
}

/// Sends these bytes over TLS, and returns what comes back within 3 s.
fn raw(web: &Web, bytes: &str) -> Result<String> {
    let file = web.cluster.folder().join("bytes");
    std::fs::write(&file, bytes)?;
    let script = "(cat \"$1\"; sleep 2) | timeout 3 openssl s_client -quiet -connect 127.0.0.1:443 -servername a.example.com 2>/dev/null";
    let mut shell = web.cluster.node("s1").command("sh");
    let output = process::output(shell.args(["-c", script, "sh"]).arg(file))?;
    Ok(process::printed(&output))
}
