//! Scheduled jobs: services with the label `swarmer.cron`.
//!
//! A deploy writes such a service as a template, which has no task. Each run is a separate Swarm job, made from the
//! template. [`step`] decides when a run starts and how it has ended, and [`Job`] stores that history.

mod executor;
mod findings;
mod records;
pub mod run_spec;
mod schedule;
mod scheduler;
pub mod template;

#[cfg(test)]
mod simulation;
#[cfg(test)]
mod tests;

pub use executor::{EXECUTOR, Executor, Schedulers};
pub use findings::{finding, report, reported};
pub use records::{
    EncryptedOutput, JOBS, Job, OUTPUTS, Output, Refusal, Run, RunState, all, output,
};
pub use run_spec::{JOB_LABEL, disable, enable, job_of, run_spec};
pub use schedule::Settings;
pub use scheduler::{Action, Ended, Observation, Step, busy_volumes, is_obsolete, step};
pub use template::{describe, prepare};
