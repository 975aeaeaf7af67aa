//! The engine calls that check a registry login, and that give it to a service.

use std::time::Duration;

use swarmer_plan::deploys::logins::{Access, Logins, Refresh};
use swarmer_plan::spec::Spec;
use swarmer_plan::spec::image::registry_of;
use swarmer_runtime::http_client::Request;

use super::error::EngineError;
use super::lists::Filter;
use super::local::LocalEngine;
use super::specs::update_path;
use super::stacks::images::is_refused;

/// A deploy that needs no image does not wait longer for a registry.
const CHECK_TIMEOUT: Duration = Duration::from_secs(4);

/// What the plan of a deploy has decided about the stack's logins.
#[derive(Clone, Default)]
pub struct LoginPlan {
    /// The stack's logins once the deploy is accepted.
    pub(crate) logins: Logins,
    /// The digest of the newest deploy that `logins` includes. The logins of later deploys are stored with those.
    pub(crate) after: String,
    /// The services that get their new login without a restart.
    pub(crate) refreshed: Vec<String>,
}

/// The registry of the service's image.
pub(crate) fn registry_host(spec: &Spec) -> String {
    registry_of(spec.image()).to_owned()
}

impl LocalEngine {
    /// Whether the image's registry provides it to the holder of this login.
    pub(crate) async fn access(&self, image: &str, login: Option<&str>) -> Access {
        let mut spec = Spec::with_image(image);
        let Some(error) = self.pin_image(&mut spec, login).await else {
            return Access::Granted;
        };
        if is_refused(&error.reason()) {
            Access::Refused
        } else {
            Access::Unknown
        }
    }

    /// Like [`Self::access`], but gives up early.
    pub(crate) async fn access_soon(&self, image: &str, login: Option<&str>) -> Access {
        let answer = tokio::time::timeout(CHECK_TIMEOUT, self.access(image, login)).await;
        answer.unwrap_or(Access::Unknown)
    }

    /// Gives the service the login of its repository, if that restarts no task. Returns whether a refresh is possible,
    /// even if there is no login to send. A service that has been removed needs none.
    pub(crate) async fn refresh_login(
        &self,
        name: &str,
        logins: &Logins,
    ) -> Result<Refresh, EngineError> {
        let service = match self.editable_service(name).await {
            Err(EngineError::Api { status: 404, .. }) => return Ok(Refresh::Needless),
            found => found?,
        };
        let tasks = self.list_tasks(Filter::services(&[service.id()])).await?;
        let refresh = Refresh::of(&service, &tasks);
        let login = logins.get(service.spec());
        if refresh == Refresh::Possible && login.is_some() {
            let path = update_path(&service, "");
            let request = Request {
                login,
                ..Request::json("POST", &path, service.spec())
            };
            self.ask("service update", request).await?;
        }
        Ok(refresh)
    }
}
