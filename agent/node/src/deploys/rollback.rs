//! Builds the stack definition for a rollback to an earlier deploy.

use super::{Content, DeployError, Deploys};
use swarmer_core::plan::deploys::{Deploy, History};

impl Deploys {
    /// What to deploy to go back to a deploy, and its number. Without `number` it is the last one that ran.
    /// `secrets`: they go back, too.
    pub async fn earlier(
        &self,
        stack: &str,
        number: Option<u64>,
        secrets: bool,
    ) -> Result<(Content, u64), DeployError> {
        self.store.linearize().await?;
        let (history, _) = self.history(stack)?;
        let found = match number {
            Some(number) => history
                .find(number)
                .ok_or_else(|| DeployError::Missing(stack.to_owned(), number)),
            None => history
                .previous()
                .ok_or_else(|| DeployError::NoneRan(stack.to_owned())),
        }?;
        let mut content = self.content(found).await?;
        content.stack.notes = jobs_since(&history, found);
        let newest = history.deploys.last();
        let newest = newest.filter(|newest| newest.number != found.number);
        if let (false, Some(newest)) = (secrets, newest) {
            let today = self.content(newest).await?.stack.secrets;
            for (name, secret) in &mut content.stack.secrets {
                let Some(today) = today.get(name) else {
                    continue;
                };
                secret.keeps = true;
                if today.content != secret.content {
                    secret.content.clone_from(&today.content);
                    let note = format!(
                        "secret {name} keeps its current value: add --secrets to roll it back too"
                    );
                    content.stack.notes.push(note);
                }
            }
        }
        Ok((content, found.number))
    }
}

fn jobs_since(history: &History, then: &Deploy) -> Vec<String> {
    let later = history.deploys.iter();
    let later = later.filter(|deploy| deploy.number > then.number);
    let jobs = later.flat_map(|deploy| {
        let jobs = deploy.jobs.iter();
        jobs.map(|job| {
            let number = deploy.number;
            format!(
                "job {job} ran in deploy {number}, and a rollback does not undo its changes: the older \
                 version may not work with them"
            )
        })
    });
    jobs.collect()
}
