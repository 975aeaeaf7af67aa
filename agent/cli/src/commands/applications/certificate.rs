//! `swarmer certificate`.

use std::path::PathBuf;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use clap::Subcommand;
use serde_json::{Value, json};

use crate::client::connect::{self, Connect};
use crate::failure::Failure;
use crate::terminal::output;
use crate::terminal::table::Table;
use crate::text_file;
use swarmer_runtime::http_client::{AgentClient, Request, escape_path};
use swarmer_runtime::task::clock;

const CERTIFICATES: &str = "/v1/swarmer/certificates/";

#[derive(Subcommand)]
pub(crate) enum CertificateCommand {
    /// List the certificates and their expiry dates
    List,
    /// Upload your own certificate. It is used for all of its names, including wildcards
    Put {
        /// A PEM file with the certificate and its intermediate certificates
        #[arg(required_unless_present = "from")]
        chain: Option<PathBuf>,
        /// A PEM file with the private key
        #[arg(required_unless_present = "from")]
        key: Option<PathBuf>,
        /// Import all certificates from Traefik's acme.json instead
        #[arg(long, value_name = "ACME.JSON", conflicts_with_all = ["chain", "key"])]
        from: Option<PathBuf>,
    },
    /// Remove a certificate
    Remove {
        /// The certificate's host name, as shown by `swarmer certificate ls`
        name: String,
    },
}

pub(crate) async fn run(
    command: &CertificateCommand,
    connect: &Connect<'_>,
) -> Result<(), Failure> {
    let operator = connect.operator()?;
    match command {
        CertificateCommand::List => {
            let answer = connect::ask(&operator, Request::get(CERTIFICATES)).await?;
            let all: Vec<Value> = connect::parse(&answer)?;
            match connect.json() {
                true => output::json(&all),
                false if all.is_empty() => output::line("there are no certificates yet"),
                false => output::raw(table("NAME", &all).as_bytes()),
            }
        }
        CertificateCommand::Put { chain, key, from } => {
            let names = match (from, chain, key) {
                (Some(from), _, _) => {
                    put_all(&operator, of_traefik(&text_file::read(from)?)?).await?
                }
                (_, Some(chain), Some(key)) => {
                    put(&operator, &text_file::read(chain)?, &text_file::read(key)?).await?
                }
                _ => Vec::new(),
            };
            match connect.json() {
                true => output::json(&names),
                false => output::line(&format!("Stored the certificate for {}", names.join(", "))),
            }
        }
        CertificateCommand::Remove { name } => {
            let path = format!("{CERTIFICATES}{}", escape_path(name));
            connect::ask(&operator, Request::delete(&path))
                .await
                .map(drop)
        }
    }
}

/// Stores a certificate, and returns its names.
async fn put(operator: &AgentClient, chain: &str, key: &str) -> Result<Vec<String>, Failure> {
    let body = json!({ "chain": chain, "key": key }).to_string();
    let answer = connect::ask(operator, Request::put(CERTIFICATES, body)).await?;
    connect::parse(&answer)
}

/// Stores those that can be used, and says which were left out.
async fn put_all(operator: &AgentClient, all: Vec<Certificate>) -> Result<Vec<String>, Failure> {
    let (mut names, mut left_out) = (Vec::new(), Vec::new());
    for Certificate { name, chain, key } in all {
        match put(operator, &chain, &key).await {
            Ok(stored) => names.extend(stored),
            Err(Failure::Refused { text, .. }) => left_out.push(format!("{name} ({text})")),
            Err(error) => left_out.push(format!("{name} ({error})")),
        }
    }
    if names.is_empty() {
        let why = format!("no certificate was stored: {}", left_out.join(", "));
        return Err(Failure::not(why, ""));
    }
    if !left_out.is_empty() {
        output::note(&format!(
            "Skipped these certificates: {}",
            left_out.join(", ")
        ));
    }
    Ok(names)
}

/// One of Traefik's, in PEM.
#[derive(Debug, PartialEq, Eq)]
struct Certificate {
    name: String,
    chain: String,
    key: String,
}

/// The certificates in Traefik's file: of each of its resolvers, in base64.
fn of_traefik(text: &str) -> Result<Vec<Certificate>, Failure> {
    let file: Value = serde_json::from_str(text).unwrap_or_default();
    let resolvers = file.as_object().into_iter().flatten();
    let all = resolvers.flat_map(|(_, resolver)| resolver["Certificates"].as_array());
    let decoded = |value: &Value| {
        let bytes = BASE64_STANDARD.decode(value.as_str()?).ok()?;
        String::from_utf8(bytes).ok()
    };
    let found = all.flatten().filter_map(|one| {
        Some(Certificate {
            name: one["domain"]["main"].as_str().unwrap_or("?").to_owned(),
            chain: decoded(&one["certificate"])?,
            key: decoded(&one["key"])?,
        })
    });
    let found: Vec<Certificate> = found.collect();
    match found.is_empty() {
        true => Err(Failure::not(
            "this file contains no Traefik certificates".to_owned(),
            "Use the file that Traefik's `certificatesresolvers.NAME.acme.storage` setting names.",
        )),
        false => Ok(found),
    }
}

/// The certificates as the API lists them; `first` is the title of their names.
pub(crate) fn table(first: &str, all: &[Value]) -> String {
    let mut table = Table::new(&[first, "ISSUER", "EXPIRES", "PROBLEM"]);
    for one in all {
        let cell = |key: &str| one[key].as_str().unwrap_or_default().to_owned();
        let ends = one["Ends"].as_u64().map(|ends| clock::utc(ends * 1000));
        table.row([
            cell("Name"),
            cell("By"),
            ends.unwrap_or_default(),
            cell("Error"),
        ]);
    }
    table.render()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn traefik_s_file_is_read() {
        let encoded = |text: &str| BASE64_STANDARD.encode(text);
        let file = json!({
            "le": { "Account": {}, "Certificates": [
                { "domain": { "main": "a.com" }, "certificate": encoded("chain"), "key": encoded("key") },
            ] },
            "empty": { "Certificates": null },
        });
        let found = of_traefik(&file.to_string()).ok().unwrap();
        let [name, chain, key] = ["a.com", "chain", "key"].map(str::to_owned);
        assert_eq!(found, [Certificate { name, chain, key }]);
        assert!(of_traefik("{}").is_err() && of_traefik("no JSON").is_err());
    }
}
