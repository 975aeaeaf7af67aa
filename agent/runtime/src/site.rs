//! Reads site settings, with the certificate files that they name.

use std::io;
use std::net::Ipv4Addr;
use std::path::Path;

use pem::{EncodeConfig, LineEnding, Pem};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use swarmer_core::config::{ConfigErrors, Problem, SiteSettings, decode, decode_lossy};

use crate::disk::bounded::{self, DEFAULT_LIMIT};

pub(crate) const BEGIN: &str = "-----BEGIN ";

/// Parses the document of this `file`, to whose directory the names of certificate files are relative.
pub fn parse(file: &Path, text: &str) -> Result<SiteSettings, ConfigErrors> {
    let load = |entry: &str| certificates(file, entry);
    SiteSettings::parse(&file.display().to_string(), text, &load)
}

/// Parses a document from another machine, which has its certificates as text.
pub fn parse_without_files(text: &str) -> Result<SiteSettings, ConfigErrors> {
    SiteSettings::parse("site.yaml", text, &from_pem)
}

/// This host's settings, which are empty if it has no file.
pub fn of_this_host() -> Result<SiteSettings, ConfigErrors> {
    match bounded::read(SiteSettings::PATH, DEFAULT_LIMIT).and_then(|bytes| Ok(decode(&bytes)?)) {
        Ok(text) => parse(Path::new(SiteSettings::PATH), &text),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(SiteSettings::default()),
        Err(error) => {
            let problem = Problem::Unusable(error.to_string());
            Err(ConfigErrors::of_file(SiteSettings::PATH, None, problem))
        }
    }
}

/// The floating IP address in this host's settings. Invalid settings have none.
pub fn floating_address() -> Option<Ipv4Addr> {
    of_this_host().ok()?.floating_ip
}

/// The certificates in PEM text, or in a PEM or DER file that `document` names. Keys and comments are left out.
pub fn certificates(document: &Path, entry: &str) -> Result<Vec<String>, String> {
    if entry.contains(BEGIN) {
        return from_pem(entry);
    }
    let path = document.with_file_name(entry);
    let name = path.display();
    if entry.contains('\n') || !path.is_file() {
        let shown = if entry.contains('\n') {
            "the text"
        } else {
            entry
        };
        return Err(format!("{shown} is neither PEM text nor an existing file"));
    }
    let bytes = bounded::read(&path, DEFAULT_LIMIT)
        .map_err(|error| format!("cannot read {name}: {error}"))?;
    // The comments between certificates may have any encoding.
    let text = decode_lossy(&bytes);
    let found = if text.contains(BEGIN) {
        from_pem(&text)
    } else {
        to_pem(&bytes).map(|pem| vec![pem])
    };
    found.map_err(|why| format!("{name}: {why}"))
}

pub(crate) fn from_pem(text: &str) -> Result<Vec<String>, String> {
    let lines: Vec<&str> = text.lines().map(str::trim).collect();
    // `cat` joins the markers of files that lack their last line break.
    let text = lines.join("\n").replace(BEGIN, &format!("\n{BEGIN}")) + "\n";
    let mut found = Vec::new();
    for der in CertificateDer::pem_slice_iter(text.as_bytes()) {
        let der = der.map_err(|_| "the PEM text is damaged, or has lost its line breaks")?;
        found.push(to_pem(&der)?);
    }
    if found.is_empty() {
        return Err("the PEM text has no line `-----BEGIN CERTIFICATE-----`".to_owned());
    }
    Ok(found)
}

fn to_pem(der: &[u8]) -> Result<String, String> {
    x509_parser::parse_x509_certificate(der)
        .map_err(|_| "found no X.509 certificate in PEM or DER")?;
    let config = EncodeConfig::new().set_line_ending(LineEnding::LF);
    Ok(pem::encode_config(&Pem::new("CERTIFICATE", der), config))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn certificates_are_read_however_they_were_saved() {
        let directory = tempfile::tempdir().unwrap();
        let document = directory.path().join("site.yaml");
        let [one, two] = ["one", "two"]
            .map(|name| rcgen::generate_simple_self_signed([name.to_owned()]).unwrap());
        let both = vec![one.cert.pem(), two.cert.pem()];
        let key = one.signing_key.serialize_pem();
        let read = |bytes: &[u8]| {
            std::fs::write(directory.path().join("ca.crt"), bytes).unwrap();
            certificates(&document, "ca.crt")
        };
        for text in [
            format!("\u{feff}subject=one\n{}{key}{}", both[0], both[1]).replace('\n', "\r\n"),
            format!("{}{}", both[0].trim_end(), both[1].trim_end()),
            both.concat().replace('\n', " \n  "),
        ] {
            assert_eq!(read(text.as_bytes()).unwrap(), both);
            assert_eq!(certificates(&document, &text).unwrap(), both);
        }
        assert_eq!(
            read(&[b"M\xfcller\n", both[0].as_bytes()].concat()).unwrap(),
            both[..1]
        );
        assert_eq!(read(one.cert.der()).unwrap(), both[..1]);
        for bad in [&key, "", &both[0][..200], &both[0].replace("MI", "AA")] {
            assert!(read(bad.as_bytes()).unwrap_err().contains("ca.crt: "));
        }
        let missing = certificates(&document, "other.crt").unwrap_err();
        assert_eq!(
            missing,
            "other.crt is neither PEM text nor an existing file"
        );
    }
}
