//! What `swarmer upgrade` says.

use std::fmt::Write as _;
use std::time::Duration;

use crate::terminal::table::Table;
use swarmer_core::model::duration::{self, age};
use swarmer_core::model::{ClusterStatus, MemberSummary};
use swarmer_core::plan::upgrade::rolling::{RollingUpgrade, Step, UpgradeState};

pub(super) const GO_ON: &str = "`swarmer upgrade resume` goes on from here once that is mended; `swarmer upgrade abort` ends it";

/// What the plan depends on.
pub(super) struct Outlook<'o> {
    pub(super) status: &'o ClusterStatus,
    pub(super) bake: Duration,
    pub(super) together: usize,
    /// The services with one instance.
    pub(super) single: Vec<String>,
}

/// Lines for the question whether to begin.
pub(super) fn plan(roll: &RollingUpgrade, outlook: &Outlook<'_>) -> Vec<String> {
    let (status, bake) = (outlook.status, outlook.bake);
    let order = match outlook.together {
        0 | 1 => "One after the other".to_owned(),
        most => format!(
            "One first, then up to {most} workers together, then one server after the other"
        ),
    };
    let each = match roll.package {
        Some(_) => "Each restarts its agent, and nothing else; then it",
        None => "Each leaves the cluster in order, its successor",
    };
    let mut lines = vec![format!(
        "{order}: {}. {each} is watched for {}.",
        roll.names_at(&Step::Waits).join(", "),
        duration::format(bake)
    )];
    lines.push(format!(
        "That is {} of watching, and the time in which each machine is emptied, made and started.",
        duration::format(roll.watching_takes(bake, outlook.together))
    ));
    for machine in &roll.machines {
        if let Step::LeftOut { why } = &machine.step {
            let name = &machine.name;
            lines.push(format!(
                "Not {name}: {why}. --accept-loss {name} replaces it all the same."
            ));
        }
    }
    let stops = roll.stops(status, &outlook.single);
    if !stops.is_empty() {
        lines.push(format!(
            "These stop while their machine is replaced, since their data is on it: {}.",
            stops.join(", ")
        ));
    }
    let moves = outlook.single.iter().map(String::as_str);
    let moves: Vec<&str> = moves.filter(|name| !stops.contains(name)).collect();
    if !moves.is_empty() {
        lines.push(format!(
            "Of one instance, and may stop for a moment if their volume moves, or no other node can run a second one: {}.",
            moves.join(", ")
        ));
    }
    if !roll.known.is_empty() {
        let known: Vec<&str> = roll.known.iter().map(String::as_str).collect();
        lines.push(format!(
            "This fails already, and stops nothing: {}.",
            known.join("; ")
        ));
    }
    lines
}

/// The last lines of a roll. `unknown`: why nobody can say which fields services have lost.
pub(super) fn end(
    roll: &RollingUpgrade,
    status: &ClusterStatus,
    unknown: Option<String>,
) -> Vec<String> {
    let done = roll.names_at(&Step::Done).len();
    let mut lines = vec![format!("done: {done} machines are new")];
    lines.extend(lost(roll));
    if let Some(why) = unknown {
        lines.push(format!(
            "An older engine drops what it does not know of a service, and which fields these are can't be said ({why}): deploy your Compose files again."
        ));
    }
    let mut members = status.members.iter();
    let is_renamed = |new: &&MemberSummary| roll.has_other_name(new);
    if let Some(new) = members.find(is_renamed) {
        lines.push(format!(
            "{} came under a new name, as machines of an autoscaling group do. The new ones have Swarmer {}: see that each group's template names their image, or the next machine has the old system.",
            new.name, new.version
        ));
    }
    lines
}

/// The services that have lost fields.
fn lost(roll: &RollingUpgrade) -> Vec<String> {
    if roll.lost.is_empty() {
        return Vec::new();
    }
    let head = "An older engine has dropped what it does not know of these services. Deploy their Compose files again once the newer one is back:";
    let lost = roll.lost.iter();
    let lost = lost.map(|(service, fields)| format!("  {service}: {}", fields.join(", ")));
    [head.to_owned()].into_iter().chain(lost).collect()
}

pub(super) fn step(step: &Step) -> String {
    match step {
        Step::Waits => "waits".to_owned(),
        Step::Empties => "its tasks move".to_owned(),
        Step::Leaves => "leaves the cluster".to_owned(),
        Step::IsReplaced => "is replaced".to_owned(),
        Step::Joins => "its successor joins".to_owned(),
        Step::Fetches => "gets the package".to_owned(),
        Step::Installs => "installs the package".to_owned(),
        Step::IsWatched => "is watched".to_owned(),
        Step::Done => "done".to_owned(),
        Step::LeftOut { why } => format!("left out: {why}"),
    }
}

pub(super) fn state(roll: &RollingUpgrade, now: u64) -> String {
    let (done, all) = (roll.names_at(&Step::Done).len(), roll.machines.len());
    let word = match &roll.state {
        UpgradeState::Running => "upgrading".to_owned(),
        UpgradeState::Paused => "paused".to_owned(),
        UpgradeState::Stopped { why } => format!("stopped: {why}"),
        UpgradeState::Ended => "ended".to_owned(),
    };
    let mut text = format!("{word}, {done} of {all} machines are done\n");
    if roll.state == UpgradeState::Running && !roll.now.is_empty() {
        let _ = writeln!(text, "{}", roll.now);
    }
    text.push('\n');
    let mut table = Table::new(&["NODE", "ROLE", "WAS", "STEP", "FOR"]);
    for machine in &roll.machines {
        let since = match machine.is_in_hand() {
            true => age(now.saturating_sub(machine.since)),
            false => String::new(),
        };
        table.row([
            machine.name.clone(),
            machine.role.clone(),
            machine.version.clone(),
            step(&machine.step),
            since,
        ]);
    }
    let _ = write!(text, "{}", table.render());
    for line in lost(roll) {
        let _ = writeln!(text, "{line}");
    }
    text
}
