//! The service and the cluster that a history begins with.

use std::fmt;

use zlayer_core::resources::{Affinity, PortDemand};
use zlayer_core::rollout::Order;
use zlayer_core::service::{Artifact, Kind, Run, Spec, Volume};

use crate::Ms;

pub(super) const SERVICE: &str = "web";
pub(super) const VOLUME: &str = "data";
pub(super) const SECRET: &str = "key";
/// Most nodes, and most replicas.
pub(super) const SIZE_MAX: u8 = 3;
/// Memory of each machine.
pub(super) const MEMORY_BYTES: u64 = 16 << 30;
/// The longest deadline of the service. As with the defaults, a lost node is replaced sooner.
pub(super) const HEALTHY_WITHIN_MS: Ms = 40_000;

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
}

/// The kinds of service. A singleton and a volume stop first in either order.
const SERVICES: [(&str, &[Setting]); 13] = [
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
];

/// How a version behaves.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Quality {
    Good,
    /// It exits before it is healthy, again and again.
    Crashing,
    /// It asks for more memory than any machine has.
    Unfitting,
}

impl Quality {
    pub(super) fn of(spec: &Spec) -> Self {
        match &spec.run {
            _ if spec.place.memory_bytes > MEMORY_BYTES => Self::Unfitting,
            Run::Exec(words) if words[0] == "crash" => Self::Crashing,
            _ => Self::Good,
        }
    }
}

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
        })
    }

    pub(super) fn has(self, setting: Setting) -> bool {
        self.settings.contains(&setting)
    }

    /// Whether an old version always has to end before the new one starts.
    pub(super) fn stops_first(self) -> bool {
        let settings =
            [Setting::StopFirst, Setting::Singleton, Setting::Volume, Setting::FixedPort];
        settings.into_iter().any(|setting| self.has(setting))
    }

    /// Whether a machine has room for only one replica.
    pub(super) fn is_tight(self) -> bool {
        self.has(Setting::FixedPort) || self.has(Setting::OnePerNode)
    }

    /// Whether a slot can't go to another node by itself.
    pub(super) fn is_bound(self) -> bool {
        self.has(Setting::Volume) || self.has(Setting::Pinned) || self.has(Setting::PerNode)
    }

    /// Return the most slots that can serve.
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

    /// Declare a version. Each has its own artifact, which a worker has to fetch.
    pub(super) fn spec(self, version: u64, quality: Quality) -> Spec {
        let program = if quality == Quality::Crashing { "crash" } else { "serve" };
        let mut spec = Spec::new(Run::Exec(vec![program.to_owned()]));
        let (sha256, name) = (format!("{version:064x}"), "web.tar".to_owned());
        spec.artifact = Some(Artifact { sha256, size: 1, name, url: None });
        spec.env_from_secret.insert("KEY".to_owned(), SECRET.to_owned());
        spec.place.memory_bytes = if quality == Quality::Unfitting { 1 << 40 } else { 1 << 30 };
        spec.update.healthy_for_ms = 2_000;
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
            }
        }
        spec
    }
}
