//! Releases behind the project's own nginx, on the network that real hosts have: virtual IPs, the routing mesh and an
//! encrypted overlay.

use std::fs;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, ensure};
use harness::cluster::new_token;
use harness::lab::{self, Lab};
use harness::needs::{self, Need};
use harness::phases::Phases;
use harness::uml::{self, Guest};
use harness::{process, wait};
use swarmer_launcher::services::BUSYBOX;

use super::visitor::{HOST, Visitor, all_get, browse_during, no_request_fails};

const WITHIN: Duration = Duration::from_secs(180);
const IMAGE: &str = "registry.service.dev.test:5000/nginx:1";
/// Adds this machine's nginx to BusyBox, and packs the image into `$0`.
const ADD_NGINX: &str = r#"
cp "$(command -v nginx)" $root/bin/
ldd $root/bin/nginx | grep -o '/[^ ]*' | xargs cp -L --parents -t $root
grep ^nobody /etc/passwd >$root/etc/passwd
grep ^nogroup /etc/group >$root/etc/group
mkdir -p $root/var/lib/nginx $root/run
tar -C $root -cf "$0" .
"#;
/// Both services lack a health check, and need a moment to listen.
const COMPOSE: &str = r#"
services:
  nginx:
    image: ${IMAGE}
    command: [sh, -c, "sleep 3; exec nginx -g 'daemon off;'"]
    stop_signal: SIGQUIT
    restart: unless-stopped
    ports: ["80:80", "8080:8080"]
    volumes: [./nginx.conf:/etc/nginx/nginx.conf:ro]
    depends_on: [web]
    deploy: { placement: { constraints: [node.hostname == s1] } }
  web:
    image: ${IMAGE}
    command: [sh, -c, "trap exit TERM; sleep 3; echo ${RELEASE} >/www/index.html; httpd -f -p 8000 -h /www & wait"]
    restart: unless-stopped
    deploy: { placement: { constraints: ["node.hostname == ${NODE}"] } }
"#;
const NGINX: &str = "
events {}
http {
    access_log off;
    upstream application { server web:8000; }
    server {
        listen 80;
        listen 8080;
        location / {
            rewrite ^ / break;
            proxy_pass http://application;
        }
    }
}
";

#[test]
#[ignore = "takes minutes: make soak"]
fn ten_releases_behind_nginx_fail_no_request() -> Result<()> {
    let own = ["nginx", "curl"].map(Need::Program);
    let needed = [lab::ENGINE_NEEDS, uml::NEEDS, &own].concat();
    if !needs::met(&needed) {
        return Ok(());
    }
    let phases = Phases::of("two machines with IPVS and ESP form a cluster");
    let lab = Arc::new(Lab::new()?);
    let token = new_token()?;
    let mut guests = uml::start_cluster(&lab, 1, 1, &token)?;
    let operator = Operator(uml::Operator::log_in(
        &lab,
        guests[0].address().into(),
        &token,
    )?);
    let released = release(&phases, &lab, &operator, &guests);
    released.inspect_err(|_| {
        guests
            .iter()
            .for_each(|guest| eprintln!("{}", guest.logs()))
    })?;

    phases.phase("the application's node loses its power, and starts again");
    guests[1].power_off()?;
    guests[1].power_on()?;
    guests[1].start_services()?;
    let mesh = format!("http://{HOST}:8080");
    let visitor = [Visitor::new(
        &lab,
        "late",
        guests[1].address().into(),
        &mesh,
    )?];
    let served = wait::until("the site works", WITHIN * 2, || all_get(&visitor, "10"));
    served.inspect_err(|_| eprintln!("{}", guests[1].logs()))
}

fn release(phases: &Phases, lab: &Lab, operator: &Operator, guests: &[Guest]) -> Result<()> {
    let server = &guests[0];
    let worker = &guests[1];
    phases.phase("the first deploy");
    operator.push_image(server)?;
    operator.run("swarm encryption on")?;
    operator.write("compose.yaml", COMPOSE)?;
    operator.write("nginx.conf", NGINX)?;
    let options = format!("--host nginx:80={HOST} --ca cluster --publish nginx");
    let output = operator.deploy(0, "w1", &options)?;
    ensure!(!output.contains("IPVS"), "{output}");
    let proxy = format!("https://{HOST}");
    let mesh = format!("http://{HOST}:8080");
    // nginx does not run on the worker, so only the routing mesh can answer there.
    let visitors = &[
        Visitor::new(lab, "via-proxy", server.address().into(), &proxy)?,
        Visitor::new(lab, "via-mesh", worker.address().into(), &mesh)?,
    ];
    wait::until("the site works", WITHIN, || all_get(visitors, "0"))?;
    for guest in guests {
        let states = guest.sh("ip -s xfrm state | grep -F '(bytes),'")?;
        let is_used = |line: &str| !line.trim().starts_with("0(bytes)");
        ensure!(states.lines().any(is_used), "no ESP packets: {states}");
    }
    let nginx = || server.sh("docker ps -q --filter name=shop_nginx");
    let first = nginx()?;

    for number in 1..=10 {
        // The application moves to nginx's node, stays there, leaves it, and stays away.
        let node = ["w1", "w1", "w1", "s1", "s1"][number % 5];
        phases.phase(&format!("release {number}, on {node}"));
        no_request_fails(visitors, || operator.deploy(number, node, ""))?;
        all_get(visitors, &number.to_string())?;
    }
    ensure!(nginx()? == first, "nginx was restarted");

    phases.phase("nginx gets a new configuration");
    operator.write("nginx.conf", &format!("worker_processes 2;{NGINX}"))?;
    no_request_fails(visitors, || operator.run("up"))?;
    ensure!(nginx()? != first, "nginx was not replaced");

    phases.phase("without the added health check, the visitors notice a release");
    let unchecked = format!("{COMPOSE}    healthcheck: {{ disable: true }}");
    operator.write("compose.yaml", &unchecked)?;
    let (_, answers) = browse_during(visitors, || operator.run("up"))?;
    let has_failed = answers.iter().any(|(_, answer)| answer.status == 502);
    ensure!(has_failed, "no request has failed");
    wait::until("the site works", WITHIN, || all_get(visitors, "10"))
}

/// Deploys the project.
struct Operator(uml::Operator);

impl Operator {
    fn push_image(&self, server: &Guest) -> Result<()> {
        let script = format!("{BUSYBOX}{ADD_NGINX}");
        let tar = self.0.machine().folder().join("tar");
        process::run(
            self.0
                .machine()
                .command("sh")
                .args(["-ec", &script])
                .arg(&tar),
        )?;
        server.sh(&format!("docker import {} {IMAGE}", tar.display()))?;
        let push = || server.sh(&format!("docker push -q {IMAGE}"));
        wait::until("the image is pushed", WITHIN, push).map(drop)
    }

    fn write(&self, file: &str, text: &str) -> Result<()> {
        Ok(fs::write(self.0.project().join(file), text)?)
    }

    fn deploy(&self, release: usize, node: &str, options: &str) -> Result<String> {
        let variables = format!("IMAGE={IMAGE}\nRELEASE={release}\nNODE={node}\n");
        self.write(".env", &variables)?;
        self.run(&format!("up {options}"))
    }

    fn run(&self, line: &str) -> Result<String> {
        self.0.run(line)
    }
}
