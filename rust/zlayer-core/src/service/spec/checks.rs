//! Validation of a declaration, as far as that does not depend on the fleet.

use std::collections::BTreeMap;

use super::{Kind, Run, Spec, sigterm};
use crate::access::grant::GRANTS_MAX;
use crate::job::JobSpec;
use crate::names::labels::{NAME_RULE, is_name};
use crate::resources::Affinity;
use crate::service::artifact::{Artifact, is_sha256};
use crate::service::error::{ServiceError, invalid};
use crate::service::files;
use crate::service::process::{Limit, Logs, check_signal, is_command};
use crate::service::requirements;
use crate::service::volumes;
use crate::workload::needs::{JOB_NEEDS_MAX, NEEDS_MAX, variable_name};

/// Maximum number of words of a command.
const WORDS_MAX: usize = 256;

/// Maximum size in bytes of a command, and of an environment. It keeps an entry of the log small.
const BYTES_MAX: usize = 32 << 10;

/// Maximum size in bytes of the command of a build. A longer script belongs in the artifact.
const BUILD_MAX: usize = 4 << 10;

/// Highest limit of processes. The kernel accepts none above it.
const PIDS_MAX: u32 = 4_194_304;

impl Spec {
    /// Check what can be checked without a fleet.
    ///
    /// # Errors
    /// [`ServiceError::Invalid`] that names the first invalid field.
    pub fn check(&self) -> Result<(), ServiceError> {
        match &self.run {
            Run::Exec(words) if !is_command(words) && !self.takes_as_arguments(words) => {
                return invalid("run.exec", "a program and its arguments, without NUL characters");
            }
            Run::Exec(words) => {
                if words.len() > WORDS_MAX
                    || words.iter().map(String::len).sum::<usize>() > BYTES_MAX
                {
                    return invalid(
                        "run.exec",
                        format!("at most {WORDS_MAX} words and {BYTES_MAX} bytes"),
                    );
                }
            }
            Run::Python(name) if !is_function(name) => {
                return invalid("run.python", "module:function, such as shop.mail:main");
            }
            Run::Python(_) => {}
            Run::Attached => self.check_attached()?,
        }
        let size: usize = self.env.iter().map(|(name, value)| name.len() + value.len()).sum();
        if size > BYTES_MAX {
            return invalid("env", format!("at most {BYTES_MAX} bytes"));
        }
        for (name, value) in &self.env {
            if name.is_empty() || name.contains(['=', '\0']) || value.contains('\0') {
                return invalid("env", "names without '=', nothing with NUL characters");
            }
        }
        self.check_image()?;
        self.check_network()?;
        self.check_process()?;
        self.check_container()?;
        self.check_job()?;
        self.check_needs()?;
        if self.update.parallel == 0 {
            return invalid("update.parallel", "at least 1");
        }
        if let Some(name) = self.shared_volumes().next().filter(|_| self.kind == Kind::PerNode) {
            let reason =
                "a shared volume is on one node, so a per_node service can't have it: use host";
            return invalid(&format!("volumes.{name}"), reason);
        }
        if self.singleton && self.kind == Kind::PerNode {
            return invalid("singleton", "a per_node service can't be a singleton");
        }
        self.place.check().map_err(|error| ServiceError::Invalid {
            field: format!("place.{}", error.field),
            why: error.why,
        })
    }

    fn takes_as_arguments(&self, words: &[String]) -> bool {
        self.image.as_ref().is_some_and(|image| image.keeps_entrypoint)
            && words.iter().all(|word| !word.contains('\0'))
    }

    fn check_image(&self) -> Result<(), ServiceError> {
        let Some(image) = &self.image else { return Ok(()) };
        if self.installs_packages() || !matches!(self.run, Run::Exec(_)) {
            let reason = "the worker's Python can't run in an image: put the packages into the image, or use sandbox: true";
            return invalid("image", reason);
        }
        image.check()
    }

    fn check_needs(&self) -> Result<(), ServiceError> {
        let needs_max = if self.is_job() { JOB_NEEDS_MAX } else { NEEDS_MAX };
        if self.needs.len() > needs_max || !self.needs.iter().all(|name| is_name(name)) {
            return invalid("needs", format!("at most {needs_max} names: {NAME_RULE}"));
        }
        let mut seen = BTreeMap::new();
        for name in &self.needs {
            if let Some(other) = seen.insert(variable_name(name), name) {
                let reason =
                    format!("{other} and {name} would have the same variables: rename one");
                return invalid("needs", reason);
            }
        }
        let mut ends = self.job.iter().flat_map(|job| job.needs_end.keys());
        if let Some(name) = ends.find(|name| !self.needs.contains(name)) {
            return invalid("job.needs_end", format!("{name:.80?} is not among its needs"));
        }
        let mut limited = self.job.iter().flat_map(|job| job.needs_tasks.keys());
        if let Some(name) = limited.find(|name| !self.needs.contains(name)) {
            return invalid("job.needs_tasks", format!("{name:.80?} is not among its needs"));
        }
        let inputs = self.job.as_ref().and_then(|job| job.each.as_ref());
        if inputs.is_some_and(|inputs| !is_sha256(&inputs.sha256)) {
            return invalid("job.each.sha256", "64 lower-case hexadecimal digits");
        }
        Ok(())
    }

    /// Reject settings that do not apply to jobs.
    fn check_job(&self) -> Result<(), ServiceError> {
        let service_only = [
            ("kind", self.kind == Kind::PerNode, "per_node"),
            ("singleton", self.singleton, "a singleton"),
            ("health", self.health.is_some(), "probed"),
            ("route", self.route.is_some(), "routed to"),
            ("run", self.run == Run::Attached, "attached"),
            ("place.affinity", self.place.affinity == Affinity::Pin, "pinned"),
        ];
        if let Some((field, _, description)) =
            service_only.iter().find(|(_, is_set, _)| *is_set && self.is_job())
        {
            return invalid(field, format!("a job can't be {description}"));
        }
        if self.place.affinity == Affinity::Auto && !self.is_job() {
            return invalid("place.affinity", "auto is only for jobs: use spread or pack");
        }
        if self.place.is_sized_by_node() && !self.is_job() {
            let field =
                if self.place.exclusive { "resources.exclusive" } else { "resources.all_memory" };
            return invalid(field, "only for jobs: give a service fixed amounts of cpu and memory");
        }
        if self.workdir.is_some() && self.job.iter().any(|job| !job.checkpoint.is_empty()) {
            let reason =
                "can't be used with workdir, whose files it would overwrite: remove one of the two";
            return invalid("job.checkpoint", reason);
        }
        let checked = self.job.as_deref().map_or(Ok(()), JobSpec::check);
        checked.or_else(|(field, reason)| invalid(&format!("job.{field}"), reason))
    }

    /// Reject settings that apply only to processes, which an attached service does not have.
    fn check_attached(&self) -> Result<(), ServiceError> {
        let process_only = [
            ("sandbox", self.sandbox),
            ("artifact", self.artifact.is_some()),
            ("requirements", self.requirements.is_some()),
            ("extra_requirements", !self.extra_requirements.is_empty()),
            ("python_version", self.python_version.is_some()),
            ("env_from_secret", !self.env_from_secret.is_empty()),
            ("files", !self.files.is_empty()),
            ("volumes", !self.volumes.is_empty()),
            ("disposable", !self.disposable.is_empty()),
            ("allow", !self.allow.is_empty()),
            ("workdir", self.workdir.is_some()),
            ("needs", !self.needs.is_empty()),
            ("umask", self.umask.is_some()),
            ("user", self.user.is_some()),
            ("limit", self.limit != Limit::None),
            ("pids", self.pids.is_some()),
            ("health", self.health.is_some()),
            ("stop_signal", self.stop_signal != sigterm()),
            ("logs", self.logs != Logs::default()),
        ];
        match process_only.into_iter().find(|(_, is_set)| *is_set) {
            Some((field, _)) => invalid(field, "not set: an attached service has no processes"),
            None => Ok(()),
        }
    }

    fn check_process(&self) -> Result<(), ServiceError> {
        let is_absolute = |dir: &String| dir.starts_with('/') && !dir.contains('\0');
        if self.workdir.as_ref().is_some_and(|dir| !is_absolute(dir)) {
            return invalid("workdir", "an absolute path");
        }
        if self.umask.is_some_and(|mask| mask > 0o777) {
            return invalid("umask", "at most 0777");
        }
        if self.pids.is_some_and(|pids| !(1..=PIDS_MAX).contains(&pids)) {
            return invalid("pids", format!("1 to {PIDS_MAX}"));
        }
        let names = if self.image.is_some() { 2 } else { 1 }; // USER:GROUP
        if self.user.as_ref().is_some_and(|user| !user.splitn(names, ':').all(is_name)) {
            return invalid("user", NAME_RULE);
        }
        let ports: Vec<&str> =
            self.declared_ports().iter().map(|port| port.name.as_str()).collect();
        self.health.as_ref().map_or(Ok(()), |health| health.check(&ports))?;
        self.artifact.as_ref().map_or(Ok(()), Artifact::check)?;
        if let Some(requirements) = &self.requirements {
            requirements.check(self.artifact.is_some())?;
        }
        requirements::check_extra(&self.extra_requirements, self.requirements.is_some())?;
        self.python_version.as_deref().map_or(Ok(()), requirements::check_python_version)?;
        files::check(&self.env, &self.env_from_secret, &self.files)?;
        self.check_build()?;
        volumes::check(&self.volumes, self.is_job())?;
        self.check_kept_paths()?;
        self.route.as_ref().map_or(Ok(()), |route| route.check(&ports))?;
        files::check_modes(&self.files_mode, &self.files)?;
        files::check_certificates(&self.certificates, &self.files)?;
        if self.allow.len() > GRANTS_MAX {
            return invalid("allow", format!("at most {GRANTS_MAX} grants"));
        }
        self.restart.check()?;
        self.logs.check()?;
        check_signal(self.stop_signal)
    }

    fn check_build(&self) -> Result<(), ServiceError> {
        let bytes: usize = self.build.iter().map(String::len).sum();
        if self.build.is_empty() {
            Ok(())
        } else if self.artifact.is_none() && self.files.is_empty() {
            invalid("build", "it runs in the artifact or among the files, and there are none")
        } else if !is_command(&self.build) || self.build.len() > WORDS_MAX || bytes > BUILD_MAX {
            let reason = format!("a command of at most {WORDS_MAX} words and {BUILD_MAX} bytes");
            invalid("build", reason)
        } else {
            Ok(())
        }
    }
}

/// Whether the text is `module:function`, where both parts are dotted Python names.
fn is_function(text: &str) -> bool {
    let is_path = |path: &str| {
        path.split('.').all(|name| {
            name.chars().all(|c| c == '_' || c.is_alphanumeric())
                && !name.starts_with(|c: char| c.is_numeric())
                && !name.is_empty()
        })
    };
    text.len() <= 256
        && text.split_once(':').is_some_and(|(module, name)| is_path(module) && is_path(name))
}
