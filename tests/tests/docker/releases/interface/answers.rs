//! Collects the JSON fields of a server's responses and of the commands' output.

use anyhow::Result;
use serde_json::Value;

use super::super::server::Server;
use super::released::Offers;

pub(super) struct Answers<'s> {
    server: &'s Server,
    pub(super) fields: Offers,
}

impl<'s> Answers<'s> {
    pub(super) fn of(server: &'s Server) -> Self {
        Self {
            server,
            fields: Offers::default(),
        }
    }

    pub(super) fn add(&mut self, name: &str, json: &Value) {
        add_fields(&format!("{name} "), json, &mut self.fields);
    }

    pub(super) fn request(&mut self, request: &str, body: &str) -> Result<()> {
        self.add(request, &self.server.request(request, body)?);
        Ok(())
    }

    /// Sends requests without a body, in this order.
    pub(super) fn requests(&mut self, requests: &[&str]) -> Result<()> {
        requests
            .iter()
            .try_for_each(|request| self.request(request, ""))
    }

    /// Runs the commands with `--json` in `directory`, in this order. A command may print several values.
    pub(super) fn commands(&mut self, directory: &str, commands: &[&str]) -> Result<()> {
        for command in commands {
            let command = format!("swarmer --json {command}");
            let printed = self.server.sh(&format!("cd {directory}; {command}"))?;
            for json in serde_json::Deserializer::from_str(&printed).into_iter() {
                self.add(&command, &json?);
            }
        }
        Ok(())
    }
}

/// Adds each field with its type, as in `GET /v1/swarmer/entry .Sites[].Service: string`.
fn add_fields(path: &str, value: &Value, fields: &mut Offers) {
    let kind = match value {
        Value::Null => None,
        Value::Bool(_) => Some("boolean"),
        Value::Number(_) => Some("number"),
        Value::String(_) => Some("string"),
        Value::Array(items) => {
            for item in items {
                add_fields(&format!("{path}[]"), item, fields);
            }
            Some("list")
        }
        Value::Object(object) => {
            for (key, field) in object {
                add_fields(&format!("{path}.{key}"), field, fields);
            }
            Some("object")
        }
    };
    fields.add(path.trim_end(), kind);
}
