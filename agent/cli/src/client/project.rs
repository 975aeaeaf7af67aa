//! The Compose project that a command works on: the options that choose it, and access to its files.

use std::io::ErrorKind;
use std::path::Path;

use clap::Args;
use swarmer_compose::{LoadedProject, Project};
use swarmer_plan::deploys::variables::StoredVariables;
use swarmer_runtime::disk::bounded;

use super::connect::Connect;
use super::projects;
use crate::failure::Failure;
use crate::text_file::PROJECT_FILE_LIMIT;

#[derive(Args, Clone, Default)]
pub(crate) struct ProjectOptions {
    /// A Compose file. Later files override earlier ones. Default: compose.yaml or docker-compose.yml in this directory or a parent, with its override file
    #[arg(short, long = "file", value_name = "FILE")]
    pub(crate) files: Vec<String>,
    /// Read the variables for the Compose files from this file instead of .env
    #[arg(long = "env-file", value_name = "FILE")]
    env_files: Vec<String>,
    /// Also use the services of this profile
    #[arg(long = "profile", value_name = "PROFILE")]
    profiles: Vec<String>,
    /// The directory where relative paths start. Default: that of the first Compose file
    #[arg(long, value_name = "DIRECTORY")]
    project_directory: Option<String>,
    /// The stack's name. Default: COMPOSE_PROJECT_NAME, else `name:` in the file, else the directory's name
    #[arg(short = 'p', long, alias = "project-name", visible_alias = "stack")]
    pub(crate) name: Option<String>,
    #[arg(skip)]
    pub(crate) stored: Box<StoredVariables>,
}

impl ProjectOptions {
    /// Returns the options that choose only this file.
    pub(crate) fn of_file(file: &Path, name: Option<&str>) -> Self {
        Self {
            files: vec![file.display().to_string()],
            name: name.map(str::to_owned),
            ..Self::default()
        }
    }

    /// Adds the variables that the cluster stores for the project's stack. They cannot change the stack's name.
    pub(crate) async fn with_stored(&self, connect: &Connect<'_>) -> Result<Self, Failure> {
        let Some(name) = self.stack_name() else {
            return Ok(self.clone());
        };
        let stored = projects::variables(&connect.operator()?, &name).await?;
        Ok(Self {
            name: Some(name),
            stored: Box::new(stored),
            ..self.clone()
        })
    }

    /// The variables of the local `.env` that are not stored with the same value.
    pub(crate) fn ignored_variables(&self) -> Vec<String> {
        let local =
            self.with_project(|project| project.stored.and_then(|_| project.local_variables()));
        let local = local.ok().flatten().unwrap_or_default().into_iter();
        local
            .filter(|(name, value)| self.stored.values.get(name) != Some(value))
            .map(|(name, _)| name)
            .collect()
    }

    pub(crate) fn load(&self) -> Result<LoadedProject, Failure> {
        self.with_project(|project| project.load())?
            .map_err(Failure::Config)
    }

    /// Loads the project from other files than those on the disk. `None`: they are no valid project.
    pub(crate) fn load_from(
        &self,
        file: &impl Fn(&str) -> Result<Option<Vec<u8>>, String>,
    ) -> Option<LoadedProject> {
        let loaded = self.with_project(|project| Project { file, ..*project }.load());
        loaded.ok()?.ok()
    }

    /// Loads the project with the profile that this service needs. `None`: the project has no such service.
    pub(crate) fn load_with(&self, service: &str) -> Result<Option<LoadedProject>, Failure> {
        let mut project = self.load()?;
        if let Some(profile) = project.inactive_profiles.get(service) {
            let mut options = self.clone();
            options.profiles.push(profile.clone());
            project = options.load()?;
        }
        let has_service = project.to_json()["services"].get(service).is_some();
        Ok(has_service.then_some(project))
    }

    /// Returns the project's directory, or `None` outside a project.
    pub(crate) fn directory(&self) -> Option<String> {
        self.with_project(|project| project.find_directory()).ok()?
    }

    /// Returns a variable from the shell, or else from the project's `.env`.
    pub(crate) fn variable(&self, name: &str) -> Option<String> {
        let found = self.with_project(|project| project.find_variable(name));
        found.unwrap_or_else(|_| std::env::var(name).ok())
    }

    /// Returns the stack's name without loading the services, or `None` outside a project.
    pub(crate) fn stack_name(&self) -> Option<String> {
        let found = || self.with_project(|project| project.find_name()).ok()?;
        self.name.clone().or_else(found)
    }

    fn with_project<T>(&self, act: impl FnOnce(&Project<'_>) -> T) -> Result<T, Failure> {
        let directory = std::env::current_dir();
        let directory =
            directory.map_err(|error| Failure::file("find", "the working directory", error))?;
        Ok(act(&Project {
            working_directory: &directory.to_string_lossy(),
            files: &self.files,
            env_files: &self.env_files,
            profiles: &self.profiles,
            name: self.name.as_deref(),
            project_directory: self.project_directory.as_deref(),
            variable: &|name| std::env::var(name).ok(),
            file: &read,
            stored: (self.stored.revision != 0).then_some(&self.stored.values),
        }))
    }
}

/// The name in Docker of a service or volume of the project in the working directory. Commands try it only after the
/// name as it is given has selected nothing.
pub(crate) fn full_name(short: &str) -> Option<String> {
    Some(format!(
        "{}_{short}",
        ProjectOptions::default().stack_name()?
    ))
}

pub(crate) fn read(path: &str) -> Result<Option<Vec<u8>>, String> {
    match bounded::read(path, PROJECT_FILE_LIMIT) {
        Ok(content) => Ok(Some(content)),
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => {
            Ok(None)
        }
        Err(error) => Err(error.to_string()),
    }
}
