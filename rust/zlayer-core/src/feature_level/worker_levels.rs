//! Feature levels of workers: which services a worker is new enough to run.
//!
//! An older worker ignores the keys of a spec that it does not know. So a worker announces the
//! highest level that it supports in its [`Inventory`](crate::record::Inventory), and placement
//! skips it for a spec whose [`Spec::min_level`] is higher.

use std::borrow::Cow;
use std::collections::BTreeMap;

use crate::job::NeededEnd;
use crate::level_range::{FeatureLevel, UNANNOUNCED_WORKER};
use crate::node::container_support::{ContainerDemand, ContainerSupport};
use crate::resources::{Affinity, Allocation, Demand, NodeTraits};
use crate::service::{Limit, Probe, Run, Spec};

/// Level from which workers set `REPLICA_ADDRESS`.
const ADDRESS_FROM: FeatureLevel = 4;

impl Spec {
    /// Return what a node must have to get a new replica: [`Spec::place`], and a worker that knows
    /// every key.
    ///
    /// Whether a slot is tied to its node is decided by `place` alone, not by the worker's feature
    /// level. So a pinned slot on a worker that is too old waits for that worker's upgrade.
    pub fn demand(&self) -> Cow<'_, Demand> {
        let variables_level = if self.uses_address() { ADDRESS_FROM } else { UNANNOUNCED_WORKER };
        match self.worker_level().max(variables_level) {
            ..=UNANNOUNCED_WORKER => Cow::Borrowed(&self.place),
            feature_level => Cow::Owned(Demand {
                feature_level,
                container: self.container_demand(),
                ..self.place.clone()
            }),
        }
    }

    /// Return the spec without the keys that only servers act on, so that an older worker can still
    /// run it.
    pub fn for_workers(&self) -> Cow<'_, Self> {
        let mut spec = Cow::Borrowed(self);
        if self.keeps_results() {
            spec.to_mut().job.iter_mut().for_each(|job| job.keep_results_for_ms = None);
        }
        if self.place.affinity == Affinity::Auto {
            spec.to_mut().place.affinity = Affinity::Spread;
        }
        if self.has_middlewares() {
            spec.to_mut().route.iter_mut().for_each(|route| route.middlewares.clear());
        }
        if self.needs_tasks_level() {
            let Self { place, job, .. } = spec.to_mut();
            place.nodes.clear();
            place.exclude.clear();
            if let Some(job) = job {
                job.requeue_on.clear();
                job.needs_tasks.clear();
            }
        }
        if self.has_queue_rules() {
            let Self { place, job, .. } = spec.to_mut();
            place.traits = NodeTraits::default();
            place.exclusive = false;
            place.all_memory = false;
            if let Some(job) = job {
                job.requeue = true;
                job.serial_group = None;
                for end in job.needs_end.values_mut().filter(|end| **end == NeededEnd::OwnFailure) {
                    *end = NeededEnd::Failure;
                }
            }
        }
        spec
    }

    /// Return [`Spec::for_workers`] for the node of a grant. A task whose size depends on its node
    /// gets the granted amounts as its limits and in its variables. A node has at most one such
    /// replica of a version, so the worker still needs only one spec for each version.
    pub fn for_worker_of(&self, grant: &Allocation) -> Cow<'_, Self> {
        let mut spec = self.for_workers();
        if let Some(share) = &grant.share {
            let Self { place, env, .. } = spec.to_mut();
            place.cpu_millicores = share.cpu_millicores;
            place.memory_bytes = share.memory_bytes;
            if self.place.exclusive {
                self.set_variable(env, "TASK_CPUS", share.cpu_millicores.div_ceil(1_000).into());
            }
            if self.place.all_memory {
                self.set_variable(env, "TASK_MEMORY_MIB", share.memory_bytes >> 20);
            }
        }
        spec
    }

    /// Whether the spec's route has middlewares.
    pub(crate) fn has_middlewares(&self) -> bool {
        self.route.as_ref().is_some_and(|route| !route.middlewares.is_empty())
    }

    /// Whether the spec sets `keep_results_for_ms`.
    pub fn keeps_results(&self) -> bool {
        self.job.as_ref().is_some_and(|job| job.keep_results_for_ms.is_some())
    }

    fn container_demand(&self) -> ContainerDemand {
        let support = match &self.image {
            Some(_) => ContainerSupport::Images,
            None if self.sandbox => ContainerSupport::FOR_SANDBOX,
            None => ContainerSupport::NoCrun,
        };
        let arches = self.image.iter().flat_map(|image| image.digests.keys().cloned()).collect();
        ContainerDemand { support, arches, network: self.network.is_some() }
    }

    /// Whether the worker has to put the node's address into the command, the probe or the
    /// environment.
    fn uses_address(&self) -> bool {
        !self.env.contains_key("REPLICA_ADDRESS") && self.has_text("${REPLICA_ADDRESS}")
    }

    /// Whether [`Spec::strict`] would have an effect.
    pub fn has_references_or_limits(&self) -> bool {
        self.limit == Limit::Hard || self.pids.is_some() || self.has_text("${")
    }

    /// Whether the command, the probe or a value in the environment contains this text.
    fn has_text(&self, part: &str) -> bool {
        let words = if let Run::Exec(words) = &self.run { words.as_slice() } else { &[] };
        let probe = match self.health.as_ref().map(|health| &health.probe) {
            Some(Probe::Exec(words)) => words.as_slice(),
            _ => &[],
        };
        words.iter().chain(probe).chain(self.env.values()).any(|text| text.contains(part))
    }

    /// Add a variable, and substitute it in the other values as a worker does with its own
    /// variables: `${NAME}` becomes the number, and `$${NAME}` becomes `${NAME}`. For a strict spec,
    /// the worker does the substitution.
    fn set_variable(&self, env: &mut BTreeMap<String, String>, name: &str, number: u64) {
        let number = number.to_string();
        let reference = format!("${{{name}}}");
        let escaped = format!("${reference}");
        for value in env.values_mut().filter(|_| !self.strict) {
            let parts: Vec<_> =
                value.split(&escaped).map(|part| part.replace(&reference, &number)).collect();
            *value = parts.join(&reference);
        }
        env.insert(name.to_owned(), number);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::service::{Health, Route};

    #[test]
    fn a_probe_with_the_address_needs_a_worker_that_sets_it() {
        let mut spec = Spec::new(Run::Exec(vec!["redis-server".into()]));
        assert!(spec.demand().feature_level < ADDRESS_FROM);
        let probe = Probe::Exec(vec!["redis-cli".into(), "-h".into(), "${REPLICA_ADDRESS}".into()]);
        spec.health = Some(Health {
            probe,
            every_ms: 1_000,
            timeout_ms: 1_000,
            start_within_ms: 1_000,
            failures: 1,
            headers: [].into(),
            allow_4xx: false,
        });
        assert_eq!(spec.demand().feature_level, ADDRESS_FROM);
    }

    #[test]
    fn middlewares_need_new_servers_and_no_new_worker() {
        let mut spec = Spec::new(Run::Exec(vec!["web".into()]));
        let hosts = vec!["shop.test".into()];
        let middlewares = vec!["staff".into()];
        let route = Route { hosts, path: "/".into(), port: "http".into(), middlewares };
        spec.route = Some(Box::new(route));
        assert_eq!((spec.min_level(), spec.demand().feature_level), (6, 5));
        assert_eq!(spec.for_workers().min_level(), 5);
    }
}
