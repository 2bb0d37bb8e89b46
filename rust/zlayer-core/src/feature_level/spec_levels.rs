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
//! 4. Add a line to `golden/specs-level-9.jsonl`: a spec that uses this key and no other new one.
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
    HISTORY_LEVEL, JobSpec, JobVerb, KILL_LEVEL, NeededEnd, QUEUE_RULES_LEVEL, RESULTS_LEVEL,
    TASKS_LEVEL,
};
use crate::level_range::FeatureLevel;
use crate::node::network_support::NETWORKS_LEVEL;
use crate::record::KEEP_SERVING_LEVEL;
use crate::resources::{Affinity, Demand, DeviceDemand, PortDemand};
use crate::rollout::{OnFailure, Order, UpdatePolicy};
use crate::selector::ValueRule;
use crate::service::{
    Artifact, ArtifactMount, Disconnect, HOSTNAME_LEVEL, Health, Kind, Limit, Logs,
    MIDDLEWARES_LEVEL, Network, Probe, REPLACEMENTS_LEVEL, ReplicaFile, Requirements, Restart,
    RestartOn, Route, Run, Scheme, ServiceVerb, Spec, VERSION_HISTORY_LEVEL, Volume,
};
use crate::workload::needs::{NEEDS_LEVEL, NEEDS_MAX, REVIVAL_LEVEL};
use crate::workload::stop_cause::STOP_CAUSES_LEVEL;

/// Feature level that introduced services.
pub(super) const FIRST: FeatureLevel = 2;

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
            route,
            certificates,
            reachable_route,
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
            if volumes.values().any(|volume| volume.seed) { 6 } else { FIRST },
            health.as_ref().map_or(FIRST, health_level),
            artifact.as_ref().map_or(FIRST, |Artifact { sha256: _, size: _, name: _, url: _ }| 4),
            if env_from_secret.is_empty() { FIRST } else { 4 },
            highest(files.values().map(|(ReplicaFile::Content(_) | ReplicaFile::Secret(_))| 4)),
            if build.is_empty() { FIRST } else { 5 },
            if build.is_empty() || artifact.is_some() { FIRST } else { 7 },
            if self.has_shared_volumes() { 6 } else { FIRST },
            highest(
                volumes
                    .values()
                    .map(|Volume { host: _, shared: _, read_only: _, at: _, seed: _ }| 5),
            ),
            // Workers do not get the middlewares: see `Spec::min_level`.
            route
                .as_deref()
                .map_or(FIRST, |Route { hosts: _, path: _, port: _, middlewares: _ }| 5),
            if certificates.is_empty() { FIRST } else { 6 },
            if allow.is_empty() { FIRST } else { 4 },
            if needs.is_empty() && note.is_none() { FIRST } else { NEEDS_LEVEL },
            restart_level(restart),
            demand_level(place),
            update_level(update),
            match requirements {
                None => FIRST,
                Some(Requirements::File(_) | Requirements::List(_)) => 4,
            },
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
    /// Return the level that all nodes which store the record must have, if the verb uses features
    /// that only servers act on. Any worker could still run the replicas.
    pub fn servers_level(&self) -> Option<FeatureLevel> {
        match self {
            Self::Apply { spec, .. } if spec.has_queue_rules() => Some(QUEUE_RULES_LEVEL),
            Self::Apply { spec, .. } => spec.needs_tasks_level().then_some(TASKS_LEVEL),
            Self::Job(JobVerb::CancelTasks { .. } | JobVerb::Requeue { .. }) => Some(TASKS_LEVEL),
            _ => None,
        }
    }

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
            | Self::Remove => FIRST,
            Self::Job(
                JobVerb::Trigger
                | JobVerb::Cancel { run: _ }
                | JobVerb::Retry { run: _ }
                | JobVerb::Remove,
            ) => 4,
            Self::Job(JobVerb::Fetched { run: _ }) => RESULTS_LEVEL,
            Self::Job(JobVerb::Kill { run: _ }) => KILL_LEVEL,
            Self::Job(
                JobVerb::CancelTasks { run: _, tasks: _, now: _ }
                | JobVerb::Requeue { run: _, tasks: _ },
            ) => TASKS_LEVEL,
        }
    }
}

impl DesiredState {
    /// Return the highest level of the item's contents: all versions, the superseded declaration,
    /// and the runs of a job.
    pub(super) fn min_level(&self) -> FeatureLevel {
        let Self { item, lineage: _, superseded } = self;
        let (record, volumes) = match item {
            DesiredItem::Service { name: _, record, volumes } => (record.as_deref(), Some(volumes)),
            DesiredItem::Node { id: _, cordoned: _, drain: Some(drain) } if drain.keep_serving => {
                return KEEP_SERVING_LEVEL;
            }
            DesiredItem::Node { id: _, cordoned: _, drain: _ } => (None, None),
            DesiredItem::Secret { name: _, record: Some(secret) } if secret.value.for_job => {
                return 6;
            }
            DesiredItem::ApiToken { name: _, record: _ }
            | DesiredItem::Secret { name: _, record: _ } => return 4,
        };
        let versions = record.into_iter().flat_map(|record| record.versions.values());
        let has_addresses = record.is_some_and(|record| !record.addresses.is_empty());
        let has_notes_or_addresses =
            has_addresses || versions.clone().any(|version| version.note.is_some());
        let superseded = superseded.iter().filter_map(|superseded| superseded.spec.as_ref());
        let specs = versions.map(|version| &version.spec).chain(superseded);
        let runs = record.iter().flat_map(|record| &record.job).flat_map(|job| job.runs.values());
        let levels = runs.filter_map(|run| match run.results {
            _ if run.has_cancelled_or_requeued_tasks() => Some(TASKS_LEVEL),
            _ if run.revives => Some(REVIVAL_LEVEL),
            Some(_) => Some(RESULTS_LEVEL),
            None => run.history.as_ref().map(|_| HISTORY_LEVEL),
        });
        let slots = volumes.into_iter().flat_map(|volumes| volumes.values());
        let volume_levels = slots.map(|slot| if slot.has_identities() { 6 } else { 5 });
        let has_history = record.is_some_and(|record| !record.history.is_empty());
        let levels =
            levels.chain(volume_levels).chain(has_history.then_some(VERSION_HISTORY_LEVEL));
        let source_level = record.filter(|record| !record.source.is_empty()).map(|_| 6);
        let kills = record.is_some_and(|record| record.lanes().any(|(_, _, lane)| lane.kill));
        let levels = levels.chain(source_level).chain(kills.then_some(KILL_LEVEL));
        let levels =
            levels.chain(record.filter(|record| record.has_causes()).map(|_| STOP_CAUSES_LEVEL));
        let has_replacements = record.is_some_and(|record| !record.replacements.is_empty());
        let levels = levels.chain(has_replacements.then_some(REPLACEMENTS_LEVEL));
        highest(
            specs
                .map(Spec::min_level)
                .chain(levels)
                .chain(has_notes_or_addresses.then_some(NEEDS_LEVEL)),
        )
    }
}

#[cfg(test)]
mod tests;
