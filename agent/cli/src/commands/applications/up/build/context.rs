//! Reads a build context from the local disk, and hashes it.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::fs;
use std::io::{self, Read};
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use aws_lc_rs::digest::{self, SHA256};
use swarmer_compose::Build;
use swarmer_compose::builds::dockerfile::Dockerfile;
use swarmer_compose::builds::dockerignore::{self, Dockerignore};
use swarmer_compose::builds::identity::{is_remote, settings};
use swarmer_core::model::size;
use swarmer_plan::registry::{Algorithm, BUILD_TAG_LENGTH, Digest};

use super::listings::{Entry, Listings};
use crate::failure::Failure;
use swarmer_core::config::decode_lossy;
use swarmer_runtime::disk::bounded;

/// Every `swarmer up` reads the whole context, so a larger one is refused before any file is opened.
const MAX_FILES: usize = 200_000;
const MAX_BYTES: u64 = 4_000_000_000;
/// The limit for a Dockerfile and a `.dockerignore`.
const MAX_TEXT: u64 = 4 << 20;

/// Everything on this machine that a build depends on.
pub(super) struct Context {
    pub(super) tag: String,
    /// `None` if BuildKit reads the Dockerfile from a remote context.
    pub(super) dockerfile: Option<String>,
    /// The user's patterns, followed by those for data directories.
    pub(super) dockerignore: String,
    /// What the user should know when the image is built.
    pub(super) notes: Vec<String>,
}

impl Context {
    /// `data` lists the directories that become volumes. `compose_files` are left out too.
    pub(super) fn read(
        build: &Build,
        platform: &str,
        data: &[PathBuf],
        compose_files: &[PathBuf],
        listings: &mut Listings,
    ) -> Result<Self, Failure> {
        let mut hash = digest::Context::new(&SHA256);
        add(&mut hash, settings(build, platform).as_bytes());
        let mut context = Self {
            tag: String::new(),
            dockerfile: build.dockerfile_inline.clone(),
            dockerignore: String::new(),
            notes: Vec::new(),
        };
        if !is_remote(&build.context) {
            context.read_local(build, data, compose_files, listings, &mut hash)?;
        }
        for path in build.additional_contexts.values() {
            if !is_remote(path) {
                let root = directory(build, path)?;
                let patterns = read_patterns(&[root.join(".dockerignore")])?;
                let files = list(&root, &patterns, listings)?;
                hash_files(&files, &mut hash);
                for name in inside(data, &root) {
                    context.notes.extend(position(&files, &name).is_some().then(|| format!(
                        "the additional context {path} includes the data directory {name}, so its files can end up in the image. Add it to that context's .dockerignore."
                    )));
                }
            }
        }
        let digest = Digest::new(Algorithm::Sha256, hash.finish().as_ref());
        context.tag = digest.hex().chars().take(BUILD_TAG_LENGTH).collect();
        Ok(context)
    }

    /// The images that the Dockerfile takes from a registry or from the builder's engine.
    pub(super) fn base_images(&self, build: &Build) -> Vec<String> {
        let text = self.dockerfile.as_deref().unwrap_or_default();
        let images = Dockerfile::parse(text, &build.args).images.into_iter();
        let contexts = &build.additional_contexts;
        images.filter(|name| !contexts.contains_key(name)).collect()
    }

    fn read_local(
        &mut self,
        build: &Build,
        data: &[PathBuf],
        compose_files: &[PathBuf],
        listings: &mut Listings,
        hash: &mut digest::Context,
    ) -> Result<(), Failure> {
        let root = directory(build, &build.context)?;
        let mut ignore_files = vec![root.join(".dockerignore")];
        let text = match &build.dockerfile_inline {
            Some(text) => text.clone(),
            None => {
                let (path, text) = read_dockerfile(build)?;
                let mut own = path.into_os_string();
                own.push(".dockerignore");
                ignore_files.insert(0, own.into());
                text
            }
        };
        add(hash, text.as_bytes());
        self.dockerignore = read_patterns(&ignore_files)?;
        let file = Dockerfile::parse(&text, &build.args);
        let unhashed = self.leave_out(data, &root, &file);
        self.leave_out_compose_files(inside(compose_files, &root), &file);
        self.dockerfile = Some(text);
        let mut files = list(&root, &self.dockerignore, listings)?;
        for path in unhashed.iter().flat_map(|path| path.ancestors()) {
            if let Some(at) = position(&files, path)
                && files
                    .get(at + 1)
                    .is_none_or(|(next, _)| !next.starts_with(path))
            {
                files.remove(at);
            }
        }
        if position(&files, ".env").is_some() && file.copies_everything() {
            self.notes.push("the Dockerfile copies .env with the whole context, and every node can read the image. If that file has secrets, add it to .dockerignore.".into());
        }
        if position(&files, ".git/HEAD").is_some() {
            self.notes.push("the build context includes .git, so Git commands cause new builds. Add .git to .dockerignore.".into());
        }
        hash_files(&files, hash);
        Ok(())
    }

    /// A new build would restart the services and repeat their migrations after any change to a Compose file.
    fn leave_out_compose_files(&mut self, names: Vec<String>, file: &Dockerfile) {
        let rules = Dockerignore::parse(&self.dockerignore);
        for name in names {
            if file.names(&name) || rules.as_ref().is_ok_and(|rules| rules.ignores(&name)) {
                continue;
            }
            self.dockerignore += &format!("\n{}\n", dockerignore::literal(&name));
            self.notes.extend(file.copies_everything().then(|| format!(
                "{name} is left out of the build context. To include it, name it in a COPY instruction."
            )));
        }
    }

    /// Adds patterns for the data directories in the context. Local data must not end up in an image unnoticed, and a
    /// database that runs on this machine must not cause builds. Returns the directories, which stay in the context as
    /// empty ones, but do not count for the tag: a fresh checkout lacks them.
    fn leave_out(&mut self, data: &[PathBuf], root: &Path, file: &Dockerfile) -> Vec<PathBuf> {
        let rules = Dockerignore::parse(&self.dockerignore);
        let mut left_out = Vec::new();
        for name in inside(data, root) {
            let name = name.as_str();
            if rules.as_ref().is_ok_and(|rules| rules.ignores_all_of(name)) {
                continue;
            }
            if file.names(name) {
                self.notes.push(format!(
                    "the Dockerfile copies from the data directory {name}, so its files are sent to the builder, and every change to them causes a new build."
                ));
                continue;
            }
            // BuildKit fails on a directory that it cannot read, even if all files in it are ignored.
            let content = fs::read_dir(root.join(name)).map_or("", |_| "/*");
            let pattern = dockerignore::literal(name);
            self.dockerignore += &format!("\n{pattern}{content}\n");
            self.notes.push(format!(
                "the files in the data directory {name} are left out of the build context. To include them, name the directory in a COPY instruction."
            ));
            left_out.push(name.into());
        }
        left_out
    }
}

/// The relative paths of those files or directories that exist below `root`.
fn inside(paths: &[PathBuf], root: &Path) -> Vec<String> {
    let paths = paths.iter().filter_map(|path| path.canonicalize().ok());
    let names = paths.filter_map(|path| Some(path.strip_prefix(root).ok()?.to_str()?.to_owned()));
    names.filter(|name| !name.is_empty()).collect()
}

fn directory(build: &Build, path: &str) -> Result<PathBuf, Failure> {
    let found = fs::read_dir(path).and_then(|_| fs::canonicalize(path));
    found.map_err(|error| {
        Failure::new(
            format!(
                "cannot read the build context {path} of {}: {error}",
                build.name
            ),
            "Correct `build` in the Compose file. Its paths are relative to the project's directory.",
        )
    })
}

fn read_dockerfile(build: &Build) -> Result<(PathBuf, String), Failure> {
    let name = build.dockerfile.as_deref().unwrap_or("Dockerfile");
    let path = Path::new(&build.context).join(name);
    let lower_case = path
        .ends_with("Dockerfile")
        .then(|| path.with_file_name("dockerfile"));
    for path in [path.clone()].into_iter().chain(lower_case) {
        if let Some(text) = read_text(&path)? {
            return Ok((path, text));
        }
    }
    Err(Failure::new(
        format!(
            "cannot build {}: {} does not exist",
            build.name,
            path.display()
        ),
        "Create that file, or set `build.dockerfile` to its path, relative to the build context.",
    ))
}

/// Returns the text of the first ignore file that exists.
fn read_patterns(paths: &[PathBuf]) -> Result<String, Failure> {
    for path in paths {
        if let Some(text) = read_text(path)? {
            parse(&text, path)?;
            return Ok(text);
        }
    }
    Ok(String::new())
}

fn parse(patterns: &str, path: &Path) -> Result<Dockerignore, Failure> {
    Dockerignore::parse(patterns).map_err(|error| {
        Failure::new(
            format!("{}, {error}", path.display()),
            "Correct or remove that pattern.",
        )
    })
}

fn read_text(path: &Path) -> Result<Option<String>, Failure> {
    let text = fs::metadata(path).and_then(|found| {
        if !found.is_file() {
            Err(io::Error::other("it is not a regular file"))
        } else {
            // Docker allows any bytes in comments.
            bounded::read(path, MAX_TEXT).map(|bytes| decode_lossy(&bytes))
        }
    });
    match text {
        Ok(text) => Ok(Some(text)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(Failure::file("read", path.display(), error)),
    }
}

/// Sorted by their paths in the context.
type Files = Vec<(PathBuf, Arc<Entry>)>;

fn position(files: &Files, path: impl AsRef<Path>) -> Option<usize> {
    files
        .binary_search_by(|(known, _)| known.as_path().cmp(path.as_ref()))
        .ok()
}

/// Lists the files, directories and links that are not ignored, by relative path.
///
/// What cannot be read is no error here: BuildKit reports it if the Dockerfile needs it.
fn list(root: &Path, patterns: &str, listings: &mut Listings) -> Result<Files, Failure> {
    let rules = parse(patterns, root)?;
    let mut files = Files::new();
    let mut bytes = 0_u64;
    let start = root.join("").as_os_str().len();
    let mut pending = Vec::from_iter(listings.of(root).iter().rev().cloned());
    while let Some(entry) = pending.pop() {
        let path = OsStr::from_bytes(&entry.path.as_os_str().as_bytes()[start..]);
        let name = path.to_string_lossy();
        if entry.is_directory && !rules.ignores_all_of(&name) {
            pending.extend(listings.of(&entry.path).iter().rev().cloned());
        }
        if rules.ignores(&name) {
            continue;
        }
        let Some(metadata) = entry.metadata() else {
            continue;
        };
        bytes = bytes.saturating_add(metadata.len());
        files.push((path.into(), Arc::clone(&entry)));
        if files.len() > MAX_FILES || bytes > MAX_BYTES {
            return Err(too_large(root, &files));
        }
    }
    Ok(files)
}

fn too_large(root: &Path, files: &Files) -> Failure {
    let has_too_many = files.len() > MAX_FILES;
    let mut shares = BTreeMap::<_, u64>::new();
    for (path, entry) in files {
        let bytes = entry.metadata().map_or(0, fs::Metadata::len);
        let share = shares.entry(path.iter().next()).or_default();
        *share = share.saturating_add(if has_too_many { 1 } else { bytes });
    }
    let largest = shares.into_iter().max_by_key(|(_, share)| *share);
    let largest = largest.and_then(|(name, _)| name).unwrap_or_default();
    let limit = if has_too_many {
        format!("{MAX_FILES} files")
    } else {
        size(MAX_BYTES)
    };
    Failure::new(
        format!(
            "the build context {} has more than {limit}; its largest part is {}",
            root.display(),
            largest.display()
        ),
        "List what the image does not need in .dockerignore, or push the image yourself and name it with `image`.",
    )
}

/// Hashes names, types, permissions, link targets and contents. Times and owners do not count.
fn hash_files(files: &Files, hash: &mut digest::Context) {
    add(hash, &(files.len() as u64).to_be_bytes());
    for (path, entry) in files {
        let Some(metadata) = entry.metadata() else {
            continue;
        };
        add(hash, path.as_os_str().as_bytes());
        if metadata.is_symlink() {
            add(hash, b"link");
            let target = fs::read_link(&entry.path).unwrap_or_default();
            add(hash, target.as_os_str().as_bytes());
            continue;
        }
        add(hash, &metadata.permissions().mode().to_be_bytes());
        if metadata.is_file() {
            add(hash, entry.digest().map_or("", Digest::hex).as_bytes());
        }
    }
}

/// Adds a field with its length, so that the boundaries between fields count.
fn add(hash: &mut digest::Context, field: &[u8]) {
    hash.update(&(field.len() as u64).to_be_bytes());
    hash.update(field);
}

pub(super) fn sha256(mut reader: impl Read) -> io::Result<Digest> {
    let mut hash = digest::Context::new(&SHA256);
    let mut buffer = [0; 32 * 1024];
    loop {
        match reader.read(&mut buffer)? {
            0 => return Ok(Digest::new(Algorithm::Sha256, hash.finish().as_ref())),
            length => hash.update(&buffer[..length]),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;

    /// Creates a project in a new directory, changes it with a shell command, and reads its context.
    fn read_after(change: &str) -> Result<Context, Failure> {
        let directory = tempfile::tempdir().unwrap();
        let script = format!(
            "mkdir app app/src; cd app; echo 'COPY . /' >../Dockerfile; echo a >src/a; ln -s src/a link
             echo '*.log' >.dockerignore; {change}"
        );
        let mut shell = Command::new("sh");
        let shell = shell.args(["-ec", &script]).current_dir(&directory);
        assert!(shell.status().unwrap().success(), "{change}");
        let root = directory.path().join("app");
        let build = Build {
            name: "shop/web".into(),
            context: root.display().to_string(),
            dockerfile: Some("../Dockerfile".into()),
            ..Build::default()
        };
        Context::read(
            &build,
            "linux/amd64",
            &["data", "var/db"].map(|name| root.join(name)),
            &[root.join("compose.yaml")],
            &mut Listings::default(),
        )
    }

    #[test]
    fn builds_share_what_was_read_but_not_their_ignore_files() {
        let root = tempfile::tempdir().unwrap();
        let write = |name, text| fs::write(root.path().join(name), text).unwrap();
        fs::create_dir(root.path().join("a")).unwrap();
        for name in ["one", "two", "a/b", "a.b"] {
            write(name, "COPY . /");
        }
        write("two.dockerignore", "a");
        let tag = |dockerfile: &str, listings: &mut Listings| {
            let build = Build {
                context: root.path().display().to_string(),
                dockerfile: Some(dockerfile.into()),
                ..Build::default()
            };
            Context::read(&build, "", &[], &[], listings).unwrap().tag
        };
        let shared = &mut Listings::default();
        let one = tag("one", shared);
        assert_ne!(tag("two", shared), one);
        assert_eq!(tag("two", shared), tag("two", &mut Listings::default()));
        write("a/b", "changed");
        assert_eq!(tag("one", shared), one);
        assert_ne!(tag("one", &mut Listings::default()), one);
        // Tags depend on this order, in which `a/b` comes before `a.b`.
        let files = list(root.path(), "", shared).unwrap();
        assert!(files.is_sorted_by_key(|(path, _)| path.clone()));
    }

    #[test]
    fn the_tag_changes_only_with_what_can_reach_the_image() {
        let tag = |change| read_after(change).unwrap().tag;
        let original = tag("");
        for (change, is_same) in [
            ("touch -t 200101010000 src/a", true),
            ("echo x >debug.log", true),
            ("echo x >compose.yaml", true),
            ("mkdir -p var/db; echo x >var/db/rows", true),
            ("mkdir data; echo x >data/rows", true),
            ("echo x >x; echo x >../Dockerfile.dockerignore", true),
            ("touch a.log; echo x >../Dockerfile.dockerignore", false),
            ("echo b >src/a", false),
            ("chmod +x src/a", false),
            ("mv src/a src/b", false),
            ("mkdir empty", false),
            ("mkfifo pipe", false),
            ("ln -sf /dev/zero link", false),
            ("echo 'USER 1' >>../Dockerfile", false),
        ] {
            assert_eq!(tag(change) == original, is_same, "{change}");
        }
    }

    #[test]
    fn data_is_left_out_unless_the_dockerfile_names_it() {
        let context = read_after("mkdir data").unwrap();
        assert!(context.dockerignore.ends_with("\n/data/*\n"));
        assert!(context.notes[0].contains("left out"));
        let named = "mkdir data; echo 'COPY data/seed /' >../Dockerfile";
        let context = read_after(named).unwrap();
        assert!(context.notes[0].contains("causes a new build"));
        let changed = read_after(&format!("{named}; touch data/seed")).unwrap();
        assert_ne!(context.tag, changed.tag);
    }

    #[test]
    fn a_compose_file_counts_if_the_dockerfile_names_it() {
        let tag = |text| {
            let change = format!("echo {text} >compose.yaml; echo 'COPY *.yaml /' >../Dockerfile");
            read_after(&change).unwrap().tag
        };
        assert_ne!(tag("a"), tag("b"));
    }

    #[test]
    fn bad_contexts_are_refused_with_the_file_s_name() {
        for (change, text) in [
            ("truncate -s 5G src/a", "4.0 GB; its largest part is src"),
            ("rm ../Dockerfile", "Dockerfile does not exist"),
            ("rm ../Dockerfile; mkfifo ../Dockerfile", "not a regular"),
            ("echo '[' >>.dockerignore", ".dockerignore, line 2"),
            ("cd ..; rm -r app", "cannot read the build context"),
        ] {
            let error = read_after(change).err().unwrap().to_string();
            assert!(error.contains(text), "{error}");
        }
    }
}
