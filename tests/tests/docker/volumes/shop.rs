//! A service that counts in two volumes, and acknowledges each number outside of the cluster. A number comes
//! twice there if a write was lost, if it started empty, or if two of it ran.

use std::fs;
use std::path::PathBuf;

use anyhow::{Result, ensure};
use harness::Cluster;

use super::{swarmer, until};

const COMPOSE: &str = r#"
services:
  db:
    image: busybox:test
    environment: { NODE: "{{.Node.Hostname}}", SERVICE_NAME: db }
    ports: [{ target: 5432, mode: host }]
    healthcheck: { test: "true", interval: 1s }
    command:
      - sh
      - -c
      - |
        trap 'end=1' TERM
        busybox touch /data/rows /log/rows; busybox chown -R 70:70 /data; busybox chmod 700 /data
        n=$$(busybox wc -l < /data/rows)
        until [ $$end ] && [ ! -e /out/slow ]; do
          n=$$((n + 1)); echo $$n >> /data/rows; echo $$n >> /log/rows; echo $$n $$NODE >> /out/acknowledged
          sleep 0.05
        done
    stop_grace_period: 2m
    volumes: [db:/data, log:/log, OUT:/out]
    deploy:
      placement:
        constraints:
          - CONSTRAINT
volumes: { db: {}, log: {} }
"#;

pub(crate) struct Shop<'c> {
    cluster: &'c Cluster,
    pub(super) file: String,
    out: PathBuf,
}

impl<'c> Shop<'c> {
    pub(crate) fn deploy(cluster: &'c Cluster, constraint: &str, flags: &str) -> Result<Self> {
        let out = cluster.folder().join("shop");
        fs::create_dir(&out)?;
        let file = out.join("shop.yml").display().to_string();
        let text = COMPOSE.replace("CONSTRAINT", constraint);
        fs::write(&file, text.replace("OUT", &out.display().to_string()))?;
        swarmer(cluster, &format!("deploy {file} {flags} --timeout 3m"))?;
        Ok(Self { cluster, file, out })
    }

    /// Each number, and the node that has written it.
    pub(super) fn acknowledged(&self) -> Result<Vec<(usize, String)>> {
        let text = fs::read_to_string(self.out.join("acknowledged"))?;
        let lines = text.lines().filter_map(|line| line.split_once(' '));
        lines
            .map(|(number, node)| Ok((number.parse()?, node.to_owned())))
            .collect()
    }

    /// Waits until it writes on a node whose name begins so.
    pub(crate) fn runs_on(&self, node: &str) -> Result<()> {
        let before = self.acknowledged()?.len();
        until(self.cluster, &format!("the shop writes on {node}"), || {
            let all = self.acknowledged()?;
            let is_there = all.last().is_some_and(|(_, last)| last.starts_with(node));
            ensure!(all.len() > before + 2 && is_there, "{:?}", all.last());
            Ok(())
        })
    }

    /// The numbers with which it went on after a loss.
    pub(super) fn setbacks(&self) -> Result<Vec<usize>> {
        let all = self.acknowledged()?;
        let pairs = all.windows(2).filter(|pair| pair[1].0 <= pair[0].0);
        Ok(pairs.map(|pair| pair[1].0).collect())
    }

    pub(crate) fn is_whole_on(&self, node: &str) -> Result<()> {
        self.runs_on(node)?;
        let setbacks = self.setbacks()?;
        ensure!(setbacks.is_empty(), "it went back to {setbacks:?}");
        Ok(())
    }

    /// While it is slow, it goes on after its stop signal.
    pub(super) fn set_slow(&self, slow: bool) -> Result<()> {
        let file = self.out.join("slow");
        Ok(if slow {
            fs::write(file, "")
        } else {
            fs::remove_file(file)
        }?)
    }
}
