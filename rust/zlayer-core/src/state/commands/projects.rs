//! Rules of projects.

use std::sync::{Arc, LazyLock};

use crate::command::{Outcome, Refusal};
use crate::events::record::EventKind;
use crate::project::{
    DEFAULT, ProjectRecord, SEPARATOR, StoredProject, local_name, project_of, qualify,
};
use crate::service::shared_name;
use crate::service::{ServiceRecord, is_sha256};
use crate::state::control_state::{Applied, State};
use crate::state::project_accounts::is_project_uid;
use crate::state::rules;

/// Maximum number of projects.
pub(in crate::state) const PROJECTS_MAX: usize = 1_000;

/// Number of uploads that a project remembers. An upload's record is needed only until a version
/// refers to it.
const UPLOADS_MAX: usize = 512;

/// Maximum number of items of one kind that a refusal lists.
const NAMED_MAX: usize = 3;

static DEFAULT_PROJECT: LazyLock<ProjectRecord> = LazyLock::new(|| ProjectRecord::new(DEFAULT));

/// Check the record of a project.
pub(in crate::state) fn check_project(project: &StoredProject) -> Result<(), Refusal> {
    if project.uploads.len() > UPLOADS_MAX
        || !project.uploads.iter().all(|upload| is_sha256(upload))
    {
        return Err(rules::invalid("uploads", format!("at most {UPLOADS_MAX} SHA-256 hashes")));
    }
    if let Some(uid) = project.uid.filter(|uid| !is_project_uid(*uid)) {
        return Err(rules::invalid("uid", format!("{uid} is outside the range of projects")));
    }
    project.settings.check().map_err(|(field, reason)| rules::invalid(field, reason))
}

impl State {
    /// Return a project.
    pub fn project(&self, name: &str) -> Option<&ProjectRecord> {
        match name {
            DEFAULT => Some(&DEFAULT_PROJECT),
            _ => self.projects.get(name).map(|stored| &stored.settings),
        }
    }

    /// Return a project that a request names.
    ///
    /// # Errors
    /// [`Refusal::ProjectNotFound`].
    pub fn existing_project(&self, name: &str) -> Result<&ProjectRecord, Refusal> {
        let missing = || Refusal::ProjectNotFound { name: rules::cut(name, 64).to_owned() };
        self.project(name).ok_or_else(missing)
    }

    /// Return the project that a key, a lock or an election counts against: the one in its prefix
    /// `PROJECT/`, or else `default`.
    pub(super) fn project_of_key<'a>(&self, key: &'a str) -> &'a str {
        let prefix = key.split_once('/').map(|(prefix, _)| prefix);
        prefix.filter(|prefix| self.projects.contains_key(*prefix)).unwrap_or(DEFAULT)
    }

    /// Return the project `default`, then the others by name.
    pub fn projects(&self) -> impl Iterator<Item = &ProjectRecord> {
        std::iter::once(&*DEFAULT_PROJECT)
            .chain(self.projects.values().map(|stored| &stored.settings))
    }

    /// Return the index of the command that last changed a project's settings; 0 if none has.
    pub fn project_revision(&self, name: &str) -> u64 {
        self.projects.get(name).map_or(0, |stored| stored.revision)
    }

    /// Return a number that grows whenever a project is created, changed or removed.
    pub fn projects_revision(&self) -> u64 {
        self.projects_revision
    }

    /// Return a project's services and jobs whose qualified names come after `after`, by name.
    pub fn services_in<'a>(
        &'a self,
        project: &str,
        after: &str,
    ) -> impl Iterator<Item = &'a Arc<ServiceRecord>> + use<'a> {
        let prefix = qualify(project, "");
        let is_default = project == DEFAULT;
        let first = std::ops::Bound::Excluded(after.max(&prefix).to_owned());
        let names = self.service_ids.range((first, std::ops::Bound::Unbounded));
        names
            .take_while(move |(name, _)| name.starts_with(&prefix))
            .filter(move |(name, _)| !(is_default && name.contains(SEPARATOR)))
            .filter_map(|(_, id)| self.services.get(id))
    }

    /// Return the reason why a version of a service or job must not be started again: its project's
    /// settings have changed, or the token whose account it runs as was revoked. `None` if it may
    /// start.
    pub fn outdated(&self, service: &ServiceRecord, version: u64) -> Option<String> {
        let project =
            self.project(project_of(&service.name)).filter(|project| project.name != DEFAULT)?;
        let spec = service.spec(version).ok()?;
        let name = local_name(&service.name);
        let has_token = spec.owner.is_empty()
            || self.api_tokens.get(&spec.owner).is_some_and(|token| {
                token.user == spec.user && token.project.as_ref() == Some(&project.name)
            });
        if !has_token {
            return Some(format!(
                "this version of {name} runs as the account of token {}, which was revoked",
                spec.owner
            ));
        }
        (!project.has_admitted(spec)).then(|| {
            format!(
                "the settings of {} have changed since this version of {name} was applied",
                project.name
            )
        })
    }

    /// Whether a project has uploaded or produced an artifact.
    pub fn has_artifact(&self, project: &str, sha256: &str) -> bool {
        self.artifacts_of(project).any(|(hash, _)| hash == sha256)
    }

    /// Return the hashes of the artifacts that a project has uploaded or produced, with their sizes
    /// where recorded. A hash may appear more than once.
    pub fn artifacts_of<'a>(
        &'a self,
        project: &'a str,
    ) -> impl Iterator<Item = (&'a str, Option<u64>)> {
        let uploads = self.projects.get(project).into_iter().flat_map(|record| &record.uploads);
        let stored = self.services_in(project, "").flat_map(|service| service.stored_artifacts());
        let apps = self.applications().filter(move |app| project_of(&app.name) == project);
        let stored =
            stored.chain(apps.flat_map(|app| app.stored_artifacts().map(|(_, file)| file)));
        let uploads = uploads.map(|sha256| (sha256.as_str(), None));
        uploads.chain(stored.map(|(sha256, size)| (sha256, Some(size))))
    }

    pub(in crate::state) fn put_project(
        &mut self,
        settings: &ProjectRecord,
        if_revision: Option<u64>,
    ) -> Applied {
        let name = &settings.name;
        let existing = self.projects.get(&settings.name);
        let uploads = existing.map_or_default(|existing| existing.uploads.clone());
        let stored = StoredProject {
            settings: settings.clone(),
            revision: self.applied_index,
            uploads,
            uid: existing.and_then(|existing| existing.uid),
        };
        check_project(&stored)?;
        let revision = self.project_revision(name);
        if if_revision.is_some_and(|wanted| wanted != revision) {
            return Err(Refusal::RevisionMismatch { key: name.clone(), revision });
        }
        if existing.is_none() && self.projects.len() >= PROJECTS_MAX {
            let limit = PROJECTS_MAX as u64;
            return Err(Refusal::LimitReached { what: "projects".into(), limit });
        }
        if existing.is_none_or(|existing| existing.settings != *settings) {
            let action = if existing.is_some() { "updated" } else { "created" };
            self.record_project_event(name, action);
            self.digest.fold(settings);
            self.projects.insert(name.clone(), Arc::new(stored));
            self.assign_project_uids();
        }
        Ok(Outcome::Done)
    }

    pub(in crate::state) fn remove_project(&mut self, name: &str) -> Applied {
        if self.existing_project(name)?.name == DEFAULT {
            return Err(rules::invalid("name", "the project default can't be removed"));
        }
        let names_by_kind = |is_job| {
            let services =
                self.services_in(name, "").filter(move |item| item.job.is_some() == is_job);
            services.map(|item| &item.name)
        };
        let tokens = self.api_tokens().filter(|token| token.project.as_deref() == Some(name));
        let slots = self.volumes.slots().filter(|(service, ..)| project_of(service) == name);
        let volumes: Vec<String> = (slots.map(|(item, slot, _)| match shared_name(item) {
            Some(shared) => format!("the project ({shared})"),
            None => format!("{item}.{slot}"),
        }))
        .collect();
        let kinds = [
            summarize_names(
                "applications",
                self.applications.keys().filter(|item| project_of(item) == name),
            ),
            summarize_names("services", names_by_kind(false)),
            summarize_names("jobs", names_by_kind(true)),
            summarize_names("secrets", self.secrets.keys().filter(|item| project_of(item) == name)),
            summarize_names("volumes of", volumes.iter()),
            summarize_names("API tokens", tokens.map(|token| &token.name)),
        ];
        let contents = kinds.into_iter().flatten().collect::<Vec<_>>().join(", ");
        if !contents.is_empty() {
            return Err(Refusal::ProjectInUse { name: name.to_owned(), contents });
        }
        self.projects.remove(name);
        self.record_project_event(name, "removed");
        Ok(Outcome::Done)
    }

    pub(in crate::state) fn note_upload(&mut self, project: &str, sha256: &str) -> Applied {
        self.existing_project(project)?;
        if !is_sha256(sha256) {
            return Err(rules::invalid("sha256", "64 lower-case hexadecimal digits"));
        }
        if let Some(stored) = self.projects.get_mut(project) {
            let uploads = &mut Arc::make_mut(stored).uploads;
            uploads.retain(|upload| upload != sha256);
            uploads.push(sha256.to_owned());
            uploads.drain(..uploads.len().saturating_sub(UPLOADS_MAX));
            self.digest.fold(&(project, sha256));
        }
        Ok(Outcome::Done)
    }

    fn record_project_event(&mut self, name: &str, action: &str) {
        self.projects_revision = self.applied_index;
        self.record_event(EventKind::ProjectChanged, None, None, &format!("{name} {action}"));
    }
}

/// Format the first few names of a kind, such as `jobs (a, b, c and 4 more)`; `None` if there are
/// no names.
fn summarize_names<'a>(kind: &str, mut names: impl Iterator<Item = &'a String>) -> Option<String> {
    let first = names.by_ref().take(NAMED_MAX).map(|name| local_name(name));
    let first = first.collect::<Vec<_>>().join(", ");
    match names.count() {
        _ if first.is_empty() => None,
        0 => Some(format!("{kind} ({first})")),
        more => Some(format!("{kind} ({first} and {more} more)")),
    }
}
