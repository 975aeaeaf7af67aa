//! `swarmer ca`.

use std::fmt::Write as _;

use aws_lc_rs::digest::{SHA256, digest};
use clap::Subcommand;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use serde_json::json;
use swarmer_api::responses::Ca;
use x509_parser::prelude::{FromDer as _, X509Certificate};

use crate::client::connect::{self, Connect};
use crate::failure::Failure;
use crate::terminal::output;

/// Show the certificate of the cluster's CA.
#[derive(Subcommand)]
pub enum CaCommand {
    /// Print the CA certificate in PEM format.
    ///
    /// To save it for programs that should trust the cluster, run `swarmer ca show > ca.pem`.
    Show,
}

#[derive(Debug)]
struct Details {
    subject: String,
    /// SHA-256 of the certificate, as `openssl x509 -fingerprint -sha256` prints it.
    fingerprint: String,
    not_before: String,
    not_after: String,
}

pub(crate) async fn run(command: &CaCommand, connect: &Connect<'_>) -> Result<(), Failure> {
    let CaCommand::Show = command;
    let pem = match connect.files()? {
        Some(files) => files.ca()?,
        None => {
            let client = connect.client()?;
            let ca: Ca = connect::read(&client, "/v1/swarmer/ca").await?;
            ca.certificate
        }
    };
    let details = details(&pem).ok_or_else(|| {
        Failure::new(
            "cannot parse the cluster's CA certificate",
            "download it again with `swarmer login ADDRESS`",
        )
    })?;
    if connect.json() {
        return output::json(&json!({
            "subject": details.subject,
            "fingerprint": details.fingerprint,
            "not_before": details.not_before,
            "not_after": details.not_after,
            "pem": pem,
        }));
    }
    // Text before BEGIN is not part of a PEM (RFC 7468 section 2), so all of this can be saved as
    // ca.pem.
    output::raw(
        format!(
            "subject      {}\nfingerprint  {}\nvalid        {} to {}\n\n{pem}",
            details.subject, details.fingerprint, details.not_before, details.not_after
        )
        .as_bytes(),
    )
}

fn details(pem: &str) -> Option<Details> {
    let der = CertificateDer::from_pem_slice(pem.as_bytes()).ok()?;
    let (_, certificate) = X509Certificate::from_der(&der).ok()?;
    let mut fingerprint = String::new();
    for byte in digest(&SHA256, &der).as_ref() {
        let colon = if fingerprint.is_empty() { "" } else { ":" };
        let _ = write!(fingerprint, "{colon}{byte:02X}");
    }
    let validity = certificate.validity();
    Some(Details {
        subject: certificate.subject().to_string(),
        fingerprint,
        not_before: validity.not_before.to_string(),
        not_after: validity.not_after.to_string(),
    })
}

#[cfg(test)]
mod tests {
    use swarmer_core::model::{ClusterId, Name};
    use swarmer_runtime::pki;
    use swarmer_runtime::task::clock;

    use super::*;

    #[test]
    fn a_certificate_s_subject_and_fingerprint_are_read() {
        let stack = Name::new("demo").unwrap();
        let dc = Name::new("dev").unwrap();
        let cluster = ClusterId::from_u128(7);
        let ca = pki::Ca::generate(cluster, &stack, &dc, clock::wall()).unwrap();
        let details = details(ca.cert_pem()).unwrap();
        assert!(details.subject.contains("O=demo, OU=dev"), "{details:?}");
        assert_eq!(details.fingerprint.len(), 32 * 3 - 1);
        assert!(super::details("no certificate").is_none());
    }
}
