//! Where else images are: in a bucket, and in what another registry has left.

use std::collections::BTreeSet;
use std::fs;
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use harness::needs::{self, Need};
use harness::phases::Phases;
use harness::process::{self, Process};
use harness::scratch::Scratch;
use harness::{Cluster, binary, wait};

use super::faults::wait_healthy;
use harness::images::{self, Acknowledged, Client, Pusher};

const WITHIN: Duration = Duration::from_secs(60);
/// A real S3 server. `tests/setup.sh` builds it.
const S3: &str = "versitygw/versitygw";
const KEYS: [&str; 2] = ["an-access-key", "a-secret-key"];

fn free_port() -> Result<SocketAddr> {
    Ok(TcpListener::bind("127.0.0.1:0")?.local_addr()?)
}

/// Each bucket is a folder in `folder`.
fn serve_s3(folder: &Path, address: SocketAddr) -> Result<Process> {
    let mut command = process::child_command(binary::target_directory()?.join(S3));
    let address = address.to_string();
    command.args(["--port", &address, "--access", KEYS[0], "--secret", KEYS[1]]);
    command.arg("posix").arg(folder);
    let server = Process::spawn("s3", command, &folder.with_extension("log"))?;
    wait::until("the S3 server answers", WITHIN, || {
        Ok(TcpStream::connect(&address)?)
    })?;
    Ok(server)
}

/// Stops the pusher when more than ten further images have been acknowledged.
fn push_some(pusher: Pusher, images: &Acknowledged) -> Result<()> {
    let wanted = images.count() + 11;
    wait::until("images are pushed", WITHIN, || {
        ensure!(images.count() >= wanted, "{} of {wanted}", images.count());
        Ok(())
    })?;
    drop(pusher);
    Ok(())
}

/// The digests of the manifests and layers that the index in a bucket's `root` names.
fn indexed(root: &Path) -> Result<BTreeSet<String>> {
    let index = fs::read_to_string(root.join("images.json"))?;
    let digests = index.split('"').filter(|text| text.starts_with("sha256:"));
    Ok(digests.map(str::to_owned).collect())
}

#[test]
fn i2_a_bucket_outlives_the_whole_cluster() -> Result<()> {
    let needs = [images::NEEDS, &[Need::Target(S3)]].concat();
    if !needs::met(&needs) {
        return Ok(());
    }
    let phases = Phases::of("a bucket outlives the whole cluster");
    let folder = Scratch::new("s3")?;
    let buckets = folder.path().join("buckets");
    let root = buckets.join("images/kept/here");
    let address = free_port()?;
    fs::create_dir_all(buckets.join("images"))?;
    let mut server = serve_s3(&buckets, address)?;
    let s3 = format!(
        "{{ bucket: images, region: us-east-1, regionendpoint: \"http://{address}\", \
         accesskey: {}, secretkey: {}, rootdirectory: /kept/here, encrypt: false }}",
        KEYS[0], KEYS[1]
    );
    let images = Acknowledged::default();
    {
        let cluster = Cluster::of(3).registry_on(&s3).start()?;
        wait_healthy(&cluster)?;
        let client = Client::of(&cluster)?;
        phases.phase("during pushes, the bucket's index names only what the bucket has");
        let pusher = client.push("team/app", cluster.servers(), &images)?;
        let named = cluster.wait("the bucket has an image", WITHIN * 2, || {
            let named = indexed(&root)?;
            ensure!(!named.is_empty(), "the index is empty");
            Ok(named)
        })?;
        drop(pusher);
        for digest in named {
            let value = digest.trim_start_matches("sha256:");
            let blob = format!("docker/registry/v2/blobs/sha256/{}/{value}", &value[..2]);
            ensure!(root.join(blob).join("data").exists(), "{digest} is missing");
        }
        phases.phase("the S3 server is away: pushes go on, and an operator hears of it");
        server.kill()?;
        push_some(client.push("other", cluster.servers(), &images)?, &images)?;
        // The S3 client's random pauses between its attempts add up to at most 70 s.
        cluster.wait("a warning", WITHIN * 2, || {
            let output = process::run(&mut cluster.swarmer("s1", &["status"])?)?;
            ensure!(
                output.contains("the registry's bucket is missing some images"),
                "{output}"
            );
            Ok(())
        })?;
        server = serve_s3(&buckets, address)?;
        cluster.wait("the bucket has all images", WITHIN * 2, || {
            let saved = indexed(&root)?;
            let text = images.text();
            let missing = text.lines().filter_map(|line| line.split(' ').nth(2));
            let missing = missing.filter(|digest| !saved.contains(*digest)).count();
            ensure!(missing == 0, "{missing} are missing");
            Ok(())
        })?;
    }
    phases.phase("all servers and their disks are gone: a new cluster has the same images");
    let cluster = Cluster::of(3).workers(1).registry_on(&s3).start()?;
    wait_healthy(&cluster)?;
    let client = Client::of(&cluster)?;
    let get = |path: &str| process::run(&mut client.curl(cluster.node("s1"), path));
    let text = images.text();
    let tag = text.split(' ').nth(1).context("no image")?;
    cluster.wait("the first image is listed", WITHIN, || {
        let tags = get("/v2/team/app/tags/list")?;
        ensure!(tags.contains(&format!("\"{tag}\"")), "{tags}");
        Ok(())
    })?;
    phases.phase("an image in an unreachable bucket is unavailable, not unknown");
    server.kill()?;
    let refusal = get(&format!("/v2/team/app/manifests/{tag}"));
    let refusal = refusal.err().context("the image came from nowhere")?;
    ensure!(refusal.to_string().contains("UNAVAILABLE"), "{refusal}");
    server = serve_s3(&buckets, address)?;
    phases.phase("a worker's engine gets a layer that is on no server's disk yet");
    let layer = text.split(' ').nth(3).context("no layer")?;
    let mut pull = client.curl(cluster.node("w1"), &format!("/v2/team/app/blobs/{layer}"));
    // A worker reads from the servers' disks itself only for a client with a certificate, such as its engine.
    pull.current_dir(cluster.log_in()?);
    pull.args(["--cert", "cert.pem", "--key", "key.pem", "-o", "/dev/null"]);
    cluster.wait("the layer arrives", WITHIN, || process::run(&mut pull))?;
    cluster.wait("all images are there", WITHIN, || {
        client.check(&images, cluster.servers())
    })?;
    ensure!(server.is_running(), "the S3 server ended");
    Ok(())
}

#[test]
fn images_of_cncf_distribution_are_taken_over() -> Result<()> {
    let needs = [images::NEEDS, &[Need::Program("docker-registry")]].concat();
    if !needs::met(&needs) {
        return Ok(());
    }
    let cluster = Cluster::of(3).registry().start()?;
    let client = Client::of(&cluster)?;
    let server = cluster.node("s2");
    server.terminate()?;
    let folder = cluster.folder().join("s2/registry");
    let address = free_port()?;
    let config = cluster.folder().join("registry.yml");
    let text = format!(
        "version: 0.1\nstorage: {{ filesystem: {{ rootdirectory: {} }} }}\nhttp: {{ addr: \"{address}\" }}\n",
        folder.display()
    );
    fs::write(&config, text)?;
    let mut old = process::child_command("docker-registry");
    old.arg("serve").arg(&config);
    let mut old = Process::spawn("registry", old, &cluster.folder().join("registry.log"))?;
    wait::until("the old registry answers", WITHIN, || {
        TcpStream::connect(address).context("connect")
    })?;
    let images = Acknowledged::default();
    let pusher = client.push_to("team/app", &[format!("http://{address}")], &images)?;
    push_some(pusher, &images)?;
    old.kill()?;
    ensure!(
        folder.join("docker/registry/v2").exists(),
        "it stored nothing"
    );
    server.start()?;
    cluster.wait("all servers have the old images", WITHIN, || {
        client.check(&images, cluster.servers())
    })?;
    ensure!(
        !folder.join("docker").exists(),
        "the old folder is still there"
    );
    Ok(())
}
