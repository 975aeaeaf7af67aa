//! The roles in the registry, on a server's port and on a worker's.

use anyhow::{Context as _, Result, ensure};
use harness::images;
use serde_json::{Value, json};

use super::{User, as_operator};
use crate::docker::up::{self, BASE};

/// The name under which nodes pull images.
const REGISTRY: &str = "registry.service.dev.test:5000";

/// Returns the status and the body of the response.
fn request(user: &User<'_>, node: &str, line: &str, body: &str) -> Result<(u16, String)> {
    let (method, path) = line.split_once(' ').context("no path")?;
    let host = images::registry(user.cluster.node(node));
    user.write("body", body)?;
    let options = format!("-X {method} --cacert ca.pem -u ci:$SWARMER_TOKEN --data-binary @body");
    let script = format!("curl -sS {options} -w '\\n%{{http_code}}' 'https://{host}{path}'");
    let text = user.prints(&script, "")?;
    let (body, status) = text.trim_end().rsplit_once('\n').unwrap_or(("", &text));
    Ok((status.trim().parse()?, body.to_owned()))
}

pub(super) fn check(deployer: &User<'_>, viewer: &User<'_>) -> Result<()> {
    for user in [deployer, viewer] {
        user.prints("swarmer ca show >ca.pem", "")?;
    }
    let base = as_operator(deployer.cluster, "registry inspect base:1 --json")?;
    let base: Value = serde_json::from_str(&base)?;
    let config = base["Manifest"]["config"]["digest"].as_str();
    let config = config.with_context(|| format!("the image has no configuration: {base}"))?;
    let manifest = json!({ "schemaVersion": 2, "mediaType": "m", "config": { "digest": config } });
    let manifest = manifest.to_string();
    let blob = format!("GET /v2/shop/web/blobs/{config}");
    let mount = format!("POST /v2/shop/web/blobs/uploads/?mount={config}&from=base");
    for node in ["s1", "w1"] {
        for (line, body, expected) in [
            ("GET /v2/shop/web/tags/list", "", 200),
            ("GET /v2/base/manifests/1", "", 403),
            ("POST /v2/shop_eu/web/blobs/uploads/", "", 403),
            ("DELETE /v2/shop/web/manifests/1", "", 403),
            // The mount becomes an ordinary upload, and gives no access to the blob.
            (&mount, "", 202),
            (&blob, "", 404),
            ("PUT /v2/shop/web/manifests/copy", &manifest, 403),
        ] {
            let (status, text) = request(deployer, node, line, body)?;
            ensure!(status == expected, "{line} on {node}: {status} {text}");
        }
        let (_, catalog) = request(deployer, node, "GET /v2/_catalog", "")?;
        ensure!(catalog == r#"{"repositories":["shop/web"]}"#, "{catalog}");
        let (status, text) = request(viewer, node, "GET /v2/shop/web/tags/list", "")?;
        ensure!(status == 403, "a viewer on {node}: {status} {text}");
    }
    for line in ["GET /restic/shop_data/config", "GET /peer/blobs"] {
        let (status, text) = request(deployer, "s1", line, "")?;
        ensure!(matches!(status, 403 | 404), "{line}: {status} {text}");
    }
    pushes_with_docker(deployer)
}

/// Under the worker's address, its engine shows no certificate of the cluster, and needs the token.
fn pushes_with_docker(ci: &User<'_>) -> Result<()> {
    let host = images::registry(ci.cluster.node("w1"));
    let trusted = format!("/etc/docker/certs.d/{host}");
    let log_in = format!("echo $SWARMER_TOKEN | docker login {host} -u ci --password-stdin");
    ci.prints(
        &format!("mkdir -p {trusted}; cp ca.pem {trusted}/ca.crt; {log_in}"),
        "Login Succeeded",
    )?;
    let push = |name: &str| format!("docker tag {BASE} {host}/{name}; docker push {host}/{name}");
    ci.prints(&format!("docker pull -q {BASE}"), "")?;
    ci.prints(&push("shop/agent:1"), "digest")?;
    ci.prints(&format!("docker pull {host}/shop/agent:1"), "Digest")?;
    ci.fails(&push("blog/web:1"), "name the image shop/NAME")?;

    let image = format!("{REGISTRY}/shop/agent:1");
    // A service of another stack uses the default network, so a new name there would need an operator.
    let agent = format!("{{ image: '{image}', deploy: {{ replicas: 0 }}, networks: [own] }}");
    let file = format!("services: {{ agent: {agent} }}\nnetworks: {{ own: }}");
    ci.write("agent.yml", &file)?;
    ci.prints(
        "swarmer deploy agent.yml --name shop --dry-run --convert",
        "agent (new)",
    )?;
    let mount = "--mount type=bind,src=/etc,dst=/host";
    up::sh(
        ci.cluster.node("s1"),
        &format!("docker service create -d --name agent --replicas 0 {mount} {image}"),
    )?;
    ci.fails(&push("shop/agent:2"), "has access to its host")?;
    Ok(())
}
