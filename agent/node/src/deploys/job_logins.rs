//! The registry logins for the runs of scheduled jobs. Docker does not reveal the login of a job's template.

use serde_json::Value;
use swarmer_plan::spec::job_labels::is_template;
use swarmer_plan::spec::labels::STACK_LABEL;

use super::{Content, Deploys};

impl Deploys {
    /// The login of the newest deploy that has one for the image of this template.
    pub(crate) async fn job_login(&self, template: &Value) -> Option<String> {
        let stack = template["Labels"][STACK_LABEL].as_str()?;
        let (history, _) = self.history(stack).ok()?;
        let mut may_fetch = true;
        for deploy in history.deploys.iter().rev() {
            if !may_fetch && !self.stored.has(&deploy.content) {
                continue;
            }
            let Ok(content) = self.content(deploy).await else {
                // Each failed attempt takes time, so only the deploys that this server has are read from here on.
                may_fetch = false;
                continue;
            };
            if let Some(login) = content.options.job_login(template) {
                return Some(login.to_owned());
            }
        }
        None
    }

    /// Copies the logins of earlier deploys into a new one. A client sends no login for an unchanged image, and old
    /// deploys leave the history.
    pub(super) async fn keep_job_logins(&self, content: &mut Content) {
        let Content { stack, options } = content;
        for template in stack.services.values().filter(|spec| is_template(spec)) {
            if options.job_login(template).is_none()
                && let Some(login) = Box::pin(self.job_login(template)).await
            {
                options.keep_job_login(template, login);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use crate::docker::StackOptions;

    #[test]
    fn a_kept_login_is_stored_and_serves_only_the_runs_of_its_repository() {
        let spec = |image: &str| json!({ "TaskTemplate": { "ContainerSpec": { "Image": image } } });
        let mut options = StackOptions::default();
        options.keep_job_login(&spec("ghcr.io/shop/web:1"), "old".into());
        let mut options: StackOptions = serde_json::from_value(json!(options)).unwrap();
        let template = spec("ghcr.io/shop/web:2@sha256:ab");
        assert_eq!(options.job_login(&template), Some("old"));
        assert_eq!(options.job_login(&spec("ghcr.io/blog/web:1")), None);
        assert_eq!(options.login(&template), None);
        options.logins.insert("ghcr.io".into(), "new".into());
        assert_eq!(options.job_login(&template), Some("new"));
    }
}
