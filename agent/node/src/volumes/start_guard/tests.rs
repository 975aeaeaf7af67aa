//! The guard with containerd's and Docker's files, and a fake engine.

use std::fs;
use std::os::unix::net::UnixListener;
use std::process::{Child, Command};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use axum::http::StatusCode;
use tempfile::TempDir;

use super::*;
use crate::docker::test_engine;

struct Host {
    directory: TempDir,
    /// Each runs in a bundle, like the runtime wrapper.
    wrappers: Vec<(String, Child)>,
}

impl Host {
    /// Each task is `SERVICE.SLOT.ID`, with the volumes that it mounts.
    fn with(tasks: &[(&str, &[&str])]) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let mut wrappers = Vec::new();
        for (name, volumes) in tasks {
            let files = directory.path().join("containers").join(name);
            let bundle = directory.path().join("bundles").join(name);
            fs::create_dir_all(&files).unwrap();
            fs::create_dir_all(&bundle).unwrap();
            let labels = json!({
                "com.docker.swarm.service.name": name.split('.').next(),
                "com.docker.swarm.task.name": name, "com.docker.swarm.task.id": name,
            });
            let config = json!({ "ID": name, "Managed": true, "Config": { "Labels": labels } });
            fs::write(files.join("config.v2.json"), config.to_string()).unwrap();
            let mounts: Value = volumes
                .iter()
                .map(|name| json!({ "Source": name }))
                .collect();
            let host_config = json!({ "Mounts": mounts });
            fs::write(files.join("hostconfig.json"), host_config.to_string()).unwrap();
            let wrapper = Command::new("sleep").arg("600").current_dir(bundle).spawn();
            wrappers.push(((*name).to_owned(), wrapper.unwrap()));
        }
        Self {
            directory,
            wrappers,
        }
    }

    fn socket(&self) -> PathBuf {
        self.directory.path().join("docker.sock")
    }

    async fn admits(&self, id: &str) -> bool {
        let (_, wrapper) = self.wrappers.iter().find(|(name, _)| name == id).unwrap();
        let bundles = Bundles {
            directory: self.directory.path().join("bundles"),
            docker_root: self.directory.path().to_owned(),
            wrapper_pid: wrapper.id(),
        };
        let guard = StartGuard::new(bundles, &self.socket(), &self.socket());
        guard.decide(id, 1, || {}).await.unwrap() == Admission::Start
    }

    fn end(&mut self, index: usize) {
        let (_, wrapper) = &mut self.wrappers[index];
        wrapper.kill().unwrap();
        wrapper.wait().unwrap();
    }
}

impl Drop for Host {
    fn drop(&mut self) {
        (0..self.wrappers.len()).for_each(|index| self.end(index));
    }
}

#[tokio::test]
async fn v8_without_a_living_predecessor_the_guard_calls_nobody() {
    let mut host = Host::with(&[("db.1.old", &["data"]), ("db.1.new", &["data"])]);
    let listener = UnixListener::bind(host.socket()).unwrap();
    listener.set_nonblocking(true).unwrap();
    assert!(host.admits("db.1.old").await);
    host.end(0);
    assert!(host.admits("db.1.new").await);
    assert!(listener.accept().is_err(), "the guard has connected");
}

#[tokio::test(start_paused = true)]
async fn v9_while_docker_starts_a_second_writer_fails_and_a_replica_starts() {
    let host = Host::with(&[
        ("db.1.a", &["data"]),
        ("db.1.b", &["data"]),
        ("db.2.c", &["data"]),
    ]);
    // A starting engine has a socket, but answers nothing.
    let _listener = UnixListener::bind(host.socket()).unwrap();
    let admitted = tokio::join!(host.admits("db.1.a"), host.admits("db.1.b"));
    assert_ne!(admitted.0, admitted.1);
    assert!(host.admits("db.2.c").await);
}

#[tokio::test]
async fn v7_a_replica_on_one_mount_does_not_excuse_a_predecessor_on_another() {
    let host = Host::with(&[
        ("db.1.old", &["data-1", "/etc/localtime"]),
        ("db.2.replica", &["data-2", "/etc/localtime"]),
        ("db.1.new", &["data-1", "/etc/localtime"]),
    ]);
    // The socket is also the agent's. When the guard reports that it waits, Swarm replaces the waiting task.
    let has_waited = Arc::new(AtomicBool::new(false));
    let is_replaced = Arc::clone(&has_waited);
    test_engine::serve(&host.socket(), move |request| {
        let task = |id: &str, is_wanted: bool| {
            let desired = if is_wanted { "running" } else { "shutdown" };
            json!({ "ID": id, "DesiredState": desired, "Status": { "State": "running" } })
        };
        if request.method() == "PUT" {
            is_replaced.store(true, Ordering::SeqCst);
        }
        let query = request.uri().query().unwrap_or_default();
        let tasks = json!([
            task("db.1.old", !query.contains("db.1.new")),
            task("db.2.replica", true),
            task("db.1.new", !is_replaced.load(Ordering::SeqCst)),
        ]);
        (StatusCode::OK, tasks)
    });
    assert!(host.admits("db.1.old").await);
    assert!(host.admits("db.2.replica").await);
    assert!(!host.admits("db.1.new").await);
    assert!(has_waited.load(Ordering::SeqCst));
}

#[tokio::test(start_paused = true)]
async fn v7_a_link_to_a_directory_is_the_same_data() {
    let data = tempfile::tempdir().unwrap();
    let paths = ["old", "new", "real"].map(|name| data.path().join(name).display().to_string());
    let [old, new, real] = &paths;
    fs::create_dir(real).unwrap();
    for link in [old, new] {
        std::os::unix::fs::symlink(real, link).unwrap();
    }
    let host = Host::with(&[("db.1.old", &[old]), ("db.1.new", &[new])]);
    assert!(host.admits("db.1.old").await);
    assert!(!host.admits("db.1.new").await);
}
