//! The flags of `swarmer proxy on` for an ACME CA's contact, root certificate and external account binding.

use std::path::PathBuf;

use clap::Args;
use serde_json::{Map, Value};

use crate::failure::Failure;
use crate::text_file;

// The cluster remembers these options per CA, so they need not be repeated.
#[derive(Args)]
pub(crate) struct CaOptions {
    /// The email address that the CA may use to contact you
    #[arg(long, value_name = "EMAIL")]
    contact: Option<String>,
    /// A PEM file with the root certificate of a private ACME CA, which is trusted for connections to that CA
    #[arg(long, value_name = "FILE")]
    ca_root: Option<PathBuf>,
    /// The key ID for external account binding (EAB), which CAs such as ZeroSSL and Google require
    #[arg(long, value_name = "ID", requires = "eab_hmac_key_file")]
    eab_key_id: Option<String>,
    /// A file with the HMAC key for external account binding, or - for standard input
    #[arg(long, value_name = "FILE", requires = "eab_key_id")]
    eab_hmac_key_file: Option<String>,
    /// Delete the contact, root certificate and binding that are stored for this CA. Otherwise they are kept
    #[arg(long)]
    reset_ca_options: bool,
}

impl CaOptions {
    /// The fields for the request. Absent options are left out.
    pub(super) fn fields(&self) -> Result<Map<String, Value>, Failure> {
        let root = self.ca_root.as_deref().map(text_file::read).transpose()?;
        let hmac_key = self.eab_hmac_key_file.as_deref().map(read_hmac_key);
        let fields = [
            ("contact", self.contact.clone().map(Value::from)),
            ("ca_root", root.map(Value::from)),
            ("eab_key_id", self.eab_key_id.clone().map(Value::from)),
            ("eab_hmac_key", hmac_key.transpose()?.map(Value::from)),
            (
                "reset_ca_options",
                self.reset_ca_options.then_some(Value::Bool(true)),
            ),
        ];
        let given = fields
            .into_iter()
            .filter_map(|(key, value)| Some((key.to_owned(), value?)));
        Ok(given.collect())
    }
}

/// The error omits the file name, which is the secret if the user has pasted the key in its place.
fn read_hmac_key(file: &str) -> Result<String, Failure> {
    text_file::input(file).map_err(|failure| match failure {
        Failure::File { cause, .. } => Failure::new(
            format!("cannot read the file in --eab-hmac-key-file: {cause}"),
            "Give the path of a file that contains the key, or - to read the key from standard input.",
        ),
        other => other,
    })
}

/// A line about the stored options in the proxy's status, or nothing if there are none.
pub(super) fn describe(options: &Value) -> String {
    let text = |key: &str| options[key].as_str().filter(|text| !text.is_empty());
    let parts = [
        text("Contact").map(|contact| format!("contact {contact}")),
        text("EabKeyId").map(|id| format!("external account binding with key ID {id}")),
        (options["HasRoot"] == true).then(|| "a private root certificate".to_owned()),
    ];
    let parts: Vec<String> = parts.into_iter().flatten().collect();
    if parts.is_empty() {
        String::new()
    } else {
        format!("Options for this CA: {}.\n", parts.join(", "))
    }
}
