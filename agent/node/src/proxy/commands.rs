//! Carries out `swarmer proxy on` and `off`, `swarmer certificate renew` and `swarmer certificate remove`.

use swarmer_cluster::local_node::LocalNode;
use swarmer_cluster::membership::authority::Authority;
use swarmer_cluster::store::Store;
use swarmer_core::model::{Member, Requester};
use swarmer_core::proxy::names::Zones;
use swarmer_plan::proxy::{
    CaOptionsChange, FORMER_SETTING, Removal, Renewal, Setting, SettingChange, UiChange,
    is_same_ca, retained_record,
};

use super::acme_account::change_options;
use super::records::{self, ProxyError};

pub struct ProxyCommands<'a> {
    pub node: &'a LocalNode,
    pub store: &'a Store,
    pub authority: &'a Authority,
}

impl ProxyCommands<'_> {
    /// Enables the proxy or changes its settings. Returns the stored setting.
    pub async fn enable(
        &self,
        by: Requester,
        change: SettingChange,
        options: &CaOptionsChange,
    ) -> Result<Setting, ProxyError> {
        self.store.linearize().await?;
        let state = self.store.state();
        let before = match records::setting(&state)? {
            Some(present) => present,
            None => state.get(FORMER_SETTING)?,
        };
        let members: Vec<&Member> = state.members().map(AsRef::as_ref).collect();
        let setting = change.apply(before, &members).map_err(ProxyError::Wrong)?;
        let mut has_new_options = false;
        if let Some(directory) = setting.directory()
            && !options.is_empty()
        {
            options.check().map_err(ProxyError::Wrong)?;
            has_new_options =
                change_options(self.store, self.authority, directory, options).await?;
        }
        records::set(self.store, by, Some(&setting)).await?;
        if has_new_options {
            self.renew_failing().await?;
        }
        Ok(setting)
    }

    /// Serves the web UI at this address, or at none.
    pub async fn set_ui(&self, by: Requester, wanted: Option<UiChange>) -> Result<(), ProxyError> {
        self.store.linearize().await?;
        let state = self.store.state();
        let serving = records::setting(&state)?
            .filter(|setting| !setting.certificates_only || wanted.is_none());
        let Some(mut setting) = serving else {
            return Err(ProxyError::Wrong(
                "the proxy does not serve HTTPS: first enable it with `swarmer proxy on`"
                    .to_owned(),
            ));
        };
        let sites = records::sites(&state, &setting, self.node)?.sites;
        let zones = Zones::new(self.node.stack.as_str(), self.node.dc.as_str());
        let ui = wanted.map(|ui| ui.checked(&sites, &zones)).transpose();
        setting.set_ui(ui.map_err(ProxyError::Wrong)?);
        records::set(self.store, by, Some(&setting)).await
    }

    /// Lets services use a former host name of the web UI.
    pub async fn release_host(&self, by: Requester, host: &str) -> Result<(), ProxyError> {
        self.store.linearize().await?;
        let mut setting = records::setting(&self.store.state())?.unwrap_or_default();
        setting.release_host(host).map_err(ProxyError::Wrong)?;
        records::set(self.store, by, Some(&setting)).await
    }

    /// Disables the proxy, and keeps its settings.
    pub async fn disable(&self, by: Requester) -> Result<(), ProxyError> {
        self.store.linearize().await?;
        let present = records::setting(&self.store.state())?;
        if let Some(setting) = present {
            let keep = FORMER_SETTING.put(Some(&setting), None)?;
            self.store.write(keep).await?;
        }
        records::set(self.store, by, None).await
    }

    /// Retries all failed orders at once. Returns their host names.
    pub async fn renew_failing(&self) -> Result<Vec<String>, ProxyError> {
        let inventory = records::inventory(&self.store.state(), self.node)?;
        let names: Vec<String> = inventory.failing().into_iter().map(str::to_owned).collect();
        for name in &names {
            self.renew(name, false).await?;
        }
        Ok(names)
    }

    /// Ends the pause after a failed order. Returns whether an order is now due or in progress.
    pub async fn renew(&self, name: &str, force: bool) -> Result<bool, ProxyError> {
        loop {
            self.store.linearize().await?;
            let state = self.store.state();
            let renewal = records::inventory(&state, self.node)?.renewal(name, force);
            let record = match renewal.map_err(ProxyError::Wrong)? {
                Renewal::Start(record) => record,
                Renewal::InProgress => return Ok(true),
                Renewal::NotDue => return Ok(false),
            };
            let (_, index) = records::certificate(&state, name)?;
            if records::keep(self.store, name, Some(&record), index).await? {
                return Ok(true);
            }
        }
    }

    /// Removes the certificate of `name`. Without `force`, a valid public certificate is not deleted at once.
    pub async fn remove(&self, name: &str, force: bool) -> Result<Removal, ProxyError> {
        self.store.linearize().await?;
        let state = self.store.state();
        let inventory = records::inventory(&state, self.node)?;
        let (current, index) = records::certificate(&state, name)?;
        let retained = inventory.retained.iter().filter(|(host, _)| host == name);
        let mut retained: Vec<&str> = retained
            .map(|(_, certificate)| certificate.by.as_str())
            .collect();
        if index == 0 && retained.is_empty() {
            return Err(ProxyError::Wrong(format!(
                "there is no certificate for {name}: `swarmer certificate list` shows all"
            )));
        }
        let removal = if force {
            Removal::Delete
        } else if index == 0 {
            return Ok(Removal::Retain(Box::default()));
        } else {
            inventory.unconfirmed_removal(name, &current)
        };
        // A duplicate of the deleted certificate must not be restored. Those of other CAs are kept, unless the
        // name has nothing else to remove.
        retained.retain(|issuer| force && (index == 0 || is_same_ca(issuer, &current.by)));
        for issuer in retained {
            let delete = retained_record(name, issuer).put(None, None)?;
            self.store.write(delete).await?;
        }
        if let Removal::Retain(record) = &removal {
            let put = retained_record(name, &record.by).put(Some(record), None)?;
            self.store.write(put).await?;
        }
        let next = match &removal {
            Removal::Replace(record) => Some(&**record),
            Removal::Delete | Removal::Retain(_) => None,
        };
        if index == 0 || records::keep(self.store, name, next, index).await? {
            Ok(removal)
        } else {
            Err(records::conflict(name))
        }
    }
}
