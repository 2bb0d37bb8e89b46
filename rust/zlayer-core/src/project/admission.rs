//! Admission control: applies a project's rules to its declarations, tokens and replicas.

use super::member::Member;
use super::record::ProjectRecord;
use crate::access::grant::Grant;
use crate::advice::{Advice, AdviceVerb};
use crate::names::qualified::DEFAULT;
use crate::service::{Limit, Run, ServiceError, Spec};

impl ProjectRecord {
    /// Give a declaration its author's account or the project's, and the project's nodes and
    /// defaults. Reject anything that the project does not allow. Idempotent. The project `default`
    /// does not need this call.
    ///
    /// # Errors
    /// [`ServiceError::Invalid`] that names the field.
    pub fn admit(&self, spec: &mut Spec, author: Member<'_>) -> Result<(), ServiceError> {
        let place = &mut spec.place;
        if place.cpu_millicores == 0 {
            place.cpu_millicores = self.defaults.cpu_millicores.unwrap_or(0);
        }
        if place.memory_bytes == 0 {
            place.memory_bytes = self.defaults.memory_bytes.unwrap_or(0);
        }
        // This cap is applied here and not in `restrict`. There it would make versions that earlier
        // releases admitted fail `has_admitted`, which suspends their schedules.
        if let Some(max_time_ms) = self.max_time_ms.filter(|_| spec.is_job()) {
            spec.update.stop_within_ms = spec.update.stop_within_ms.min(max_time_ms);
        }
        spec.fill_job_defaults();
        if let Some(job) = &mut spec.job {
            job.preemptible |= self.preemptible && !job.interactive;
            if self.hard_limits && (spec.place.cpu_millicores > 0 || spec.place.memory_bytes > 0) {
                spec.limit = Limit::Hard;
            }
        }
        self.restrict(spec, author)
    }

    /// Apply the project's restrictions to a declaration. The project's defaults are left out,
    /// because they forbid nothing.
    fn restrict(&self, spec: &mut Spec, author: Member<'_>) -> Result<(), ServiceError> {
        let name = &self.name;
        spec.project.clone_from(name);
        spec.fill_job_defaults();
        if spec.run == Run::Attached {
            return refuse("attached", "only the project default has attached services".into());
        }
        if self.no_services && !spec.is_job() {
            return refuse("kind", format!("project {name} has no services: run it as a job"));
        }
        let user = author.user.or(self.user.as_deref());
        // If no account is enforced, an image can already choose any user with `USER`. Setting
        // `user` then grants no extra rights.
        let is_image_user = user.is_none() && spec.user.is_some() && spec.image.is_some();
        if let Some(image) = &mut spec.image {
            image.resolves_user = is_image_user;
        }
        if spec.user.is_none() {
            spec.user = user.map(str::to_owned);
        } else if spec.user.as_deref() != user && !is_image_user {
            let account = user.unwrap_or("its own account");
            let subject = match author.user {
                Some(_) => format!("the work of token {}", author.name),
                None => format!("project {name}"),
            };
            return refuse("user", format!("{subject} runs as {account}: leave it out"));
        }
        author.user.map_or("", |_| author.name).clone_into(&mut spec.owner);
        if let (Some(job), Some(limit)) = (&mut spec.job, self.max_time_ms) {
            let timeout = *job.timeout_ms.get_or_insert(limit);
            if timeout > limit {
                let limit = format_duration(limit);
                let timeout = format_duration(timeout);
                return refuse(
                    "timeout",
                    format!("at most {limit} in project {name}, got {timeout}"),
                );
            }
        }
        if self.sandbox && !spec.is_contained() {
            let reason =
                format!("project {name} requires an image or a sandbox: set sandbox: true");
            return refuse("sandbox", format!("{reason}, or use `run --sandbox`"));
        }
        if let Some(privileged) =
            spec.published().iter().find(|port| port.port < 1024 && user.is_some())
        {
            let reason =
                format!("{privileged} is privileged, and project {name} runs under an account");
            return refuse("publish", format!("{reason}: use a port from 1024 up, or a route"));
        }
        // With an image, `workdir` is not a host path.
        let workdir = spec.workdir.as_ref().filter(|_| spec.image.is_none());
        workdir.into_iter().try_for_each(|path| self.check_path("workdir", path))?;
        for (volume, host) in
            spec.volumes.iter().filter_map(|(name, declared)| Some((name, declared.host.as_ref()?)))
        {
            self.check_path(&format!("volumes.{volume}.host"), host)?;
        }
        check_grants(name, &spec.allow).or_else(|reason| refuse("allow", reason))?;
        if let (Some(job), Some(max_priority)) = (&mut spec.job, self.max_priority) {
            // A job that names no priority has 0, which must not be refused.
            if job.priority != 0 && job.priority > max_priority {
                let reason =
                    format!("at most {max_priority} in project {name}, got {}", job.priority);
                return refuse("job.priority", reason);
            }
            job.priority = job.priority.min(max_priority);
        }
        match spec.place.selector.and(&self.select) {
            Ok(combined) => spec.place.selector = combined,
            Err(error) => return refuse("select", format!("with that of project {name}: {error}")),
        }
        Ok(())
    }

    /// Whether a stored declaration satisfies the project's current settings.
    pub(crate) fn has_admitted(&self, spec: &Spec) -> bool {
        let mut readmitted = spec.clone();
        self.restrict(&mut readmitted, Member::owning(spec)).is_ok() && readmitted == *spec
    }

    fn check_path(&self, field: &str, path: &str) -> Result<(), ServiceError> {
        if self.allows_path(path) {
            return Ok(());
        }
        let name = &self.name;
        let allowed = self.allow_paths.join(", ");
        let allowed = if allowed.is_empty() { "none" } else { &allowed };
        let reason = format!(
            "{path} is outside the paths of project {name} ({allowed}); an admin sets them with {}",
            Advice::new(AdviceVerb::ProjectAllowPath, name)
        );
        refuse(field, reason)
    }
}

/// Format milliseconds as in a job file, such as `1h30m`.
fn format_duration(mut ms: u64) -> String {
    let units = [(86_400_000, "d"), (3_600_000, "h"), (60_000, "m"), (1_000, "s"), (1, "ms")];
    let parts = units.into_iter().filter_map(|(size, unit)| {
        let count = ms / size;
        ms %= size;
        (count > 0).then(|| format!("{count}{unit}"))
    });
    parts.collect()
}

fn refuse(field: &str, reason: String) -> Result<(), ServiceError> {
    Err(ServiceError::Invalid { field: field.to_owned(), why: reason })
}

/// Check that grants cover only values, locks and elections below `PROJECT/`.
///
/// # Errors
/// A message that names the grant that reaches outside the project.
pub fn check_grants(project: &str, grants: &[Grant]) -> Result<(), String> {
    let project_prefix = format!("{project}/");
    let is_outside = |grant: &&Grant| match grant {
        Grant::ReadValues(prefix)
        | Grant::WriteValues(prefix)
        | Grant::Lock(prefix)
        | Grant::Elect(prefix) => project != DEFAULT && !prefix.starts_with(&project_prefix),
        // Responses to these requests are filtered by project.
        Grant::ReadNodes | Grant::ReadServices | Grant::ReadEvents => false,
    };
    grants.iter().find(is_outside).map_or(Ok(()), |grant| {
        Err(format!(
            "{grant} is outside project {project}: its prefix must begin with {project_prefix}"
        ))
    })
}
