//! The results of many deploys are true, while the CLI, the executor or the Swarm's leader dies.

use std::sync::Arc;

use anyhow::Result;
use harness::faults::{Faults, rounds};
use harness::lab::{self, Lab};
use harness::needs;
use harness::phases::Phases;

use crate::docker::stacks::deploy_faults::start_cluster;
use crate::docker::stacks::result_faults::{Kind, Operator, STACKS};

const BAD: [Kind; 5] = [
    Kind::LateJobFailure,
    Kind::Crashes,
    Kind::NeverHealthy,
    Kind::MissingImage,
    Kind::ImpossibleConstraint,
];

#[test]
#[ignore = "takes a quarter of an hour: make soak"]
fn the_results_of_many_deploys_match_reality() -> Result<()> {
    if !needs::met(lab::ENGINE_NEEDS) {
        return Ok(());
    }
    let phases = Phases::of("the results of many deploys match reality");
    let cluster = start_cluster(&Arc::new(Lab::new()?))?;
    let operator = Operator::log_in(&cluster)?;
    phases.phase("how long after the last task is healthy a good deploy is reported");
    for version in 0..5 {
        eprintln!("    {:?}", operator.reporting_delay(version)?);
    }
    let mut faults = Faults::from_environment();
    // Three rounds have each kind of bad deploy.
    let bad = BAD
        .into_iter()
        .cycle()
        .take(rounds(3, 10) * STACKS.len() / 2);
    let kinds = faults.shuffled(bad.flat_map(|bad| [bad, Kind::Good]).collect());
    for (round, kinds) in kinds.chunks(STACKS.len()).enumerate() {
        phases.phase(&format!("round {round}"));
        operator.round(round, kinds.to_vec(), &mut faults)?;
    }
    cluster.still_serves()
}
