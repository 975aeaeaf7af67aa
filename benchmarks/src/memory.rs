//! The memory of an idle agent, and the size of the program. Mapped files are mostly the program's own pages, which
//! the kernel shares between processes and can drop.

use std::time::Duration;

use anyhow::Result;

use crate::Bench;
use crate::cluster::Product;
use crate::figures::Better;
use crate::launch::{self, Shape};

pub(crate) const SECTION: &str = "Memory";
const MIB: f64 = 1_048_576.0;

pub(crate) fn measure(bench: &mut Bench) -> Result<()> {
    let mut clusters = Vec::new();
    for product in bench.installed(&[Product::Swarmer, Product::Etcd, Product::Consul]) {
        let workers = usize::from(product != Product::Etcd);
        let cluster = launch::start(product, &bench.programs, Shape::with_workers(workers))?;
        crate::formation::first_write(&cluster)?;
        if product != Product::Etcd {
            cluster.wait_for_members()?;
        }
        clusters.push(cluster);
    }
    let idle = if bench.quick { 15 } else { 60 };
    std::thread::sleep(Duration::from_secs(idle));
    for cluster in &clusters {
        for (index, node) in cluster.nodes.iter().enumerate() {
            let role = if index < cluster.servers {
                "server"
            } else {
                "worker"
            };
            for (figure, field, target) in [
                ("private", "RssAnon", Some(10.0)),
                ("mapped files", "RssFile", None),
            ] {
                let name = format!("{role}, idle for {idle} s: {figure}");
                let line = bench
                    .figures
                    .line(SECTION, &name, "MiB", Better::Less, target);
                line.add(cluster.product, node.process.memory(field)? as f64 / MIB);
            }
        }
    }
    let size = std::fs::metadata(&bench.programs[&Product::Swarmer])?.len();
    let line = bench
        .figures
        .line("Binary", "size", "MiB", Better::Less, None);
    line.add(Product::Swarmer, size as f64 / MIB);
    Ok(())
}
