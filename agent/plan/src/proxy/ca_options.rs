//! The options for an ACME CA: a contact address, a private root certificate, and external account binding (EAB,
//! RFC 8555, section 7.3.4). They are stored per CA, apart from the setting, so they survive a change of CA.

use serde::{Deserialize, Serialize};
use swarmer_core::config::Secret;
use swarmer_core::state::Record;

/// One record per URL of an ACME directory.
pub const CA_OPTIONS: Record<CaOptions> = Record::new("entry/ca-options/");
/// One record per URL of an ACME directory.
pub const REGISTRATIONS: Record<Registration> = Record::new("entry/registration/");

/// An empty field is not set.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct CaOptions {
    /// An email address.
    pub contact: String,
    /// Root certificates in PEM, which are trusted for connections to the CA in addition to the host's.
    pub root: String,
    pub eab_key_id: String,
    /// The HMAC key, encrypted with the servers' data key, in base64.
    pub eab_hmac_key: String,
}

/// The options with which the cluster's account is registered at the CA.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Registration {
    pub contact: String,
    pub eab_key_id: String,
}

impl CaOptions {
    /// Whether the account must be replaced. A binding can only be given when an account is created.
    pub fn needs_new_account(&self, registered: &Registration) -> bool {
        !self.eab_key_id.is_empty() && self.eab_key_id != registered.eab_key_id
    }
}

/// The options in a request. Those that are absent keep their stored values.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub struct CaOptionsChange {
    pub contact: Option<String>,
    pub ca_root: Option<String>,
    pub eab_key_id: Option<String>,
    /// In base64url, as CAs provide it.
    pub eab_hmac_key: Option<Secret>,
    /// Delete the stored options first.
    pub reset_ca_options: bool,
}

impl CaOptionsChange {
    pub(super) const KEYS: [&str; 5] = [
        "contact",
        "ca_root",
        "eab_key_id",
        "eab_hmac_key",
        "reset_ca_options",
    ];

    pub fn is_empty(&self) -> bool {
        let values = [&self.contact, &self.ca_root, &self.eab_key_id];
        values.iter().all(|value| value.is_none())
            && self.eab_hmac_key.is_none()
            && !self.reset_ca_options
    }

    /// Refuses invalid values.
    pub fn check(&self) -> Result<(), String> {
        let has_key_id = self.eab_key_id.as_ref().map(|id| !id.trim().is_empty());
        if has_key_id != self.eab_hmac_key.as_ref().map(|_| true) {
            return Err("external account binding needs both a key ID and an HMAC key: copy both from your CA".to_owned());
        }
        if let Some(contact) = self.contact.as_ref().filter(|contact| !is_email(contact)) {
            return Err(format!(
                "the contact {contact:?} is not an email address: give one address, such as ops@example.com"
            ));
        }
        Ok(())
    }

    /// The options after this change. `encrypted_hmac_key` is [`Self::eab_hmac_key`] as it is stored.
    pub fn apply(&self, stored: CaOptions, encrypted_hmac_key: Option<String>) -> CaOptions {
        let stored = if self.reset_ca_options {
            CaOptions::default()
        } else {
            stored
        };
        let trimmed = |value: &Option<String>| value.as_ref().map(|value| value.trim().to_owned());
        CaOptions {
            contact: trimmed(&self.contact).unwrap_or(stored.contact),
            root: trimmed(&self.ca_root).unwrap_or(stored.root),
            eab_key_id: trimmed(&self.eab_key_id).unwrap_or(stored.eab_key_id),
            eab_hmac_key: encrypted_hmac_key.unwrap_or(stored.eab_hmac_key),
        }
    }
}

/// Whether `text` can follow `mailto:` in an ACME contact, which allows one address and no header fields.
fn is_email(text: &str) -> bool {
    let is_allowed = |c: char| c.is_ascii_graphic() && !",;:?<>@".contains(c);
    let is_part = |part: &str| !part.is_empty() && part.chars().all(is_allowed);
    let parts = text.split_once('@');
    parts.is_some_and(|(user, domain)| is_part(user) && is_part(domain))
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn change(json: Value) -> CaOptionsChange {
        serde_json::from_value(json).unwrap()
    }

    #[test]
    fn invalid_options_are_refused() {
        for (json, is_valid) in [
            (json!({ "contact": "ops+acme@example.com" }), true),
            (json!({ "contact": "ops" }), false),
            (json!({ "contact": "a@example.com,b@example.com" }), false),
            (json!({ "contact": "mailto:a@example.com" }), false),
            (json!({ "eab_key_id": "1", "eab_hmac_key": "a2V5" }), true),
            (json!({ "eab_key_id": "", "eab_hmac_key": "a2V5" }), false),
            (json!({ "eab_key_id": "1" }), false),
            (json!({ "eab_hmac_key": "a2V5" }), false),
        ] {
            let checked = change(json.clone()).check();
            assert_eq!(checked.is_ok(), is_valid, "{json}");
        }
    }

    #[test]
    fn absent_options_are_kept_unless_they_are_reset() {
        let binding = change(json!({ "eab_key_id": "1", "eab_hmac_key": "a2V5" }));
        assert!(!format!("{binding:?}").contains("a2V5"));
        let stored = binding.apply(CaOptions::default(), Some("encrypted".to_owned()));
        assert!(stored.needs_new_account(&Registration::default()));
        let kept = change(json!({ "contact": "a@b.c" })).apply(stored.clone(), None);
        assert_eq!(
            (&*kept.contact, &*kept.eab_hmac_key),
            ("a@b.c", "encrypted")
        );
        let reset = change(json!({ "reset_ca_options": true })).apply(stored, None);
        assert_eq!(reset, CaOptions::default());
    }
}
