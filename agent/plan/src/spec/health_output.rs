//! The output of a container's failed health check, which only the container's own engine has.

use serde_json::Value;

use super::json::{items, string, unix_millis};
use super::mask::Secrets;
use super::stack::Stack;
use super::task::TaskState;
use super::views::ContainerView;
use crate::spec::Task;

/// Docker cuts the output at 4,096 bytes, possibly within a secret, so only the beginning is kept.
const MOST_BYTES: usize = 1000;
const DEFAULT_RETRIES: u64 = 3;

/// Whether Docker's error for a task says that its container was stopped after failed health checks.
pub fn is_unhealthy(error: &str) -> bool {
    error.contains("unhealthy")
}

impl Task {
    /// Whether a task may have failed its health check, or has yet to pass it. Swarm reports no error if an unhealthy
    /// container obeys its stop signal with exit code 0.
    pub fn is_explained_by_health_check(&self) -> bool {
        is_unhealthy(self.error())
            || matches!(self.state(), TaskState::Starting | TaskState::Complete)
    }
}

/// The failed checks in `docker inspect`. Checks continue while the container is being stopped, so those that ended
/// after it are left out. After exit code 0, there are none unless the container was unhealthy.
pub fn failed_checks(container: &Value) -> impl Iterator<Item = &Value> {
    let state = &container["State"];
    let retries = container["Config"]["Healthcheck"]["Retries"].as_u64();
    let retries = retries
        .filter(|retries| *retries > 0)
        .unwrap_or(DEFAULT_RETRIES);
    let streak = ContainerView(container).failing_streak().unwrap_or(0);
    let has_ended_healthy = state["Running"] == false && state["ExitCode"] == 0 && streak < retries;
    let is_in_time = |check: &Value| {
        state["Running"] == true || unix_millis(&check["End"]) <= unix_millis(&state["FinishedAt"])
    };
    items(&state["Health"]["Log"])
        .filter(move |check| !has_ended_healthy && check["ExitCode"] != 0 && is_in_time(check))
}

/// The masked output of the last of the [`failed_checks`]. The container may have ended, and its secret files are
/// gone then, so a server must mask the output again.
pub fn last_failure(container: &Value) -> String {
    let outputs = failed_checks(container).map(|check| string(&check["Output"]).trim());
    let last = outputs.filter(|output| !output.is_empty()).last();
    Secrets::of_container(container, Some(&[])).mask(last.unwrap_or_default())
}

/// Masks the content of the stack's secrets, which a container reads from files.
pub fn without_secret_files(output: &str, stack: &Stack) -> String {
    let mut secrets = Secrets::default();
    for file in stack.secrets.values() {
        secrets.add_file(&file.content);
    }
    secrets.mask(output)
}

/// The lines that are stored of an output whose secrets are masked.
pub fn lines(output: &str) -> Vec<String> {
    let kept = &output[..output.floor_char_boundary(MOST_BYTES)];
    kept.lines().map(str::to_owned).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::spec::stack::StackFile;

    #[test]
    fn t16_a_check_that_prints_a_secret_file_or_a_bucket_s_key_does_not_reveal_it() {
        let mut stack = Stack::default();
        let file = StackFile {
            spec: Value::Null,
            content: b"hunter2\r\n".to_vec(),
            keeps: false,
        };
        stack.secrets.insert("shop_password".to_owned(), file);
        assert_eq!(
            without_secret_files("hunter2 is wrong", &stack),
            "(hidden) is wrong"
        );
        let variables = [
            ("AWS_ACCESS_KEY_ID", "a1b2c3d4"),
            ("AWS_DEFAULT_REGION", "eu-west-1"),
        ];
        let variables = variables.map(|(name, value)| (name.to_owned(), value.to_owned()));
        let secrets = Secrets::of_variables(variables.iter().map(|(name, value)| (name, value)));
        assert_eq!(
            secrets.mask("no key a1b2c3d4 in eu-west-1"),
            "no key (hidden) in eu-west-1"
        );
    }

    #[test]
    fn the_last_failure_of_the_running_container_is_shown_without_secrets() {
        let check = |second: u8, code: i8, output: &str| json!({ "End": format!("2027-01-01T00:00:0{second}Z"), "ExitCode": code, "Output": output });
        let log = [
            check(1, 1, "earlier"),
            check(2, 1, "hunter2-secret was refused\n"),
            check(3, 0, "well"),
            check(4, 1, ""),
            check(6, -1, "container is not running"),
        ];
        let mut container = json!({
            "Config": { "Env": ["DB_PASSWORD=hunter2-secret"] },
            "State": { "Running": false, "FinishedAt": "2027-01-01T00:00:05Z", "Health": { "Log": log } },
        });
        assert_eq!(last_failure(&container), "(hidden) was refused");
        assert_eq!(last_failure(&Value::Null), "");
        container["State"]["ExitCode"] = 0.into();
        for (streak, is_shown) in [(2, false), (3, true)] {
            container["State"]["Health"]["FailingStreak"] = streak.into();
            assert_eq!(!last_failure(&container).is_empty(), is_shown);
        }
    }
}
