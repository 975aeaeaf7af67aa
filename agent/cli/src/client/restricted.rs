//! Connections with a viewer or deployer token. Such a token has no certificate: it is sent with each request, but
//! only to servers of the cluster whose fingerprint it contains.

use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;

use crate::failure::Failure;
use swarmer_core::config::Secret;
use swarmer_runtime::http_client::{AgentClient, Request, Target};
use swarmer_runtime::pki::{RestrictedToken, tls};

const CA_PATH: &str = "/v1/swarmer/token-ca";
const TIMEOUT: Duration = Duration::from_secs(10);

/// Servers and the CA that a token trusts.
#[derive(Clone)]
pub(crate) struct Verified {
    /// In PEM format.
    pub(crate) ca: String,
    /// As `HOST:PORT`, in the order in which they are tried.
    pub(crate) servers: Vec<String>,
}

impl Verified {
    /// Asks all addresses at once, so that an unreachable server causes no delay. The token is not sent.
    pub(crate) async fn find(
        token: &RestrictedToken,
        mut servers: Vec<String>,
    ) -> Result<Self, Failure> {
        let attempts = servers.clone().into_iter().map(|address| async move {
            let ca = verify(token, &address).await;
            (address, ca)
        });
        let mut attempts: FuturesUnordered<_> = attempts.collect();
        let mut reasons = Vec::new();
        while let Some((address, result)) = attempts.next().await {
            match result {
                Ok(ca) => {
                    servers.sort_by_key(|other| *other != address);
                    return Ok(Self { ca, servers });
                }
                Err(reason) => reasons.push(reason),
            }
        }
        Err(Failure::new(
            format!("cannot connect to the cluster: {}", reasons.join("; ")),
            "Use the address of a server of the token's cluster, such as https://10.0.0.1:8501. The token was not sent.",
        ))
    }

    pub(crate) fn client(&self, token: &RestrictedToken) -> Result<AgentClient, Failure> {
        let target = Target::Tls {
            servers: self.servers.clone(),
            config: tls::https_any_server_client_config(&self.ca)?,
        };
        Ok(AgentClient::new(target).with_token(Some(Secret::new(token.expose()))))
    }
}

/// Returns the CA, if the address is that of a server of the token's cluster.
async fn verify(token: &RestrictedToken, address: &str) -> Result<String, String> {
    let fetch = async |config| {
        let servers = vec![address.to_owned()];
        let client = AgentClient::new(Target::Tls { servers, config }).with_timeout(TIMEOUT);
        client.send(Request::get(CA_PATH)).await
    };
    let answer = fetch(tls::any_server_config()).await;
    let answer = answer.map_err(|error| error.to_string())?;
    if !answer.is_success() {
        return Err(format!(
            "{address} answered with status {}, so it is not the HTTPS port of a Swarmer server",
            answer.status
        ));
    }
    let ca = format!("{}\n", answer.text());
    if !token.trusts(&ca) {
        return Err(format!("{address} belongs to another cluster"));
    }
    let config = tls::https_any_server_client_config(&ca).map_err(|error| error.to_string())?;
    match fetch(config).await {
        Ok(_) => Ok(ca),
        Err(error) => Err(format!("{address} is not one of its servers ({error})")),
    }
}

/// The refusal of something that needs an operator's certificate.
pub(crate) fn refusal(token: &RestrictedToken, what: &str) -> Failure {
    Failure::new(
        format!(
            "{what} requires operator access, but you use a {} token",
            token.role()
        ),
        "Ask an operator to do this.",
    )
}
