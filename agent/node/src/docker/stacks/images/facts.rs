//! Reads the `VOLUME` paths and exposed ports of an image, which `swarmer up` needs before the first deploy.

use std::collections::BTreeMap;

use serde_json::Value;
use swarmer_core::config::Secret;
use swarmer_plan::deploys::project::ImageAnswer;
use swarmer_plan::spec::Spec;
use swarmer_plan::spec::choices::{HealthTiming, ImageFacts, is_shell_command};
use swarmer_plan::spec::image::registry_of;
use swarmer_plan::spec::json::{items, string};
use swarmer_plan::storage::declared_volumes;
use swarmer_runtime::http_client::escape_path;

use crate::docker::error::EngineError;
use crate::docker::image_copies::TRANSFER_TIMEOUT;
use crate::docker::local::LocalEngine;

/// A `RUN` instruction, and the commands of the usual base images.
const SHELL_STEPS: [&str; 5] = [
    "/bin/sh -c ",
    r#"CMD ["sh"]"#,
    r#"CMD ["/bin/sh"]"#,
    r#"CMD ["bash"]"#,
    r#"CMD ["/bin/bash"]"#,
];

/// `config` has the container settings of an image's configuration, and `history` the steps of its build.
pub fn of_config(config: &Value, history: &Value) -> ImageFacts {
    // The legacy builder records steps that run nothing as shell comments.
    let has_run_shell = items(history).any(|step| {
        let line = step["created_by"].as_str().or(step["CreatedBy"].as_str());
        let line = line.unwrap_or_default().replace("/bin/sh -c #(nop)", "");
        SHELL_STEPS.iter().any(|step| line.contains(step))
    });
    let starts_shell = is_shell_command(&config["Entrypoint"]) || is_shell_command(&config["Cmd"]);
    let ports = config["ExposedPorts"].as_object().into_iter().flatten();
    let ports = ports.filter_map(|(port, _)| port.trim_end_matches("/tcp").parse().ok());
    let check = &config["Healthcheck"];
    let has_check = check["Test"][0].is_string() && check["Test"][0] != "NONE";
    ImageFacts {
        volumes: declared_volumes(config).into_iter().collect(),
        exposed_ports: ports.collect(),
        user: Some(string(&config["User"]).to_owned()),
        health_check: has_check.then(|| HealthTiming::of(check, HealthTiming::default())),
        has_shell: Some(has_run_shell || starts_shell),
    }
}

impl LocalEngine {
    /// Returns `None` if this engine lacks the image.
    pub async fn image_facts(&self, image: &str) -> Option<ImageFacts> {
        let log = |error: &EngineError| tracing::debug!(image, %error, "cannot inspect an image");
        let found = self.image_json(image).await.inspect_err(log).ok()?;
        let path = format!("/images/{}/history", escape_path(image));
        let history = self.get("image history", &path).await.inspect_err(log);
        Some(of_config(&found["Config"], &history.unwrap_or_default()))
    }

    /// Reads the image that the tag names in its registry now. The engine pulls the image if it lacks it, because
    /// only the engine knows the node's mirrors, proxies and certificates.
    pub async fn fetch_image_facts(
        &self,
        image: &str,
        logins: &BTreeMap<String, Secret>,
    ) -> ImageAnswer {
        let registry = registry_of(image);
        let login = logins.get(registry).map(Secret::expose);
        match self.resolve_and_pull(image, login).await {
            Ok(facts) => ImageAnswer::Found(facts),
            Err(reason) => ImageAnswer::Unknown {
                wants_login: super::is_refused(&reason).then(|| registry.to_owned()),
                reason,
            },
        }
    }

    async fn resolve_and_pull(
        &self,
        image: &str,
        login: Option<&str>,
    ) -> Result<ImageFacts, String> {
        let mut spec = Spec::with_image(image);
        if let Some(error) = self.pin_image(&mut spec, login).await {
            return Err(error.reason());
        }
        let image = spec.image();
        self.pull_missing(image, login).await
    }

    /// Pulls the image unless this engine has it, and reads it.
    pub(crate) async fn pull_missing(
        &self,
        image: &str,
        login: Option<&str>,
    ) -> Result<ImageFacts, String> {
        if let Some(facts) = self.image_facts(image).await {
            return Ok(facts);
        }
        let pulled = self.pull_image(image, "", login, TRANSFER_TIMEOUT).await;
        self.additions.record_pull(image);
        if let Some(facts) = self.image_facts(image).await {
            return Ok(facts);
        }
        let reason = pulled.err().map(EngineError::reason);
        let reason = reason.as_deref().unwrap_or("Docker did not pull the image");
        Err(self.with_registry_advice(image, reason).await)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn an_image_has_a_shell_if_its_build_or_its_command_runs_one() {
        for (command, step, expected) in [
            ("/app", "COPY app / # buildkit", false),
            ("/app", "/bin/sh -c #(nop) COPY file:1 in /", false),
            ("/app", "RUN /bin/sh -c make # buildkit", true),
            ("/app", r#"/bin/sh -c #(nop)  CMD ["/bin/sh"]"#, true),
            ("/bin/ssh", "", false),
            ("/start.sh", "", true),
        ] {
            let history = json!([{ "created_by": step }]);
            let facts = of_config(&json!({ "Cmd": [command] }), &history);
            assert_eq!(facts.has_shell, Some(expected), "{command} {step}");
        }
    }
}
