//! Discovery of instances by tag.

use std::collections::BTreeMap;

use futures_util::future::BoxFuture;

use super::KIND;
use super::api::Api;
use super::calls::DESCRIBE_INSTANCES as CALL;
use super::environment::{AwsEnvironment, Variables};
use super::instances::{AddressType, Page};
use crate::{Machine, MachineStatus, Provider, ProviderError};
use swarmer_core::config::AdminNetwork;

/// The maximum per answer.
const PAGE: &str = "1000";
/// A limit in case an endpoint always names a next page.
const MAX_PAGES: usize = 100;

pub struct Aws {
    api: Api,
    tag_key: String,
    tag_value: String,
    addresses: AddressType,
    network: AdminNetwork,
}

impl Aws {
    /// With arguments that `config` has validated. Sends no request yet.
    pub fn new(
        args: &BTreeMap<String, String>,
        network: &AdminNetwork,
    ) -> Result<Self, ProviderError> {
        let env = AwsEnvironment::new(Variables::of_this_process());
        Self::with_environment(args, network, env)
    }

    pub(super) fn with_environment(
        args: &BTreeMap<String, String>,
        network: &AdminNetwork,
        env: AwsEnvironment,
    ) -> Result<Self, ProviderError> {
        let wrong = |key, expected: &str| ProviderError::argument(KIND, key, expected);
        let tag = |key: &'static str| {
            let tag = args.get(key).filter(|tag| !tag.is_empty()).cloned();
            tag.ok_or_else(|| wrong(key, "given"))
        };
        let addresses = args.get("addr_type").map_or("private_v4", String::as_str);
        let addresses = AddressType::read(addresses)
            .ok_or_else(|| wrong("addr_type", AddressType::EXPECTED))?;
        if args.get("service").is_some_and(|service| service != "ec2") {
            return Err(wrong("service", "ec2, the only supported service"));
        }
        Ok(Self {
            tag_key: tag("tag_key")?,
            tag_value: tag("tag_value")?,
            api: Api::with_environment(args, env)?,
            addresses,
            network: network.clone(),
        })
    }

    async fn all(&self) -> Result<Vec<Machine>, ProviderError> {
        let filter = format!("tag:{}", self.tag_key);
        let mut machines = Vec::new();
        let mut next: Option<String> = None;
        for _ in 0..MAX_PAGES {
            let mut parameters = vec![
                ("Filter.1.Name", filter.as_str()),
                ("Filter.1.Value.1", self.tag_value.as_str()),
                ("MaxResults", PAGE),
            ];
            if let Some(next) = &next {
                parameters.push(("NextToken", next));
            }
            let page = self.page(&parameters).await?;
            let found = page.instances.into_iter();
            machines.extend(found.map(|instance| instance.machine(self.addresses, &self.network)));
            match page.next {
                Some(token) => next = Some(token),
                None => return Ok(machines),
            }
        }
        let why = format!("it has more than {MAX_PAGES} pages");
        Err(ProviderError::unreadable(CALL.action, why))
    }

    async fn page(&self, parameters: &[(&str, &str)]) -> Result<Page, ProviderError> {
        let text = self.api.query(CALL, parameters).await?;
        Page::read(&text).map_err(|why| ProviderError::unreadable(CALL.action, why))
    }

    async fn status_of(&self, id: &str) -> Result<MachineStatus, ProviderError> {
        let page = match self.page(&[("InstanceId.1", id)]).await {
            Ok(page) => page,
            Err(ProviderError::Refused { message, .. })
                if message.starts_with("InvalidInstanceID") =>
            {
                return Ok(MachineStatus::Unknown);
            }
            Err(error) => return Err(error),
        };
        let one = page
            .instances
            .into_iter()
            .find(|instance| instance.id == id);
        Ok(match one.map(|instance| instance.state) {
            Some(state) if matches!(state.as_str(), "terminated" | "shutting-down") => {
                MachineStatus::Terminated
            }
            Some(state) => MachineStatus::Exists(state),
            None => MachineStatus::Unknown,
        })
    }

    async fn own_id(&self) -> Result<Option<String>, ProviderError> {
        match self.api.imds().get("instance-id").await {
            Ok(id) => Ok(id
                .map(|id| id.trim().to_owned())
                .filter(|id| !id.is_empty())),
            // Another service at this address, or the metadata service is disabled.
            Err(ProviderError::Refused { .. }) => Ok(None),
            Err(error) => Err(error),
        }
    }
}

impl Provider for Aws {
    fn kind(&self) -> &'static str {
        KIND
    }

    fn machines(&self) -> BoxFuture<'_, Result<Vec<Machine>, ProviderError>> {
        Box::pin(self.all())
    }

    fn machine_status<'a>(
        &'a self,
        id: &'a str,
    ) -> BoxFuture<'a, Result<MachineStatus, ProviderError>> {
        Box::pin(self.status_of(id))
    }

    fn this_machine(&self) -> BoxFuture<'_, Result<Option<String>, ProviderError>> {
        Box::pin(self.own_id())
    }
}
