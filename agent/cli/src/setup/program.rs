//! Gets the package onto each host, and checks that its program runs there.

use futures_util::future::join_all;

use super::host::Host;
use super::report;
use super::shell::Shell;
use crate::failure::Failure;
use crate::packages::{NAME_ONE, Package, Source, VERSION};

pub(super) const INSTALLED: &str = "/usr/bin/swarmer";

/// Creates `swarmer.deb` and the program `swarmer` in each host's temporary directory.
pub(super) async fn upload(hosts: &[Host], mut source: Source) -> Result<(), Failure> {
    let architectures = join_all(hosts.iter().map(|host| architecture(&host.shell))).await;
    let mut chosen = Vec::new();
    for (host, architecture) in hosts.iter().zip(report::all(architectures)?) {
        let package = source
            .package(&architecture)
            .await
            .map_err(|failure| match failure {
                Failure::Other { found, next } => host.shell.failure(found, next),
                other => other,
            })?;
        if let Some(version) = package.version().filter(|version| *version != VERSION) {
            return Err(other_version(&host.shell, version));
        }
        chosen.push((host, architecture, package));
    }
    let uploads = chosen
        .iter()
        .map(|(host, architecture, package)| async move {
            unpack(host, package, architecture).await?;
            try_program(host).await
        });
    report::all(join_all(uploads).await).map(drop)
}

fn other_version(shell: &Shell, version: &str) -> Failure {
    shell.failure(
        format!("the package contains swarmer {version}, which this command cannot set up"),
        format!("Pass the package of version {VERSION} with --deb."),
    )
}

/// The host's architecture, as Debian names it.
async fn architecture(shell: &Shell) -> Result<String, Failure> {
    let script = r#"dpkg --print-architecture 2>/dev/null || { . /etc/os-release; echo "unsupported $PRETTY_NAME"; }"#;
    let printed = shell.run(script, b"").await?;
    match printed.trim().strip_prefix("unsupported") {
        Some(system) => Err(shell.failure(
            format!("the host runs{system}, which does not use Debian packages"),
            "Install Debian 12 or later, or Ubuntu, on the host.",
        )),
        None => Ok(printed.trim().to_owned()),
    }
}

async fn unpack(host: &Host, package: &Package, architecture: &str) -> Result<(), Failure> {
    let shell = &host.shell;
    let directory = &host.directory;
    let script = format!(
        "cd {directory} && cat >swarmer.deb && dpkg-deb --show --showformat '${{Package}} ${{Architecture}}' swarmer.deb"
    );
    let fields = shell.run(&script, &package.bytes).await?;
    let text = match fields.trim().split_once(' ') {
        Some(("swarmer", built_for)) if built_for == architecture => {
            let script = format!(
                "cd {directory} && dpkg-deb --extract swarmer.deb files && mv files{INSTALLED} swarmer"
            );
            return shell.run(&script, b"").await.map(drop);
        }
        Some(("swarmer", built_for)) => {
            format!(
                "the host's architecture is {architecture}, but the package was built for {built_for}"
            )
        }
        _ => format!("the file contains another package than swarmer: {fields}"),
    };
    Err(shell.failure(text, NAME_ONE))
}

async fn try_program(host: &Host) -> Result<(), Failure> {
    let script = format!("{}/swarmer --version 2>&1; true", host.directory);
    let printed = host.shell.run(&script, b"").await?;
    let first = printed.lines().next().unwrap_or_default();
    let text = match first
        .strip_prefix("swarmer ")
        .and_then(|rest| rest.split(' ').next())
    {
        Some(VERSION) => return Ok(()),
        Some(version) => return Err(other_version(&host.shell, version)),
        None if first.contains("GLIBC") => {
            format!("the host's glibc is too old for this program: {first}")
        }
        None => format!("the program does not run on this host: {first}"),
    };
    Err(host.shell.failure(text, NAME_ONE))
}
