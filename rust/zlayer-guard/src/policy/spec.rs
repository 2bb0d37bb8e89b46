//! The spec of a replica: its program, its user and its policies.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::address::NodeAddress;
use super::backoff::RestartPolicy;
use super::container::Container;
use super::environment::Environment;
use super::health::{HealthSpec, Probe};
use super::listening::ListeningPolicy;
use super::rotation::LogPolicy;
use super::task::{Task, TaskPolicy};

/// The user that a replica runs as, in numbers: names are looked up by the daemon, never between
/// fork and exec.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct User {
    pub(crate) uid: u32,
    pub(crate) gid: u32,
    /// Supplementary groups.
    #[serde(default)]
    pub(crate) groups: Vec<u32>,
}

/// Limits that the kernel enforces if the cgroup controllers are available.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub(crate) struct Limits {
    pub(crate) memory_bytes: Option<u64>,
    /// Thousandths of one core.
    pub(crate) cpu_millis: Option<u64>,
    /// Processes and threads.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) pids: Option<u64>,
}

impl Limits {
    /// The names of the limits that are set.
    pub(crate) fn names(&self) -> Vec<String> {
        let limits = [
            ("memory_bytes", self.memory_bytes),
            ("cpu_millis", self.cpu_millis),
            ("pids", self.pids),
        ];
        limits.into_iter().filter_map(|(name, limit)| limit.map(|_| name.to_owned())).collect()
    }
}

/// How a replica is asked to stop.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub(crate) struct StopPolicy {
    pub(crate) signal: i32,
    /// Milliseconds until the whole tree is killed.
    pub(crate) timeout_ms: u64,
}

impl Default for StopPolicy {
    fn default() -> Self {
        Self { signal: libc::SIGTERM, timeout_ms: 30_000 }
    }
}

/// One replica: its identity, its program and its policies.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Spec {
    /// The replica's id, such as `web.7`.
    pub(crate) replica: String,
    /// The fencing token of this assignment. Of two assignments with the same id, the newer has the
    /// higher fence.
    pub(crate) fence: u64,
    /// The program and its arguments; no shell reads them.
    pub(crate) argv: Vec<String>,
    /// Names to show in errors for the program of `argv` or of the probe, whose real name may
    /// contain a secret.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) written: BTreeMap<String, String>,
    /// The whole environment; only a `PATH` is added where there is none.
    #[serde(default)]
    pub(crate) env: Environment,
    /// Further variables, whose values are not UTF-8. A container does not get them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) env_bytes: Vec<(String, Vec<u8>)>,
    /// Where the node's address occurs in the spec's strings. Without this, an address change
    /// leaves them as they are.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) address: Option<Box<NodeAddress>>,
    /// Ports by name: each is checked to be free before the start and handed in as `PORT_<NAME>`.
    #[serde(default)]
    pub(crate) ports: BTreeMap<String, u16>,
    #[serde(default)]
    pub(crate) workdir: Option<String>,
    /// For each path that a project has named, the ancestor folder below which it is opened with
    /// only the user's permissions.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) anchors: BTreeMap<String, String>,
    #[serde(default)]
    pub(crate) umask: Option<u32>,
    #[serde(default)]
    pub(crate) user: Option<User>,
    /// Whether `user` may bind ports below 1024. A container has its own capabilities instead.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) binds_low_ports: bool,
    #[serde(default)]
    pub(crate) limits: Limits,
    /// Milliseconds after which a process that has not started its program is killed; null for the
    /// default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) start_timeout_ms: Option<u64>,
    #[serde(default)]
    pub(crate) stop: StopPolicy,
    #[serde(default)]
    pub(crate) restart: RestartPolicy,
    #[serde(default)]
    pub(crate) health: Option<HealthSpec>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) listening: Option<ListeningPolicy>,
    #[serde(default)]
    pub(crate) logs: LogPolicy,
    /// Milliseconds after the end of the worker's lease at which it is stopped; null lets it
    /// outlive the lease.
    #[serde(default)]
    pub(crate) fence_after_ms: Option<u64>,
    /// Milliseconds after that at which it is killed at the latest, whatever `stop.timeout_ms`
    /// allows.
    #[serde(default)]
    pub(crate) fence_grace_ms: u64,
    /// Makes the replica a lane, which runs a job's tasks one after another. `restart` is then
    /// ignored.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) tasks: Option<TaskPolicy>,
    /// The container that the replica runs in. Its configuration replaces `workdir`, `umask` and
    /// `user`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) container: Option<Box<Container>>,
}

/// The version of [`Spec`]. 2 brought `fence_grace_ms`, `written`, `tasks`, the `address` of
/// probes, and HTTPS probes; 3 brought `container`, and `wait_for_reader`, `interactive` and
/// `tmp_prefix` of `tasks`; 4 brought `listening`, and `init` and `hosts` of `container`; 5 brought
/// `address`, `anchors`, `env_bytes`, `start_timeout_ms`, `pids` of `limits`, and `network` of
/// `container`; 6 brought `allow_4xx` of `health`; 7 brought `binds_low_ports`, and the request
/// `clean`.
pub(crate) const SPEC_VERSION: u32 = 7;

const MAX_NAME: usize = 128;
const MAX_STRINGS: usize = 65_536;
const MAX_BYTES: usize = 512 << 10;

impl Spec {
    /// Return the path of its own network namespace, if it has one.
    pub(crate) fn network(&self) -> Option<&std::path::Path> {
        self.container.as_ref()?.network.as_deref()
    }

    /// Validates the spec, and returns the first error.
    pub(crate) fn check(&self) -> Result<(), String> {
        check_name(&self.replica)?;
        if self.argv.is_empty() || self.argv[0].is_empty() {
            return Err("argv: the program name is missing".into());
        }
        match (&self.tasks, &self.health) {
            (None, _) => self.check_strings()?,
            (Some(_), None) => {
                self.for_task(Task { seq: 0, index: 0, attempt: 1, restarts: 0 }, "")
                    .check_strings()?;
            }
            (Some(_), Some(_)) => {
                return Err("health: the tasks of a job can't have a health check".into());
            }
        }
        for (name, port) in &self.ports {
            if *port == 0 {
                return Err(format!("ports.{name}: 0 is not a valid port"));
            }
            if name.is_empty()
                || !name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_-".contains(&byte))
            {
                return Err(format!("ports.{name:?}: a port's name is letters, digits, _ and -"));
            }
        }
        if self.umask.is_some_and(|mask| mask > 0o777) {
            return Err("umask: must be at most 0777".into());
        }
        if self.workdir.as_deref().is_some_and(|dir| !dir.starts_with('/')) {
            return Err("workdir: must be absolute".into());
        }
        if !(1..=64).contains(&self.stop.signal) {
            return Err(format!("stop.signal: {} is not a signal", self.stop.signal));
        }
        self.check_policies()
    }

    /// Return the spec that a lane runs for one of its tasks.
    pub(crate) fn for_task(&self, task: Task, input: &str) -> Self {
        let mut spec = self.clone();
        let mut env = self.env.to_map();
        spec.argv.iter_mut().chain(env.values_mut()).for_each(|text| task.fill(text, input));
        env.extend(self.task_tmp_dir(task).map(|path| ("TMPDIR".into(), path)));
        spec.env = env.into();
        for (mut name, shown) in std::mem::take(&mut spec.written) {
            task.fill(&mut name, input);
            spec.written.insert(name, shown);
        }
        spec
    }

    /// Return this spec with another address of the node; `None` if it has none, or would not be
    /// valid.
    pub(crate) fn at_address(&self, ip: &str) -> Option<Self> {
        let mut json = serde_json::to_value(self).ok()?;
        self.address.as_ref()?.replace(&mut json, ip)?;
        serde_json::from_value::<Self>(json).ok().filter(|moved| moved.check().is_ok())
    }

    /// Give its processes another user, as for a caller's command.
    pub(crate) fn run_as(&mut self, user: User) -> serde_json::Result<()> {
        if let Some(container) = &mut self.container {
            container.run_as(user.uid, user.gid, &user.groups)?;
        }
        self.user = Some(user);
        Ok(())
    }

    /// Return when a start that began at `since` is given up.
    pub(crate) fn start_deadline(&self, since: u64) -> u64 {
        since.saturating_add(self.start_timeout_ms.unwrap_or(super::start::TIMEOUT_MS))
    }

    /// Return the temporary folder of a task, if it gets one.
    pub(crate) fn task_tmp_dir(&self, task: Task) -> Option<String> {
        Some(format!("{}{}", self.tasks.as_ref()?.tmp_prefix.as_ref()?, task.seq))
    }

    fn check_strings(&self) -> Result<(), String> {
        let env = self.env.iter().flat_map(|(key, value)| [key, value]);
        let texts = self.argv.iter().map(String::as_str).chain(env).chain(self.workdir.as_deref());
        let mut count = 0;
        let mut bytes = 0;
        for text in texts {
            if text.contains('\0') {
                // Not quoted: it may be a secret.
                return Err("argv, env or workdir: contains a NUL byte".into());
            }
            count += 1;
            bytes += text.len();
        }
        if count > MAX_STRINGS || bytes > MAX_BYTES {
            return Err(format!(
                "argv and env: {count} strings with {bytes} bytes in total; the limits are \
                 {MAX_STRINGS} strings and {MAX_BYTES} bytes"
            ));
        }
        match self.env.iter().find(|(key, _)| key.is_empty() || key.contains('=')) {
            Some((key, _)) => Err(format!("env.{key:?}: not a valid variable name")),
            None => Ok(()),
        }
    }

    fn check_policies(&self) -> Result<(), String> {
        let restart = &self.restart;
        if !(restart.factor.is_finite() && restart.factor >= 1.0) {
            return Err(format!("restart.factor: {} is below 1", restart.factor));
        }
        if !(restart.jitter.is_finite() && (0.0..=1.0).contains(&restart.jitter)) {
            return Err(format!("restart.jitter: {} is not within 0 to 1", restart.jitter));
        }
        if self.logs.max_bytes < 128 << 10 || self.logs.files == 0 || self.logs.files > 1_000 {
            return Err(
                "logs: max_bytes must be at least 131072, and files must be 1 to 1000".into()
            );
        }
        if self.limits.cpu_millis.is_some_and(|millis| millis < 10) {
            return Err("limits.cpu_millis: must be at least 10 (0.01 cores)".into());
        }
        let Some(health) = &self.health else { return Ok(()) };
        if health.every_ms < 10 || health.timeout_ms == 0 || health.failures == 0 {
            return Err(
                "health: every_ms must be at least 10, and timeout_ms and failures at least 1"
                    .into(),
            );
        }
        let mut texts = health.headers.keys().chain(health.headers.values());
        if texts.any(|text| text.contains(char::is_control)) {
            return Err("health.headers: contains a control character".into());
        }
        match &health.probe {
            Probe::Http { path, .. } | Probe::Https { path, .. }
                if !path.starts_with('/')
                    || path.bytes().any(|byte| byte <= b' ' || byte > b'~') =>
            {
                Err(format!("health.probe.path: {path:?} is not a path"))
            }
            Probe::Http { port: 0, .. }
            | Probe::Https { port: 0, .. }
            | Probe::Tcp { port: 0, .. } => Err("health.probe.port: 0 is not a valid port".into()),
            Probe::Exec { argv } | Probe::Https { client: argv, .. }
                if argv.first().is_none_or(String::is_empty) =>
            {
                Err("health.probe.argv: the program name is missing".into())
            }
            Probe::Exec { argv } | Probe::Https { client: argv, .. }
                if argv.iter().any(|text| text.contains('\0')) =>
            {
                Err("health.probe.argv: contains a NUL byte".into())
            }
            _ => Ok(()),
        }
    }

    /// Whether `newer` differs in policies alone, which take effect without a restart.
    pub(crate) fn runs_the_same_as(&self, newer: &Self) -> bool {
        let mut same = self.clone();
        same.restart.clone_from(&newer.restart);
        same.stop.clone_from(&newer.stop);
        same.logs.clone_from(&newer.logs);
        same.health.clone_from(&newer.health);
        same.listening.clone_from(&newer.listening);
        same.written.clone_from(&newer.written);
        same.fence_after_ms = newer.fence_after_ms;
        same.fence_grace_ms = newer.fence_grace_ms;
        same == *newer
    }
}

/// Validates a replica's id, which becomes the name of a directory and of a cgroup.
pub(crate) fn check_name(name: &str) -> Result<(), String> {
    let is_valid = !name.is_empty()
        && name.len() <= MAX_NAME
        && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(&byte))
        && !name.starts_with('.');
    if is_valid {
        Ok(())
    } else {
        Err(format!(
            "replica: {name:?} must be 1 to {MAX_NAME} letters, digits, '.', '_' and '-', not starting with '.'"
        ))
    }
}
