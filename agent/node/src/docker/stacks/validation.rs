//! Asks the engine whether a service is possible, without effect: Docker knows best what it refuses.

use serde_json::{Value, json};
use swarmer_plan::planner::found::FileKind;
use swarmer_plan::planner::problems::{PublishedPort, published};
use swarmer_plan::spec::views::{AttachmentView, PortView};
use swarmer_plan::spec::{Service, Spec};
use swarmer_runtime::http_client::{Request, escape_path};

use super::super::error::{EngineError, plain_reason};
use super::super::local::LocalEngine;
use super::super::sequence::Outdated as _;

/// A config that nobody has. Older engines log each question as an error, so its name explains it.
const ABSENT: &str = "swarmer-only-asks-whether-this-service-is-possible";
/// No service has this version any more.
const OLD: &str = "1";

/// What the deploy has yet to make, or will free before it comes to a service.
pub(in crate::docker) struct Later<'a> {
    pub(in crate::docker) networks: Vec<&'a str>,
    pub(in crate::docker) ports: Vec<PublishedPort>,
}

impl LocalEngine {
    /// Why Docker would refuse the service; `None`: it would take it. `present`: as it is now.
    pub(in crate::docker) async fn refusal(
        &self,
        present: Option<&Service>,
        wanted: &Spec,
        later: &Later<'_>,
    ) -> Result<Option<String>, EngineError> {
        let mut spec = without(wanted, later);
        let path = match present {
            Some(present) => {
                let id = escape_path(present.id());
                format!("/services/{id}/update?version={OLD}")
            }
            None => {
                let file = json!({ "Name": ABSENT, "UID": "0", "GID": "0", "Mode": 0o444 });
                let config = json!({ "ConfigID": ABSENT, "ConfigName": ABSENT, "File": file });
                match spec["TaskTemplate"]["ContainerSpec"]["Configs"].as_array_mut() {
                    Some(configs) => configs.push(config),
                    None => spec["TaskTemplate"]["ContainerSpec"]["Configs"] = json!([config]),
                }
                "/services/create".to_owned()
            }
        };
        match self.post("service inspect", &path, &spec).await {
            Err(error) if error.is_outdated() => Ok(None),
            Err(EngineError::Api { message, .. }) => {
                Ok((!message.contains(ABSENT)).then(|| plain_reason(&message)))
            }
            Err(error) => Err(error),
            Ok(made) => {
                // No engine that we know does that.
                if let (None, Some(id)) = (present, made["ID"].as_str()) {
                    let path = format!("/services/{}", escape_path(id));
                    self.ask("service rm", Request::delete(&path)).await?;
                }
                Ok(None)
            }
        }
    }
}

fn without(wanted: &Spec, later: &Later<'_>) -> Spec {
    let mut spec = wanted.clone();
    let mut keep = |path: &str, is_there: &dyn Fn(&Value) -> bool| {
        let list = spec.pointer_mut(path).and_then(Value::as_array_mut);
        if let Some(list) = list {
            list.retain(is_there);
        }
    };
    keep("/TaskTemplate/Networks", &|attachment| {
        let name = AttachmentView(attachment).target();
        !later.networks.contains(&name)
    });
    keep("/EndpointSpec/Ports", &|port_config| {
        published(PortView(port_config)).is_none_or(|port| !later.ports.contains(&port))
    });
    for kind in [FileKind::Config, FileKind::Secret] {
        let (list, _, id) = kind.keys();
        let path = format!("/TaskTemplate/ContainerSpec/{list}");
        keep(&path, &|reference| !reference[id].is_null());
    }
    spec
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_question_leaves_out_what_is_yet_to_come() {
        let wanted = Spec(json!({
            "TaskTemplate": {
                "Networks": [{ "Target": "shop_new" }, { "Target": "outside" }],
                "ContainerSpec": { "Configs": [{ "ConfigID": null }, { "ConfigID": "c" }] },
            },
            "EndpointSpec": { "Ports": [
                { "PublishedPort": 80 }, { "PublishedPort": 80, "Protocol": "udp" }, { "TargetPort": 1 },
            ] },
        }));
        let later = Later {
            networks: vec!["shop_new"],
            ports: vec![(80, "tcp".to_owned())],
        };
        let asked = without(&wanted, &later);
        assert_eq!(
            asked["TaskTemplate"]["Networks"],
            json!([{ "Target": "outside" }])
        );
        let configs = &asked["TaskTemplate"]["ContainerSpec"]["Configs"];
        assert_eq!(*configs, json!([{ "ConfigID": "c" }]));
        assert_eq!(asked["EndpointSpec"]["Ports"].as_array().unwrap().len(), 2);
    }

    #[test]
    fn dockers_reason_is_told_without_its_way() {
        let message = "rpc error: code = InvalidArgument desc = name must be valid";
        assert_eq!(plain_reason(message), "name must be valid");
        let mode = "rpc error: code = Unimplemented desc = service mode change is not allowed";
        assert!(plain_reason(mode).contains("remove the service first"));
    }
}
