//! The feature level of a service's [`Spec`]: the highest level of the keys and values that it
//! uses.
//!
//! An older server refuses a spec with a key that it does not know. So a spec that sets a new key
//! waits for that key's level, and a spec that does not set it is written exactly as before.
//!
//! # Adding a key, or a value of an enum
//!
//! 1. Use a level that no release has: raise [`MAX`](super::MAX) if the latest release already
//!    supports it.
//! 2. Give the field `#[serde(default, skip_serializing_if = "...")]`, with a default that keeps
//!    today's behaviour. Never add that to a released field: state digests and older workers rely
//!    on its presence.
//! 3. This file stops compiling, because its patterns have no `..` and its matches no `_`. Bind the
//!    field, and add `if volumes.is_empty() { FIRST } else { 4 }` to the levels of its type. The
//!    condition is that of step 2.
//! 4. Add a line to `golden/specs-level-10.jsonl`: a spec that uses this key and no other new one.
//!    The tests of this module name each key and value that no line has.
//!
//! A value that [`Spec::check`] starts to accept needs a level too, since every server checks when
//! it applies an entry.
//!
//! Placement skips workers below the spec's level: see [`super::worker_levels`].
//!
//! In mode `static` each node has its own level. An older node refuses the copy of a service that
//! uses a new key, and gets it after its upgrade.

use crate::desired::{DesiredItem, DesiredState};
use crate::job::{
    JobSpec, JobVerb, NeededEnd, QUEUE_RULES_LEVEL, REOPENED_LEVEL, RESULTS_LEVEL, TASKS_LEVEL,
};
use crate::level_range::FeatureLevel;
use crate::node::network_support::NETWORKS_LEVEL;
use crate::resources::{Affinity, Demand, DeviceDemand, PortDemand};
use crate::rollout::{OnFailure, Order, UpdatePolicy};
use crate::selector::ValueRule;
use crate::service::{
    Artifact, ArtifactMount, Disconnect, HOSTNAME_LEVEL, Health, KEPT_PATHS_LEVEL, Keep, Kind,
    Limit, Logs, MIDDLEWARES_LEVEL, Network, Probe, REPAIRS_LEVEL, Replacement, ReplicaFile,
    Requirements, Restart, RestartOn, Route, Run, Scheme, ServiceVerb, Spec, Volume,
};
use crate::workload::needs::{NEEDS_LEVEL, NEEDS_MAX};

/// Feature level that introduced services.
pub(super) const FIRST: FeatureLevel = 2;

/// Feature level that introduced [`Spec::strict`].
pub const STRICT_LEVEL: FeatureLevel = 10;

/// Return the highest of these feature levels, and at least [`FIRST`].
pub(super) fn highest(levels: impl IntoIterator<Item = FeatureLevel>) -> FeatureLevel {
    levels.into_iter().fold(FIRST, FeatureLevel::max)
}

impl Spec {
    /// Return the lowest active level at which the spec may enter the log.
    pub fn min_level(&self) -> FeatureLevel {
        highest([
            self.worker_level(),
            if self.note.as_ref().is_some_and(|note| note.has_request_keys()) { 6 } else { FIRST },
            if self.note.as_ref().is_none_or(|note| note.accept_volumes.is_empty()) {
                FIRST
            } else {
                10
            },
            if self.keeps_results() { RESULTS_LEVEL } else { FIRST },
            if self.place.affinity == Affinity::Auto { 6 } else { FIRST },
            if self.has_middlewares() { MIDDLEWARES_LEVEL } else { FIRST },
            if self.needs_tasks_level() { TASKS_LEVEL } else { FIRST },
            if self.has_queue_rules() { QUEUE_RULES_LEVEL } else { FIRST },
        ])
    }

    /// Whether the spec uses keys of [`TASKS_LEVEL`]. Only servers act on those keys.
    pub(super) fn needs_tasks_level(&self) -> bool {
        let uses_task_keys =
            |job: &JobSpec| !job.requeue_on.is_empty() || !job.needs_tasks.is_empty();
        self.job.as_deref().is_some_and(uses_task_keys)
            || self.place.lists_nodes()
            || self.needs.len() > NEEDS_MAX
    }

    /// Whether the spec uses keys of [`QUEUE_RULES_LEVEL`]. Only servers act on those keys.
    pub(super) fn has_queue_rules(&self) -> bool {
        let has_job_rules = |job: &JobSpec| {
            !job.requeue
                || job.serial_group.is_some()
                || job.needs_end.values().any(|end| *end == NeededEnd::OwnFailure)
        };
        self.job.as_deref().is_some_and(has_job_rules)
            || self.place.is_sized_by_node()
            || !self.place.traits.is_empty()
    }

    /// Return the feature level that a worker needs to run the spec. It ignores the keys that
    /// [`Spec::for_workers`] removes.
    pub(super) fn worker_level(&self) -> FeatureLevel {
        let Self {
            kind,
            singleton: _,
            run,
            env: _,
            workdir: _,
            umask: _,
            user: _,
            project,
            owner,
            limit,
            pids,
            health,
            restart,
            stop_signal: _,
            logs: Logs { max_bytes: _, files: _, keep_stopped_ms: _ },
            place,
            update,
            disconnect: Disconnect { lost_after_ms: _, stop_on_worker_after_ms: _, replace: _ },
            image,
            sandbox,
            network,
            init,
            artifact,
            requirements,
            extra_requirements,
            python_version,
            exact_requirements,
            needs,
            note,
            env_from_secret,
            files,
            files_at,
            files_mode,
            mounts,
            build,
            volumes,
            keep,
            disposable,
            route,
            certificates,
            reachable_route,
            strict,
            allow,
            job,
        } = self;
        highest([
            match kind {
                Kind::Service | Kind::PerNode => FIRST,
                Kind::Job => 4,
            },
            if project.is_empty() { FIRST } else { 5 },
            // An older worker ignores `owner`, and would hand the folders and files of one owner's
            // account to the next owner.
            if owner.is_empty() { FIRST } else { 6 },
            job.as_deref().map_or(FIRST, JobSpec::min_level),
            match run {
                Run::Exec(_) | Run::Python(_) | Run::Attached => FIRST,
            },
            match limit {
                Limit::None | Limit::Hard => FIRST,
            },
            if pids.is_none() { FIRST } else { 7 },
            if image.is_some() || *sandbox { 5 } else { FIRST },
            if image.as_ref().is_some_and(|image| image.resolves_user) { 8 } else { FIRST },
            network.as_deref().map_or(
                FIRST,
                |Network { names: _, aliases: _, hostname, ports: _, publish: _ }| {
                    if hostname.is_none() { NETWORKS_LEVEL } else { HOSTNAME_LEVEL }
                },
            ),
            if *init && files_at.is_empty() && !reachable_route { FIRST } else { 6 },
            if files_mode.is_empty() { FIRST } else { 9 },
            highest(mounts.values().map(|ArtifactMount { path: _, writable: _ }| 9)),
            health.as_ref().map_or(FIRST, health_level),
            artifact.as_ref().map_or(FIRST, |Artifact { sha256: _, size: _, name: _, url: _ }| 4),
            if env_from_secret.is_empty() { FIRST } else { 4 },
            highest(files.values().map(|(ReplicaFile::Content(_) | ReplicaFile::Secret(_))| 4)),
            if build.is_empty() { FIRST } else { 5 },
            if build.is_empty() || artifact.is_some() { FIRST } else { 7 },
            if self.has_shared_volumes() { 6 } else { FIRST },
            highest(volumes.values().map(volume_level)),
            keep.as_deref()
                .map_or(FIRST, |Keep { service: _, volume: _, paths: _ }| KEPT_PATHS_LEVEL),
            if disposable.is_empty() { FIRST } else { KEPT_PATHS_LEVEL },
            // Workers do not get the middlewares: see `Spec::min_level`.
            route
                .as_deref()
                .map_or(FIRST, |Route { hosts: _, path: _, port: _, middlewares: _ }| 5),
            if certificates.is_empty() { FIRST } else { 6 },
            if allow.is_empty() { FIRST } else { crate::access::grant::min_level(allow).max(4) },
            if needs.is_empty() && note.is_none() { FIRST } else { NEEDS_LEVEL },
            restart_level(restart),
            demand_level(place),
            update_level(update),
            requirements
                .as_ref()
                .map_or(FIRST, |(Requirements::File(_) | Requirements::List(_))| 4),
            if *strict { STRICT_LEVEL } else { FIRST },
            if *exact_requirements { 5 } else { FIRST },
            if extra_requirements.is_empty() && python_version.is_none() { FIRST } else { 9 },
        ])
    }
}

fn health_level(health: &Health) -> FeatureLevel {
    let Health {
        probe,
        every_ms: _,
        timeout_ms: _,
        start_within_ms: _,
        failures: _,
        headers,
        allow_4xx,
    } = health;
    match probe {
        _ if *allow_4xx => 9,
        _ if !headers.is_empty() => 5,
        Probe::Http { port: _, path: _ } | Probe::Tcp { port: _ } | Probe::Exec(_) => FIRST,
        Probe::Endpoint { scheme, port: _, path: _, address: _ } => match scheme {
            Scheme::Tcp | Scheme::Http | Scheme::Https => 4,
        },
    }
}

fn volume_level(volume: &Volume) -> FeatureLevel {
    let Volume { host: _, shared: _, read_only: _, at: _, seed } = volume;
    if *seed { 6 } else { 5 }
}

fn restart_level(restart: &Restart) -> FeatureLevel {
    let Restart {
        on,
        delay_ms: _,
        factor_thousandths: _,
        max_delay_ms: _,
        jitter_thousandths: _,
        reset_after_ms: _,
        give_up_after: _,
    } = restart;
    match on {
        RestartOn::Always | RestartOn::Failure | RestartOn::Never => FIRST,
    }
}

fn demand_level(demand: &Demand) -> FeatureLevel {
    let Demand {
        attached: _,
        feature_level: _,
        container: _,
        os: _,
        arch: _,
        selector,
        cpu_millicores: _,
        memory_bytes: _,
        devices,
        ports,
        affinity,
        over: _,
        max_per_node: _,
        max_per_zone: _,
        node,
        nodes: _, // Workers do not get this key or the next ones: see `Spec::min_level`.
        exclude: _,
        traits: _,
        exclusive: _,
        all_memory: _,
        is_task: _,
    } = demand;
    highest([
        if node.is_none() { FIRST } else { 5 },
        highest(selector.rules().map(|rule| match rule {
            ValueRule::Exists | ValueRule::NotExists | ValueRule::In(_) | ValueRule::NotIn(_) => {
                FIRST
            }
        })),
        highest(devices.iter().map(|DeviceDemand { kind: _, thousandths: _ }| FIRST)),
        highest(ports.iter().map(|PortDemand { name: _, port: _ }| FIRST)),
        match affinity {
            // Workers do not get `Auto`: see `Spec::min_level`.
            Affinity::Spread | Affinity::Pack | Affinity::Pin | Affinity::Auto => FIRST,
        },
        if selector.names_gpu_model() { 6 } else { FIRST },
    ])
}

fn update_level(update: &UpdatePolicy) -> FeatureLevel {
    let UpdatePolicy {
        parallel: _,
        order,
        healthy_for_ms: _,
        healthy_within_ms: _,
        max_failures: _,
        on_failure,
        stop_within_ms: _,
        unready_first_ms,
    } = update;
    highest([
        if *unready_first_ms == 0 { FIRST } else { 4 },
        match order {
            Order::StartFirst | Order::StopFirst => FIRST,
        },
        match on_failure {
            OnFailure::Rollback | OnFailure::Hold => FIRST,
        },
    ])
}

impl ServiceVerb {
    /// Return the lowest active level at which the verb may enter the log.
    pub(super) fn min_level(&self) -> FeatureLevel {
        match self {
            Self::Apply { replicas: _, spec } => spec.min_level(),
            Self::Scale { replicas: _ }
            | Self::ScaleBy { by: _ }
            | Self::Restart
            | Self::Stop
            | Self::Start
            | Self::Pause
            | Self::Resume
            | Self::RollBack { to: _ }
            | Self::Rebalance { max_moves: _ }
            | Self::Remove
            | Self::Job(
                JobVerb::Trigger
                | JobVerb::Cancel { run: _ }
                | JobVerb::Retry { run: _ }
                | JobVerb::Remove
                | JobVerb::Fetched { run: _ }
                | JobVerb::Kill { run: _ }
                | JobVerb::CancelTasks { run: _, tasks: _, now: _ }
                | JobVerb::Requeue { run: _, tasks: _ },
            ) => FIRST,
        }
    }
}

impl DesiredState {
    /// Return the highest level of the item's record and of its superseded declaration.
    pub(super) fn min_level(&self) -> FeatureLevel {
        let Self { item, lineage: _, superseded } = self;
        let record = match item {
            DesiredItem::Service { name: _, record, volumes: _ } => record.as_deref(),
            DesiredItem::Node { id: _, cordoned: _, drain: _ }
            | DesiredItem::ApiToken { name: _, record: _ }
            | DesiredItem::Secret { name: _, record: _ } => None,
        };
        let versions = record.into_iter().flat_map(|record| record.versions.values());
        let superseded = superseded.iter().filter_map(|superseded| superseded.spec.as_ref());
        let specs = versions.map(|version| &version.spec).chain(superseded);
        let job = record.and_then(|record| record.job.as_ref());
        let reopened = job.filter(|job| job.reopened > 0).map(|_| REOPENED_LEVEL);
        let has_repairs = record.is_some_and(|record| {
            !record.stale.is_empty()
                || record.replacements.values().any(Replacement::is_repair)
                || record.versions.values().any(|version| version.has_worked)
        });
        let repairs = has_repairs.then_some(REPAIRS_LEVEL);
        highest(specs.map(Spec::min_level).chain(reopened).chain(repairs))
    }
}

#[cfg(test)]
mod tests;
