//! A cluster whose keys were stolen is restored with new ones.

use std::collections::BTreeSet;
use std::fs;
use std::time::Duration;

use anyhow::{Result, ensure};
use harness::alert_receivers::{Kind, Receiver};
use harness::needs::Need;
use harness::pebble::{self, Pebble};
use harness::phases::Phases;
use harness::process::{output, printed};
use harness::{Node, binary};

use super::site::{S3, Site, sh};
use crate::docker::proxy::entry;
use crate::docker::releases::server::machine;
use crate::docker::volumes::{is_possible, status_says, until};

const EXTRA: &str = r#"
services:
  report:
    image: registry.service.dev.test:5000/shop:1
    command: echo job output
    deploy: { labels: { swarmer.cron: 0 0 29 2 * } }
  crash:
    image: registry.service.dev.test:5000/shop:1
    command: sh -c "echo last words; exit 3"
    deploy: { restart_policy: { delay: 1s } }
"#;
const ADD_SECRETS: &str = "
    swarmer env set -p blog --no-deploy MAIL=earlier
    swarmer env set -p blog --no-deploy MAIL=stored
    for name in own removed; do
        openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 90 -subj /CN=x \
            -addext basicConstraints=CA:FALSE -addext subjectAltName=DNS:$name.example -keyout $name.key -out $name.pem
        swarmer certificate put $name.pem $name.key
    done
    swarmer certificate rm removed.example
    swarmer deploy extra.yml --timeout 15s || true
    swarmer job run extra_report
    echo c2VjcmV0c2VjcmV0c2VjcmV0 | swarmer proxy on --ca https://127.0.0.1:9/dir --eab-key-id me --eab-hmac-key-file -";
const STEAL: &str = "
    for role in server worker operator viewer 'deployer --stack shop'; do swarmer token create $role; done >tokens
    grep operator tokens | swarmer login $NODE --token-file - --dir stolen
    cp -r /var/lib/docker/swarm/certificates stolen/swarm";
const KEYS: &str = "swarmer volume key shop_db; docker swarm join-token -q worker; docker swarm join-token -q manager
    docker swarm ca | sha256sum; swarmer ca show | sha256sum";
const OPEN_SECRETS: &str = "
    swarmer env export -p blog | grep MAIL=.*stored
    swarmer env history -p blog | grep 'changed MAIL'
    swarmer job logs extra_report | grep 'job output'
    swarmer stack history extra --json | grep 'last words'
    swarmer why extra_crash | grep 'last words'
    swarmer stack rollback shop 1 --dry-run | grep 'Rollback of shop to deploy 1'
    swarmer certificate ls | grep own.example";

/// Runs a script in the lab's directory, with `swarmer` as root.
fn script(site: &Site, node: &Node, text: &str) -> Result<String> {
    let directory = site.cluster.folder().display();
    let program = binary::swarmer()?;
    sh(
        node,
        &format!(
            "cd {directory}; NODE={}; swarmer() {{ {} \"$@\"; }}; set -x\n{text}",
            node.address(),
            program.display()
        ),
    )
}

fn eventually(site: &Site, node: &Node, text: &str) -> Result<String> {
    until(&site.cluster, text, || script(site, node, text))
}

/// The cluster's state in the newest backup, as plain restic reads it.
fn stored_state(site: &Site, repository: &str) -> Result<String> {
    let restic = format!("restic --no-lock --no-cache -r buckets/backups/{repository} -p key");
    let dump = format!(
        "for id in $({restic} list snapshots); do {restic} dump $id /cluster/state.bin || true; done"
    );
    script(
        site,
        site.first(),
        &format!("{dump} | tr -c '[:print:]' ' '"),
    )
}

/// The values of the fields that hold encrypted data.
fn ciphertexts(state: &str) -> BTreeSet<&str> {
    let fields = "key sealed encrypted encrypted_url eab_hmac_key log sealed_log content";
    let parts = Vec::from_iter(state.split('"'));
    let found = parts.windows(3).filter(|at| {
        fields.split(' ').any(|field| field == at[0]) && at[1] == ":" && at[2].len() > 32
    });
    found.map(|at| at[2]).collect()
}

fn add_every_kind_of_secret(site: &Site, alert_url: &str) -> Result<()> {
    let s1 = site.cluster.node("s1");
    let _pebble = Pebble::start(
        &site.cluster,
        &["web.shop.example", "db.shop.example"],
        Duration::from_hours(24),
    )?;
    // Swarm may have placed the shop's web service on any node, and the rollback requests its URL.
    let proxies = site
        .originals
        .iter()
        .map(|name| entry(site.cluster.node(name)));
    let _proxies = proxies.collect::<Result<Vec<_>>>()?;
    fs::write(site.file("extra.yml"), EXTRA)?;
    script(
        site,
        s1,
        &format!("swarmer alert add ops {alert_url}{ADD_SECRETS}"),
    )?;
    script(
        site,
        s1,
        &format!(
            "swarmer proxy on --ca {} --ca-root pebble/ca.pem",
            pebble::DIRECTORY
        ),
    )?;
    until(&site.cluster, "the ACME account exists", || {
        ensure!(s1.log().contains("registered a new ACME account"));
        Ok(())
    })?;
    eventually(site, s1, OPEN_SECRETS)?;
    script(
        site,
        s1,
        "swarmer proxy on --ca cluster; docker service scale -d extra_crash=0",
    )
    .map(drop)
}

fn old_credentials_are_refused(site: &Site, old_keys: &str) -> Result<()> {
    let run = |text: &str| script(site, site.first(), text);
    let curl = "curl -skf --noproxy '*' -m 10";
    let tokens = fs::read_to_string(site.file("tokens"))? + site.cluster.token();
    let new = run("swarmer token create operator")?;
    for token in tokens.lines().chain(new.lines()) {
        for request in [
            format!("{curl} -H 'X-Consul-Token: {token}' https://$NODE:8501/v1/status/leader"),
            format!("{curl} -u me:{token} https://$NODE:5000/v2/"),
            format!("SWARMER_TOKEN={token} swarmer login $NODE --dir new"),
        ] {
            ensure!(run(&request).is_ok() == (token == new.trim()), "{request}");
        }
    }
    for url in ["8501/v1/status/leader", "5000/v2/", "2376/version"] {
        for login in ["stolen", "new"] {
            let request =
                format!("{curl} --cert {login}/cert.pem --key {login}/key.pem https://$NODE:{url}");
            ensure!(run(&request).is_ok() == (login == "new"), "{request}");
        }
    }
    run(
        "docker swarm ca >swarm.pem; ! openssl verify -CAfile swarm.pem stolen/swarm/swarm-node.crt",
    )?;
    let keys = run(KEYS)?;
    ensure!(keys.lines().all(|key| !old_keys.contains(key)), "{keys}");
    Ok(())
}

/// Returns the server token that the interrupted restore has chosen.
fn interrupt_restore(site: &Site) -> Result<String> {
    fs::write(site.file("old-token"), site.cluster.token())?;
    site.is_refused(
        &format!(
            "--yes --new-keys --token-file {}",
            site.file("old-token").display()
        ),
        "belongs to the old cluster",
    )?;
    let mut interrupted = site.spawn_restore_with("--yes --new-keys")?;
    site.wait_for_step(&mut interrupted, "Taking over")?;
    interrupted.kill()?;
    let token = sh(
        site.first(),
        "grep -o 'swarmer-server-[a-z0-9]*' /var/lib/swarmer/restoring",
    )?;
    let refusal = printed(&output(&mut site.restore_command("--yes")?)?);
    ensure!(refusal.contains("continue it with --new-keys"), "{refusal}");
    Ok(token)
}

#[test]
fn e5_no_old_credential_opens_a_cluster_that_is_restored_with_new_keys() -> Result<()> {
    if !is_possible(&[pebble::NEEDS, &[Need::Target(S3)]].concat()) {
        return Ok(());
    }
    let phases = Phases::of("a cluster has every kind of secret, and its credentials are stolen");
    let mut site = Site::start(1, 2)?;
    let certificate = site.deploy_shop()?;
    let receiver = machine(site.first())?.inside(|| Receiver::start(Kind::Webhook))?;
    add_every_kind_of_secret(&site, &receiver.url())?;
    script(&site, site.cluster.node("s1"), STEAL)?;
    let old_keys = script(&site, site.cluster.node("s1"), KEYS)?;
    site.back_up_and_lose_all_machines()?;
    let old_state = stored_state(&site, "prod")?;
    let old_key = fs::read(site.file("key"))?;
    for kind in
        "registry-logins/ entry/account/ entry/ca-options/ entry/retained/removed".split(' ')
    {
        ensure!(old_state.contains(kind), "the backup has no {kind}");
    }

    phases.phase("the restore is interrupted, and continues with the same keys");
    let token = interrupt_restore(&site)?;
    let proxy = entry(site.first())?;
    let report = site.restore_with("--yes --new-keys")?;
    ensure!(
        report.contains(&token)
            && report.contains("shop_audit mounts the host path")
            && !report.contains("shop_web ")
    );

    phases.phase("the shop and its secrets are back, and the stolen credentials open nothing");
    script(
        &site,
        site.first(),
        &format!("swarmer ca show >ca.pem; swarmer alert test ops{OPEN_SECRETS}"),
    )?;
    ensure!(site.shop_answers(site.first())? != certificate && !receiver.received().is_empty());
    old_credentials_are_refused(&site, &old_keys)?;
    status_says(&site.cluster, "because the cluster has new keys")?;
    let refusal = site.back_up_from(site.first()).unwrap_err().to_string();
    ensure!(refusal.contains("choose an empty place"), "{refusal}");

    phases.phase("a second backup has no old ciphertext, and restores");
    site.url.push('2');
    site.back_up_from(site.first())?;
    let state = stored_state(&site, "prod2")?;
    let old = ciphertexts(&old_state);
    let new = ciphertexts(&state);
    ensure!(new.len() >= 12 && old.is_disjoint(&new), "{old:#?}{new:#?}");
    ensure!(!state.contains("entry/account/") && fs::read(site.file("key"))? != old_key);
    let keys = script(&site, site.first(), KEYS)?;
    drop(proxy);
    site.cluster.power_off(&site.fresh.remove(0))?;
    let _proxy = entry(site.first())?;
    site.restore()?;
    site.shop_answers(site.first())?;
    script(&site, site.first(), OPEN_SECRETS)?;
    ensure!(
        script(&site, site.first(), KEYS)? == keys,
        "a plain restore has changed a key"
    );
    Ok(())
}
