//! The specification of a service or job, as a user declares it.

mod checks;
mod networking;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::access::grant::Grant;
use crate::job::{JobSpec, MASTER_PORT, Only, RetryPolicy};
use crate::resources::{Affinity, Demand, PortDemand};
use crate::rollout::{Order, UpdatePolicy};

use super::artifact::{Artifact, ArtifactMount};
use super::files::{self, ReplicaFile, SecretUse};
use super::image::Image;
use super::network::Network;
use super::note::VersionNote;
use super::process::{Health, Limit, Logs, Restart};
use super::requirements::Requirements;
use super::route::Route;
use super::volumes::{Keep, Volume, VolumeOwner};

/// The specification of one version of a service.
///
/// A new key, here or in a nested type, needs a feature level:
/// [`crate::feature_level::spec_levels`] has the steps.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
#[expect(clippy::struct_excessive_bools, reason = "independent keys of a stored format")]
pub struct Spec {
    /// Whether this is a replicated service, a per-node service or a job.
    #[serde(default)]
    pub kind: Kind,
    /// Whether two replicas must never run at the same time.
    #[serde(default)]
    pub singleton: bool,
    /// How a replica is run.
    pub run: Run,
    /// Environment of a replica.
    #[serde(default)]
    pub env: BTreeMap<String, String>,
    /// Working directory, absolute; none for one of the worker's own.
    #[serde(default)]
    pub workdir: Option<String>,
    /// Permissions that new files do not get; none for the worker's own.
    #[serde(default)]
    pub umask: Option<u32>,
    /// Name of the user that a replica runs as; none for the worker's own.
    #[serde(default)]
    pub user: Option<String>,
    /// Name of the service's project; empty in `default`. The leader sets this field.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub project: String,
    /// Name of the API token whose personal account is `user`; empty if the service runs as its
    /// project's account. The leader sets this field.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub owner: String,
    /// Whether the resources that are granted are limits.
    #[serde(default)]
    pub limit: Limit,
    /// Maximum number of processes and threads of a replica; none for no limit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pids: Option<u32>,
    /// How a replica's health is checked; without a check, a running replica is healthy.
    #[serde(default)]
    pub health: Option<Health>,
    /// When a replica is started again on its node.
    #[serde(default)]
    pub restart: Restart,
    /// Number of the signal that asks a replica to stop.
    #[serde(default = "sigterm")]
    pub stop_signal: u8,
    /// How much of the output is kept.
    #[serde(default)]
    pub logs: Logs,
    /// What a replica needs, and where.
    #[serde(default)]
    pub place: Demand,
    /// How a new version is rolled out.
    #[serde(default)]
    pub update: UpdatePolicy,
    /// What happens to replicas when their node is lost.
    #[serde(default)]
    pub disconnect: Disconnect,
    /// The image that a replica runs in.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub image: Option<Box<Image>>,
    /// A replica sees only the host's system folders and its own.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub sandbox: bool,
    /// The private networks of a replica; absent for its node's network.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub network: Option<Box<Network>>,
    /// Whether the worker's own init runs as process 1 in an image's container. If false, the
    /// program does.
    #[serde(default = "yes", skip_serializing_if = "Clone::clone")]
    pub init: bool,
    /// The file that holds the program; none if the program is installed on the workers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub artifact: Option<Artifact>,
    /// Python packages that the worker installs for the program.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub requirements: Option<Requirements>,
    /// Packages that the worker installs beside `requirements`, whose pinned versions are kept.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub extra_requirements: Vec<String>,
    /// The Python version that the environment must have, such as `3.12` or `>=3.12,<3.14`. If it
    /// is absent, the artifact's files choose the version.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub python_version: Option<String>,
    /// Whether packages are installed as uv or pip would, including the project itself. The leader
    /// sets this field once all nodes are new enough; without it, packages are installed as at
    /// feature level 4.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub exact_requirements: bool,
    /// Services that must be healthy, and jobs that must have succeeded, before this service
    /// starts.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub needs: Vec<String>,
    /// Only in a request: the note of the new version, if the request creates one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub note: Option<Box<VersionNote>>,
    /// Variables whose values are secrets: the name of the secret for each.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub env_from_secret: BTreeMap<String, String>,
    /// Files that each replica gets, by name.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub files: BTreeMap<String, ReplicaFile>,
    /// Additional paths at which a container sees some of `files`, by file name.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub files_at: BTreeMap<String, String>,
    /// The permission bits of some of `files`, by file name.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub files_mode: BTreeMap<String, u16>,
    /// The parts of the artifact that a container mounts, by their paths in the container.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub mounts: BTreeMap<String, ArtifactMount>,
    /// A command that each worker runs once in a copy of the artifact; replicas get the result.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub build: Vec<String>,
    /// Folders that outlive replicas, by name.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub volumes: BTreeMap<String, Volume>,
    /// Paths in a replica's folder that live in one of `volumes`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub keep: Option<Box<Keep>>,
    /// Paths whose data may be deleted with a replica: relative ones in its folder, and absolute
    /// ones for an image's `VOLUME`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub disposable: Vec<String>,
    /// The requests that a proxy sends to the replicas.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub route: Option<Box<Route>>,
    /// The `files` that are certificates, each with the file of its private key. A worker checks
    /// that the two match.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub certificates: BTreeMap<String, String>,
    /// Whether a replica counts as unhealthy while the route's port listens only on loopback,
    /// although its node has another address. If false, that only causes a warning. The leader sets
    /// this field in new versions, once all nodes are new enough.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub reachable_route: bool,
    /// Whether a worker refuses to start a replica if a `${NAME}` has no value, if it can't enforce
    /// a limit, or if it can't follow the project's Python version, lock file or indexes. It also
    /// enables `${NAME:-}`. The leader sets this field in new versions that have a reference, a
    /// limit or packages, once all nodes are new enough.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub strict: bool,
    /// Grants of each replica's own identity; without any, a replica has no identity.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub allow: Vec<Grant>,
    /// Tasks, retries and schedule of a job. Setting this field implies `kind: job`, and
    /// `kind: job` without this field implies the default job settings.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub job: Option<Box<JobSpec>>,
}

fn yes() -> bool {
    true
}

/// Number of the signal SIGTERM.
fn sigterm() -> u8 {
    15
}

/// Which replicas a service has.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "ServiceKind"))]
#[serde(rename_all = "snake_case")]
pub enum Kind {
    /// The desired number of replicas, wherever they fit.
    #[default]
    Service,
    /// One replica on each node where it fits.
    PerNode,
    /// As many replicas as the job's tasks need, until those are done.
    Job,
}

/// How a replica is run.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum Run {
    /// A program with its arguments, without a shell.
    Exec(Vec<String>),
    /// A function `module:function`, in a process of the worker's interpreter.
    Python(String),
    /// In the programs that embed a worker and have registered the service's name.
    Attached,
}

/// What happens to replicas when their node is lost.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub struct Disconnect {
    /// Time from the end of the node's lease until its replicas count as lost, milliseconds.
    pub lost_after_ms: u64,
    /// Time without contact after which the worker stops the replica itself; none for never,
    /// milliseconds.
    pub stop_on_worker_after_ms: Option<u64>,
    /// Whether lost replicas are replaced on other nodes.
    pub replace: bool,
}

impl Default for Disconnect {
    fn default() -> Self {
        Self { lost_after_ms: 120_000, stop_on_worker_after_ms: None, replace: true }
    }
}

impl Spec {
    /// Create a spec that runs in this way, with the default for all other settings.
    pub fn new(run: Run) -> Self {
        Self {
            kind: Kind::default(),
            singleton: false,
            run,
            env: BTreeMap::new(),
            workdir: None,
            umask: None,
            user: None,
            project: String::new(),
            owner: String::new(),
            limit: Limit::default(),
            pids: None,
            health: None,
            restart: Restart::default(),
            stop_signal: sigterm(),
            logs: Logs::default(),
            place: Demand::default(),
            update: UpdatePolicy::default(),
            disconnect: Disconnect::default(),
            image: None,
            sandbox: false,
            network: None,
            init: true,
            artifact: None,
            requirements: None,
            extra_requirements: Vec::new(),
            python_version: None,
            exact_requirements: false,
            needs: Vec::new(),
            note: None,
            env_from_secret: BTreeMap::new(),
            files: BTreeMap::new(),
            files_at: BTreeMap::new(),
            files_mode: BTreeMap::new(),
            mounts: BTreeMap::new(),
            build: Vec::new(),
            volumes: BTreeMap::new(),
            keep: None,
            disposable: Vec::new(),
            route: None,
            certificates: BTreeMap::new(),
            reachable_route: false,
            strict: false,
            allow: Vec::new(),
            job: None,
        }
    }

    /// Whether the replicas run in an image or a sandbox.
    pub fn is_contained(&self) -> bool {
        self.sandbox || self.image.is_some()
    }

    /// Whether the spec declares a job.
    pub fn is_job(&self) -> bool {
        self.kind == Kind::Job || self.job.is_some()
    }

    /// Fill in a job's implied settings: its kind, its defaults, and a gang's master port.
    pub fn fill_job_defaults(&mut self) {
        if !self.is_job() || self.kind == Kind::PerNode {
            return;
        }
        self.kind = Kind::Job;
        self.place.is_task.0 = true;
        // Without a minimum, such a task would start on a node whose services leave nothing.
        if self.place.exclusive && self.place.cpu_millicores == 0 {
            self.place.cpu_millicores = 1_000;
        }
        if self.place.all_memory && self.place.memory_bytes == 0 {
            self.place.memory_bytes = 1 << 20;
        }
        let ports = &mut self.place.ports;
        if self.job.get_or_insert_default().gang
            && ports.iter().all(|port| port.name != MASTER_PORT)
        {
            ports.push(PortDemand { name: MASTER_PORT.to_owned(), port: 0 });
        }
    }

    /// Return the job's serial group, if it has one.
    pub fn serial_group(&self) -> Option<&str> {
        self.job.as_ref()?.serial_group.as_deref()
    }

    /// Whether the spec may have to wait for other work: its `needs`, or its serial group.
    pub fn has_dependencies(&self) -> bool {
        !self.needs.is_empty() || self.serial_group().is_some()
    }

    /// Return the tasks to which a request limits the run of this declaration.
    pub fn only(&self) -> Option<&Only> {
        self.job.as_ref()?.only.as_ref()
    }

    /// Remove and return `job.only`, the selection of tasks to run. It belongs to one request, and
    /// is not stored in a version.
    pub fn take_task_selection(&mut self) -> Option<Only> {
        self.job.as_mut()?.only.take()
    }

    /// Return how often and when a failed task is tried again.
    pub fn retry_policy(&self) -> RetryPolicy {
        let Restart { delay_ms, factor_thousandths, max_delay_ms, .. } = self.restart;
        let retries = self.job.as_ref().map_or(0, |job| job.retries);
        // An interrupted interactive task does not fail, because its run is cancelled.
        let requeues = self.job.as_ref().is_none_or(|job| job.requeue || job.interactive);
        RetryPolicy { retries, requeues, delay_ms, factor_thousandths, max_delay_ms }
    }

    /// Return the hash and the size of each file that the servers store for the spec: its artifact,
    /// and the inputs of a job.
    pub fn stored_artifacts(&self) -> impl Iterator<Item = (&str, u64)> {
        let artifact = self.artifact.iter().filter(|artifact| artifact.is_stored());
        let inputs =
            self.job.iter().flat_map(|job| &job.each).map(|file| (&*file.sha256, file.size));
        artifact.map(|artifact| (&*artifact.sha256, artifact.size)).chain(inputs)
    }

    /// Return the names of the volumes that belong to a slot.
    pub fn named_volumes(&self) -> impl Iterator<Item = &str> {
        self.volumes
            .iter()
            .filter(|(_, volume)| volume.host.is_none() && !volume.shared)
            .map(|(name, _)| name.as_str())
    }

    /// Return the names of the volumes that belong to the project.
    pub fn shared_volumes(&self) -> impl Iterator<Item = &str> {
        self.volumes.iter().filter(|(_, volume)| volume.shared).map(|(name, _)| name.as_str())
    }

    /// Whether the spec uses any shared volume.
    pub fn has_shared_volumes(&self) -> bool {
        self.shared_volumes().next().is_some()
    }

    /// Whether the spec uses the shared volume with this name.
    pub fn shares(&self, name: &str) -> bool {
        self.volumes.get(name).is_some_and(|volume| volume.shared)
    }

    /// Return the member whose account owns the replicas' volumes.
    pub(crate) fn volume_owner(&self) -> Option<VolumeOwner> {
        let user = self.user.as_ref().filter(|_| !self.owner.is_empty())?;
        Some(VolumeOwner { token: self.owner.clone(), user: user.clone() })
    }

    /// Whether the slots have their own volumes.
    pub fn has_named_volumes(&self) -> bool {
        self.named_volumes().next().is_some()
    }

    /// Whether a slot stays on the node that it first ran on.
    pub fn is_pinned(&self) -> bool {
        self.place.affinity == Affinity::Pin
            || self.has_named_volumes()
            || self.has_shared_volumes()
    }

    /// Return the headers of an HTTP probe: the declared ones, and by default the route's host.
    pub fn probe_headers(&self) -> BTreeMap<&str, &str> {
        let Some(health) = self.health.as_ref().filter(|health| health.is_http()) else {
            return BTreeMap::new();
        };
        let has_host = health.headers.keys().any(|name| name.eq_ignore_ascii_case("host"));
        let host = self.route.as_ref().and_then(|route| route.hosts.first()).filter(|_| !has_host);
        let declared = health.headers.iter().map(|(name, value)| (&**name, &**value));
        declared.chain(host.map(|host| ("Host", &**host))).collect()
    }

    /// Return the time from the end of a node's lease until its replica is abandoned, milliseconds;
    /// none if the replica waits for the node.
    pub fn given_up_after_ms(&self) -> Option<u64> {
        let policy = &self.disconnect;
        // A singleton on a lost node may still be running until its own worker stops it, so wait
        // for that too.
        let stopped_after =
            if self.singleton { policy.stop_on_worker_after_ms?.saturating_add(1) } else { 0 };
        policy.replace.then(|| policy.lost_after_ms.max(stopped_after))
    }

    /// Whether a worker that runs `former` has to fetch, install or check something before it can
    /// start this version.
    pub fn needs_preparation_after(&self, former: &Self) -> bool {
        // Certificates are always checked again: their secrets may have new values even if the two
        // declarations are equal.
        if !self.certificates.is_empty() {
            return true;
        }
        // Any change may affect a build, because only the worker knows which variables the build
        // gets.
        if !self.build.is_empty() && self != former {
            return true;
        }
        if self.image.is_some() && self.image != former.image {
            return true;
        }
        (self.artifact.is_some() || self.installs_packages())
            && (self.artifact != former.artifact
                || self.requirements != former.requirements
                || self.extra_requirements != former.extra_requirements
                || self.python_version != former.python_version
                || self.exact_requirements != former.exact_requirements
                || self.user != former.user)
    }

    /// Whether a worker makes a Python environment for the spec: it has requirements, a Python
    /// version, or an artifact that is a wheel.
    pub fn installs_packages(&self) -> bool {
        let is_wheel = |artifact: &Artifact| {
            artifact
                .name
                .rsplit_once('.')
                .is_some_and(|(_, extension)| extension.eq_ignore_ascii_case("whl"))
        };
        self.requirements.is_some()
            || self.python_version.is_some()
            || self.artifact.as_ref().is_some_and(is_wheel)
    }

    /// Return each place where a secret is named.
    pub fn secret_uses(&self) -> impl Iterator<Item = SecretUse<'_>> {
        let login = self.image.as_ref().and_then(|image| image.secret.as_deref());
        files::secret_uses(&self.env_from_secret, &self.files)
            .chain(login.map(|secret| SecretUse { secret, name: "", is_variable: false }))
    }

    /// Whether a secret is one of `certificates`, or the private key of one.
    pub(crate) fn is_checked_secret(&self, secret: &str) -> bool {
        let mut names = self.certificates.iter().flat_map(|(certificate, key)| [certificate, key]);
        names.any(
            |name| matches!(self.files.get(name), Some(ReplicaFile::Secret(used)) if used == secret),
        )
    }

    /// Return the effective update order, and the reason if it differs from the declared order.
    pub fn order(&self) -> (Order, Option<&'static str>) {
        let collision = if self.singleton {
            Some("a singleton never runs twice")
        } else if self.has_named_volumes() {
            Some("a named volume has one replica at a time")
        } else if self.place.ports.iter().any(|port| port.port != 0) {
            Some("a fixed port can't be used twice")
        } else if self.place.devices.iter().any(|device| device.whole() > 0) {
            Some("a whole device can't be used twice")
        } else if self.kind == Kind::PerNode && self.place.max_per_node == 1 {
            Some("only one replica is allowed per node")
        } else {
            None
        };
        match (self.update.order, collision) {
            (Order::StartFirst, Some(reason)) => (Order::StopFirst, Some(reason)),
            (order, _) => (order, None),
        }
    }
}
