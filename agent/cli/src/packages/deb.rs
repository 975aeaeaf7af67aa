//! Reads which program a Debian package contains, without dpkg.

use std::io::Read as _;

use flate2::read::GzDecoder;

const ARCHIVE: &[u8] = b"!<arch>\n";
const HEADER: usize = 60;
const MAX_CONTROL: u64 = 1 << 20;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Identity {
    pub name: String,
    pub version: String,
    pub architecture: String,
}

/// The error completes a sentence about the file. The identity is `None` for a package that dpkg-deb has compressed,
/// unless the file has its usual name.
pub(super) fn identity(file_name: &str, bytes: &[u8]) -> Result<Option<Identity>, &'static str> {
    let is_package = |rest: &&[u8]| rest.starts_with(b"debian-binary");
    let mut rest = bytes
        .strip_prefix(ARCHIVE)
        .filter(is_package)
        .ok_or("is not a Debian package")?;
    let mut identity = None;
    while let Some((header, after)) = rest.split_at_checked(HEADER) {
        let size = header
            .get(48..58)
            .and_then(|size| str::from_utf8(size).ok());
        let Some(size) = size.and_then(|size| size.trim().parse::<usize>().ok()) else {
            break;
        };
        let content = after.get(..size).ok_or("is incomplete")?;
        if header.starts_with(b"control.tar.gz") {
            identity = Some(from_control(content).ok_or("is damaged")?);
        }
        rest = after.get(size + size % 2..).unwrap_or_default();
    }
    Ok(identity.or_else(|| from_name(file_name)))
}

fn from_control(compressed: &[u8]) -> Option<Identity> {
    let mut archive = tar::Archive::new(GzDecoder::new(compressed).take(MAX_CONTROL));
    let mut entries = archive.entries().ok()?.map_while(Result::ok);
    let mut file =
        entries.find(|entry| entry.path().is_ok_and(|path| path.ends_with("control")))?;
    let mut control = String::new();
    file.read_to_string(&mut control).ok()?;
    let field = |name: &str| {
        Some(
            control
                .lines()
                .find_map(|line| line.strip_prefix(name))?
                .trim()
                .to_owned(),
        )
    };
    Some(Identity {
        name: field("Package:")?,
        version: field("Version:")?,
        architecture: field("Architecture:")?,
    })
}

fn from_name(file_name: &str) -> Option<Identity> {
    let parts: Vec<&str> = file_name.strip_suffix(".deb")?.split('_').collect();
    match parts[..] {
        [
            name @ "swarmer",
            version,
            architecture @ ("amd64" | "arm64"),
        ] => Some(Identity {
            name: name.to_owned(),
            version: version.to_owned(),
            architecture: architecture.to_owned(),
        }),
        _ => None,
    }
}
