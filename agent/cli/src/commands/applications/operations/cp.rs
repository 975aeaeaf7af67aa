//! `swarmer cp`: copies files between this machine and a service's containers, by the rules of `docker cp`.

use std::fs;
use std::io::{self, Seek as _};
use std::path::{Path, PathBuf};

use clap::Args;
use serde_json::json;
use swarmer_plan::operations::selection::name;
use swarmer_plan::spec::Service;

use super::archive::{Source, Stamps};
use super::runner::in_temporary_container;
use super::services::{Container, Services};
use super::transfer::is_mounted;
use crate::client::connect::Connect;
use crate::client::project::ProjectOptions;
use crate::failure::Failure;
use crate::terminal::table::clean;
use crate::terminal::{output, progress};

/// Stands for a tar archive on standard input or output.
const STREAM: &str = "-";

#[derive(Args)]
pub struct Arguments {
    #[command(flatten)]
    project: ProjectOptions,
    /// Use only the replica with this number. By default, files are copied to all replicas, or from the first healthy one
    #[arg(long, value_name = "N")]
    index: Option<u64>,
    /// Keep the numeric owners of files that are copied to a container. By default they belong to root
    #[arg(short, long)]
    archive: bool,
    /// If SOURCE is a symbolic link, copy its target
    #[arg(short = 'L', long)]
    follow_link: bool,
    /// Accepted for compatibility with Compose: files are copied to all replicas by default
    #[arg(long = "all", hide = true)]
    _all: bool,
    /// SERVICE:PATH, a local path, or - for a tar archive on standard input. DIRECTORY/. means the directory's content
    source: String,
    /// SERVICE:PATH, a local path, or - for a tar archive on standard output
    destination: String,
}

/// Splits `SERVICE:PATH`. A local path with a colon must begin with a dot or a slash.
fn in_service(text: &str) -> Option<(&str, &str)> {
    let parts = text.split_once(':');
    parts.filter(|(service, _)| {
        !service.is_empty() && !service.starts_with('.') && !service.contains('/')
    })
}

/// The name under which the source is put into the destination. `None`: it becomes the destination, or is merged
/// with it. `present`: whether the destination is a directory, if it exists.
fn name_inside<'s>(
    (source, is_directory): (&'s str, bool),
    (destination, present): (&str, Option<bool>),
) -> Result<Option<&'s str>, String> {
    let name = source.trim_end_matches('/').rsplit('/').next();
    match (is_directory, present) {
        (false, _) if source.ends_with('/') || source.ends_with("/.") => {
            Err(format!("{source} is not a directory"))
        }
        (_, Some(true)) => Ok(name.filter(|name| !["", ".", ".."].contains(name))),
        (true, Some(false)) => Err(format!(
            "the directory {source} cannot replace the file {destination}"
        )),
        (false, _) if destination.ends_with('/') || destination.ends_with("/.") => {
            Err(format!("the directory {destination} does not exist"))
        }
        _ => Ok(None),
    }
}

pub(crate) async fn run(arguments: &Arguments, connect: &Connect<'_>) -> Result<(), Failure> {
    let from = &arguments.source;
    let to = &arguments.destination;
    let ((wanted, path), is_upload) = match (in_service(from), in_service(to)) {
        (Some(remote), None) if !remote.1.is_empty() && !to.is_empty() => (remote, false),
        (None, Some(remote)) if !remote.1.is_empty() && !from.is_empty() => (remote, true),
        _ => {
            return Err(Failure::usage(
                "one path must have the form SERVICE:PATH, and the other must be on this machine",
                "For example, run `swarmer cp web:/app/log.txt .`. Begin a local path that contains a colon with ./",
            ));
        }
    };
    let services = Services::load(&arguments.project, connect).await?;
    let service = services.one(wanted)?;
    let name = name(service);
    let spec = service.spec();
    let copy = async |containers: &[Container]| match (is_upload, containers) {
        (false, [container, ..]) => download(arguments, container, path).await,
        _ if from == STREAM => upload_stream(containers, path).await,
        _ => upload(arguments, containers, path).await,
    };
    let copy = async |containers: &[Container]| {
        copy(containers).await.map_err(|failure| match failure {
            Failure::Refused { text, .. } => {
                Failure::new(clean(&format!("cannot copy {from} to {to}: {text}")), "")
            }
            other => other,
        })
    };
    progress::set(&format!("Copying {from} to {to}"));
    if !spec.is_stopped() && spec.replicas() != Some(0) {
        copy(&containers(&services, service, arguments.index, is_upload).await?).await?;
    } else if is_upload && !is_mounted(spec, path) {
        return Err(Failure::new(
            format!("{name} has no container, and {path} is in none of its volumes"),
            format!("Copy the files into a volume, or first run `swarmer start {wanted}`."),
        ));
    } else {
        let copy = async |container: Container| copy(&[container]).await;
        in_temporary_container(&services, service, copy).await?;
    }
    if is_upload && !is_mounted(spec, path) {
        output::note(&format!(
            "{path} is not in a volume, so the files are lost when {name} is restarted, stopped or deployed."
        ));
    }
    if connect.json() && to != STREAM {
        output::json(&json!({ "service": name, "source": from, "destination": to }))
    } else {
        Ok(())
    }
}

async fn containers(
    services: &Services,
    service: &Service,
    index: Option<u64>,
    is_upload: bool,
) -> Result<Vec<Container>, Failure> {
    let chosen = services.replica(name(service), index).await?;
    if !is_upload || index.is_some() {
        return Ok(vec![chosen]);
    }
    let mut others = services.tasks(&[name(service)]).await?;
    others.retain(|task| task.is_running() && task.is_wanted && task.container != chosen.id);
    let others = others.iter().map(|task| services.container(task));
    [Ok(chosen)].into_iter().chain(others).collect()
}

/// Like any program, `cp` follows a link if the path says that it is a directory.
fn follows_link(arguments: &Arguments, source: &str) -> bool {
    arguments.follow_link || source.ends_with('/') || source.ends_with("/.") || source == "."
}

async fn download(
    arguments: &Arguments,
    container: &Container,
    source: &str,
) -> Result<(), Failure> {
    let path = if follows_link(arguments, source) {
        container.resolve(source).await?.0
    } else {
        source.to_owned()
    };
    let source = source.to_owned();
    let destination = arguments.destination.clone();
    if destination == STREAM {
        progress::hide();
        let print = |mut archive| io::copy(&mut archive, &mut io::stdout().lock());
        return container.download(&path, print).await.map(drop);
    }
    let root_for = move |is_directory| {
        let present = fs::metadata(&destination).ok();
        if present
            .as_ref()
            .is_some_and(|metadata| !metadata.is_dir() && !metadata.is_file())
        {
            return Err(io::Error::other(format!(
                "{destination} is neither a file nor a directory"
            )));
        }
        let present = present.map(|metadata| metadata.is_dir());
        let inside = name_inside((&source, is_directory), (&destination, present));
        let root = fs::canonicalize(&destination).or_else(|_| std::path::absolute(&destination))?;
        Ok(match inside.map_err(io::Error::other)? {
            Some(name) => root.join(name),
            None => root.components().collect(),
        })
    };
    container.copy_out(&path, root_for, Stamps::new()).await
}

async fn upload(
    arguments: &Arguments,
    containers: &[Container],
    destination: &str,
) -> Result<(), Failure> {
    let source = arguments.source.as_str();
    let unreadable = |error| Failure::file("read", source, error);
    let path = if follows_link(arguments, source) {
        fs::canonicalize(source).map_err(unreadable)?
    } else {
        PathBuf::from(source)
    };
    let is_directory = fs::symlink_metadata(&path).map_err(unreadable)?.is_dir();
    for container in containers {
        let (resolved, present) = container.resolve(destination).await?;
        let inside = name_inside((source, is_directory), (destination, present));
        let resolved = Path::new("/").join(resolved);
        let (directory, name) = match inside.map_err(|why| Failure::new(why, ""))? {
            Some(name) => (resolved.as_path(), name.into()),
            None if present == Some(true) => (resolved.as_path(), PathBuf::new()),
            None => (
                resolved.parent().unwrap_or(&resolved),
                resolved.file_name().unwrap_or_default().into(),
            ),
        };
        let files = Source {
            path: path.clone(),
            parent: PathBuf::new(),
            name,
            keeps_owners: arguments.archive,
        };
        let from_root = Source {
            parent: directory.components().skip(1).collect(),
            ..files.clone()
        };
        match container
            .upload(&directory.to_string_lossy(), move |to| files.pack(to))
            .await
        {
            // Docker refuses a relative link that leaves the directory, but / may be read-only.
            Err(refusal @ Failure::Refused { status: 500, .. }) => container
                .upload("/", move |to| from_root.pack(to))
                .await
                .map_err(|_| refusal)?,
            result => result?,
        };
    }
    Ok(())
}

/// Standard input is stored first, because each replica needs it.
async fn upload_stream(containers: &[Container], directory: &str) -> Result<(), Failure> {
    let unreadable = |error| Failure::file("read", "standard input", error);
    let store = || {
        let mut file = tempfile::tempfile()?;
        io::copy(&mut io::stdin(), &mut file).map(|_| file)
    };
    let stored = tokio::task::spawn_blocking(store)
        .await
        .map_err(io::Error::other);
    let stored = stored.flatten().map_err(unreadable)?;
    for container in containers {
        let mut file = stored.try_clone().map_err(unreadable)?;
        let send = move |mut to| file.rewind().and_then(|()| io::copy(&mut file, &mut to));
        container.upload(directory, send).await?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_local_path_may_contain_a_colon() {
        assert_eq!(in_service("db:/dump-12:00"), Some(("db", "/dump-12:00")));
        for local in ["dump", "./dump-12:00", "/tmp/a:b", "old/a:b", "-"] {
            assert_eq!(in_service(local), None);
        }
    }

    #[test]
    fn the_destination_follows_the_rules_of_docker_cp() {
        for (source, destination, expected) in [
            (("a/file", false), ("new", None), Ok(None)),
            (("a/file", false), ("new/", None), Err(())),
            (("a/file", false), ("old", Some(false)), Ok(None)),
            (("a/file", false), ("old", Some(true)), Ok(Some("file"))),
            (("a/file/.", false), ("old", Some(true)), Err(())),
            (("a/dir", true), ("new/", None), Ok(None)),
            (("a/dir", true), ("old", Some(false)), Err(())),
            (("a/dir/", true), ("old", Some(true)), Ok(Some("dir"))),
            (("a/dir/.", true), ("old", Some(true)), Ok(None)),
            (("a/..", true), ("old", Some(true)), Ok(None)),
            (("/", true), ("old", Some(true)), Ok(None)),
        ] {
            assert_eq!(
                name_inside(source, destination).map_err(drop),
                expected,
                "{source:?} {destination:?}"
            );
        }
    }
}
