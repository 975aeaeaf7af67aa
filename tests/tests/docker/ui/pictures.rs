//! The pictures in the documentation.

use std::fs;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use harness::lab::Lab;
use harness::process::Process;
use harness::{Cluster, binary, process, swarm, wait};

use super::{ACTS_WITHIN, Root};
use crate::docker::proxy::entry;

const REGISTRY: &str = "registry.service.prod.shop:5000";
const SHOP: &str = "services:
  web:
    image: REGISTRY/web:2.8.3
    command: [sh, -c, 'echo ok >index.html; exec httpd -f -vv']
    stop_signal: SIGKILL
    deploy:
      labels: { swarmer.host: shop.example.com, swarmer.port: '80' }
      replicas: 3
      update_config: { order: start-first }

  cart:
    image: REGISTRY/cart:1.31.2
    command: sleep 9999
    environment:
      CART_TTL: 1h
      DB_PASSWORD: example-1h
    deploy:
      replicas: 2

  db:
    image: REGISTRY/postgres:17
    command: sleep 9999
    volumes: [\"db:/data\"]
";
const VOLUMES: &str = "volumes:\n  db:\n";
/// Requests the shop at a rate that rises and falls.
const VISITORS: &str = "while :; do
    for visit in $(seq $((4 + $(date +%s) / 5 % 7 + $(shuf -i 0-3 -n 1)))); do
        curl -sk -o /dev/null --resolve shop.example.com:443:127.0.0.1 https://shop.example.com/
    done
    sleep 1
done";
const REVIEWS: &str = "
  reviews:
    image: REGISTRY/reviews:0.3.1
    command: sleep 9999
    ports: [\"8093:80\"]
    deploy:
      replicas: 2
";
/// A stack whose worker crashes.
const BILLING: &str = "services:
  api:
    image: REGISTRY/billing:4.2.0
    command: sleep 9999
    deploy:
      replicas: 3
  migrate:
    image: REGISTRY/billing:4.2.0
    command: echo migrated
    deploy:
      mode: replicated-job
  worker:
    image: REGISTRY/billing:4.2.0
    command: [sh, -c, 'echo \"cannot connect to the queue\"; exit 1']
";
const IMAGES: [&str; 7] = [
    "postgres:17",
    "web:2.8.2",
    "web:2.8.3",
    "web:2.9.0",
    "cart:1.31.2",
    "reviews:0.3.1",
    "billing:4.2.0",
];

/// Debian's fonts-inter and fonts-jetbrains-mono.
const FONTS: &str = r#"<?xml version="1.0"?>
<fontconfig>
  <dir>/usr/share/fonts</dir>
  <alias binding="same"><family>system-ui</family><prefer><family>Inter</family></prefer></alias>
  <alias binding="same"><family>sans-serif</family><prefer><family>Inter</family></prefer></alias>
  <alias binding="same"><family>ui-monospace</family><prefer><family>JetBrains Mono</family></prefer></alias>
  <alias binding="same"><family>monospace</family><prefer><family>JetBrains Mono</family></prefer></alias>
</fontconfig>
"#;

/// `make pictures`.
#[test]
#[ignore = "it tests nothing: `make pictures` puts its pictures into docs/pictures"]
fn the_documentation_has_pictures() -> Result<()> {
    let lab = Arc::new(Lab::new()?);
    let plan = Cluster::of(3).workers(2).in_lab(&lab).docker().registry();
    let cluster = plan.prepare()?;
    for node in cluster.nodes() {
        node.reconfigure(|settings| {
            settings.stack = "shop".to_owned();
            settings.dc = "prod".to_owned();
        });
    }
    cluster.start_all()?;
    let server = cluster.node("s1");
    cluster.wait("there is a Swarm", ACTS_WITHIN, || {
        swarm::has_managers(server, 3)
    })?;
    let engine = cluster.engine("s1");
    for image in IMAGES {
        let image = format!("{REGISTRY}/{image}");
        engine.import_busybox(&image)?;
        cluster.wait("the registry takes it", ACTS_WITHIN, || {
            engine.docker(&["push", &image])
        })?;
    }
    drop(engine);
    let folder = binary::target_directory()?.join("pictures");
    fs::create_dir_all(&folder)?;
    fs::write(folder.join("fonts.conf"), FONTS)?;
    let socket = server.settings().data_dir.join("swarmer.sock");
    let deploy = |name: &str, text: &str, flags: &[&str]| {
        let file = folder.join(name);
        fs::write(&file, text.replace("REGISTRY", REGISTRY))?;
        let mut deploy = server.swarmer(&["deploy", "--socket", &socket.to_string_lossy()])?;
        process::run(deploy.args(flags).arg(&file))
    };
    let _proxies = cluster
        .nodes()
        .iter()
        .map(entry)
        .collect::<Result<Vec<_>>>()?;
    process::run(&mut server.swarmer_as_root(&["proxy", "on", "--ca", "cluster"])?)?;
    let mut visitors = server.command("sh");
    visitors.args(["-c", VISITORS]);
    let _visitors = Process::spawn("visitors", visitors, &folder.join("visitors.log"))?;
    for version in ["2.8.2", "2.8.3"] {
        deploy(
            "shop.yml",
            &(SHOP.replace("2.8.3", version) + VOLUMES),
            &["--pin"],
        )?;
        wait::sleep("the graphs fill", Duration::from_secs(130));
    }
    deploy("billing.yml", BILLING, &["--detach", "--timeout=20s"])?;
    let changed = SHOP.replace("2.8.3", "2.9.0").replace("1h", "2h") + REVIEWS + VOLUMES;
    let changed = changed.replace("REGISTRY", REGISTRY);
    fs::write(folder.join("shop.yml"), changed)?;
    // A service that runs outside the Swarm.
    let postgres = r#"{"Name": "postgres", "Port": 5432}"#;
    let path = "/v1/agent/service/register";
    cluster.node("w2").http_put(path, postgres)?.ok()?;
    Root::on(server)?.does("pictures", &[&folder.to_string_lossy()])
}
