//! A lab with a shop's cluster, an S3 server, and the fresh machines on which the cluster is restored.

use std::fs;
use std::path::PathBuf;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use harness::lab::Lab;
use harness::process::{Process, output, printed, run};
use harness::{Cluster, Node, binary, swarm, wait};
use serde_json::Value;

use crate::docker::proxy::entry;
use crate::docker::volumes::{swarmer, until};

pub(crate) const S3: &str = "versitygw/versitygw";
pub(super) const URL: &str = "s3:http://10.77.0.1:7070/backups/prod";
const CREDENTIALS: [(&str, &str); 3] = [
    ("AWS_ACCESS_KEY_ID", "me"),
    ("AWS_SECRET_ACCESS_KEY", "a-secret"),
    ("NO_PROXY", "*"),
];
const ENV: &str = "AWS_ACCESS_KEY_ID,AWS_SECRET_ACCESS_KEY,NO_PROXY";
const IMAGE: &str = "registry.service.dev.test:5000/shop:1";
/// Every machine has this image. No registry listens at its address, which is the lab's switch.
const LOCAL_IMAGE: &str = "10.77.0.1:5000/tool:1";
pub(crate) const WAITS_FOR_AGENT: &str = "Start the agent now";

/// `cache` and `audit` would start at once on the new machine, which has their image and their host path.
const COMPOSE: &str = r#"
services:
  web:
    image: registry.service.dev.test:5000/shop:1
    command: busybox httpd -f -p 8080 -h /run/secrets
    secrets: [password]
    deploy:
      labels: { swarmer.host: web.shop.example, swarmer.port: "8080" }
  db:
    image: registry.service.dev.test:5000/shop:1
    command: busybox httpd -f -p 8080 -h /data
    volumes: [db:/data]
    stop_grace_period: 1s
    deploy:
      labels: { swarmer.host: db.shop.example, swarmer.port: "8080" }
      placement: { constraints: [node.labels.volume.shop_db == here, node.role == manager] }
  cache:
    image: 10.77.0.1:5000/tool:1
    command: sleep 86400
    volumes: [cache:/cache]
    deploy: { restart_policy: { delay: 1ms } }
  audit:
    image: 10.77.0.1:5000/tool:1
    command: sh -c "echo $$NODE >> /out/started; sleep 86400"
    environment: { NODE: "{{.Node.Hostname}}" }
    volumes: [OUT:/out]
    deploy: { mode: global, restart_policy: { delay: 1ms } }
volumes: { db: {}, cache: { labels: { swarmer.cache: "true" } } }
secrets: { password: { file: ./password } }
"#;

/// The original servers and `w1` run at first. The other servers are fresh machines with Docker.
pub(crate) struct Site {
    _s3: Process,
    pub(crate) cluster: Cluster,
    pub(super) originals: Vec<String>,
    pub(super) url: String,
    pub(crate) fresh: Vec<String>,
}

fn words(line: &str) -> Vec<&str> {
    line.split_whitespace().collect()
}

pub(crate) fn sh(node: &Node, script: &str) -> Result<String> {
    run(node.command("sh").args(["-ec", script]))
}

impl Site {
    pub(crate) fn start(servers: usize, fresh: usize) -> Result<Self> {
        let lab = Arc::new(Lab::new()?);
        let plan = Cluster::of(servers + fresh).workers(1).in_lab(&lab);
        let cluster = plan.docker().registry().prepare()?;
        let mut originals: Vec<String> = cluster
            .servers()
            .map(|server| server.name().to_owned())
            .collect();
        let fresh = originals.split_off(servers);
        originals.push("w1".to_owned());
        for node in cluster.nodes() {
            node.reconfigure(|settings| {
                settings.expect = servers;
                settings.join.truncate(servers);
            });
            cluster.engine(node.name()).import_busybox(LOCAL_IMAGE)?;
        }
        originals
            .iter()
            .try_for_each(|name| cluster.node(name).start())?;
        let buckets = cluster.folder().join("buckets");
        fs::create_dir_all(buckets.join("backups"))?;
        let mut s3 = lab.command(&binary::target_directory()?.join(S3).to_string_lossy());
        s3.args(words(
            "--port 10.77.0.1:7070 --access me --secret a-secret posix",
        ))
        .arg(&buckets);
        let site = Self {
            _s3: Process::spawn("s3", s3, &buckets.with_extension("log"))?,
            cluster,
            originals,
            fresh,
            url: URL.to_owned(),
        };
        site.wait_for_swarm(site.cluster.node("s1"), servers, servers + 1)?;
        Ok(site)
    }

    pub(super) fn file(&self, name: &str) -> PathBuf {
        self.cluster.folder().join(name)
    }

    /// The machine on which the cluster is restored.
    pub(crate) fn first(&self) -> &Node {
        self.cluster.node(&self.fresh[0])
    }

    pub(crate) fn wait_for_swarm(&self, node: &Node, managers: usize, nodes: usize) -> Result<()> {
        until(&self.cluster, "all engines are in the Swarm", || {
            swarm::has_managers(node, managers)?;
            let listed = sh(node, "docker node ls --format {{.Status}}{{.Availability}}")?;
            ensure!(words(&listed) == vec!["ReadyActive"; nodes], "{listed}");
            Ok(())
        })
    }

    /// Returns the shop's certificate.
    pub(crate) fn deploy_shop(&self) -> Result<String> {
        let cluster = &self.cluster;
        let s1 = self.cluster.node("s1");
        let proxies = self.originals.iter().map(|name| entry(cluster.node(name)));
        let _proxies = proxies.collect::<Result<Vec<_>>>()?;
        swarmer(cluster, "proxy on --ca cluster")?;
        fs::write(
            self.file("ca.pem"),
            run(&mut s1.swarmer_as_root(&["ca", "show"])?)?,
        )?;
        sh(
            s1,
            &format!("docker tag {LOCAL_IMAGE} {IMAGE}; docker push {IMAGE}"),
        )?;
        fs::create_dir(self.file("out"))?;
        fs::write(self.file("password"), "sesame")?;
        let compose = COMPOSE.replace("OUT", &self.file("out").display().to_string());
        fs::write(self.file("shop.yml"), compose)?;
        swarmer(
            cluster,
            &format!("deploy {} --timeout 3m", self.file("shop.yml").display()),
        )?;
        let volume: Value = serde_json::from_str(&swarmer(cluster, "volume ls shop_db --json")?)?;
        let owner = cluster.node(volume["home"].as_str().context("no owner")?);
        sh(
            owner,
            "cd /var/lib/docker/volumes/shop_db/_data; echo 1000 >rows; head -c 8M /dev/urandom >pages",
        )?;
        swarmer(cluster, "volume backup shop_db")?;
        s1.kv_put("shop/currency", "EUR")?;
        self.shop_answers(s1)
    }

    /// Waits until the shop serves its secret and its data over HTTPS, and returns its certificate.
    pub(crate) fn shop_answers(&self, node: &Node) -> Result<String> {
        let get = |url: &str| {
            let mut curl = node.command("curl");
            curl.args([
                "-sSf",
                "--noproxy",
                "*",
                "--max-time",
                "5",
                "-w",
                "%{certs}",
                "--cacert",
            ]);
            curl.arg(self.file("ca.pem")).args([
                "--connect-to",
                &format!("::{}:", node.address()),
                url,
            ]);
            run(&mut curl)
        };
        until(&self.cluster, "the shop answers over HTTPS", || {
            let web = get("https://web.shop.example/password")?;
            let db = get("https://db.shop.example/rows")?;
            ensure!(
                web.starts_with("sesame") && db.starts_with("1000"),
                "{web}{db}"
            );
            let (_, certificate) = web
                .split_once("BEGIN CERTIFICATE")
                .context("no certificate")?;
            Ok(certificate.to_owned())
        })
    }

    pub(crate) fn back_up_and_lose_all_machines(&self) -> Result<()> {
        self.back_up()?;
        self.lose_all_machines()
    }

    pub(crate) fn back_up(&self) -> Result<()> {
        self.back_up_from(self.cluster.node("s1"))
    }

    pub(super) fn back_up_from(&self, server: &Node) -> Result<()> {
        run(server
            .swarmer_as_root(&["backup", "to", &self.url, "--env", ENV])?
            .envs(CREDENTIALS))?;
        fs::write(
            self.file("key"),
            run(&mut server.swarmer_as_root(&["backup", "key"])?)?,
        )?;
        Ok(())
    }

    /// restic would silently use its slow key if it could not open the agent's.
    pub(super) fn has_a_fast_key(&self) -> Result<()> {
        let script = format!(
            "restic -r {URL} --password-file {} --no-cache key list --key-hint $(cat /var/lib/swarmer/offsite/key-hint)",
            self.file("key").display()
        );
        let keys = run(self
            .cluster
            .node("s1")
            .command("sh")
            .args(["-ec", &script])
            .envs(CREDENTIALS))?;
        let is_used = |line: &str| line.starts_with('*') && line.contains(" swarmer ");
        ensure!(keys.lines().any(is_used), "{keys}");
        Ok(())
    }

    pub(crate) fn lose_all_machines(&self) -> Result<()> {
        self.originals
            .iter()
            .try_for_each(|name| self.cluster.power_off(name))
    }

    pub(super) fn restore_command(&self, flags: &str) -> Result<Command> {
        let mut command = self
            .first()
            .swarmer(&["restore", &self.url, "--env", ENV])?;
        command.args(words(flags)).envs(CREDENTIALS);
        command.env(
            "SWARMER_RECOVERY_KEY",
            fs::read_to_string(self.file("key"))?,
        );
        Ok(command)
    }

    /// Describes everything that a refused restore must leave as it is.
    fn fingerprint(&self) -> Result<String> {
        let files = format!(
            "find /var/lib/swarmer /etc/swarmer {}/backups",
            self.file("buckets").display()
        );
        sh(
            self.first(),
            &format!(
                "{files} | sort; ls /var/lib/docker; docker info -f {{{{.Swarm.LocalNodeState}}}}"
            ),
        )
    }

    pub(super) fn is_refused(&self, flags: &str, cause: &str) -> Result<()> {
        let before = self.fingerprint()?;
        let ended = output(&mut self.restore_command(flags)?)?;
        let text = printed(&ended);
        eprint!("$ swarmer restore {flags}\n{text}");
        ensure!(
            ended.status.code() == Some(1) && text.contains(cause),
            "{text}"
        );
        let after = self.fingerprint()?;
        ensure!(
            after == before,
            "the refused restore changed\n{before}\ninto\n{after}"
        );
        Ok(())
    }

    /// Inverts one byte of the largest pack, which has the volume's data. A second call undoes that.
    pub(super) fn alter_backup(&self) -> Result<()> {
        let find = format!(
            "ls -S {}/backups/prod/data/*/* | head -1",
            self.file("buckets").display()
        );
        let pack = sh(self.first(), &find)?;
        let mut bytes = fs::read(pack.trim())?;
        let middle = bytes.len() / 2;
        bytes[middle] ^= 0xff;
        Ok(fs::write(pack.trim(), bytes)?)
    }

    pub(crate) fn spawn_restore(&self) -> Result<Process> {
        self.spawn_restore_with("--yes")
    }

    pub(super) fn spawn_restore_with(&self, flags: &str) -> Result<Process> {
        fs::write(self.file("restore.log"), "")?;
        Process::spawn(
            "restore",
            self.restore_command(flags)?,
            &self.file("restore.log"),
        )
    }

    pub(crate) fn wait_for_step(&self, restore: &mut Process, step: &str) -> Result<()> {
        let log = self.cluster.wait(step, Duration::from_secs(180), || {
            wait::briefly(Duration::from_millis(20));
            let has_ended = !restore.is_running();
            let log = fs::read_to_string(self.file("restore.log"))?;
            ensure!(has_ended || log.contains(step), "{log}");
            Ok(log)
        })?;
        ensure!(log.contains(step), "{log}");
        Ok(())
    }

    pub(super) fn kill_restore_at(&self, step: &str) -> Result<()> {
        let mut restore = self.spawn_restore()?;
        self.wait_for_step(&mut restore, step)?;
        restore.kill()
    }

    /// Docker finishes the Swarm's recovery without the command, so the node is active and gets tasks.
    pub(super) fn kill_restore_before_the_drain(&self) -> Result<()> {
        let first = self.first();
        let mut restore = self.spawn_restore()?;
        self.wait_for_step(&mut restore, "Taking over")?;
        // The engine writes this file when it starts the Swarm.
        let has_begun =
            "until test -e /var/lib/docker/swarm/docker-state.json; do sleep 0.01; done";
        sh(first, &format!("timeout 120 sh -c '{has_begun}'"))?;
        restore.kill()?;
        let has_started = until(&self.cluster, "Docker tries to start shop_audit", || {
            let has_started = fs::read_to_string(self.file("out/started"))?.contains(first.name());
            let errors = sh(
                first,
                "docker service ps shop_audit --no-trunc --format {{.Error}}",
            )?;
            ensure!(has_started || errors.contains("/containers/"), "{errors}");
            Ok(has_started)
        })?;
        ensure!(!has_started, "shop_audit has started without its data");
        Ok(())
    }

    /// An agent with `expect: 1` would otherwise create a new cluster on the half-restored machine.
    pub(super) fn agent_refuses_to_start(&self) -> Result<()> {
        fs::write(self.file("early.yaml"), self.first().settings().to_string())?;
        let mut agent = self.first().command("timeout");
        agent
            .arg("20")
            .arg(binary::swarmer()?)
            .args(["agent", "--config"])
            .arg(self.file("early.yaml"));
        let ended = output(&mut agent)?;
        let log = printed(&ended);
        ensure!(
            ended.status.code() == Some(78) && log.contains("has not finished"),
            "{log}"
        );
        Ok(())
    }

    /// Starts the agent, as systemd would.
    pub(crate) fn start_agent(&self) -> Result<()> {
        self.first()
            .start_with(&sh(self.first(), "cat /etc/swarmer/swarmer.yaml")?)
    }

    /// Runs the restore to its end, and returns its report.
    pub(crate) fn restore(&self) -> Result<String> {
        self.restore_with("--yes")
    }

    pub(super) fn restore_with(&self, flags: &str) -> Result<String> {
        let mut restore = self.spawn_restore_with(flags)?;
        if !self.first().is_running() {
            self.wait_for_step(&mut restore, WAITS_FOR_AGENT)?;
            self.start_agent()?;
        }
        let status = restore.exit(Duration::from_secs(180));
        let report = fs::read_to_string(self.file("restore.log"))?;
        eprint!("$ swarmer restore {flags}\n{report}");
        ensure!(
            status.is_ok_and(|status| status.success()),
            // CI's summary has only the first lines of an error, and the cause is at the end of the report.
            "the restore has failed: {report:?}\n{}",
            self.first().log()
        );
        Ok(report)
    }

    /// Checks that the services without data have never started, and then starts them as the report says.
    pub(crate) fn start_stopped_services(&self, report: &str) -> Result<()> {
        let first = self.first();
        let started = || fs::read_to_string(self.file("out/started"));
        ensure!(!started()?.contains(first.name()), "shop_audit has started");
        let places = sh(
            first,
            "ls /var/lib/docker/volumes /var/lib/docker/swarmer-volumes/shop_db",
        )?;
        ensure!(
            !places.contains("shop_cache") && !places.contains("aside"),
            "{places}"
        );
        let commands: Vec<&str> = report
            .lines()
            .filter(|line| line.trim().starts_with("docker "))
            .collect();
        let [scale] = commands[..] else {
            bail!("{report}");
        };
        sh(first, &format!("{scale} --detach"))?;
        ensure!(report.contains("swarmer start shop_audit"), "{report}");
        let program = binary::swarmer()?;
        sh(
            first,
            &format!(
                "{} start shop_audit --accept data_missing",
                program.display()
            ),
        )?;
        until(&self.cluster, "the stopped services run", || {
            let services = swarm::services(first)?;
            ensure!(services.iter().all(|one| one.running > 0), "{services:?}");
            ensure!(started()?.contains(first.name()));
            Ok(())
        })
    }

    pub(crate) fn join_other_servers(&self, report: &str) -> Result<()> {
        let token = words(report)
            .into_iter()
            .find(|word| word.starts_with("swarmer-server-"));
        let token = token.context("the report has no server token")?;
        for name in &self.fresh[1..] {
            self.cluster.node(name).reconfigure(|settings| {
                token.clone_into(&mut settings.token);
                settings.join = vec![self.first().rpc_address().to_string()];
            });
            self.cluster.node(name).start()?;
        }
        until(&self.cluster, "only the new machines are members", || {
            let mut members = self.first().members()?;
            members.sort();
            ensure!(members == self.fresh, "{members:?}");
            Ok(())
        })
    }
}
