//! Reads the archive that `docker save` writes.
//!
//! The legacy layout (before Docker 25) and the OCI layout both have a `manifest.json` that names the image's
//! configuration and layers.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read, Seek as _, SeekFrom};
use std::path::{Path, PathBuf};

use flate2::Compression;
use flate2::write::GzEncoder;
use serde::Deserialize;
use swarmer_core::paths;
use swarmer_plan::registry::Digest;

use super::context::sha256;

const CONFIG: &str = "application/vnd.oci.image.config.v1+json";
const GZIP: &str = "application/vnd.oci.image.layer.v1.tar+gzip";
const ZSTD: &str = "application/vnd.oci.image.layer.v1.tar+zstd";

/// An image's configuration or one of its layers, as a registry stores it.
pub(super) struct Blob {
    pub(super) media_type: &'static str,
    pub(super) digest: Digest,
    pub(super) size: u64,
    /// An unnamed temporary file, positioned at its start.
    pub(super) file: File,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Image {
    config: PathBuf,
    layers: Option<Vec<PathBuf>>,
}

struct Archive {
    file: File,
    /// The offset and the length of each member.
    members: BTreeMap<PathBuf, (u64, u64)>,
}

/// Returns the configuration and the compressed layers of the archive's first image.
pub(super) fn read(file: File) -> io::Result<(Blob, Vec<Blob>)> {
    let archive = Archive::open(file)?;
    let images: Vec<Image> = serde_json::from_reader(archive.member(Path::new("manifest.json"))?)?;
    let image = images.first();
    let image = image.ok_or_else(|| io::Error::other("the archive has no image"))?;
    let layers = image.layers.iter().flatten();
    let layers = layers.map(|path| archive.layer(path));
    let layers = layers.collect::<io::Result<_>>()?;
    Ok((blob(CONFIG, archive.member(&image.config)?, false)?, layers))
}

/// Creates a file without a name, which disappears even if this process is killed.
pub(super) fn temporary_file() -> io::Result<File> {
    // Images are large, and /tmp is often in memory.
    match std::env::var_os("TMPDIR") {
        Some(_) => tempfile::tempfile(),
        None => tempfile::tempfile_in("/var/tmp").or_else(|_| tempfile::tempfile()),
    }
}

impl Archive {
    fn open(mut file: File) -> io::Result<Self> {
        file.rewind()?;
        let mut members = BTreeMap::new();
        let mut links = Vec::new();
        for entry in tar::Archive::new(&file).entries_with_seek()? {
            let entry = entry?;
            let path = normalized(&entry.path()?);
            match entry.link_name()? {
                // The legacy layout stores a repeated layer as a symbolic link.
                Some(target) => links.push((normalized(&path.join("..").join(target)), path)),
                None => drop(members.insert(path, (entry.raw_file_position(), entry.size()))),
            }
        }
        for (target, path) in links {
            members.extend(members.get(&target).copied().map(|place| (path, place)));
        }
        Ok(Self { file, members })
    }

    fn member(&self, path: &Path) -> io::Result<impl Read> {
        let missing = || io::Error::other(format!("the archive has no {}", path.display()));
        let (offset, length) = *self.members.get(&normalized(path)).ok_or_else(missing)?;
        let mut file = &self.file;
        file.seek(SeekFrom::Start(offset))?;
        Ok(file.take(length))
    }

    /// Engines with the containerd image store save layers that are already compressed.
    fn layer(&self, path: &Path) -> io::Result<Blob> {
        let mut start = Vec::new();
        self.member(path)?.take(4).read_to_end(&mut start)?;
        match start.as_slice() {
            [0x1f, 0x8b, 8, _] => blob(GZIP, self.member(path)?, false),
            [0x28, 0xb5, 0x2f, 0xfd] => blob(ZSTD, self.member(path)?, false),
            _ => blob(GZIP, self.member(path)?, true),
        }
    }
}

/// The same layer always compresses to the same bytes, so the registry recognizes layers that it already has.
fn blob(media_type: &'static str, mut content: impl Read, compress: bool) -> io::Result<Blob> {
    let mut file = temporary_file()?;
    if compress {
        let mut encoder = GzEncoder::new(&mut file, Compression::fast());
        io::copy(&mut content, &mut encoder)?;
        encoder.finish()?;
    } else {
        io::copy(&mut content, &mut file)?;
    }
    file.rewind()?;
    let digest = sha256(&file)?;
    let size = file.stream_position()?;
    file.rewind()?;
    Ok(Blob {
        media_type,
        digest,
        size,
        file,
    })
}

fn normalized(path: &Path) -> PathBuf {
    paths::normalized(&path.to_string_lossy()).into()
}

#[cfg(test)]
mod tests {
    use flate2::read::GzDecoder;

    use super::*;

    /// Content that starts with `../` is the target of a symbolic link.
    fn archive(members: &[(&str, &[u8])]) -> File {
        let mut builder = tar::Builder::new(tempfile::tempfile().unwrap());
        for (path, content) in members {
            let mut header = tar::Header::new_gnu();
            if content.starts_with(b"../") {
                header.set_entry_type(tar::EntryType::Symlink);
                header.set_size(0);
                let target = str::from_utf8(content).unwrap();
                builder.append_link(&mut header, path, target).unwrap();
            } else {
                header.set_size(content.len() as u64);
                builder.append_data(&mut header, path, *content).unwrap();
            }
        }
        builder.into_inner().unwrap()
    }

    #[test]
    fn both_layouts_give_the_same_blobs() {
        let (config, layers) = read(archive(&[
            ("b/layer.tar", b"../a/layer.tar"),
            ("a/layer.tar", b"files"),
            ("c.json", b"{}"),
            (
                "manifest.json",
                br#"[{"Config": "c.json", "Layers": ["a/layer.tar", "b/layer.tar"]}]"#,
            ),
        ]))
        .unwrap();
        assert_eq!(config.digest, sha256(&b"{}"[..]).unwrap());
        assert_eq!(layers[0].digest, layers[1].digest);
        let content = io::read_to_string(GzDecoder::new(&layers[0].file));
        assert_eq!(content.unwrap(), "files");

        let mut compressed = Vec::new();
        (&layers[1].file).read_to_end(&mut compressed).unwrap();
        let (_, oci) = read(archive(&[
            ("blobs/sha256/a", &compressed),
            ("blobs/sha256/c", b"{}"),
            (
                "manifest.json",
                br#"[{"Config": "blobs/sha256/c", "Layers": ["blobs/sha256/a"]}]"#,
            ),
        ]))
        .unwrap();
        assert_eq!(oci[0].digest, layers[0].digest);
        assert_eq!(oci[0].size, compressed.len() as u64);
    }

    #[test]
    fn a_missing_member_is_named() {
        let file = archive(&[("manifest.json", br#"[{"Config": "c", "Layers": null}]"#)]);
        let error = read(file).err().unwrap();
        assert_eq!(error.to_string(), "the archive has no c");
    }
}
