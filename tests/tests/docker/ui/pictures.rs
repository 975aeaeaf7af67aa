//! The pictures in the documentation.

use std::fs;
use std::sync::Arc;

use anyhow::Result;
use harness::lab::Lab;
use harness::{Cluster, binary, process, swarm};

use super::{ACTS_WITHIN, Root};

const REGISTRY: &str = "registry.service.prod.shop:5000";
const SHOP: &str = "services:
  web:
    image: REGISTRY/web:2.8.3
    command: httpd -f -vv
    ports: [\"8080:80\"]
    deploy:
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
";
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
const IMAGES: [&str; 5] = [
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
            (settings.stack, settings.dc) = ("shop".to_owned(), "prod".to_owned());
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
    deploy("shop.yml", SHOP, &[])?;
    deploy("billing.yml", BILLING, &["--detach", "--timeout=20s"])?;
    let changed = SHOP.replace("2.8.3", "2.9.0").replace("1h", "2h") + REVIEWS;
    let changed = changed.replace("REGISTRY", REGISTRY);
    fs::write(folder.join("shop.yml"), changed)?;
    // A service that runs outside the Swarm.
    let postgres = r#"{"Name": "postgres", "Port": 5432}"#;
    let path = "/v1/agent/service/register";
    cluster.node("w2").http_put(path, postgres)?.ok()?;
    Root::on(server)?.does("pictures", &[&folder.to_string_lossy()])
}
