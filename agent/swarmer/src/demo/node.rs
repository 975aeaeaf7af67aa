//! One node of a demo: its `swarmer.yaml` and where its files are.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use swarmer_core::model::Role;
use swarmer_launcher::{self as launcher, Block, Settings};

use super::error::DemoError;
use super::{directory, files};

#[derive(Clone, Debug)]
pub(super) struct Node {
    pub(super) name: String,
    pub(super) role: Role,
    pub(super) settings: Settings,
    directory: PathBuf,
}

/// The nodes of the demo in the directory `demo`, servers first.
pub(super) fn plan(demo: &Path, servers: u8, workers: u8, block: &Block) -> Vec<Node> {
    let ports = block.ports();
    let join = (1..=servers).map(|number| SocketAddr::new(block.address(number), ports.rpc));
    let join: Vec<String> = join.map(|server| server.to_string()).collect();
    let node = |role, number: u8| {
        let name = format!("{role}-{number}");
        let directory = demo.join(&name);
        let (of_settings, host) = match role {
            Role::Server => (launcher::Role::Server, number),
            _ => (launcher::Role::Worker, servers + number),
        };
        let settings = Settings {
            stack: files::STACK.to_owned(),
            dc: files::DC.to_owned(),
            name: name.clone(),
            role: of_settings,
            expect: servers.into(),
            address: block.address(host),
            join: join.clone(),
            token: format!("file:{}", files::token_file(demo, role).display()),
            data_dir: directory.join("data"),
            ports,
            recursors: "auto".to_owned(),
            docker: "{ enabled: false }".to_owned(),
            registry: Some(Settings::filesystem(&directory.join("images"))),
            more: "log: { format: text }".to_owned(),
            environment: BTreeMap::new(),
        };
        Node {
            name,
            role,
            settings,
            directory,
        }
    };
    let servers = (1..=servers).map(|number| node(Role::Server, number));
    let workers = (1..=workers).map(|number| node(Role::Worker, number));
    servers.chain(workers).collect()
}

impl Node {
    /// Makes its directory and writes its `swarmer.yaml`.
    pub(super) fn write(&self) -> Result<(), DemoError> {
        directory::make(&self.directory)?;
        let file = self.config();
        let text = format!(
            "# {} of a demo; start it with\n#   swarmer agent --config {}\n{}",
            self.name,
            file.display(),
            self.settings
        );
        directory::write(&file, &text)
    }

    pub(super) fn config(&self) -> PathBuf {
        self.directory.join("swarmer.yaml")
    }

    pub(super) fn log(&self) -> PathBuf {
        self.directory.join("agent.log")
    }

    pub(super) fn at(&self, port: u16) -> SocketAddr {
        SocketAddr::new(self.settings.address, port)
    }

    pub(super) fn http(&self) -> SocketAddr {
        self.at(self.settings.ports.http)
    }

    pub(super) fn dns(&self) -> SocketAddr {
        self.at(self.settings.ports.dns)
    }

    pub(super) fn rpc(&self) -> SocketAddr {
        self.at(self.settings.ports.rpc)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use swarmer_core::config::{Config, Storage};

    #[test]
    fn the_agent_reads_what_is_written() {
        let demo = Path::new("/tmp/a: b's \"demo\"");
        let block = Block::claim(0, 2).unwrap();
        let read = |node: &Node| Config::parse("test", &node.settings.to_string()).unwrap();
        let server = read(&plan(demo, 1, 1, &block)[0]);
        assert_eq!((server.expect, server.role), (1, Role::Server));
        assert_eq!(server.data_dir, demo.join("server-1/data"));
        let images = demo.join("server-1/images");
        assert!(matches!(server.registry.storage, Storage::Filesystem(at) if at == images));
        let worker = read(&plan(demo, 1, 1, &block)[1]);
        assert!(!worker.docker.enabled);
        assert_eq!(worker.join.len(), 1);
        assert!(worker.warnings().is_empty(), "{:?}", worker.warnings());
    }
}
