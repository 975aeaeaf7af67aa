//! What the server refuses to deploy for a deployer. No service here has replicas.

use std::fs;

use anyhow::{Result, ensure};

use super::{User, as_operator};
use crate::docker::up::{self, BASE};

const AGENT: &str = "volumes: ['/etc:/host:ro'], networks: [inner]";

/// A Compose file with services that have these names and keys.
fn file(services: &[(&str, &str)]) -> String {
    let service = |(name, keys): &(&str, &str)| {
        format!("  {name}: {{image: '{BASE}', deploy: {{replicas: 0}}, {keys}}}\n")
    };
    let services: String = services.iter().map(service).collect();
    format!(
        "services:\n{services}networks: {{inner: , shop_default: {{external: true}}, host: {{external: true}}}}\n\
         volumes: {{shop_data: {{external: true}}, bound: }}\n"
    )
}

/// Needs the running stack `shop`.
pub(super) fn check(shop: &User<'_>) -> Result<()> {
    let cluster = shop.cluster;
    let ci = User::new(cluster, "blog", "deployer --stack blog")?;
    let path = ci.directory.join("operator.yml");
    let web = "networks: [shop_default], environment: {MODE: literal}";
    fs::write(&path, file(&[("agent", AGENT), ("web", web)]))?;
    let deploy = format!(
        "deploy --name blog {} --accept name_ambiguous",
        path.display()
    );
    as_operator(cluster, &deploy)?;
    let bound = "docker volume create blog_bound -o type=tmpfs -o device=tmpfs";
    up::sh(cluster.node("w1"), bound)?;

    let deploy = "swarmer deploy --name blog blog.yml";
    for (name, keys, why) in [
        ("web", AGENT, "mounts the host path /etc"),
        ("web", "networks: [host]", "the node's host network"),
        (
            "web",
            "volumes: ['shop_data:/d']",
            "belongs to another stack",
        ),
        ("web", "volumes: ['bound:/d']", "driver or driver options"),
        ("new", web, "shop_default, which belongs to another stack"),
        ("agent", "", "only an operator may change it"),
    ] {
        ci.write("blog.yml", &file(&[(name, keys)]))?;
        ci.fails(deploy, why)?;
    }
    ci.write("blog.yml", &file(&[("web", "networks: [shop_default]")]))?;
    ci.fails(
        &format!("{deploy} --prune"),
        "only an operator may remove it",
    )?;
    ci.fails("swarmer deploy --name shop blog.yml", "blog")?;
    let plan = ci.prints(&format!("{deploy} --dry-run --show-values"), "MODE")?;
    ensure!(!plan.contains("literal"), "{plan}");

    ci.write("blog.yml", &file(&[("agent", AGENT), ("web", "")]))?;
    ci.prints(deploy, "blog is deployed")?;
    // The rollback restores the network that the operator gave the service.
    let plan = ci.prints("swarmer stack rollback blog 1 --yes", "shop_default")?;
    ensure!(!plan.contains("literal"), "{plan}");
    Ok(())
}
