//! Stores the variables of stacks with their history (safety.md, D6).

use std::collections::BTreeSet;

use swarmer_core::model::{Operator, Requester};
use swarmer_core::state::{RecordError, State};
use swarmer_plan::deploys::variable_history::{
    ChangeOrigin, SealedHistory, VARIABLE_HISTORY, VariableHistory, change_event,
};
use swarmer_plan::deploys::variables::{
    SealedVariables, StoredVariables, VARIABLES, VariableChange, pattern_of,
};
use swarmer_plan::deploys::verdict::verdict_of;
use swarmer_plan::spec::environment::Variables;

use super::{Content, DeployError, Deploys};

/// A stack's own variables and their history, from one state of the cluster.
struct Snapshot {
    values: Variables,
    index: u64,
    /// It includes the change that has stored `values`.
    history: VariableHistory,
    stored_history: VariableHistory,
    history_index: u64,
}

fn undecryptable(name: &str) -> DeployError {
    DeployError::Invalid(format!("cannot decrypt the variables of {name}"))
}

/// The [`StoredVariables::revision`] of an existing stack.
pub(super) fn revision(state: &State, name: &str) -> Result<u64, RecordError> {
    let pattern = pattern_of(state, name, None)?;
    let shared = pattern.map_or(0, |pattern| VARIABLES.named(&pattern).index(state));
    Ok(VARIABLES.named(name).index(state) + shared)
}

impl Deploys {
    fn own_variables(&self, state: &State, name: &str) -> Result<(Variables, u64), DeployError> {
        let (record, index) = VARIABLES.named(name).read(state)?;
        let values = record.map_or(Some(Variables::new()), |record| {
            self.open_value(&record.sealed)
        });
        Ok((values.ok_or_else(|| undecryptable(name))?, index))
    }

    /// The variables of a stack or a pattern. `of_token` is the pattern of the caller's token.
    pub fn variables(
        &self,
        name: &str,
        of_token: Option<&str>,
    ) -> Result<StoredVariables, DeployError> {
        self.variables_after(name, of_token, &VariableChange::default())
    }

    /// The result has the revision from before the change.
    pub(super) fn variables_after(
        &self,
        name: &str,
        of_token: Option<&str>,
        change: &VariableChange,
    ) -> Result<StoredVariables, DeployError> {
        let state = self.store.state();
        let pattern = pattern_of(&state, name, of_token)?;
        let (own, index) = self.own_variables(&state, name)?;
        let own = change.apply(own).map_err(DeployError::Invalid)?;
        let shared = pattern
            .as_ref()
            .map(|pattern| self.own_variables(&state, pattern));
        let (mut values, shared_index) = shared.transpose()?.unwrap_or_default();
        let inherited = values
            .keys()
            .filter(|name| !own.contains_key(*name))
            .cloned()
            .collect();
        values.extend(own);
        Ok(StoredVariables {
            revision: index + shared_index,
            names: values.keys().cloned().collect(),
            inherited,
            pattern,
            values,
            undeployed: BTreeSet::new(),
        })
    }

    /// `remover` is the origin of the last change if that has deleted the variables' record, which would have it.
    async fn snapshot(&self, name: &str, remover: &ChangeOrigin) -> Result<Snapshot, DeployError> {
        self.store.linearize().await?;
        let state = self.store.state();
        let (values, index) = self.own_variables(&state, name)?;
        let origin = match state.find(VARIABLES.named(name))? {
            Some(record) => record.origin.unwrap_or_default(),
            None => remover.clone(),
        };
        let (record, history_index) = VARIABLE_HISTORY.named(name).read(&state)?;
        let stored_history: VariableHistory = match &record {
            Some(record) => self
                .open_value(&record.sealed)
                .ok_or_else(|| undecryptable(name))?,
            None => VariableHistory::default(),
        };
        let mut history = stored_history.clone();
        if record.is_none() && origin == ChangeOrigin::default() {
            history = VariableHistory::starting_with(values.clone());
        }
        history.follow(&values, origin);
        Ok(Snapshot {
            values,
            index,
            history,
            stored_history,
            history_index,
        })
    }

    pub async fn variable_history(&self, name: &str) -> Result<VariableHistory, DeployError> {
        Ok(self.snapshot(name, &ChangeOrigin::default()).await?.history)
    }

    /// Returns false if somebody else has written the history since the snapshot.
    async fn store_history(&self, name: &str, snapshot: &Snapshot) -> Result<bool, DeployError> {
        if snapshot.history == snapshot.stored_history {
            return Ok(true);
        }
        let sealed = self.seal_variables(&snapshot.history)?;
        let record = VARIABLE_HISTORY.named(name);
        let put = record.put(
            Some(&SealedHistory { sealed }),
            Some(snapshot.history_index),
        )?;
        Ok(self.store.compare_and_set(put).await?)
    }

    fn seal_variables(&self, value: &impl serde::Serialize) -> Result<String, DeployError> {
        let sealed = self.seal_value(value);
        sealed.ok_or_else(|| DeployError::Invalid("cannot encrypt the variables".to_owned()))
    }

    /// Returns the number of the new revision, or `None` if the variables have these values already.
    pub(super) async fn store_variables(
        &self,
        name: &str,
        change: &VariableChange,
        origin: &ChangeOrigin,
        by: Operator,
    ) -> Result<Option<u64>, DeployError> {
        let unknown = ChangeOrigin::default();
        let mut is_stored = false;
        loop {
            let snapshot = self
                .snapshot(name, if is_stored { origin } else { &unknown })
                .await?;
            if !self.store_history(name, &snapshot).await? {
                continue;
            }
            let number = snapshot.history.requested(&origin.request);
            if is_stored || number.is_some() {
                return Ok(number);
            }
            let after = change
                .apply(snapshot.values.clone())
                .map_err(DeployError::Invalid)?;
            if after == snapshot.values {
                return Ok(None);
            }
            let record = SealedVariables {
                sealed: self.seal_variables(&after)?,
                origin: Some(origin.clone()),
            };
            let record = (!after.is_empty()).then_some(&record);
            let put = VARIABLES.named(name).put(record, Some(snapshot.index))?;
            is_stored = self.store.compare_and_set(put).await?;
            if is_stored {
                let event = change_event(name, &snapshot.values, &after);
                self.store.add_event(Requester::Operator(by), event).await;
            }
        }
    }

    /// Deletes the earlier values of a variable from the history, and returns how many there were.
    pub async fn forget_variable(&self, name: &str, variable: &str) -> Result<usize, DeployError> {
        loop {
            let mut snapshot = self.snapshot(name, &ChangeOrigin::default()).await?;
            let count = snapshot.history.forget(variable);
            if self.store_history(name, &snapshot).await? {
                return Ok(count);
            }
        }
    }

    /// The file from which the last successful deploy, or a later one, has taken its variables.
    pub(super) fn env_file_in_use(&self, name: &str) -> Result<Option<String>, DeployError> {
        let (history, _) = self.history(name)?;
        let mut deploys = history
            .ran_before(u64::MAX)
            .into_iter()
            .chain(history.deploys.last());
        // A deploy that 0.3.0 stored has no inputs.
        Ok(deploys.find_map(|deploy| {
            verdict_of(&self.store.state(), deploy)?
                .inputs
                .map_or(Some(".env".to_owned()), |mut inputs| {
                    inputs.env_files.pop_first()
                })
        }))
    }

    /// Refuses a stack that was not made from the present variables.
    pub(super) fn check_variables(
        &self,
        content: &Content,
        of_token: Option<&str>,
    ) -> Result<(), DeployError> {
        let name = &content.stack.name;
        let used = content.options.request.variables;
        if self.variables(name, of_token)?.revision == used {
            return Ok(());
        }
        Err(DeployError::OtherVariables {
            stack: name.clone(),
            has_used_none: used == 0,
        })
    }
}
