//! The fleet and the service of a seed, and the changes and faults that can be drawn.

use zlayer_core::record::Device;
use zlayer_core::record::{Inventory, NodeId};
use zlayer_core::resources::{Demand, DeviceDemand, PortDemand};
use zlayer_core::rollout::UpdatePolicy;
use zlayer_core::service::{Run, Spec};

use crate::rng::SimRng;
use crate::services::host;

/// The node label that holds the zone.
pub(super) const ZONE: &str = "zone";

/// A fleet and its service.
#[derive(Debug)]
pub(super) struct Scenario {
    pub(super) nodes: u64,
    pub(super) zones: u64,
    pub(super) inventory: Inventory,
    pub(super) spec: Spec,
    pub(super) replicas: u32,
    /// Every node has room for all replicas twice over.
    pub(super) is_roomy: bool,
}

/// A change made by the operator.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Change {
    Update,
    Restart,
    Drain(NodeId),
}

/// A fault that occurs during a change.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Fault {
    None,
    /// Other programs hold a third of the ports of the range.
    PortsTaken,
    /// The next replica that starts dies with its guard.
    GuardDies,
    /// The next replica is blocked by its node for longer than the update's deadline.
    DiskFull,
    /// No replica is healthy, wherever it runs.
    Unhealthy,
}

impl Scenario {
    pub(super) fn draw(rng: &mut SimRng) -> Self {
        let nodes = rng.between(2, 6);
        let zones = rng.between(1, 3);
        let per_node = rng.between(1, 3) as u32;
        let gpu = |number| Device { kind: "gpu".to_owned(), id: format!("{number}") };
        let inventory = Inventory { devices: (0..3).map(gpu).collect(), ..host::inventory() };
        let gpus = |thousandths| vec![DeviceDemand { kind: "gpu".to_owned(), thousandths }];
        let port = |name: &str, port| PortDemand { name: name.to_owned(), port };
        let mut place = Demand { ports: vec![port("http", 0)], ..Demand::default() };
        if zones > 1 {
            ZONE.clone_into(&mut place.over);
        }
        let mut room = u64::from(per_node) * nodes;
        let limit = rng.below(9);
        match limit {
            0 | 1 => {}
            2 => place.max_per_node = per_node,
            3 => place.cpu_millicores = inventory.cpu_millicores / per_node,
            4 => place.memory_bytes = inventory.memory_bytes / u64::from(per_node),
            5 => {
                place.devices = gpus(600);
                room = 3 * nodes;
            }
            6 => {
                place.devices = gpus(1_000);
                room = 3 * nodes;
            }
            7 => {
                place.ports.push(port("admin", 80));
                room = nodes;
            }
            _ => {
                ZONE.clone_into(&mut place.over);
                place.max_per_zone = per_node;
                room = u64::from(per_node) * zones.min(nodes);
            }
        }
        let replicas = if rng.once_in(2) { room } else { rng.between(1, room) } as u32;
        let update = UpdatePolicy {
            parallel: rng.between(1, 3) as u32,
            healthy_for_ms: 1_000,
            healthy_within_ms: 20_000,
            stop_within_ms: 5_000,
            ..UpdatePolicy::default()
        };
        let spec = Spec { place, update, ..Spec::new(Run::Exec(vec!["web".to_owned()])) };
        Self { nodes, zones, inventory, spec, replicas, is_roomy: limit <= 1 }
    }
}

impl Fault {
    pub(super) fn draw(change: Change, rng: &mut SimRng) -> Self {
        match rng.below(8) {
            0 | 1 => Self::PortsTaken,
            2 => Self::GuardDies,
            3 => Self::DiskFull,
            4 | 5 if matches!(change, Change::Drain(_)) => Self::Unhealthy,
            _ => Self::None,
        }
    }
}
