//! Real Docker Engines push and pull by name over TLS, without an insecure-registry setting.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use harness::lab::{self, Lab};
use harness::phases::Phases;
use harness::{Cluster, needs, process, swarm, wait};

use crate::cluster::images::faults::{wait_healthy, walk};

const NAME: &str = "registry.service.dev.test";
const APP: &str = "registry.service.dev.test:5000/team/app";
const STARTS_WITHIN: Duration = Duration::from_secs(90);

/// Makes an image with `mib` of random content, which no compression makes smaller.
pub(super) fn make(cluster: &Cluster, node: &str, image: &str, mib: u32) -> Result<()> {
    let engine = cluster.engine(node);
    let script = format!(
        "cd $(mktemp -d) && head -c {}M /dev/urandom >data && tar -c data | docker import - {image} && rm data",
        mib.max(1)
    );
    process::run(engine.machine().command("sh").args(["-c", &script])).map(drop)
}

/// Pulls an image that the engine does not have. Returns the digest, and fails if Docker had to retry.
fn pull(cluster: &Cluster, node: &str, image: &str) -> Result<String> {
    let engine = cluster.engine(node);
    let _ = engine.docker(&["rmi", "-f", image]);
    let output = engine.docker(&["pull", image])?;
    ensure!(
        !output.contains("Retrying"),
        "the engine noticed:\n{output}"
    );
    let digest = output
        .lines()
        .find_map(|line| line.strip_prefix("Digest: "));
    Ok(digest.context(output.clone())?.to_owned())
}

fn push(cluster: &Cluster, node: &str, image: &str) -> Result<()> {
    let engine = cluster.engine(node);
    engine.docker(&["push", image]).map(drop)
}

/// Engines push while servers are killed, one after another. Returns the acknowledged images, and the
/// number of failed pushes.
fn push_while_servers_die(cluster: &Cluster, phases: &Phases) -> Result<(Vec<String>, usize)> {
    let failed = AtomicUsize::new(0);
    let over = AtomicBool::new(false);
    let pushed = Mutex::new(Vec::new());
    let lock = || pushed.lock().unwrap_or_else(PoisonError::into_inner);
    thread::scope(|scope| {
        for node in ["w1", "s2"] {
            let over = &over;
            let lock = &lock;
            let failed = &failed;
            scope.spawn(move || {
                for number in 0.. {
                    let image = format!("{APP}:{node}-{number}");
                    if over.load(Ordering::Relaxed) {
                        break;
                    }
                    if make(cluster, node, &image, 2).is_ok() {
                        match push(cluster, node, &image) {
                            Ok(()) => lock().push(image),
                            Err(error) => {
                                failed.fetch_add(1, Ordering::Relaxed);
                                eprintln!("    {image}: {error:#}");
                            }
                        }
                    }
                }
            });
        }
        let kill = || -> Result<()> {
            for victim in ["s3", "s1", "s2"] {
                let victim = cluster.node(victim);
                victim.kill()?;
                wait::briefly(Duration::from_secs(3));
                victim.start()?;
                cluster.wait_serving()?;
                phases.phase(&format!(
                    "{} was killed: {} pushed",
                    victim.name(),
                    lock().len()
                ));
            }
            Ok(())
        };
        let killed = kill();
        over.store(true, Ordering::Relaxed);
        killed
    })?;
    let pushed = pushed.into_inner().unwrap_or_else(PoisonError::into_inner);
    Ok((pushed, failed.into_inner()))
}

#[test]
#[ignore = "takes minutes: make soak"]
fn images_outlive_every_server() -> Result<()> {
    if !needs::met(lab::ENGINE_NEEDS) {
        return Ok(());
    }
    let phases = Phases::of("images outlive every server");
    let lab = Arc::new(Lab::new()?);
    let plan = Cluster::of(3).workers(1).in_lab(&lab).docker().registry();
    let cluster = plan.start()?;
    wait_healthy(&cluster)?;
    let found = cluster.node("w1").dig(NAME, "A")?.answers;
    let own = cluster.node("w1").address().to_string();
    ensure!(
        found.len() == 4 && found[0].data == own,
        "a worker's engine asks the port beside it first, then the servers: {found:?}"
    );
    let large = format!("{APP}:large");
    make(&cluster, "w1", &large, 150)?;
    let (took, pushed) = wait::timed(|| push(&cluster, "w1", &large));
    pushed?;
    phases.phase(&format!(
        "a worker pushed 150 MB in {:.1} s",
        took.as_secs_f64()
    ));
    let (usual, digest) = wait::timed(|| pull(&cluster, "w1", &large));
    let digest = digest?;
    // A push ends when two servers have the image. A third one gets it from them.
    cluster.wait("every server has it", STARTS_WITHIN, || {
        for server in cluster.servers() {
            let folder = cluster.folder().join(server.name()).join("registry/blobs");
            let mut lengths = walk(&folder)?.into_iter().map(|file| file.metadata());
            let is_here = lengths.any(|file| file.is_ok_and(|file| file.len() >= 150 << 20));
            ensure!(is_here, "{} does not", server.name());
        }
        Ok(())
    })?;

    phases.phase("a server is frozen and another one killed while the worker pulls");
    let (took, again) = thread::scope(|scope| {
        let pulling = scope.spawn(|| wait::timed(|| pull(&cluster, "w1", &large)));
        wait::briefly(usual / 8);
        let faults = cluster.node("s1").pause().and(cluster.node("s2").kill());
        let pulled = pulling.join().expect("no panic");
        faults.map(|()| pulled)
    })?;
    ensure!(again? == digest, "another image");
    let took = took.as_secs_f64();
    let usual = usual.as_secs_f64();
    phases.phase(&format!(
        "it took {took:.1} s instead of {usual:.1} s, and the engine noticed nothing"
    ));
    cluster.node("s1").resume()?;
    cluster.node("s2").start()?;
    cluster.wait_serving()?;

    let mut images: BTreeMap<String, Option<String>> = BTreeMap::new();
    let (pushed, failed_pushes) = push_while_servers_die(&cluster, &phases)?;
    ensure!(pushed.len() > 5, "{pushed:?}");
    for image in pushed {
        images.insert(image, None);
    }
    images.insert(large.clone(), Some(digest));
    replace_all(&cluster, &phases, &images)?;
    removed_images_stay_away(&cluster, &large, failed_pushes)
}

/// A service runs on images of the registry while all servers are replaced.
fn replace_all(
    cluster: &Cluster,
    phases: &Phases,
    images: &BTreeMap<String, Option<String>>,
) -> Result<()> {
    let web = format!("{APP}:web");
    cluster.engine("w1").import_busybox(&web)?;
    push(cluster, "w1", &web)?;
    let create = "service create -d --name web --mode global --stop-grace-period 1s";
    let words: Vec<&str> = create.split(' ').chain([&*web, "sleep", "86400"]).collect();
    cluster.engine("s1").docker(&words)?;
    for name in ["s1", "s2", "s3"] {
        wait_healthy(cluster)?;
        cluster.power_off(name)?;
        cluster.replace(name)?;
        cluster.wait_serving()?;
        phases.phase(&format!("{name} is a new machine with empty disks"));
    }
    wait_healthy(cluster)?;
    cluster.wait(
        "the service runs on all new machines",
        STARTS_WITHIN,
        || {
            let services = swarm::services(cluster.node("s1"))?;
            let whole = services
                .iter()
                .any(|web| web.wanted == 4 && web.running == 4);
            ensure!(whole, "{services:?}");
            Ok(())
        },
    )?;
    phases.phase(&format!("every image must be there: {}", images.len()));
    for (image, digest) in images {
        let found = pull(cluster, "s3", image)?;
        ensure!(
            digest.as_ref().is_none_or(|digest| *digest == found),
            "{image} is {found}"
        );
    }
    Ok(())
}

fn removed_images_stay_away(cluster: &Cluster, large: &str, failed_pushes: usize) -> Result<()> {
    let registry = |arguments: &[&str]| {
        let node = cluster.node("s1");
        let command = [&["registry"], arguments].concat();
        let socket = node.settings().data_dir.join("swarmer.sock");
        let mut swarmer = node.swarmer(&command)?;
        process::run(swarmer.arg("--socket").arg(socket))
    };
    let listed = registry(&["tags", "team/app"])?;
    ensure!(
        listed.contains(" web ") && listed.contains(" large "),
        "{listed}"
    );
    let used = registry(&["rm", "team/app:web"]);
    let why = used.err().context("an image in use was removed")?;
    ensure!(
        why.to_string().contains("a service uses team/app:web"),
        "{why}"
    );
    cluster.node("s2").kill()?;
    registry(&["rm", "team/app:large"])?;
    registry(&["prune", "--keep", "0"])?;
    cluster.node("s2").start()?;
    cluster.wait_serving()?;
    wait_healthy(cluster)?;
    for node in ["s2", "w1"] {
        let gone = pull(cluster, node, large);
        let why = gone.err().context("it is still there")?.to_string();
        ensure!(
            why.contains("not found") || why.contains("unknown"),
            "{why}"
        );
    }
    let listed = registry(&["tags", "team/app"])?;
    // A server that is killed between a manifest and its tag leaves the manifest, which is kept for an hour.
    let rows = listed.lines().skip(1);
    let tags = rows.filter_map(|row| row.split_whitespace().nth(1));
    let (untagged, tags): (Vec<&str>, Vec<&str>) = tags.partition(|tag| *tag == "-");
    ensure!(
        tags == ["web"] && untagged.len() <= failed_pushes,
        "only the service's image and the manifests of {failed_pushes} failed pushes may stay:\n{listed}"
    );
    pull(cluster, "w1", &format!("{APP}:web")).map(drop)
}
