//! `/v1/swarmer/variables/NAME`, for `swarmer env`. The name is that of a stack, or a pattern.

use swarmer_cluster::upgrade;
use swarmer_core::model::grant::StackName;
use swarmer_core::model::{Requester, Subject};
use swarmer_http::base::{Outcome, Problem, Reply, Request};
use swarmer_plan::deploys::project::Command;
use swarmer_plan::deploys::variables::{INTRODUCED, NOT_DEPLOYED, StoredVariables, VariableChange};
use swarmer_plan::deploys::verdict::Verdict;
use swarmer_plan::stacks::stack_changes::{Act, StackPlan, StackProblem};

use super::{parsed, record_event, submit, verdict};
use crate::deploys::admission::Source;
use crate::deploys::{Deploys, Redeploy};
use crate::http::Api;

async fn read<'r>(api: &Api, request: &'r Request) -> Result<(&'r str, StoredVariables), Problem> {
    let (name, deploys) = (
        request.argument("Missing stack name")?,
        api.parts().deploys()?,
    );
    api.check_stack(request, name).await?;
    api.store().linearize().await?;
    Ok((name, deploys.variables(name, request.caller.pattern())?))
}

pub(crate) async fn names(api: Api, request: Request) -> Outcome {
    let (_, mut stored) = read(&api, &request).await?;
    stored.values.clear();
    Ok(Reply::json(request.pretty(), &stored))
}

/// This is no GET request, so that the audit log records it and its values are not masked.
pub(crate) async fn export(api: Api, request: Request) -> Outcome {
    Ok(Reply::json(
        request.pretty(),
        &read(&api, &request).await?.1,
    ))
}

pub(crate) async fn change(api: Api, request: Request) -> Outcome {
    let (name, before) = read(&api, &request).await?;
    name.parse::<StackName>().map_err(Problem::Bad)?;
    let (deploys, change): (_, VariableChange) = (api.parts().deploys()?, parsed(&request)?);
    let (verdict, mut plan) = (
        verdict(&request, None)?,
        StackPlan {
            verifies: true,
            ..StackPlan::default()
        },
    );
    if let Some(id) = &verdict.request
        && let Some(number) = deploys.requested(name, id).await?
    {
        plan.number = Some(number);
        return Ok(Reply::json(request.pretty(), &plan));
    }
    if before.revision == 0 {
        check_first_change(deploys, name, &change).await?;
    }
    let redeploy = || async {
        let after = deploys.variables_after(name, None, &change)?;
        match request.query.has("store_only") || name.ends_with('*') {
            true => Ok(Redeploy::None(
                "the next deploy applies the change".to_owned(),
            )),
            false => Box::pin(deploys.redeploy(name, &after)).await,
        }
    };
    let mut effect = redeploy().await?;
    if !request.query.has("dry_run") {
        upgrade::require_finished(
            api.store(),
            Requester::Operator(request.caller.operator()),
            &INTRODUCED,
        )
        .await?;
        deploys.store_variables(name, &change).await?;
        record_event(
            &api,
            &request,
            Subject::Cluster,
            format!("the variables of {name} were changed"),
            String::new(),
        )
        .await;
        effect = redeploy().await?;
    }
    match effect {
        Redeploy::None(why) => plan.problems.push(StackProblem::warning(NOT_DEPLOYED, why)),
        Redeploy::Services(deploy) => {
            let (content, Verdict { inputs, commit, .. }) = *deploy;
            let verdict = Verdict {
                inputs,
                commit,
                ..verdict
            };
            plan = Box::pin(submit(&api, &request, content, Source::Variables, verdict)).await?;
            plan.services.retain(|one| one.act != Act::Leave);
        }
    }
    Ok(Reply::json(request.pretty(), &plan))
}

async fn check_first_change(
    deploys: &Deploys,
    name: &str,
    change: &VariableChange,
) -> Result<(), Problem> {
    if deploys.present(name).await?.command == Some(Command::Deploy) {
        return Err(Problem::Bad(format!(
            "{name} was not deployed with `swarmer up`, and only that command uses stored variables: first run `swarmer up --convert`"
        )));
    }
    match deploys.env_file_in_use(name)?.filter(|_| !change.is_import) {
        Some(file) => Err(Problem::Bad(format!(
            "{name} takes its variables from {file}, and stored variables replace that file: first run `swarmer env import {file} --name {name}`"
        ))),
        None => Ok(()),
    }
}
