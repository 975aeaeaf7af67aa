//! Boots the image and the ISO. Run by `make test-image`, which builds both.

use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use harness::dns::Dig;
use harness::phases::Phases;
use harness::place::Place;
use harness::vm::{self, Boot, DataDisk, Seed, Timeline, Vm};
use harness::{binary, needs, process};

/// For a running node to react, emulated on busy cores.
const REACTS_WITHIN: Duration = Duration::from_secs(400);
/// The limit for the compressed image.
const MAX_MEBIBYTES: u64 = 900;

/// A DNS server that answers every query with 192.0.2.1.
const UPSTREAM_DNS: &str = r"
import socket
server = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
server.bind(('127.0.0.1', 5300))
while True:
    query, client = server.recvfrom(4096)
    question = query[12:query.index(0, 12) + 5]
    address = b'\xc0\x0c\0\x01\0\x01\0\0\0\0\0\x04\xc0\0\x02\x01'
    server.sendto(query[:2] + b'\x81\x80\0\x01\0\x01\0\0\0\0' + question + address, client)
";

fn token() -> Result<String> {
    let mut make = Command::new(binary::swarmer()?);
    Ok(process::run(make.args(["token", "new"]))?.trim().to_owned())
}

/// The configuration of a cluster with one server.
fn single_server(token: &str) -> String {
    format!(
        "stack: vagrant\ndc: dev\nrole: server\nexpect: 1\nadmin_network: 10.0.2.0/24\ntoken: \"{token}\"\n"
    )
}

/// Waits until the cluster is healthy and the node's engine is a Swarm manager.
fn wait_healthy(vm: &mut Vm) -> Result<()> {
    vm.wait("the cluster is healthy", REACTS_WITHIN, |vm| {
        vm.run("swarmer status --wait-healthy").map(drop)
    })?;
    vm.wait("its engine is a Swarm manager", REACTS_WITHIN, |vm| {
        let state =
            vm.run("docker info --format '{{.Swarm.LocalNodeState}} {{.Swarm.ControlAvailable}}'")?;
        ensure!(state.trim() == "active true", "the Swarm: {state}");
        Ok(())
    })
}

/// The root's disk must not be writable; writes go to the overlay.
fn root_is_read_only(vm: &Vm) -> Result<()> {
    let options = vm.run("findmnt -no OPTIONS /run/swarmer-root/lower")?;
    ensure!(options.split(',').any(|o| o.trim() == "ro"), "{options}");
    let written = vm.run("touch /run/swarmer-root/lower/usr/mark");
    ensure!(written.is_err(), "the root's disk could be written to");
    vm.run("touch /usr/mark").map(drop)
}

/// On VMware's network card the kernel computes VXLAN's checksums, whatever name a `.link` file gives to it.
fn vmwares_card_computes_no_checksums(vm: &Vm) -> Result<()> {
    vm.feed(
        "mkdir -p /run/systemd/network && cat >/run/systemd/network/10-lan0.link",
        b"[Match]\nDriver=vmxnet3\n[Link]\nName=lan0\n",
    )?;
    vm.run(
        "udevadm control --reload && modprobe -r vmxnet3 && modprobe vmxnet3 && udevadm settle",
    )?;
    let features = vm.run("ethtool -k lan0")?;
    ensure!(
        features.contains("tx-checksum-ip-generic: off"),
        "{features}"
    );
    Ok(())
}

/// The engine is the one that the manifest names, and apt would not upgrade it.
fn engine_is_the_images(vm: &Vm) -> Result<()> {
    let runs = vm.run("docker version --format '{{.Server.Version}} {{.Client.Version}}'")?;
    let built = vm.run("grep '\"engine\"' /usr/share/swarmer-image.json")?;
    let same = runs
        .split_whitespace()
        .all(|version| built.contains(&format!("\"{version}")));
    ensure!(same, "{runs:?} runs, the image has {built}");
    let held = vm.run("apt-mark showhold")?;
    ensure!(
        held.contains("docker.io") && held.contains("containerd"),
        "held: {held}"
    );
    Ok(())
}

/// The engine's TLS port, used from this host, accepts only an operator's certificate.
fn engine_is_for_operators(vm: &Vm, token: &str) -> Result<()> {
    let derive = Command::new(binary::swarmer()?)
        .args(["token", "derive", "operator"])
        .env("SWARMER_TOKEN", token)
        .output()?;
    ensure!(derive.status.success(), "token derive: {derive:?}");
    let operator = String::from_utf8(derive.stdout)?;
    let login = "SWARMER_TOKEN=$(cat) swarmer login 10.0.2.15 --dir /root/login";
    vm.feed(login, operator.trim().as_bytes())?;
    let files = vm.folder().join("operator");
    std::fs::create_dir(&files)?;
    for file in ["ca.pem", "cert.pem", "key.pem"] {
        let text = vm.run(&format!("cat /root/login/{file}"))?;
        std::fs::write(files.join(file), text)?;
    }
    let [ca, cert, key] =
        ["ca.pem", "cert.pem", "key.pem"].map(|file| files.join(file).display().to_string());
    let list_nodes = |with: &[&str]| {
        let mut docker = Command::new("docker");
        docker
            .env_clear()
            .env("PATH", std::env::var_os("PATH").unwrap_or_default());
        docker
            .args(["-H", &format!("tcp://{}", vm.engine())])
            .args(["--tls", "--tlscacert", &ca])
            .args(with);
        process::run(docker.args(["node", "ls", "--format", "{{.Hostname}}"]))
    };
    let nodes = list_nodes(&["--tlscert", &cert, "--tlskey", &key])?;
    ensure!(nodes.trim() == "node-1", "the engine has {nodes:?}");
    let refusal = list_nodes(&[]).err().map(|error| error.to_string());
    let refused = refusal
        .as_deref()
        .is_some_and(|output| output.contains("certificate"));
    ensure!(refused, "without a certificate: {refusal:?}");
    Ok(())
}

#[test]
#[ignore = "boots machines: make test-image"]
fn a_node_starts_from_its_seed() -> Result<()> {
    if !needs::met(vm::NEEDS) {
        return Ok(());
    }
    let phases =
        Phases::of("a node starts from its seed with a blank disk, without internet access");
    let image = vm::image()?;
    let mebibytes = image.metadata()?.len() >> 20;
    eprintln!("    the image: {mebibytes} MiB compressed");
    ensure!(mebibytes < MAX_MEBIBYTES, "{mebibytes} MiB");
    let token = token()?;
    // Other names are answered in the machine itself, which has no internet access.
    let config = single_server(&token) + "dns: { recursors: [\"127.0.0.1:5300\"] }\n";
    let seed = Seed::of("node-1").config(&config);
    let mut vm = Vm::new("node-1")?;
    let disk = DataDisk::blank(vm.folder().join("data.raw"), 2048)?;
    vm.boot(&Boot::Image(image.clone()), Some(&seed), Some(&disk))?;
    vm.wait_reachable()?;
    phases.phase("ssh works with the seed's key; the node forms a cluster");
    wait_healthy(&mut vm)?;
    eprintln!("{}", Timeline::of(&vm)?);

    phases.phase("DNS answers on the node's address, and the node itself uses it");
    // On a slow machine the lease may lapse for a moment, and with it the names.
    let name = "node-1.node.dev.vagrant";
    vm.wait("DNS has the node", REACTS_WITHIN, |vm| {
        let dig = Dig::ask(&Place::Loopback, vm.dns(), name, "A", &["+tcp"])?;
        let found = dig.answers.iter().any(|a| a.data == "10.0.2.15");
        ensure!(found, "{}", dig.text);
        let host = vm.run(&format!("getent hosts {name}"))?;
        ensure!(host.contains("10.0.2.15"), "getent has {host:?}");
        Ok(())
    })?;

    phases.phase("a container runs, resolves the cluster's names, and reaches the HTTP API");
    vm.import_busybox("busybox:test")?;
    vm.wait("a container finds the registry", REACTS_WITHIN, |vm| {
        let ask = "docker run --rm busybox:test nslookup registry.service.dev.vagrant";
        let named = vm.run(ask)?;
        ensure!(
            named.contains("10.0.2.15"),
            "a container resolves {named:?}"
        );
        Ok(())
    })?;
    let api = "docker run --rm busybox:test wget -qO- http://172.17.0.1:8500/v1/agent/self 2>&1";
    let answer = vm.run(api)?;
    ensure!(answer.contains("node-1"), "a container gets {answer:?}");
    vm.run("docker network create mesh")?;
    vm.feed("cat >/run/dns.py", UPSTREAM_DNS.as_bytes())?;
    vm.run("systemd-run --unit=upstream-dns python3 /run/dns.py")?;
    vm.wait("a container in a new network resolves other names", REACTS_WITHIN, |vm| {
        let asks = "docker run --rm --network mesh busybox:test nslookup -type=a example.com 172.17.0.1";
        let output = vm.run(&format!("{asks} 2>&1; true"))?;
        ensure!(output.contains("192.0.2.1"), "a container gets: {output}");
        Ok(())
    })?;

    phases.phase("the engine is used from outside with an operator's certificate, and not without");
    engine_is_for_operators(&vm, &token)?;

    engine_is_the_images(&vm)?;
    phases.phase("the root is unchanged; the node's identity is only on its data disk");
    root_is_read_only(&vm)?;
    for mount in [
        "/var/lib/docker",
        "/var/lib/containerd",
        "/var/lib/swarmer",
        "/var/log/journal",
    ] {
        let source = vm.run(&format!("findmnt -no SOURCE {mount}"))?;
        ensure!(source.contains("/dev/vd"), "{mount} is on {source}");
    }
    let built = "cd /run/swarmer-root/lower && ls etc/ssh/ssh_host_* etc/swarmer/* var/lib/swarmer/* root/.ssh \
                 home/packer 2>/dev/null; cat etc/machine-id";
    ensure!(
        vm.run(built)?.trim().is_empty(),
        "in the image: {}",
        vm.run(built)?
    );
    ensure!(
        vm.run("ss -Hltn sport = :2375")?.is_empty(),
        "the engine listens without TLS"
    );
    let failed = vm.run("systemctl --failed --no-legend --plain")?;
    ensure!(failed.trim().is_empty(), "failed: {failed}");

    phases.phase("the second boot, with a larger disk: everything but the root's changes is kept");
    vm.run("swarmer kv put greeting kept && docker run -d --name sleeper --restart unless-stopped busybox:test sleep 99999")?;
    let who = "cat /etc/machine-id /etc/ssh/ssh_host_ed25519_key.pub /var/lib/swarmer/node.json";
    let before = vm.run(who)?;
    vm.power_off()?;
    disk.grow(3072)?;
    vm.boot(&Boot::Image(image), Some(&seed), Some(&disk))?;
    vm.wait_reachable()?;
    wait_healthy(&mut vm)?;
    eprintln!("{}", Timeline::of(&vm)?);
    let after = vm.run(who)?;
    ensure!(before == after, "it was\n{before}\nand is\n{after}");
    ensure!(
        vm.run("swarmer kv get greeting")?.contains("kept"),
        "the key is lost"
    );
    ensure!(
        vm.run("test -e /usr/mark").is_err(),
        "the change of the root has survived"
    );
    vm.wait("the container runs again", REACTS_WITHIN, |vm| {
        let running = vm.run("docker ps --format '{{.Names}}'")?;
        ensure!(running.contains("sleeper"), "running: {running:?}");
        Ok(())
    })?;
    let size: u64 = vm
        .run("df -B1M --output=size /data | tail -1")?
        .trim()
        .parse()?;
    ensure!(
        size > 2600,
        "the filesystem has {size} MiB on a disk of 3072"
    );
    Ok(())
}

#[test]
#[ignore = "boots machines: make test-image"]
fn errors_in_the_configuration_are_shown_on_the_console() -> Result<()> {
    if !needs::met(vm::NEEDS) {
        return Ok(());
    }
    let phases = Phases::of(
        "errors in the configuration are shown on the console, and correcting it is enough",
    );
    let right = single_server(&token()?);
    let wrong = right.replace("expect:", "exspect:");
    let mut vm = Vm::new("wrong")?;
    let disk = DataDisk::blank(vm.folder().join("data.raw"), 1024)?;
    vm.boot(
        &Boot::Image(vm::image()?),
        Some(&Seed::of("wrong").config(&wrong)),
        Some(&disk),
    )?;
    vm.wait("the console shows the error", vm::BOOTS_WITHIN, |vm| {
        let console = vm.console();
        let words =
            "/etc/swarmer/swarmer.yaml:4:1: unknown key \"exspect\", did you mean \"expect\"?";
        ensure!(console.contains(words), "it does not");
        Ok(())
    })?;
    vm.wait_reachable()?;
    let exit = vm.run("systemctl show -p ExecMainStatus --value swarmer.service")?;
    ensure!(exit.trim() == "78", "the agent ended with {exit}");
    phases.phase("the file is corrected; nothing else is done");
    vm.put("/etc/swarmer/swarmer.yaml", right.as_bytes())?;
    vm.wait("the cluster is healthy", REACTS_WITHIN, |vm| {
        vm.run("swarmer status --wait-healthy").map(drop)
    })
}

#[test]
#[ignore = "boots machines: make test-image"]
fn without_its_configuration_a_node_waits_and_shows_it() -> Result<()> {
    if !needs::met(vm::NEEDS) {
        return Ok(());
    }
    let phases = Phases::of("without its configuration a node waits, and shows it on its console");
    let mut vm = Vm::new("waiting")?;
    vm.add_options(&["-device", "vmxnet3"]);
    let disk = DataDisk::blank(vm.folder().join("data.raw"), 1024)?;
    vm.boot(
        &Boot::Image(vm::image()?),
        Some(&Seed::of("waiting")),
        Some(&disk),
    )?;
    vm.wait(
        "the console shows what it waits for",
        vm::BOOTS_WITHIN,
        |vm| {
            let console = vm.console();
            let says = console.lines().any(|line| {
                line.to_lowercase().contains("wait") && line.contains("/etc/swarmer/swarmer.yaml")
            });
            ensure!(says, "it does not");
            Ok(())
        },
    )?;
    vm.wait_reachable()?;
    let failed = vm.run("systemctl --failed --no-legend --plain")?;
    ensure!(failed.trim().is_empty(), "failed: {failed}");
    vmwares_card_computes_no_checksums(&vm)?;
    phases.phase("the configuration is written; the agent starts by itself");
    vm.put(
        "/etc/swarmer/swarmer.yaml",
        single_server(&token()?).as_bytes(),
    )?;
    vm.wait("the cluster is healthy", REACTS_WITHIN, |vm| {
        vm.run("swarmer status --wait-healthy").map(drop)
    })
}

#[test]
#[ignore = "boots machines: make test-image"]
fn a_disk_with_other_data_is_not_touched() -> Result<()> {
    if !needs::met(vm::NEEDS) {
        return Ok(());
    }
    let phases = Phases::of("a disk with other data is never formatted, and the console shows it");
    let mut vm = Vm::new("foreign")?;
    let disk = DataDisk::foreign(vm.folder().join("data.raw"), 512, "photos")?;
    let before = disk.content()?;
    // A blank instance store is no data disk either.
    let store = DataDisk::blank(vm.folder().join("store.raw"), 512)?;
    let drive = format!(
        "file={},if=none,id=store,format=raw",
        store.path().display()
    );
    let device = "scsi-hd,drive=store,product=Instance Storage";
    vm.add_options(&[
        "-drive",
        &drive,
        "-device",
        "virtio-scsi",
        "-device",
        device,
    ]);
    let seed = Seed::of("foreign").config(&single_server(&token()?));
    vm.boot(&Boot::Image(vm::image()?), Some(&seed), Some(&disk))?;
    vm.wait(
        "the console shows what is on the disk",
        vm::BOOTS_WITHIN,
        |vm| {
            let console = vm.console();
            let says = console.lines().any(|line| {
                line.contains("data disk: there is no blank one") && line.contains("photos")
            });
            ensure!(says, "it does not");
            Ok(())
        },
    )?;
    vm.wait_reachable()?;
    phases.phase("neither agent nor engine runs: their data would be lost at the next boot");
    for unit in ["swarmer.service", "docker.service"] {
        let state = vm.run(&format!("systemctl is-active {unit} || true"))?;
        ensure!(state.trim() != "active", "{unit} is {state}");
    }
    vm.power_off()?;
    ensure!(disk.content()? == before, "the disk was written to");
    Ok(())
}

#[test]
#[ignore = "boots machines: make test-image"]
fn a_node_is_upgraded_with_the_next_iso() -> Result<()> {
    if !needs::met(vm::NEEDS) {
        return Ok(());
    }
    let phases = Phases::of("a node boots the ISO, then the next ISO, and is the same node");
    let iso = vm::iso()?;
    let mut vm = Vm::new("from-iso")?;
    let next = vm.folder().join("next.iso");
    std::fs::copy(&iso, &next).context("copy the ISO")?;
    let disk = DataDisk::blank(vm.folder().join("data.raw"), 2048)?;
    let seed = Seed::of("from-iso").config(&single_server(&token()?));
    vm.boot(&Boot::Iso(iso), Some(&seed), Some(&disk))?;
    vm.wait_reachable()?;
    wait_healthy(&mut vm)?;
    eprintln!("{}", Timeline::of(&vm)?);
    root_is_read_only(&vm)?;
    vm.import_busybox("busybox:test")?;
    vm.run("swarmer kv put greeting kept")?;
    let who = "cat /etc/machine-id; swarmer status --json | grep -m1 -i '\"cluster'";
    let before = vm.run(who)?;
    vm.power_off()?;

    phases.phase("the next ISO, on the same data disk");
    vm.boot(&Boot::Iso(next), Some(&seed), Some(&disk))?;
    vm.wait_reachable()?;
    wait_healthy(&mut vm)?;
    let after = vm.run(who)?;
    ensure!(before == after, "it was\n{before}\nand is\n{after}");
    ensure!(
        vm.run("swarmer kv get greeting")?.contains("kept"),
        "the key is lost"
    );
    ensure!(
        vm.run("docker images")?.contains("busybox"),
        "the image is lost"
    );
    ensure!(
        vm.run("test -e /usr/mark").is_err(),
        "the change of the root has survived"
    );
    Ok(())
}
