//! The choices that a Compose file leaves open: host names, published ports, and the meaning of bind mounts.
//! Each comes from a flag, from an earlier `swarmer up`, or from a question on the terminal.

use std::collections::BTreeMap;

use clap::Args;
use swarmer_compose::{MountQuestion, PortQuestion, Translation, mount_key};
use swarmer_core::proxy::names::Place;
use swarmer_plan::proxy::{Setting, is_same_ca};
use swarmer_plan::spec::choices::{Choices, Host, MountKind};
use swarmer_plan::stacks::stack_changes::name_in_file;

use super::session::Session;
use crate::failure::Failure;
use crate::terminal::table::clean;
use crate::terminal::{consent, output};

const EVERY_PORT: &str = "*";
const NOTHING_CHANGED: &str = "Nothing was changed.";

#[derive(Args)]
pub(super) struct ChoiceOptions {
    /// Serve a service over HTTPS under this name, instead of publishing its port. The stack remembers this
    #[arg(long = "host", value_name = "SERVICE[:PORT]=NAME", value_parser = parse_host)]
    hosts: Vec<(String, Host)>,
    /// Forget the names that --host has given this service
    #[arg(long, value_name = "SERVICE")]
    pub(super) no_host: Vec<String>,
    /// If the proxy is disabled, enable it with this certificate authority: letsencrypt, letsencrypt-staging, cluster, or the URL of an ACME directory. By choosing an ACME CA, you accept its terms of service
    #[arg(long, value_parser = parse_ca)]
    ca: Option<String>,
    /// Publish these `ports` of the Compose file to everybody who can reach a node, or all of them if there is no value. The stack remembers this
    #[arg(long, value_name = "SERVICE[:PORT]", value_delimiter = ',', num_args = 0..=1, default_missing_value = EVERY_PORT)]
    publish: Vec<String>,
    /// Do not publish these ports, or any port if there is no value. The stack remembers this
    #[arg(long, value_name = "SERVICE[:PORT]", value_delimiter = ',', num_args = 0..=1, default_missing_value = EVERY_PORT)]
    no_publish: Vec<String>,
    /// This bind mount holds data, and becomes a pinned volume. The stack remembers this
    #[arg(long, value_name = "PATH")]
    data: Vec<String>,
    /// This bind mount holds configuration, and is shipped read-only. The stack remembers this
    #[arg(long, value_name = "PATH")]
    config: Vec<String>,
    /// Leave this bind mount out. The stack remembers this
    #[arg(long, value_name = "PATH")]
    omit: Vec<String>,
}

fn parse_host(text: &str) -> Result<(String, Host), String> {
    let expected = "expected SERVICE[:PORT]=NAME, such as web=shop.example.com";
    let (service, name) = text.split_once('=').ok_or(expected)?;
    let (service, port) = match service.split_once(':') {
        None => (service, None),
        Some((service, port)) => {
            let number = port.parse().ok().filter(|port| *port > 0);
            (
                service,
                Some(number.ok_or_else(|| format!("{port:?} is not a port number"))?),
            )
        }
    };
    let name = Place::parse(name)?.to_string();
    Ok((service.to_owned(), Host { name, port }))
}

fn parse_ca(text: &str) -> Result<String, String> {
    let setting = Setting {
        ca: text.to_owned(),
        ..Setting::default()
    };
    setting.check().map(|()| setting.ca)
}

/// Whether a value of `--publish` means this port. Either of its numbers may be given, also without the service.
fn selects(selector: &str, port: &PortQuestion) -> bool {
    let is_number = |text: &str| {
        let mut ranges = port.published.into_iter().chain([port.target]);
        text.parse()
            .is_ok_and(|number| ranges.any(|(first, last)| (first..=last).contains(&number)))
    };
    match selector.split_once(':') {
        Some((service, number)) => service == port.service && is_number(number),
        None => selector == EVERY_PORT || selector == port.service || is_number(selector),
    }
}

fn unknown(flag: &str, value: &str, kind: &str, known: Vec<String>) -> Failure {
    let next = if known.is_empty() {
        "The project has none.".to_owned()
    } else {
        format!("Choose from: {}.", known.join(", "))
    };
    Failure::usage(format!("{flag} {value} matches no {kind}"), next)
}

impl ChoiceOptions {
    /// Puts the flags and the answers into the session. Returns the translation with these choices, and the CA with
    /// which to enable the proxy.
    pub(super) fn settle(
        &self,
        session: &mut Session,
        may_ask: bool,
        dry_run: bool,
    ) -> Result<(Translation, Option<String>), Failure> {
        let mounts = self.mounts(&session.project.directory)?;
        let choices = &mut session.state.settings.choices;
        let remembered: Vec<String> = choices.hosts.keys().cloned().collect();
        self.set_hosts(choices);
        for (key, (_, kind)) in &mounts {
            choices.choose_mount(key, *kind);
        }
        let first = session.translate_without_images()?;
        self.check_services(&first, &remembered)?;
        if let Some((key, (flag, _))) = mounts
            .iter()
            .find(|(key, _)| !first.mount_keys.contains(*key))
        {
            return Err(unknown(
                flag,
                key,
                "bind mount",
                first.mount_keys.iter().cloned().collect(),
            ));
        }
        let choices = &mut session.state.settings.choices;
        self.set_ports(choices, &first.ports)?;
        if !may_ask && !dry_run && !first.mounts.is_empty() {
            return Err(undecided(&first.mounts));
        }
        let ca = self.ca(session.state.proxy_ca.as_deref(), may_ask, dry_run)?;
        if may_ask {
            ask(&mut session.state.settings.choices, &first)?;
        }
        Ok((session.translate_without_images()?, ca))
    }

    /// By the mount's key: the flag, and what it chooses.
    fn mounts(
        &self,
        directory: &str,
    ) -> Result<BTreeMap<String, (&'static str, MountKind)>, Failure> {
        let home = std::env::var("HOME").ok();
        let mut mounts = BTreeMap::new();
        for (paths, flag, kind) in [
            (&self.data, "--data", MountKind::Data),
            (&self.config, "--config", MountKind::Config),
            (&self.omit, "--omit", MountKind::Omit),
        ] {
            for path in paths {
                let key = mount_key(path, directory, home.as_deref());
                if let Some((other, _)) = mounts
                    .insert(key, (flag, kind))
                    .filter(|previous| previous.0 != flag)
                {
                    return Err(Failure::usage(
                        format!("{path} is given to both {other} and {flag}"),
                        "Choose one.",
                    ));
                }
            }
        }
        Ok(mounts)
    }

    /// The names of a service replace its remembered ones. A name that moves to another service leaves the former.
    fn set_hosts(&self, choices: &mut Choices) {
        choices.hosts.retain(|service, hosts| {
            hosts.retain(|host| self.hosts.iter().all(|(_, new)| new.name != host.name));
            let is_replaced = self.hosts.iter().any(|(other, _)| other == service);
            !hosts.is_empty() && !is_replaced && !self.no_host.contains(service)
        });
        for (service, host) in &self.hosts {
            choices
                .hosts
                .entry(service.clone())
                .or_default()
                .push(host.clone());
        }
    }

    fn check_services(
        &self,
        translation: &Translation,
        with_hosts: &[String],
    ) -> Result<(), Failure> {
        let stack = &translation.stack;
        let services = stack
            .services
            .keys()
            .filter_map(|name| name_in_file(name, &stack.name));
        let services: Vec<String> = services.map(str::to_owned).collect();
        if let Some((service, _)) = self.hosts.iter().find(|(name, _)| !services.contains(name)) {
            return Err(unknown("--host", service, "service", services));
        }
        let mut forgotten = self.no_host.iter();
        match forgotten.find(|name| !services.contains(name) && !with_hosts.contains(name)) {
            Some(service) => Err(unknown("--no-host", service, "service", services)),
            None => Ok(()),
        }
    }

    /// If both flags select a port, it is not published, unless `--no-publish` has no value.
    fn set_ports(&self, choices: &mut Choices, ports: &[PortQuestion]) -> Result<(), Failure> {
        let published = self
            .publish
            .iter()
            .map(|selector| ("--publish", selector, true));
        let withheld = self
            .no_publish
            .iter()
            .map(|selector| ("--no-publish", selector, false));
        let mut all: Vec<_> = published.chain(withheld).collect();
        all.sort_by_key(|(_, selector, _)| *selector != EVERY_PORT);
        for (flag, selector, answer) in all {
            let selected: Vec<_> = ports
                .iter()
                .filter(|port| selects(selector, port))
                .collect();
            if selected.is_empty() && selector != EVERY_PORT {
                let known = ports
                    .iter()
                    .map(|port| format!("{}:{}", port.service, port.target.0));
                let kind = "port that can be published. A port stays unpublished if it is bound to 127.0.0.1, replaced by --host, or used by the cluster";
                return Err(unknown(flag, selector, kind, known.collect()));
            }
            if selector.parse::<u16>().is_ok()
                && selected
                    .iter()
                    .any(|port| port.service != selected[0].service)
            {
                let found = format!("{flag} {selector} matches ports of several services");
                return Err(Failure::usage(
                    found,
                    format!("Use {flag} SERVICE:{selector}."),
                ));
            }
            choices
                .ports
                .extend(selected.into_iter().map(|port| (port.key.clone(), answer)));
        }
        Ok(())
    }

    pub(super) fn needs_proxy(&self) -> bool {
        self.ca.is_some() || !self.hosts.is_empty()
    }

    /// An existing setting is never changed. Remembered hosts do not enable a proxy that an operator has disabled.
    fn ca(
        &self,
        present: Option<&str>,
        may_ask: bool,
        dry_run: bool,
    ) -> Result<Option<String>, Failure> {
        if let Some(present) = present {
            if self.ca.as_ref().is_some_and(|ca| !is_same_ca(ca, present)) {
                output::note(&format!(
                    "warning: --ca is ignored, because the proxy is already enabled with certificates from {present}: change that with `swarmer proxy on`"
                ));
            }
            return Ok(None);
        }
        if self.ca.is_some() || self.hosts.is_empty() || dry_run {
            return Ok(self.ca.clone());
        }
        let choices = "letsencrypt (public host names; you accept its terms of service), or cluster (the cluster's own CA, which browsers do not trust)";
        if !may_ask {
            return Err(Failure::usage(
                "--host needs the proxy, which is disabled",
                format!("To enable it, add --ca with a certificate authority: {choices}."),
            ));
        }
        let answer = consent::prompt(&format!(
            "--host needs the proxy, which is disabled. Its certificates can come from {choices}.\nCertificate authority: "
        ))?;
        parse_ca(&answer)
            .map(Some)
            .map_err(|why| Failure::new(why, NOTHING_CHANGED))
    }
}

fn describe(mount: &MountQuestion) -> String {
    let MountQuestion {
        key,
        target,
        summary,
        ..
    } = mount;
    clean(&format!(
        "{key} ({summary}) is mounted writable at {target} in {}",
        mount.services.join(", ")
    ))
}

fn undecided(mounts: &[MountQuestion]) -> Failure {
    let lines = mounts
        .iter()
        .map(|mount| format!("{}, and may be data or configuration", describe(mount)));
    Failure::usage(
        lines.collect::<Vec<_>>().join("\n"),
        "Nothing was changed. Add --data PATH for a pinned volume, --config PATH to ship the files read-only, or --omit PATH. The stack remembers the choice.",
    )
}

fn ask(choices: &mut Choices, translation: &Translation) -> Result<(), Failure> {
    for mount in &translation.mounts {
        let answer = consent::prompt(&format!(
            "{}.\nIs it [d]ata (a pinned volume) or [c]onfiguration (shipped read-only), or do you [o]mit it? ",
            describe(mount)
        ))?;
        let kind = match answer.to_lowercase().as_str() {
            "d" | "data" => MountKind::Data,
            "c" | "config" | "configuration" => MountKind::Config,
            "o" | "omit" => MountKind::Omit,
            _ => return Err(undecided(std::slice::from_ref(mount))),
        };
        choices.choose_mount(&mount.key, kind);
    }
    for port in translation
        .ports
        .iter()
        .filter(|port| port.answer.is_none())
    {
        if !choices.ports.contains_key(&port.key) {
            let answer = consent::prompt(&format!(
                "Publish port {} of {} to everybody who can reach a node? Docker bypasses firewalls such as ufw. [y/N] ",
                port.text, port.service
            ))?;
            choices
                .ports
                .insert(port.key.clone(), consent::is_yes(&answer));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        options: ChoiceOptions,
    }

    fn parse(line: &str) -> Option<ChoiceOptions> {
        let words = ["up"].into_iter().chain(line.split_whitespace());
        Line::try_parse_from(words).ok().map(|line| line.options)
    }

    #[test]
    fn only_the_selected_ports_are_published() {
        let port = |service: &str, published: u16, target: u16| PortQuestion {
            key: format!("{service}:{target}"),
            service: service.to_owned(),
            text: String::new(),
            published: Some((published, published)),
            target: (target, target),
            answer: None,
        };
        let ports = [
            port("db", 5432, 5432),
            port("web", 8080, 80),
            port("web", 8443, 443),
        ];
        for (line, expected) in [
            ("", Some("")),
            ("--publish", Some("db:5432 web:443 web:80")),
            ("--publish web", Some("web:443 web:80")),
            ("--publish web:8080,5432", Some("db:5432 web:80")),
            ("--publish --no-publish db", Some("web:443 web:80")),
            ("--no-publish --publish web:80", Some("web:80")),
            ("--publish db:80", None),
            ("--publish cache", None),
        ] {
            let mut choices = Choices::default();
            let result = parse(line).unwrap().set_ports(&mut choices, &ports);
            choices.ports.retain(|_, is_published| *is_published);
            let published = Vec::from_iter(choices.ports.into_keys()).join(" ");
            assert_eq!(
                result.ok().map(|()| published).as_deref(),
                expected,
                "{line}"
            );
        }
    }

    #[test]
    fn hosts_are_remembered_until_a_flag_changes_them() {
        let mut choices = Choices::default();
        for (line, expected) in [
            (
                "--host web=A.example.com --host web=b.example.com",
                "web=a.example.com web=b.example.com",
            ),
            ("", "web=a.example.com web=b.example.com"),
            (
                "--host api:81=b.example.com",
                "api=b.example.com web=a.example.com",
            ),
            (
                "--host web=c.example.com --no-host api",
                "web=c.example.com",
            ),
        ] {
            parse(line).unwrap().set_hosts(&mut choices);
            let hosts = choices.hosts.iter().flat_map(|(service, hosts)| {
                hosts
                    .iter()
                    .map(move |host| format!("{service}={}", host.name))
            });
            assert_eq!(hosts.collect::<Vec<_>>().join(" "), expected);
        }
        for line in [
            "--host web",
            "--host web:0=a.example.com",
            "--host web=https://a.com",
            "--ca me",
        ] {
            assert!(parse(line).is_none(), "{line}");
        }
    }
}
