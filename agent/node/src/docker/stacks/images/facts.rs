//! Reads the `VOLUME` paths and exposed ports of an image, which `swarmer up` needs before the first deploy.

use std::collections::BTreeMap;
use std::time::Duration;

use serde_json::{Value, json};
use swarmer_plan::deploys::project::ImageAnswer;
use swarmer_plan::spec::choices::{HealthTiming, ImageFacts, is_shell_command};
use swarmer_plan::spec::json::{items, string};
use swarmer_plan::spec::views::SpecView;
use swarmer_plan::volumes::declared_volumes;
use swarmer_runtime::http_client::{AgentClient, Request, Target, escape, escape_path};

use crate::docker::error::EngineError;
use crate::docker::local::LocalEngine;
use crate::docker::specs::registry_of;

const PULL_TIMEOUT: Duration = Duration::from_mins(30);
/// A `RUN` instruction, and the commands of the usual base images.
const SHELL_STEPS: [&str; 5] = [
    "/bin/sh -c ",
    r#"CMD ["sh"]"#,
    r#"CMD ["/bin/sh"]"#,
    r#"CMD ["bash"]"#,
    r#"CMD ["/bin/bash"]"#,
];

/// `config` has the container settings of an image's configuration, and `history` the steps of its build.
#[must_use]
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
        let [config, history] =
            ["json", "history"].map(|part| format!("/images/{}/{part}", escape_path(image)));
        let log = |error: &EngineError| tracing::debug!(image, %error, "cannot inspect an image");
        let found = self.get("image inspect", &config).await;
        let found = found.inspect_err(log).ok()?;
        let history = self.get("image history", &history).await.inspect_err(log);
        Some(of_config(&found["Config"], &history.unwrap_or_default()))
    }

    /// Reads the image that the tag names in its registry now. The engine pulls the image if it lacks it, because
    /// only the engine knows the node's mirrors, proxies and certificates.
    pub async fn fetch_image_facts(
        &self,
        image: &str,
        logins: &BTreeMap<String, String>,
    ) -> ImageAnswer {
        let registry = registry_of(image);
        let login = logins.get(registry).map(String::as_str);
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
        let mut spec = json!({ "TaskTemplate": { "ContainerSpec": { "Image": image } } });
        if let Some(error) = self.pin_image(&mut spec, login).await {
            return Err(error.reason());
        }
        let image = SpecView(&spec).image();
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
        let path = format!("/images/create?fromImage={}", escape(image));
        let request = Request {
            login,
            ..Request::new("POST", &path, bytes::Bytes::new())
        };
        let client = AgentClient::new(Target::Socket(self.socket.clone()));
        let answer = client.with_timeout(PULL_TIMEOUT).send(request).await;
        let answer =
            answer.map_err(|cause| EngineError::of_client("pull", &self.socket, cause).reason())?;
        self.additions.record_pull(image);
        // Docker reports an error during the download in the last line of a successful response.
        if let Some(facts) = self.image_facts(image).await {
            return Ok(facts);
        }
        let text = answer.text();
        let last: Value =
            serde_json::from_str(text.lines().last().unwrap_or_default()).unwrap_or_default();
        let reason = last["error"].as_str().or_else(|| last["message"].as_str());
        let reason = reason.unwrap_or("Docker did not pull the image");
        Err(Box::pin(self.with_registry_advice(image, reason)).await)
    }
}

#[cfg(test)]
mod tests {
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
