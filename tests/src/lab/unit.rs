//! What the package's systemd units allow the agent and do for the engine, so that no test passes with rights
//! that a real node's agent lacks.

use std::collections::BTreeMap;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, bail, ensure};

/// The arguments are the capabilities as `setpriv` wants them, the writable paths in one word, and the program
/// with its own. As `ProtectSystem=strict` does, it leaves `/dev`, `/proc` and `/sys` as they are; those
/// are for `ProtectKernelTunables`.
const CONFINE: &str = "
set -e
capabilities=$1 writable=$2
shift 2
for path in $writable; do
    case $path in /run/*) mkdir -p -m 700 $path ;; esac
    if [ -e $path ]; then mount --rbind $path $path; fi
done
mount --bind /proc/sys /proc/sys
mount -o remount,bind,ro /proc/sys
for mount in $(cut -d' ' -f5 /proc/self/mountinfo | sort -u); do
    for path in $writable /dev /proc; do
        case $mount/ in $path/*) continue 2 ;; esac
    done
    # Some are hidden by later ones.
    mount -o remount,bind,ro $mount 2>/dev/null || [ $mount != / ]
done
exec setpriv --pdeathsig KILL --no-new-privs --bounding-set $capabilities --inh-caps=-all -- \"$@\"
";
/// `PrivateTmp=yes` gives the agent a writable one. Tests keep their files there.
const TMP: &str = "/tmp";

/// The arguments of `swarmer` in each command of this kind that the package adds to `docker.service`.
pub(super) fn commands(kind: &str) -> Result<Vec<String>> {
    let text = packaged("docker.conf")?;
    let commands = text.lines().filter_map(|line| {
        let command = line.strip_prefix(kind)?.strip_prefix("=-")?;
        command.strip_prefix("/usr/bin/swarmer ")
    });
    Ok(commands.map(str::to_owned).collect())
}

fn packaged(file: &str) -> Result<String> {
    let path = Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("../packer/deb")
        .join(file);
    std::fs::read_to_string(&path).with_context(|| format!("read {}", path.display()))
}

/// The relevant settings of `swarmer.service`.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Unit {
    capabilities: String,
    writable: Vec<String>,
    environment: Vec<(String, String)>,
}

impl Unit {
    /// The unit that the package installs.
    pub(super) fn installed() -> Result<Self> {
        Self::parse(&packaged("swarmer.service")?).context("swarmer.service")
    }

    fn parse(text: &str) -> Result<Self> {
        let mut settings: BTreeMap<&str, &str> = BTreeMap::new();
        for line in text.lines().filter(|line| !line.starts_with('#')) {
            if let Some((key, value)) = line.split_once('=') {
                settings.insert(key, value);
            }
        }
        let get = |key: &str| {
            settings
                .get(key)
                .copied()
                .with_context(|| format!("no {key}="))
        };
        for (key, value) in [
            ("ProtectSystem", "strict"),
            ("ProtectKernelTunables", "yes"),
            ("PrivateTmp", "yes"),
            ("NoNewPrivileges", "yes"),
        ] {
            ensure!(get(key)? == value, "labs only know {key}={value}");
        }
        let mut capabilities = "-all".to_owned();
        for name in get("CapabilityBoundingSet")?.split_whitespace() {
            let Some(name) = name.strip_prefix("CAP_") else {
                bail!("{name} is no capability");
            };
            capabilities += &format!(",+{}", name.to_lowercase());
        }
        let states = text
            .lines()
            .filter_map(|line| line.strip_prefix("StateDirectory="));
        let mut writable: Vec<String> = states.map(|name| format!("/var/lib/{name}")).collect();
        writable.extend([format!("/run/{}", get("RuntimeDirectory")?), TMP.to_owned()]);
        let paths = get("ReadWritePaths")?.split_whitespace();
        writable.extend(paths.map(|path| path.trim_start_matches('-').to_owned()));
        let variables = get("Environment")?.split_whitespace();
        let variables = variables.filter_map(|variable| variable.split_once('='));
        Ok(Self {
            capabilities,
            writable,
            environment: variables
                .map(|(name, value)| (name.to_owned(), value.to_owned()))
                .collect(),
        })
    }

    /// Adds arguments to `unshare`, after which the program follows.
    pub(super) fn confine(&self, unshare: &mut Command) {
        unshare.args([
            "--mount",
            "--propagation",
            "private",
            "--",
            "sh",
            "-c",
            CONFINE,
            "sh",
        ]);
        unshare.arg(&self.capabilities).arg(self.writable.join(" "));
        unshare.envs(self.environment.iter().cloned());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_installed_unit_is_read() {
        let unit = Unit::installed().unwrap();
        assert!(unit.capabilities.starts_with("-all,+net_bind_service"));
        assert_eq!(
            unit.writable[..4],
            [
                "/var/lib/swarmer-peers",
                "/var/lib/swarmer",
                "/run/swarmer",
                TMP
            ]
        );
        assert!(unit.writable.contains(&"/etc/docker".to_owned()));
    }

    #[test]
    fn the_engine_s_commands_are_read() {
        assert_eq!(commands("ExecStartPre").unwrap(), ["engine-starting"]);
        assert_eq!(commands("ExecStop").unwrap(), ["engine-stopping"]);
    }

    #[test]
    fn a_unit_that_labs_can_not_imitate_is_refused() {
        let error = Unit::parse("ProtectSystem=full\n").unwrap_err();
        assert!(error.to_string().contains("ProtectSystem=strict"));
    }
}
