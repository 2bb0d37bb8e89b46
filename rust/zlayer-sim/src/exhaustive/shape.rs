//! Shapes: the kind of service and the size of the cluster with which a history starts.

use std::fmt;
use std::net::Ipv4Addr;

use zlayer_core::resources::{Affinity, PortDemand};
use zlayer_core::rollout::{OnFailure, Order};
use zlayer_core::service::{Health, Kind, Network, Probe, Spec, Volume};

use super::release::{LARGE_GIB, Program, Release};
use crate::Ms;

/// The project of the service under test. Rivals are in another one.
pub(super) const PROJECT: &str = "shop";
/// Qualified name of the service under test.
pub(super) const SERVICE: &str = "shop..web";
/// Name of the service that sends it requests in a private network.
pub(super) const CLIENT: &str = "shop..front";
/// Name of the service that has it in its `needs`.
pub(super) const DEPENDANT: &str = "shop..mailer";
/// Name of the job that needs the service, and that the dependant may need in its place.
pub(super) const MIGRATION: &str = "shop..migrate";
/// The label that a selective service asks for.
pub(super) const LABEL: &str = "role";
/// Start of the range of private addresses.
pub(super) const PRIVATE_RANGE: Ipv4Addr = Ipv4Addr::new(10, 199, 0, 0);
pub(super) const VOLUME: &str = "data";
pub(super) const SECRET: &str = "key";
/// Maximum number of nodes, and of replicas.
pub(super) const SIZE_MAX: u8 = 3;
/// `update.healthy_for`.
pub(super) const HEALTHY_FOR_MS: Ms = 3_000;
/// `update.healthy_within`. As with the default settings, a lost node is replaced before this
/// deadline.
pub(super) const HEALTHY_WITHIN_MS: Ms = 40_000;
/// `health.start_within`, the longest deadline of the service.
pub(super) const START_WITHIN_MS: Ms = 60_000;

/// A setting that differs from the default.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Setting {
    StopFirst,
    Singleton,
    /// `disconnect.stop_on_worker_after` is set.
    Fenced,
    Volume,
    FixedPort,
    /// `max_per_node: 1`.
    OnePerNode,
    PerNode,
    Pinned,
    /// `update.parallel: 2`.
    TwoAtOnce,
    /// The first version is slow to start.
    Slow,
    /// A replica takes more than half of a machine's memory, and rivals may ask for the same.
    Crowded,
    /// The service is in a private network, with a client on the last machine.
    Networked,
    /// The project's quota has no room for one more replica, and may be lowered.
    Quota,
    /// The service selects a label, which machines may lose.
    Selective,
    /// Replicas may exit once or end, and a machine may be unable to fetch or run the program.
    Fragile,
    /// `update.on_failure: hold`.
    Held,
    /// Another service needs the service, and gets its address.
    Needed,
    /// That other service has two replicas, and its update is paused after the first.
    PausedDependant,
    /// That other service needs the service only through a job, and so gets no address.
    ThroughJob,
    /// The operator may pause an update.
    Pausable,
}

/// The kinds of service. Singletons and services with a volume stop first, whatever `update.order`
/// says.
const SERVICES: [(&str, &[Setting]); 36] = [
    ("start-first", &[]),
    ("stop-first", &[Setting::StopFirst]),
    ("singleton", &[Setting::Singleton]),
    ("fenced-singleton", &[Setting::Singleton, Setting::Fenced]),
    ("volume", &[Setting::Volume]),
    ("singleton-volume", &[Setting::Singleton, Setting::Volume, Setting::StopFirst]),
    ("port", &[Setting::FixedPort]),
    ("max-per-node", &[Setting::OnePerNode]),
    ("tight-stop-first", &[Setting::OnePerNode, Setting::FixedPort, Setting::StopFirst]),
    ("per-node", &[Setting::PerNode]),
    ("per-node-stop-first", &[Setting::PerNode, Setting::StopFirst]),
    ("pinned", &[Setting::Pinned]),
    ("parallel", &[Setting::StopFirst, Setting::TwoAtOnce]),
    ("slow", &[Setting::Slow]),
    ("slow-singleton", &[Setting::Slow, Setting::Singleton]),
    ("slow-stop-first", &[Setting::Slow, Setting::StopFirst]),
    ("crowded", &[Setting::Crowded]),
    ("crowded-stop-first", &[Setting::Crowded, Setting::StopFirst]),
    ("crowded-volume", &[Setting::Crowded, Setting::Volume]),
    ("network", &[Setting::Networked]),
    ("network-stop-first", &[Setting::Networked, Setting::StopFirst]),
    ("quota", &[Setting::Quota]),
    ("quota-volume", &[Setting::Quota, Setting::Volume]),
    ("selective-volume", &[Setting::Selective, Setting::Volume]),
    ("selective-singleton", &[Setting::Selective, Setting::Singleton]),
    ("fragile", &[Setting::Fragile]),
    ("fragile-singleton", &[Setting::Fragile, Setting::Singleton]),
    ("fragile-stop-first", &[Setting::Fragile, Setting::StopFirst]),
    ("held", &[Setting::Held, Setting::Fragile]),
    ("held-stop-first", &[Setting::Held, Setting::StopFirst]),
    ("held-quota", &[Setting::Held, Setting::Quota]),
    ("needed", &[Setting::Needed]),
    ("needed-by-paused", &[Setting::Needed, Setting::PausedDependant]),
    ("needed-through-job", &[Setting::Needed, Setting::ThroughJob]),
    ("pausable", &[Setting::Pausable]),
    ("pausable-stop-first", &[Setting::Pausable, Setting::StopFirst]),
];

/// A kind of service with its numbers of replicas and nodes, written as `volume/2on3`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Shape {
    name: &'static str,
    settings: &'static [Setting],
    /// Number of replicas at the start.
    pub(super) replicas: u8,
    pub(super) nodes: u8,
}

impl fmt::Display for Shape {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}on{}", self.name, self.replicas, self.nodes)
    }
}

impl Shape {
    /// Return all shapes, the smallest first.
    pub fn all() -> impl Iterator<Item = Self> {
        let sizes =
            (1..=SIZE_MAX).flat_map(|nodes| (1..=SIZE_MAX).map(move |count| (nodes, count)));
        let shapes = sizes.flat_map(|(nodes, replicas)| {
            SERVICES.map(|(name, settings)| Self { name, settings, replicas, nodes })
        });
        shapes.filter(|shape| {
            u32::from(shape.replicas) <= shape.capacity()
                && (!shape.has(Setting::PerNode) || shape.replicas == shape.nodes)
                && (!shape.has(Setting::TwoAtOnce) || shape.replicas > 1)
                && (!shape.has(Setting::Pausable) || shape.replicas > 1)
                && (!shape.has(Setting::Networked) || shape.nodes > 1)
                && (!shape.has(Setting::Needed) || shape.replicas == 1)
        })
    }

    pub(super) fn has(self, setting: Setting) -> bool {
        self.settings.contains(&setting)
    }

    /// Whether an old version must always stop before the new version starts.
    pub(super) fn stops_first(self) -> bool {
        let settings = [Setting::Volume, Setting::FixedPort, Setting::Quota];
        self.moves_stop_first() || settings.into_iter().any(|setting| self.has(setting))
    }

    /// Whether a replica must stop before its successor starts, even on another machine.
    pub(super) fn moves_stop_first(self) -> bool {
        self.has(Setting::StopFirst) || self.has(Setting::Singleton)
    }

    /// Whether a machine can run only one replica, however little memory it needs.
    pub(super) fn is_one_per_machine(self) -> bool {
        self.has(Setting::FixedPort) || self.has(Setting::OnePerNode)
    }

    /// Whether a machine may have no room for a second replica.
    pub(super) fn is_tight(self) -> bool {
        self.is_one_per_machine() || self.has(Setting::Crowded)
    }

    /// Whether slots are bound to their nodes, so that the cluster never moves them automatically.
    pub(super) fn is_node_bound(self) -> bool {
        self.has(Setting::Volume) || self.has(Setting::Pinned) || self.has(Setting::PerNode)
    }

    /// Return the maximum number of slots that can serve.
    pub(super) fn capacity(self) -> u32 {
        match () {
            () if self.has(Setting::Singleton) => 1,
            () if self.is_tight() => self.nodes.into(),
            () => SIZE_MAX.into(),
        }
    }

    pub(super) fn parallel(self) -> u32 {
        1 + u32::from(self.has(Setting::TwoAtOnce))
    }

    /// Return the release that serves when a history begins.
    pub(super) fn first_release(self) -> Release {
        Release {
            program: if self.has(Setting::Slow) { Program::Slow } else { Program::Good },
            build: 1,
            memory_gib: if self.has(Setting::Crowded) { LARGE_GIB } else { 1 },
        }
    }

    /// Build the spec of a release with the settings of this shape.
    pub(super) fn spec(self, release: Release) -> Spec {
        let mut spec = release.to_spec();
        PROJECT.clone_into(&mut spec.project);
        spec.env_from_secret.insert("KEY".to_owned(), SECRET.to_owned());
        spec.health = Some(Health {
            probe: Probe::Exec(vec!["probe".to_owned()]),
            every_ms: 1_000,
            timeout_ms: 1_000,
            start_within_ms: START_WITHIN_MS,
            failures: 1,
            headers: [].into(),
            allow_4xx: false,
        });
        spec.update.healthy_for_ms = HEALTHY_FOR_MS;
        spec.update.healthy_within_ms = HEALTHY_WITHIN_MS;
        spec.update.stop_within_ms = 5_000;
        spec.disconnect.lost_after_ms = 10_000;
        for setting in self.settings {
            match setting {
                Setting::StopFirst => spec.update.order = Order::StopFirst,
                Setting::Singleton => spec.singleton = true,
                Setting::Fenced => spec.disconnect.stop_on_worker_after_ms = Some(5_000),
                Setting::Volume => spec.volumes = [(VOLUME.to_owned(), Volume::default())].into(),
                Setting::FixedPort => {
                    spec.place.ports = vec![PortDemand { name: "http".to_owned(), port: 80 }];
                }
                Setting::OnePerNode => spec.place.max_per_node = 1,
                Setting::PerNode => spec.kind = Kind::PerNode,
                Setting::Pinned => spec.place.affinity = Affinity::Pin,
                Setting::TwoAtOnce => spec.update.parallel = self.parallel(),
                Setting::Networked => join_network(&mut spec),
                Setting::Selective => {
                    spec.place.selector = format!("{LABEL}=web").parse().unwrap_or_default();
                }
                Setting::Held => spec.update.on_failure = OnFailure::Hold,
                Setting::Needed => {
                    spec.place.ports = vec![PortDemand { name: "http".to_owned(), port: 0 }];
                }
                Setting::Slow
                | Setting::Crowded
                | Setting::Quota
                | Setting::Fragile
                | Setting::PausedDependant
                | Setting::ThroughJob
                | Setting::Pausable => {}
            }
        }
        spec
    }
}

/// Put a service into the private network.
pub(super) fn join_network(spec: &mut Spec) {
    spec.sandbox = true;
    spec.network = Some(Box::new(Network { names: vec!["shop".to_owned()], ..Network::default() }));
}
