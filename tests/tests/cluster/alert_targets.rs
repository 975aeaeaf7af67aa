//! `swarmer alert` with a real SMTP server, and with receivers that enforce the documented formats.

use std::collections::BTreeSet;

use anyhow::{Result, ensure};
use harness::alert_receivers::{Kind, Receiver};
use harness::phases::Phases;
use harness::process::{output, printed, with_input};
use harness::smtp::{self, SmtpServer, Tls};
use harness::{Cluster, needs};

/// Every URL in these tests contains it.
const SECRET: &str = "s3cr3t";

pub(crate) struct Site {
    pub(crate) cluster: Cluster,
    pub(crate) mail: SmtpServer,
    /// The webhook, the chat and ntfy.
    pub(crate) receivers: [Receiver; 3],
}

impl Site {
    /// One server with a target of each kind.
    pub(crate) fn start() -> Result<Self> {
        let cluster = Cluster::of(1).prepare()?;
        let mail = SmtpServer::start(cluster.folder())?;
        mail.trust(&cluster);
        cluster.start_all()?;
        cluster.wait_serving()?;
        let [hook, chat, phone] = [Kind::Webhook, Kind::Slack, Kind::Ntfy].map(Receiver::start);
        let receivers = [hook?, chat?, phone?];
        let site = Self {
            cluster,
            mail,
            receivers,
        };
        site.expect(&["ls"], 0, "no alert targets")?;
        site.expect(&["test"], 1, "no alert targets")?;
        for (name, receiver) in ["hook", "chat", "phone"].into_iter().zip(&site.receivers) {
            site.expect(&["add", name, &receiver.url()], 0, "Saved")?;
        }
        for (name, tls) in [("starttls", Tls::Start), ("tls", Tls::Implicit)] {
            site.expect(&["add", name, &site.mail.url(tls)], 0, "(mail, 127.0.0.1:")?;
        }
        Ok(site)
    }

    /// Runs `swarmer alert`, and checks its exit code and output.
    pub(crate) fn expect(&self, arguments: &[&str], code: i32, expected: &str) -> Result<()> {
        let arguments = [&["alert"], arguments].concat();
        let ran = output(&mut self.cluster.node("s1").swarmer_as_root(&arguments)?)?;
        let text = printed(&ran);
        ensure!(
            ran.status.code() == Some(code) && text.contains(expected) && !text.contains(SECRET),
            "{arguments:?}: {}\n{text}",
            ran.status
        );
        Ok(())
    }

    /// Each HTTP target has accepted `count` messages, and so has each of the two mail targets.
    pub(crate) fn each_has_received(&self, count: usize) -> Result<()> {
        for receiver in &self.receivers {
            let received = receiver.received();
            let violations = receiver.violations();
            ensure!(
                received.len() == count && violations.is_empty(),
                "{received:?} {violations:?}"
            );
        }
        let mails = self.mail.received()?;
        ensure!(mails.len() == 2 * count, "{mails:?}");
        Ok(())
    }

    fn check_mail_errors(&self) -> Result<()> {
        let url = self.mail.url(Tls::Start);
        for (url, expected) in [
            (url.replace("P@SS", "wrong"), "535"),
            (
                format!("{url},closed@example.com"),
                "<closed@example.com>: no such mailbox",
            ),
            (url.replace("127.0.0.1", "localhost"), "certificate"),
            (self.mail.url(Tls::Off), "STARTTLS is not supported"),
        ] {
            self.expect(&["add", "starttls", &url, "--replace"], 0, "Saved")?;
            self.expect(&["test", "starttls"], 1, expected)?;
        }
        Ok(())
    }
}

#[test]
fn every_kind_of_target_gets_a_test_message_and_keeps_its_url_secret() -> Result<()> {
    if !needs::met(smtp::NEEDS) {
        return Ok(());
    }
    let phases = Phases::of("an operator adds alert targets, and tests them");
    let site = Site::start()?;
    let server = site.cluster.node("s1");
    let [hook, chat, _] = &site.receivers;
    site.expect(&["test"], 0, "phone: delivered from s1")?;
    site.each_has_received(1)?;

    phases.phase("mistakes are explained");
    site.expect(&["add", "hook", &hook.url()], 0, "Saved")?;
    site.expect(&["add", "hook", &chat.url()], 1, "--replace")?;
    site.expect(&["add", &hook.url(), "hook"], 2, "invalid name")?;
    site.expect(&["add", "new", SECRET], 1, "must start with https://")?;
    site.expect(&["rm", "hok"], 1, "does not exist")?;
    site.expect(&["mute", "--for", "999h"], 1, "168h")?;
    for (status, expected) in [
        (404, "Cannot POST /***/***"),
        (302, "redirects are not followed"),
    ] {
        hook.answer_with(Some(status));
        site.expect(&["test", "hook"], 1, expected)?;
    }
    hook.answer_with(None);
    site.check_mail_errors()?;
    site.each_has_received(1)?;

    phases.phase("the heartbeat's URL comes from standard input");
    let monitor = Receiver::start(Kind::Heartbeat)?;
    let mut command = server.swarmer_as_root(&["alert", "heartbeat", "-"])?;
    let set = with_input(&mut command, format!("{}\n", monitor.url()).as_bytes())?;
    ensure!(set.status.success(), "{}", printed(&set));
    site.expect(&["test", "heartbeat"], 0, "delivered")?;
    ensure!(!monitor.received().is_empty());

    phases.phase("targets and the mute survive a restart");
    site.expect(&["mute", "--for", "2h"], 0, "muted until")?;
    server.restart()?;
    site.cluster.wait_serving()?;
    site.expect(&["test", "hook"], 0, "muted until")?;
    site.expect(&["mute", "--off"], 0, "not muted")?;
    site.expect(&["rm", "hook"], 0, "Removed")?;
    site.expect(&["test", "hook"], 1, "does not exist")?;
    site.expect(&["ls", "--json"], 0, "ntfy")?;

    phases.phase("no URL is on the disk or in the log");
    let mut grep = server.command("grep");
    grep.args(["-rlsF", SECRET]).arg(server.settings().data_dir);
    let found = output(grep.arg(server.log_path()))?;
    ensure!(found.stdout.is_empty(), "{}", printed(&found));
    Ok(())
}

#[test]
fn every_server_sends_a_test_message_and_a_dead_one_is_named() -> Result<()> {
    let cluster = Cluster::of(3).start()?;
    let hook = Receiver::start(Kind::Webhook)?;
    let expect = |arguments: &[&str], code, expected: &str| {
        let arguments = [&["alert"], arguments].concat();
        let ran = output(&mut cluster.node("s1").swarmer_as_root(&arguments)?)?;
        let text = printed(&ran);
        ensure!(
            ran.status.code() == Some(code) && text.contains(expected),
            "{text}"
        );
        Ok(())
    };
    expect(&["add", "hook", &hook.url()], 0, "Saved")?;
    expect(&["add", "closed", "http://127.0.0.1:1/"], 0, "Saved")?;
    expect(&["test", "--connections"], 0, "the alert target closed")?;
    ensure!(hook.received().is_empty());

    expect(&["test", "hook"], 0, "hook: delivered from s3")?;
    let received = hook.received();
    let ids = received.iter().map(|message| message.json["id"].as_str());
    ensure!(ids.collect::<BTreeSet<_>>().len() == 3, "{received:?}");
    expect(&["test", "closed"], 1, "closed: failed from s2")?;

    let mut others = ["s2", "s3"].into_iter();
    let leader = cluster.leader()?;
    let follower = others.find(|name| *name != leader.name()).unwrap_or("s3");
    cluster.node(follower).kill()?;
    expect(&["test", "hook"], 0, &format!("{follower} was not tested"))
}
