//! Translates one service of a project as `swarmer up` would, for `swarmer run`.

use swarmer_compose::{LoadedProject, Translation};
use swarmer_plan::deploys::project::Command;
use swarmer_plan::spec::Spec;
use swarmer_plan::spec::stack::Stack;

use super::build::BuildOptions;
use super::images;
use super::session::Session;
use crate::client::connect::Connect;
use crate::failure::Failure;
use crate::terminal::output;
use crate::terminal::table::clean;

/// A project, with what the cluster knows about its stack.
pub(crate) struct OneService {
    session: Session,
    /// As the Compose file names it.
    service: String,
}

impl OneService {
    pub(crate) async fn open(
        connect: &Connect<'_>,
        project: LoadedProject,
        service: &str,
    ) -> Result<Self, Failure> {
        Ok(Self {
            session: Session::open(connect, project).await?,
            service: service.to_owned(),
        })
    }

    /// Whether `swarmer deploy` has made the stack, which reads Compose files by other rules.
    pub(crate) fn is_stack_file(&self) -> bool {
        self.session.state.command == Some(Command::Deploy)
    }

    /// Returns the service's specification and the project's stack, without building or pulling anything.
    pub(crate) async fn preview(self, connect: &Connect<'_>) -> Result<(Spec, Stack), Failure> {
        let (spec, translation) = self.translate(connect, true).await?;
        Ok((spec, translation.stack))
    }

    /// Like [`Self::preview`], but builds the image, and prints the warnings about the service.
    pub(crate) async fn prepare(self, connect: &Connect<'_>) -> Result<(Spec, Stack), Failure> {
        let service = self.service.clone();
        let first = self.session.translate_without_images()?;
        if let Some(mount) = first
            .mounts
            .iter()
            .find(|mount| mount.services.contains(&service))
        {
            let key = &mount.key;
            return Err(Failure::new(
                format!(
                    "cannot run {service}, because its mount {key} may be data or configuration"
                ),
                format!(
                    "Decide with `swarmer up --data {key}` or `--config {key}`, or add :ro to the mount if the service only reads it."
                ),
            ));
        }
        let (spec, translation) = self.translate(connect, false).await?;
        for note in &translation.notes {
            if note.is_warning && note.services.contains(&service) {
                output::note(&format!("warning: {service}: {}", clean(&note.text)));
            }
        }
        Ok((spec, translation.stack))
    }

    async fn translate(
        mut self,
        connect: &Connect<'_>,
        dry_run: bool,
    ) -> Result<(Spec, Translation), Failure> {
        let name = format!("{}_{}", self.session.project.name, self.service);
        let mut first = self.session.translate_without_images()?;
        first.stack.services.retain(|other, _| *other == name);
        first.builds.retain(|build| build.services.contains(&name));
        let options = BuildOptions::quiet();
        let images = images::prepare(connect, &mut self.session, &first, &options, dry_run);
        let images = Box::pin(images).await?;
        if !dry_run {
            images.require_known()?;
        }
        let mut translation = images.translate(&self.session)?;
        let spec = translation.stack.services.remove(&name).unwrap_or_default();
        Ok((spec, translation))
    }
}
