//! What the cluster remembers of each stack's deploys, and who carries out the next one.
//!
//! The content of a deploy lies sealed on two servers' disks before anything is written to the Swarm. Its row
//! here says where, and which server carries it out; if that one dies, another names itself.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use semver::Version;
use serde::{Deserialize, Serialize};

use super::docker::stack_changes::{Act, ServiceChanges, StackPlan};
use super::upgrade::version_of;
use crate::model::{Member, MemberStatus, NodeId, Operator, Role};
use crate::state::{Record, State};

/// One record per stack, named after the stack.
pub const DEPLOYS: Record<History> = Record::new("deploys/");
/// Of each stack.
const REMEMBERED: usize = 20;
/// So many servers have a deploy's content before it begins, if there are as many.
const COPIES: usize = 2;
/// The first version whose servers carry out deploys.
const SINCE: Version = Version::new(0, 2, 0);
/// So long a removed stack is remembered, in milliseconds.
const AFTER_REMOVAL: u64 = 30 * 24 * 3600 * 1000;
/// So long somebody looks whether its instances run, in milliseconds.
const LOOKED_AT: u64 = 10 * 60 * 1000;

/// The deploys of one stack, the newest last.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct History {
    pub deploys: Vec<Deploy>,
    /// When the stack was removed, in Unix milliseconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub removed: Option<u64>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Deploy {
    /// Counts from 1 for each stack.
    pub number: u64,
    /// In Unix milliseconds.
    pub begun: u64,
    /// Who asked for it, as people read it.
    pub by: String,
    pub operator: Operator,
    /// The number of the deploy that this one went back to.
    pub back_to: Option<u64>,
    /// The digest of its sealed content, and its size in bytes.
    pub content: String,
    pub size: u64,
    /// The servers that have it.
    pub kept: BTreeSet<NodeId>,
    /// The server that carries it out.
    pub carrier: NodeId,
    /// By service, with their digests.
    pub images: BTreeMap<String, String>,
    pub changes: Vec<Changed>,
    /// The services that it ran to their end.
    pub jobs: Vec<String>,
    pub progress: Progress,
    /// All instances have run for a while.
    pub ran: bool,
}

/// A service that a deploy changed, without values that may be secret.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Changed {
    pub service: String,
    pub act: Act,
    pub keys: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Progress {
    /// It is being carried out, or is about to be.
    Wanted,
    /// All of it is in the Swarm.
    Done,
    /// Some of it may be in the Swarm.
    Failed(String),
    /// A newer one came before it was done, or the stack was removed.
    Replaced,
}

/// A deploy as the API tells it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeploySummary {
    pub number: u64,
    /// In Unix milliseconds.
    pub time: u64,
    pub by: String,
    pub back_to: Option<u64>,
    /// `wanted`, `done`, `running` (all instances ran for a while), `failed` or `replaced`.
    pub state: String,
    /// Why it failed.
    pub error: Option<String>,
    pub images: BTreeMap<String, String>,
    pub changes: Vec<String>,
}

/// What one server does next about the deploys of a stack.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Turn {
    /// Fetch the content of the deploy with this number, and say so.
    Keep(u64),
    /// Carry out the newest.
    Carry,
    /// Name this server as the one that carries it out: the former is gone.
    Name,
    /// Look whether all instances of the newest run.
    Look,
    /// The stack was removed long ago.
    Forget,
}

/// All that can be read, by the names of their stacks.
pub fn histories(state: &State) -> impl Iterator<Item = (String, History)> {
    let entries = DEPLOYS.entries(state);
    entries.filter_map(|(stack, bytes, _)| Some((stack.to_owned(), DEPLOYS.decode(bytes).ok()?)))
}

/// The servers that hold their lease and know of deploys.
pub fn able<'m>(members: impl Iterator<Item = &'m Arc<Member>>) -> BTreeSet<NodeId> {
    let servers = members.filter(|member| {
        member.role == Role::Server
            && member.status == MemberStatus::Alive
            && version_of(member) >= SINCE
    });
    servers.map(|member| member.id).collect()
}

/// Everybody may read events, and commands, variables and labels can have passwords.
#[must_use]
pub fn changed(plan: &StackPlan) -> Vec<Changed> {
    let is_written = |one: &&ServiceChanges| !matches!(one.act, Act::Keep | Act::Leave);
    let changed = plan.services.iter().filter(is_written).map(|service| {
        let keys = service.changes.iter().map(|change| {
            let key: Vec<&str> = change.key.iter().map(String::as_str).collect();
            match key.as_slice() {
                ["deploy", "labels", ..] => key.join("."),
                ["image" | "ports" | "deploy", ..] => change.to_string(),
                _ => key.join("."),
            }
        });
        Changed {
            service: service.name.clone(),
            act: service.act,
            keys: keys.collect::<Vec<_>>().join(", "),
        }
    });
    changed.collect()
}

impl Changed {
    /// As an event says it.
    #[must_use]
    pub fn text(&self) -> String {
        let what = match self.act {
            Act::Create => "created",
            Act::Remove => "removed",
            _ => "changed",
        };
        format!("{} was {what} by a deploy", self.service)
    }
}

impl Deploy {
    #[must_use]
    pub fn summary(&self) -> DeploySummary {
        let (state, error) = match &self.progress {
            Progress::Wanted => ("wanted", None),
            Progress::Done if self.ran => ("running", None),
            Progress::Done => ("done", None),
            Progress::Failed(why) => ("failed", Some(why.clone())),
            Progress::Replaced => ("replaced", None),
        };
        let changes = self.changes.iter().map(|one| match one.act {
            Act::Create => format!("{} is new", one.service),
            Act::Remove => format!("{} is gone", one.service),
            _ => format!("{}: {}", one.service, one.keys),
        });
        DeploySummary {
            number: self.number,
            time: self.begun,
            by: self.by.clone(),
            back_to: self.back_to,
            state: state.to_owned(),
            error,
            images: self.images.clone(),
            changes: changes.collect(),
        }
    }
}

impl History {
    /// The number of the next deploy.
    #[must_use]
    pub fn next(&self) -> u64 {
        self.deploys.last().map_or(1, |last| last.number + 1)
    }

    /// What was not carried out yet never will be.
    pub fn replace_wanted(&mut self) {
        for older in &mut self.deploys {
            if older.progress == Progress::Wanted {
                older.progress = Progress::Replaced;
            }
        }
    }

    pub fn add(&mut self, deploy: Deploy) {
        self.replace_wanted();
        self.removed = None;
        self.deploys.push(deploy);
        // The last one that worked is worth more than its age.
        let good = self.ran_before(u64::MAX).map(|deploy| deploy.number);
        let mut extra = self.deploys.len().saturating_sub(REMEMBERED);
        self.deploys.retain(|deploy| {
            let goes = extra > 0 && Some(deploy.number) != good;
            extra -= usize::from(goes);
            !goes
        });
    }

    #[must_use]
    pub fn find(&self, number: u64) -> Option<&Deploy> {
        self.deploys.iter().find(|deploy| deploy.number == number)
    }

    fn ran_before(&self, number: u64) -> Option<&Deploy> {
        let mut older = self
            .deploys
            .iter()
            .rev()
            .filter(|deploy| deploy.number < number);
        older.find(|deploy| deploy.ran)
    }

    /// The last one whose instances all ran, before the one that the Swarm has now. Going back twice goes
    /// back further.
    #[must_use]
    pub fn previous(&self) -> Option<&Deploy> {
        if self.removed.is_some() {
            return self.ran_before(u64::MAX);
        }
        let mut now = self.deploys.last()?;
        while let Some(older) = now.back_to.and_then(|number| self.find(number)) {
            now = older;
        }
        self.ran_before(now.back_to.unwrap_or(now.number))
    }

    /// What `me` does next. `able`: see [`able`]. `now`: in Unix milliseconds.
    #[must_use]
    pub fn turn(&self, me: NodeId, able: &BTreeSet<NodeId>, now: u64) -> Option<Turn> {
        let is_first = able.first() == Some(&me);
        if let Some(removed) = self.removed {
            let is_long_ago = now.saturating_sub(removed) > AFTER_REMOVAL;
            return (is_first && is_long_ago).then_some(Turn::Forget);
        }
        let have = |deploy: &Deploy| deploy.kept.intersection(able).count();
        let lacks = |deploy: &Deploy| COPIES.min(able.len()).saturating_sub(have(deploy));
        let newest = self.deploys.last()?;
        let is_carrier = newest.carrier == me;
        if newest.progress == Progress::Wanted {
            if is_carrier && lacks(newest) == 0 {
                return Some(Turn::Carry);
            }
            if is_first && !able.contains(&newest.carrier) && have(newest) > 0 {
                return Some(Turn::Name);
            }
        }
        let is_mine = |deploy: &&Deploy| {
            let mut others = able.difference(&deploy.kept).take(lacks(deploy));
            have(deploy) > 0 && others.any(|id| *id == me)
        };
        if let Some(lacking) = self.deploys.iter().rev().find(is_mine) {
            return Some(Turn::Keep(lacking.number));
        }
        let is_young = now.saturating_sub(newest.begun) < LOOKED_AT;
        let is_to_see = newest.progress == Progress::Done && !newest.ran && is_young;
        (is_to_see && is_carrier).then_some(Turn::Look)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const A: NodeId = NodeId::from_u128(1);
    const B: NodeId = NodeId::from_u128(2);
    const C: NodeId = NodeId::from_u128(3);

    fn deploy(number: u64, progress: Progress) -> Deploy {
        Deploy {
            number,
            begun: 0,
            by: "root".into(),
            operator: Operator::Root,
            back_to: None,
            content: "d".into(),
            size: 1,
            kept: [B].into(),
            carrier: B,
            images: BTreeMap::new(),
            changes: Vec::new(),
            jobs: Vec::new(),
            ran: progress == Progress::Done,
            progress,
        }
    }

    #[test]
    fn a_deploy_begins_when_two_servers_have_it_and_goes_on_without_the_first() {
        let mut history = History::default();
        history.add(deploy(1, Progress::Wanted));
        let all = BTreeSet::from([A, B, C]);
        let turn = |history: &History, me, able: &BTreeSet<NodeId>| history.turn(me, able, 0);
        assert_eq!(turn(&history, B, &all), None, "only it has the content");
        assert_eq!(turn(&history, A, &all), Some(Turn::Keep(1)));
        assert_eq!(turn(&history, C, &all), None, "one more is enough");
        assert_eq!(turn(&history, A, &[A, C].into()), None, "nobody has it");
        history.deploys[0].kept.insert(C);
        assert_eq!(turn(&history, B, &all), Some(Turn::Carry));
        let without = BTreeSet::from([A, C]);
        assert_eq!(turn(&history, A, &without), Some(Turn::Name));
        history.deploys[0].carrier = A;
        assert_eq!(turn(&history, A, &without), Some(Turn::Keep(1)));
        history.deploys[0].kept.insert(A);
        assert_eq!(turn(&history, A, &without), Some(Turn::Carry));
        assert_eq!(turn(&history, C, &without), None);
        history.deploys[0].progress = Progress::Done;
        assert_eq!(turn(&history, A, &without), Some(Turn::Look));
        history.deploys[0].ran = true;
        assert_eq!(turn(&history, A, &without), None);
    }

    #[test]
    fn the_last_good_deploy_is_remembered_however_many_failed() {
        let mut history = History::default();
        history.add(deploy(1, Progress::Done));
        for number in 2..50 {
            assert_eq!(history.next(), number);
            history.add(deploy(number, Progress::Failed("no".into())));
        }
        assert_eq!(history.deploys.len(), REMEMBERED);
        assert_eq!(history.previous().unwrap().number, 1);
        history.add(deploy(50, Progress::Wanted));
        history.add(deploy(51, Progress::Wanted));
        assert_eq!(history.find(50).unwrap().progress, Progress::Replaced);
        let read = DEPLOYS.decode(&DEPLOYS.encode(&history).unwrap()).unwrap();
        assert_eq!(read, history);
    }

    #[test]
    fn going_back_twice_goes_back_further() {
        let mut history = History::default();
        assert_eq!(history.previous(), None);
        for number in 1..=3 {
            history.add(deploy(number, Progress::Done));
        }
        let previous = |history: &History| history.previous().map(|deploy| deploy.number);
        assert_eq!(previous(&history), Some(2));
        let back = |number, to| Deploy {
            back_to: Some(to),
            ..deploy(number, Progress::Done)
        };
        history.add(back(4, 2));
        assert_eq!(previous(&history), Some(1));
        history.add(back(5, 4));
        assert_eq!(previous(&history), Some(1), "it is the second one's twin");
        history.removed = Some(0);
        assert_eq!(previous(&history), Some(5), "the last that it was");
        assert_eq!(history.turn(A, &[A].into(), AFTER_REMOVAL), None);
        let forget = history.turn(A, &[A].into(), AFTER_REMOVAL + 1);
        assert_eq!(forget, Some(Turn::Forget));
    }
}
