//! The members-only firewall after an operator's mistakes.

use anyhow::{Result, ensure};
use harness::systemd::{BootedMachine, OPERATOR_ADDRESS, Site};

use super::{eventually, ports, show};

const TABLE: &str = "inet swarmer-firewall";
const CONFIG: &str = "/etc/swarmer/swarmer.yaml";

/// `member` is another member of the cluster. The host ends with its original configuration.
pub(crate) fn survives_mistakes(
    site: &Site,
    host: &BootedMachine,
    member: &BootedMachine,
) -> Result<()> {
    let has_rules = format!("nft list table {TABLE} | grep -q 2377");
    for mistake in ["flush", "delete"] {
        host.run(&format!("nft {mistake} table {TABLE}"))?;
        host.eventually("the agent repairs the table", &has_rules)?;
    }

    // As at a boot with a typo in the file: the table is missing, the agent fails, and Docker starts.
    host.run(&format!(
        "set -e; cp -p {CONFIG} /root/good.yaml; systemctl stop swarmer.path swarmer
         echo 'colour: red' >>{CONFIG}; nft delete table {TABLE}
         systemctl restart docker; {has_rules}"
    ))?;

    let configure = |firewall: &str| {
        host.run(&format!(
            "set -e; sed '/^firewall:/,+1d' /root/good.yaml >{CONFIG}
             echo 'firewall: {firewall}' >>{CONFIG}; systemctl restart swarmer"
        ))
    };
    configure(&format!("{{ enabled: true, allow: [{OPERATOR_ADDRESS}] }}"))?;
    let connect = format!(
        "socat -u /dev/null TCP:{}:53,connect-timeout=1",
        host.address()
    );
    eventually("an allowed address reaches DNS", || site.run(&connect))?;

    configure("{ enabled: false }")?;
    let tables = host.run("nft list tables")?;
    ensure!(
        !tables.contains(TABLE),
        "the table is still there:\n{tables}"
    );

    host.run(&format!(
        "set -e; mv /root/good.yaml {CONFIG}; systemctl restart swarmer swarmer.path"
    ))?;
    host.eventually("the table is back", &has_rules)?;
    ports::member_reaches(member, host)?;
    ports::operator_reaches_only_public_ports(site, host)?;
    show(site, "swarmer status --wait-healthy --timeout 3m").map(drop)
}
