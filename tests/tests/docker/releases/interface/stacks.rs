//! The JSON fields, labels and metrics of stacks, the proxy, volumes, upgrades and the registry.

use std::fs;

use anyhow::{Context, Result, ensure};
use harness::swarm;
use serde_json::{Value, json};

use super::super::server::Server;
use super::answers::Answers;
use super::readers;
use super::released::{self, Offers};

/// `blog` has the basic proxy labels. The tasks of `broken` fail, and its container label causes a warning.
/// The login is `ann:secret`.
const BLOG: &str = r#"
services:
  blog:
    image: busybox:test
    init: true
    command: [sh, -c, "echo started; echo blog >/tmp/index.html; exec httpd -f -p 8081 -h /tmp"]
    deploy:
      endpoint_mode: dnsrr
      update_config: { monitor: 1s }
      labels:
        swarmer.host: blog.example.com
        swarmer.port: "8081"
        swarmer.redirect: www.blog.example.com
        swarmer.allow: 10.77.0.0/24
        swarmer.login: "ann:$$2y$$05$$abcdefghijklmnopqrstuuOQiyCxlgf/oeuTqixKmWdcYUh4Hjl0a"
  broken:
    image: busybox:test
    command: [/missing]
    labels: { swarmer.port: "80" }
    deploy:
      endpoint_mode: dnsrr
      restart_policy: { condition: none }
      labels: { swarmer.host: own.example.com }
"#;
/// The responses depend on the cluster's CA, a backup with a command, and a deploy that differs from the first one.
const PREPARE: &str = "
swarmer ca show >cluster-ca.pem
swarmer proxy on --ca cluster --trusted 192.0.2.0/24
swarmer volume backup shop_db --every 1h --before 'cat /data/rows >/data/dump'
swarmer stack rollback shop 2 --yes";
const PUSH_IMAGES: &str = "
for tag in 1 2 3 4; do
    echo $tag >layer; tar -c layer | docker import - registry.service.dev.test:5000/app:$tag
    docker push --quiet registry.service.dev.test:5000/app:$tag
done";

/// What the package's installer leaves behind after a failed installation.
const PACKAGE_RESULT: &str =
    "cd /var/lib/swarmer; mkdir -p package; echo sha256:0 failed >package/result";
const NEW_CERTIFICATE: &str = "
openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=new.example.com \
    -addext subjectAltName=DNS:new.example.com -keyout new.key -out new.pem";

/// Requests without a body, in the order in which they are sent.
const REQUESTS: [&str; 24] = [
    "GET /v1/swarmer/stacks/",
    "GET /v1/swarmer/stacks/shop",
    "GET /v1/swarmer/entry",
    "GET /v1/swarmer/certificates/",
    "GET /v1/swarmer/volumes/",
    "GET /v1/swarmer/volumes/shop_db",
    "GET /v1/swarmer/volumes-key/shop_db",
    "GET /v1/swarmer/upgrade/roll",
    "GET /v1/swarmer/upgrade/settings",
    "GET /v1/swarmer/upgrade/package",
    "PUT /v1/swarmer/upgrade/finish",
    "GET /v1/swarmer/swarm/services/",
    "GET /v1/swarmer/swarm/services/shop_web",
    "GET /v1/swarmer/swarm/log/blog_blog",
    "GET /v1/swarmer/swarm/nodes/s1",
    "GET /v1/swarmer/swarm/leader",
    "GET /v1/swarmer/agent-log/s1",
    "GET /v1/swarmer/members/expect/3",
    "PUT /v1/swarmer/page/code",
    "GET /v1/swarmer/images/",
    "GET /v1/swarmer/images/app:1",
    "GET /v1/swarmer/images-policy",
    "PUT /v1/swarmer/images-prune?keep=1&dry_run",
    "DELETE /v1/swarmer/images/app:4",
];
/// Commands that run with `--json`, in this order. The last ones remove what the others need.
const COMMANDS: [&str; 25] = [
    "stack ls",
    "stack history shop",
    "stack rollback shop 1 --dry-run",
    "deploy blog.yml --dry-run",
    "proxy",
    "proxy on --ca cluster --trusted 192.0.2.0/24",
    "certificate list",
    "certificate put new.pem new.key",
    "volume ls",
    "volume ls shop_db",
    "volume key shop_db",
    "volume backup shop_db --every off",
    "volume move shop_db s1",
    "upgrade status --cluster ./operator",
    "upgrade finish",
    "registry ls",
    "registry tags app",
    "registry inspect app:1",
    "registry policy",
    "registry prune --keep 1 --dry-run",
    "registry rm app:3 --yes",
    "ui --code",
    "stack rm blog --yes",
    "stack rm shop --yes",
    "proxy off",
];

pub(in super::super) fn check(server: &Server) -> Result<()> {
    server.sh(PREPARE)?;
    let page = "release 2 motto-2 secret";
    server.serves("shop.example.com", "cluster-ca.pem".as_ref(), page)?;
    let mut answers = Answers::of(server);
    fs::write(server.cluster.folder().join("blog.yml"), BLOG)?;
    answers.commands(".", &["deploy blog.yml --detach"])?;
    server.sh(PUSH_IMAGES)?;
    server.sh("swarmer registry policy set 'app*' --keep 9 --older-than 30d --yes")?;
    server.sh(PACKAGE_RESULT)?;
    let labels = labels(server)?;
    let metrics = metrics(server)?;
    server.wait("the broken service reports its error", || {
        let services = server.request("GET /v1/swarmer/swarm/services/", "")?;
        let mut all = services.as_array().into_iter().flatten();
        ensure!(all.any(|one| one["errors"][0].is_object()), "{services}");
        Ok(())
    })?;

    answers.requests(&REQUESTS)?;
    for (request, body) in requests_with_bodies(server)? {
        answers.request(request, &body.to_string())?;
    }
    answers.commands(".", &COMMANDS)?;
    server.wait("the volume is unused", || {
        answers.commands(".", &["volume forget shop_db --yes"])
    })?;
    released::check(&[
        ("answers-with-docker.txt", &answers.fields),
        ("labels.txt", &labels),
        ("metrics-with-proxy.txt", &metrics),
    ]);
    Ok(())
}

fn requests_with_bodies(server: &Server) -> Result<Vec<(&'static str, Value)>> {
    let changed = json!({ "compose": BLOG.replace("8081", "8082") });
    // Without its variable or its file, this stack has errors and no plan.
    let compose = "services: { a: { image: '${IMAGE?}', env_file: a.env } }";
    let complete = json!({
        "compose": compose,
        "name": "a.yml",
        "folder": "/srv",
        "variables": { "IMAGE": "busybox:test" },
        "files": { "a.env": "QT1iCg==" },
        "logins": {},
    });
    server.sh(NEW_CERTIFICATE)?;
    let certificate =
        json!({ "chain": server.sh("cat new.pem")?, "key": server.sh("cat new.key")? });
    let setting =
        json!({ "ca": "cluster", "nodes": [], "trusted": [], "certificates_only": false });
    let schedule = json!({ "every": 0, "before": "", "to": "cluster", "env": {} });
    let upgrade = server.request("GET /v1/swarmer/upgrade/roll", "")?;
    Ok(vec![
        ("PUT /v1/swarmer/stacks/blog?dry_run", changed),
        ("PUT /v1/swarmer/stacks/complete?dry_run", complete),
        (
            "PUT /v1/swarmer/stacks/invalid?dry_run",
            json!({ "compose": compose }),
        ),
        ("PUT /v1/swarmer/stacks/shop?back=1&dry_run", json!({})),
        ("PUT /v1/swarmer/certificates/", certificate),
        ("PUT /v1/swarmer/entry", setting),
        ("PUT /v1/swarmer/volumes-copy/shop_db", schedule),
        ("PUT /v1/swarmer/upgrade/roll", upgrade),
    ])
}

/// The labels that the agent has written, and the labels whose effect the proxy shows.
fn labels(server: &Server) -> Result<Offers> {
    let mut labels = Offers::default();
    // A deploy refuses an unknown label, but Docker accepts it.
    server.wait("the unknown label is added", || {
        server.sh("docker service update --detach --label-add swarmer.unknown=1 blog_broken")
    })?;
    for kind in ["services", "configs", "secrets", "nodes", "networks"] {
        let all = swarm::ask(server.node(), &format!("/{kind}"))?;
        for object in all.as_array().context("not a list")? {
            let own = &object.get("Spec").unwrap_or(object)["Labels"];
            for (key, value) in own.as_object().into_iter().flatten() {
                // The other values are names of stacks, images and files, or come from the Compose file.
                let value = value.as_str().filter(|_| kind == "nodes");
                labels.add(
                    &format!("{kind} {key}"),
                    value.map(|value| format!("is {value}")),
                );
            }
        }
    }
    let login = "-u ann:secret https://blog.example.com/";
    let other_client = format!("--interface 127.0.0.1 {login}");
    for (label, effect, arguments, expected) in [
        ("host", "routes the name", login, "200"),
        ("port", "selects the container port", login, "200"),
        (
            "login",
            "requires basic auth",
            "https://blog.example.com/",
            "401",
        ),
        ("allow", "denies other addresses", &other_client, "403"),
        (
            "redirect",
            "redirects to the first name",
            "https://www.blog.example.com/",
            "308 https://blog.example.com/",
        ),
        (
            "unknown",
            "closes the service",
            "https://own.example.com/",
            "503",
        ),
    ] {
        let curl = "curl -sS -m 5 -o /dev/null -w '%{http_code} %{redirect_url}'";
        server.wait(&format!("swarmer.{label} {effect}"), || {
            let script = format!(
                "cat own.pem cluster-ca.pem >both.pem; {curl} --cacert both.pem {arguments}"
            );
            let found = server.sh(&script)?;
            ensure!(found.trim() == expected, "{found}");
            Ok(())
        })?;
        labels.add(&format!("services swarmer.{label}"), [effect]);
    }
    Ok(labels)
}

/// The metrics about the site `shop.example.com`.
fn metrics(server: &Server) -> Result<Offers> {
    let page = server.node().http_get("/metrics")?.ok()?.text();
    let is_about_shop =
        |line: &&str| line.contains("\"shop_web\"") || line.contains("\"shop.example.com\"");
    let samples: Vec<&str> = page.lines().filter(is_about_shop).collect();
    let is_type_of_sample = |line: &&str| {
        let name = line
            .strip_prefix("# TYPE ")
            .and_then(|rest| rest.split(' ').next());
        name.is_some_and(|name| samples.iter().any(|sample| sample.starts_with(name)))
    };
    let types = page.lines().filter(is_type_of_sample);
    let lines: Vec<&str> = types.chain(samples.iter().copied()).collect();
    let mut metrics = Offers::default();
    readers::metrics("server", &lines.join("\n"), &mut metrics);
    Ok(metrics)
}
