//! The demo's speed, its pulls from other registries, and its cleanup after interruptions and crashes.

use std::time::Duration;

use anyhow::{Result, ensure};
use harness::needs::{self, Need};
use harness::phases::Phases;
use harness::process::Process;
use harness::speed;
use harness::wait;

use super::host::Host;
use super::{CLUSTER, WITHIN, is_possible};

const SERVES_WITHIN: Duration = Duration::from_secs(45);
/// Runs a registry with TLS on the lab's switch. `$0` is a directory for its files.
const REGISTRY: &str = r#"
cd $0
openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=outside.test -addext subjectAltName=DNS:outside.test \
    -keyout key.pem -out cert.pem
cat >config.yml <<EOF
version: 0.1
storage: { filesystem: { rootdirectory: $0/images } }
http: { addr: "10.77.0.1:443", tls: { certificate: cert.pem, key: key.pem } }
EOF
exec docker-registry serve config.yml
"#;
/// Pushes an image from the host's own Docker.
const PUSH: &str = "sudo mkdir -p /run/image/bin; cp $(command -v busybox) /run/image/bin
tar -C /run/image -c . | docker import - outside.test/app:1; docker push outside.test/app:1";
const PROJECT: &str =
    "services: { app: { image: outside.test/app:1, command: /bin/busybox sleep 3600 } }";

#[test]
#[ignore = "takes minutes: make soak"]
fn it_serves_within_45_s_and_pulls_a_user_s_image() -> Result<()> {
    let more = [Need::Program("docker-registry"), Need::Program("openssl")];
    if !is_possible() || !needs::met(&more) {
        return Ok(());
    }
    let host = Host::start()?;
    let files = tempfile::TempDir::new()?;
    let mut registry = host.lab.command("sh");
    registry.args(["-ec", REGISTRY]).arg(files.path());
    let _registry = Process::spawn("the registry", registry, &files.path().join("log"))?;
    let certificate = files.path().join("cert.pem");
    wait::until("the image is in the outside registry", WITHIN, || {
        let trust = "/etc/docker/certs.d/outside.test";
        host.run(&format!(
            "sudo mkdir -p {trust}; cp {0} {trust}/ca.crt; cp {0} /etc/ssl/certs/outside.pem",
            certificate.display()
        ))?;
        host.run(PUSH)
    })?;
    let (took, guide) = wait::timed(|| host.run("sudo swarmer demo --docker --detach"));
    eprintln!("{}", guide?);
    host.run(&format!(
        "mkdir ~/own; cd ~/own; echo '{PROJECT}' >compose.yaml; swarmer up {CLUSTER}"
    ))?;
    speed::limit("the start", took, SERVES_WITHIN)
}

#[test]
#[ignore = "takes minutes: make soak"]
fn nothing_is_left_after_interruptions_and_crashes() -> Result<()> {
    if !is_possible() {
        return Ok(());
    }
    let phases = Phases::of("the demo leaves nothing behind after interruptions and crashes");
    let host = Host::start()?;
    let before = host.state()?;
    let begun = "docker-demo.json";
    let deploying = "shop/compose.yaml";
    // The host has a PID namespace of its own, so these commands see only its processes.
    let starter = "$(pgrep -fx 'swarmer demo --docker')";
    let trees = "$(pgrep -f '^unshare .*boot.sh swarmer-demo-')";
    for (after, mishap, is_stopped) in [
        (begun, format!("kill -INT {starter}"), false),
        (deploying, format!("kill -TERM {starter}"), false),
        (begun, format!("kill -KILL {starter}"), true),
        (deploying, "true".to_owned(), true),
        // As after a reboot, only the files are left.
        (deploying, format!("kill -KILL {starter} {trees}"), true),
    ] {
        phases.phase(&format!("when {after} exists: {mishap}"));
        let mut demo = host.spawn("demo", "sudo exec swarmer demo --docker")?;
        let id = wait::until(&format!("{after} exists"), WITHIN, || {
            wait::briefly(Duration::from_millis(100));
            host.run(&format!("sudo test -e /var/lib/swarmer-demo/{after}"))?;
            host.demo_id()
        })?;
        host.run(&format!("sudo {mishap}"))?;
        if is_stopped {
            host.run("sudo swarmer demo stop")?;
        }
        ensure!(!demo.exit(WITHIN)?.success(), "{}", demo.log_end(20));
        eprintln!("{}", demo.log_end(3));
        host.is_clean(&before, &id)?;
    }
    Ok(())
}
