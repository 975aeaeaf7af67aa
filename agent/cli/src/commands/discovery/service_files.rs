//! `swarmer services register` and `deregister`, with the files of Consul's commands.

use clap::Subcommand;
use serde_json::{Map, Value, json};

use crate::client::connect::{self, Connect};
use crate::failure::Failure;
use crate::terminal::output;
use crate::text_file;
use swarmer_core::config::unknown_service_keys;
use swarmer_runtime::http_client::{AgentClient, Request, escape_path};

const FORM: &str = r#"expected a Consul service definition in JSON, such as {"service": {"name": "web", "port": 80}}"#;

#[derive(Subcommand)]
pub(super) enum ServicesCommand {
    /// Register services with this node's agent from a definition file.
    Register {
        /// JSON file with a Consul `service` or `services` definition, or `-` for standard input
        file: String,
    },
    /// Deregister services from this node's agent.
    Deregister {
        /// Definition file of the services to deregister, or `-` for standard input
        #[arg(required_unless_present = "id", conflicts_with = "id")]
        file: Option<String>,
        /// ID of the service to deregister, instead of a file
        #[arg(long)]
        id: Option<String>,
    },
}

pub(crate) async fn run(command: &ServicesCommand, connect: &Connect<'_>) -> Result<(), Failure> {
    let client = connect.registration()?;
    let mut done = Vec::new();
    let act = match command {
        ServicesCommand::Register { file } => {
            let services = services(&text_file::input(file)?)?;
            // All are looked at before the first is registered.
            services.iter().try_for_each(known)?;
            for service in services {
                let body = Value::Object(service.clone());
                let request = Request::json("PUT", "/v1/agent/service/register", &body);
                connect::ask(&client, request).await?;
                done.push(id(&service).to_owned());
            }
            "registered"
        }
        ServicesCommand::Deregister { file, id: named } => {
            done.extend(named.clone());
            if let Some(file) = file {
                let services = services(&text_file::input(file)?)?;
                done.extend(services.iter().map(|service| id(service).to_owned()));
            }
            deregister(&client, &done).await?;
            "deregistered"
        }
    };
    let text = format!("{act} {}", done.join(", "));
    output::json_or_line(connect.json(), &json!({act: done}), &text)
}

async fn deregister(client: &AgentClient, ids: &[String]) -> Result<(), Failure> {
    for id in ids {
        let path = format!("/v1/agent/service/deregister/{}", escape_path(id));
        connect::put(client, &path, "").await?;
    }
    Ok(())
}

/// The services of a file: one, several, or the body of a request to the API.
fn services(text: &str) -> Result<Vec<Map<String, Value>>, Failure> {
    let wrong = |found: String| Failure::new(found, FORM);
    let file: Map<String, Value> = serde_json::from_str(text).map_err(|error| {
        wrong(format!(
            "the input is not a valid service definition: {error}"
        ))
    })?;
    let found = match (field(&file, "service"), field(&file, "services")) {
        (Some(one), _) => vec![one.clone()],
        (None, Some(Value::Array(all))) => all.clone(),
        _ => vec![Value::Object(file)],
    };
    let services = found.into_iter().map(|service| match service {
        Value::Object(service) if !id(&service).is_empty() => Ok(service),
        _ => Err(wrong("a service in the file has no name".to_owned())),
    });
    services.collect()
}

/// A key that nobody reads is a mistake.
fn known(service: &Map<String, Value>) -> Result<(), Failure> {
    match &unknown_service_keys(service)[..] {
        [] => Ok(()),
        unknown => Err(Failure::new(
            format!(
                "the service {:?} has an {}",
                id(service),
                unknown.join("; and an ")
            ),
            "no service was registered; fix the file and try again",
        )),
    }
}

/// Consul's files have lower-case keys, requests to its API do not.
fn field<'s>(object: &'s Map<String, Value>, name: &str) -> Option<&'s Value> {
    let mut fields = object.iter();
    let found = fields.find(|(key, _)| key.eq_ignore_ascii_case(name));
    found.map(|(_, value)| value)
}

fn id(service: &Map<String, Value>) -> &str {
    let text = |name| field(service, name).and_then(Value::as_str);
    text("id").or_else(|| text("name")).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_misspelt_key_is_named() {
        let found = services(r#"{"service": {"name": "web", "prot": 80}}"#).unwrap();
        let error = known(&found[0]).unwrap_err().to_string();
        assert!(
            error.contains("\"web\" has an unknown key \"prot\", did you mean \"port\"?"),
            "{error}"
        );
    }

    #[test]
    fn a_file_has_one_service_or_several() {
        let ids = |text: &str| {
            let found = services(text).ok()?;
            Some(found.iter().map(id).collect::<Vec<_>>().join(" "))
        };
        let one = r#"{"service": {"name": "web", "port": 80}}"#;
        assert_eq!(ids(one).as_deref(), Some("web"));
        let several = r#"{"services": [{"id": "a", "name": "web"}, {"name": "b"}]}"#;
        assert_eq!(ids(several).as_deref(), Some("a b"));
        assert_eq!(ids(r#"{"Name": "web"}"#).as_deref(), Some("web"));
        for wrong in ["", "[]", r#"{"port": 80}"#, r#"{"service": "web"}"#] {
            assert_eq!(ids(wrong), None, "{wrong}");
        }
    }
}
