//! A cluster's life behind a proxy that has a password, and that intercepts TLS with the company's CA.

use std::fs;
use std::path::Path;

use anyhow::{Result, ensure};
use harness::binary;
use harness::needs::{self, Need};
use harness::phases::Phases;
use harness::process::{self, Process};
use harness::scratch::Scratch;
use harness::systemd::{BootedMachine, OUTSIDE_NAME, RESOLVER, Site};
use serde_json::json;

use crate::systemd::hosts::{INIT, ensure_contains, eventually, is_possible, show, with_journals};

const S3: &str = "versitygw/versitygw";
/// Its first word survives any encoding, so the test searches for that.
const PASSWORD: &str = "hunter2 @:/%41 $x \"ü\" '\\#;";
const CREDENTIALS: &str = "export AWS_ACCESS_KEY_ID=ann AWS_SECRET_ACCESS_KEY=bucket-key";
const CERTIFICATES: &str = "set -- -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes
    openssl req \"$@\" -subj /CN=company -keyout ca.key -out ca.pem
    openssl req \"$@\" -subj /CN=server -keyout server.key -out server.pem -CA ca.pem -CAkey ca.key \
        -addext basicConstraints=CA:FALSE -addext subjectAltName=DNS:outside.example.com
    mkdir -p buckets/backups";
const PROJECT: &str = r#"mkdir shop; cd shop; cp "$(command -v busybox)" .
echo 'services: {web: {build: .}}' >compose.yaml
cat >Dockerfile <<'END'
FROM outside.example.com/base:1
COPY busybox /
RUN ["/busybox", "sh", "-c", "echo $HTTPS_PROXY $http_proxy | /busybox grep -q first:.*first:"]
STOPSIGNAL SIGKILL
CMD ["/busybox", "sleep", "9999"]
END
swarmer up --yes"#;

#[test]
#[ignore = "takes minutes: make soak"]
fn a_cluster_lives_behind_a_company_s_proxy() -> Result<()> {
    if !is_possible() || !needs::met(&[Need::Target(S3), Need::Program("python3")]) {
        return Ok(());
    }
    let site = Site::new()?;
    let company = Scratch::new("company")?;
    let _servers = serve(&site, company.path())?;
    let mut hosts = Vec::new();
    let result = run(&site, company.path(), &mut hosts);
    with_journals(result, &hosts)
}

/// Only the proxy can reach the servers, which listen on the router's loopback address.
fn serve(site: &Site, directory: &Path) -> Result<[Process; 2]> {
    let command = |words: &[&str]| {
        let mut command = site.on_router("env");
        command.arg("-C").arg(directory).args(words);
        command
    };
    process::run(&mut command(&["sh", "-ec", CERTIFICATES]))?;
    let authority = fs::read_to_string(directory.join("ca.pem"))?;
    fs::write(site.home().join("ca.crt"), authority.replace('\n', "\r\n"))?;
    let script = include_str!("company.py");
    let proxy = command(&["python3", "-c", script, &RESOLVER.to_string(), PASSWORD]);
    let mut s3 = command(&[]);
    s3.arg(binary::target_directory()?.join(S3));
    s3.args("--port 127.0.0.1:9000 --access ann --secret bucket-key".split(' '));
    for (option, file) in [
        ("--cert", "server.pem"),
        ("--key", "server.key"),
        ("posix", "buckets"),
    ] {
        s3.arg(option).arg(directory.join(file));
    }
    Ok([
        Process::spawn("proxy", proxy, &directory.join("python.log"))?,
        Process::spawn("s3", s3, &directory.join("s3.log"))?,
    ])
}

/// Writes the operator's site.yaml.
fn write_site(site: &Site, change: impl FnOnce(&mut serde_json::Value)) -> Result<()> {
    let mut document = json!({
        "proxy": { "url": format!("http://{RESOLVER}:3128"), "user": "first", "password": PASSWORD },
        "ca_certificates": "ca.crt",
    });
    change(&mut document);
    Ok(fs::write(
        site.home().join("site.yaml"),
        document.to_string(),
    )?)
}

fn run(site: &Site, company: &Path, hosts: &mut Vec<BootedMachine>) -> Result<()> {
    let log = |name: &str| fs::read_to_string(company.join(name)).unwrap_or_default();
    let phases = Phases::of("init applies the settings, and apt and a build use them");
    for name in ["host1", "host2", "host3"] {
        hosts.push(site.boot(name, &[])?);
    }
    hosts.iter().try_for_each(Site::wait_for)?;
    write_site(site, |_| {})?;
    show(
        site,
        &format!("swarmer config check site.yaml; {INIT} --site site.yaml root@host1"),
    )?;
    hosts[0].run(&format!(
        "! /usr/lib/apt/apt-helper download-file http://{OUTSIDE_NAME}/from-apt /tmp/file"
    ))?;
    show(site, PROJECT)?;
    ensure_contains(
        &log("proxy.log"),
        &[
            "first GET http://outside.example.com/from-apt",
            "first CONNECT outside.example.com:443",
        ],
    )?;
    let repository = format!("s3:https://{OUTSIDE_NAME}:9000/backups/prod");
    site.run(&format!(
        "swarmer alert add ops https://{OUTSIDE_NAME}/ops; {CREDENTIALS}
         swarmer backup to {repository} --env AWS_ACCESS_KEY_ID,AWS_SECRET_ACCESS_KEY; swarmer backup key >key"
    ))?;

    phases.phase("new servers take the settings from the cluster");
    let added = show(
        site,
        "swarmer members add --yes --role server root@host2 root@host3",
    )?;
    ensure!(!added.contains("cannot reach"), "{added}");
    show(site, "swarmer alert test ops")?;

    phases.phase("a rolling upgrade changes them, and stops at wrong values");
    change(site, hosts)?;
    ensure!(
        !log("proxy.log").contains("registry.service"),
        "{}",
        log("proxy.log")
    );
    the_password_is_nowhere(site, hosts)?;

    phases.phase("the first server dies, and another one sends the alert");
    show(site, "swarmer backup now")?;
    site.unplug(&hosts[0])?;
    hosts.remove(0);
    eventually("the alert arrives", || {
        ensure_contains(&log("alerts.log"), &["host1 is unreachable"])
    })?;

    phases.phase("a blank host restores the cluster, and an uninstall undoes the settings");
    hosts.iter().try_for_each(|host| site.unplug(host))?;
    *hosts = vec![site.boot("host4", &[])?];
    Site::wait_for(&hosts[0])?;
    show(
        site,
        &format!(
            "{CREDENTIALS}; swarmer restore {repository} --site site.yaml --key-file key --yes root@host4"
        ),
    )?;
    show(
        site,
        "swarmer alert test ops; swarmer uninstall --yes --force root@host4",
    )?;
    let left = hosts[0].run(
        "grep -rls -e hunter2 -e outside.example /etc /proc/$(systemctl show -P MainPID docker)/environ
         find /etc /usr/local -name '*swarmer-site*'",
    )?;
    ensure!(left.trim().is_empty(), "{left}");
    Ok(())
}

fn change(site: &Site, hosts: &[BootedMachine]) -> Result<()> {
    let resume = "swarmer upgrade resume --site site.yaml --yes --bake 1s";
    write_site(site, |document| {
        document["proxy"]["password"] = json!("wrong")
    })?;
    let printed = site.fails(&resume.replace("resume ", ""))?;
    ensure_contains(&printed, &["keeps its site settings", "proxy.password"])?;
    // Only a connection to the alert target shows that the CA is needed.
    write_site(site, |document| document["ca_certificates"] = json!([]))?;
    ensure_contains(&site.fails(resume)?, &["previous site settings", "ops"])?;
    write_site(site, |document| {
        document["proxy"]["user"] = json!("second");
        document["registry_mirrors"] = json!([format!("https://{OUTSIDE_NAME}")]);
    })?;
    show(site, resume)?;
    for host in hosts {
        let seen = host.run(
            "docker info; cat /proc/$(systemctl show -P MainPID swarmer)/environ /proc/$(systemctl show -P MainPID docker)/environ",
        )?;
        ensure_contains(&seen, &["https://outside.example.com/", "http://second:"])?;
        ensure!(!seen.contains("http://first:"), "{seen}");
    }
    let status = show(site, "swarmer status --wait-healthy")?;
    ensure!(!status.contains("site settings"), "{status}");
    Ok(())
}

fn the_password_is_nowhere(site: &Site, hosts: &[BootedMachine]) -> Result<()> {
    let mut seen = site.run(
        "swarmer status --json; swarmer why --details; swarmer support; tar -xzOf swarmer-support-*
         cd shop; swarmer exec -T web /busybox env",
    )?;
    for host in hosts {
        seen += &host.run(
            "journalctl --no-pager; systemctl show swarmer docker; find /etc -type f -perm -o=r -exec grep -l hunter2 {} + | sed 's/$/ hunter2/'
             for image in $(docker images -q); do docker history --no-trunc $image; docker inspect $image; done",
        )?;
    }
    let lines: Vec<&str> = seen
        .lines()
        .filter(|line| line.contains("hunter2"))
        .collect();
    ensure!(lines.is_empty(), "{lines:#?}");
    Ok(())
}
