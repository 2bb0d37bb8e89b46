//! A naive reference implementation of placement, which examines every node for every replica.

use std::collections::BTreeMap;

use zlayer_core::record::{NodeId, PortRange};
use zlayer_core::resources::{Affinity, Allocation, Demand, DeviceGrant, ServiceId};

use super::super::{Availability, Avoid, Node, PlacementReason};

#[derive(Debug, Default)]
pub(super) struct Reference {
    pub(super) nodes: BTreeMap<NodeId, Node>,
    next_port: BTreeMap<NodeId, u16>,
    pub(super) replicas: Vec<(ServiceId, Demand, Allocation)>,
}

impl Reference {
    pub(super) fn set_node(&mut self, node: &Node) {
        let former = self.nodes.insert(node.id, node.clone());
        if former.is_none_or(|former| former.ports != node.ports) {
            self.next_port.insert(node.id, node.ports.first);
        }
    }

    pub(super) fn remove_node(&mut self, id: NodeId) {
        self.nodes.remove(&id);
        self.replicas.retain(|(_, _, grant)| grant.node != id);
    }

    pub(super) fn place(
        &mut self,
        service: ServiceId,
        demand: &Demand,
        wanted: u32,
        avoid: &BTreeMap<NodeId, Avoid>,
    ) -> Vec<Allocation> {
        let mut grants = Vec::new();
        for _ in 0..wanted {
            let suitable = self.nodes.keys().filter(|id| {
                self.reason(service, demand, **id, avoid) == PlacementReason::NotChosen
            });
            let Some(id) = suitable.min_by_key(|id| self.rank(service, demand, **id, avoid)) else {
                break;
            };
            let grant = self.grant(demand, *id);
            self.replicas.push((service, demand.clone(), grant.clone()));
            grants.push(grant);
        }
        grants
    }

    /// Penalty, replicas in the zone, replicas on the node, load, id.
    fn rank(
        &self,
        service: ServiceId,
        demand: &Demand,
        id: NodeId,
        avoid: &BTreeMap<NodeId, Avoid>,
    ) -> ((bool, bool), usize, usize, i128, NodeId) {
        let node = &self.nodes[&id];
        let penalty = avoid.contains_key(&id);
        let blocks_devices = demand.devices.is_empty() && !node.devices.is_empty();
        let penalty = (penalty, demand.affinity == Affinity::Auto && blocks_devices);
        let thousandths = |used: u64, whole: u64| (used * 1_000).checked_div(whole).unwrap_or(0);
        let on_node = || self.replicas.iter().filter(|(_, _, grant)| grant.node == id);
        let cpu = on_node().map(|(_, demand, _)| u64::from(demand.cpu_millicores)).sum();
        let memory = on_node().map(|(_, demand, _)| demand.memory_bytes).sum();
        let devices = on_node().flat_map(|(_, _, grant)| &grant.devices);
        let devices = devices.map(|device| u64::from(device.thousandths)).sum();
        let share = thousandths(cpu, node.cpu_millicores.into())
            .max(thousandths(memory, node.memory_bytes))
            .max(thousandths(devices, 1_000 * node.devices.len() as u64));
        let load = (i128::from(share) << 32) + on_node().count() as i128;
        match demand.affinity {
            Affinity::Pack => (penalty, 0, 0, -load, id),
            Affinity::Auto if !demand.devices.is_empty() => {
                let free: u32 = self.free_devices(node, "gpu").into_values().sum();
                (penalty, 0, 0, (i128::from(free) << 32) - i128::from(share), id)
            }
            Affinity::Spread | Affinity::Pin | Affinity::Auto => {
                let zone = self.count(service, |other| zone(other, demand) == zone(node, demand));
                (penalty, zone, self.count(service, |other| other.id == id), load, id)
            }
        }
    }

    fn count(&self, service: ServiceId, includes: impl Fn(&Node) -> bool) -> usize {
        let here = |grant: &Allocation| self.nodes.get(&grant.node).is_some_and(&includes);
        self.replicas.iter().filter(|(owner, _, grant)| *owner == service && here(grant)).count()
    }

    pub(super) fn reason(
        &self,
        service: ServiceId,
        demand: &Demand,
        id: NodeId,
        avoid: &BTreeMap<NodeId, Avoid>,
    ) -> PlacementReason {
        let node = &self.nodes[&id];
        match node.availability {
            Availability::Available => {}
            Availability::NotReady(state) => return PlacementReason::NotReady { state },
            Availability::Draining => return PlacementReason::Draining,
            Availability::Cordoned => return PlacementReason::Cordoned,
            Availability::RunsNothing => return PlacementReason::RunsNothing,
        }
        let runs_itself = node.attached.contains(&demand.attached);
        let starts_processes = node.attached.is_empty();
        if !(if demand.attached.is_empty() { starts_processes } else { runs_itself }) {
            let wants = demand.attached.clone();
            let has = node.attached.clone();
            return PlacementReason::Attached { wants, has };
        }
        if !demand.os.is_empty() && demand.os != node.os {
            return PlacementReason::Os { wants: demand.os.clone(), has: node.os.clone() };
        }
        if !demand.arch.is_empty() && demand.arch != node.arch {
            return PlacementReason::Arch { wants: demand.arch.clone(), has: node.arch.clone() };
        }
        if let Some(unmet) = demand.selector.unmet(&node.labels) {
            let has = node.labels.get(&unmet.key).cloned();
            return PlacementReason::Label { wants: unmet.to_string(), has };
        }
        if let Some(&Avoid { failures, retry_in_ms }) = avoid.get(&id)
            && retry_in_ms > 0
        {
            return PlacementReason::RecentlyFailed { failures, retry_in_ms };
        }
        if let Some(reason) = self.lacks(demand, node) {
            return reason;
        }
        let on_node = self.count(service, |other| other.id == id);
        if demand.max_per_node != 0 && on_node >= demand.max_per_node as usize {
            return PlacementReason::MaxPerNode { max: demand.max_per_node };
        }
        let in_zone = self.count(service, |other| zone(other, demand) == zone(node, demand));
        if demand.max_per_zone != 0 && in_zone >= demand.max_per_zone as usize {
            return PlacementReason::MaxPerZone {
                zone: zone(node, demand),
                max: demand.max_per_zone,
            };
        }
        PlacementReason::NotChosen
    }

    fn lacks(&self, demand: &Demand, node: &Node) -> Option<PlacementReason> {
        let on_node = || self.replicas.iter().filter(|(_, _, grant)| grant.node == node.id);
        let used: u32 = on_node().map(|(_, demand, _)| demand.cpu_millicores).sum();
        let wants = demand.cpu_millicores;
        let free = node.cpu_millicores.saturating_sub(used);
        if wants > free {
            return Some(PlacementReason::Cpu { wants, free });
        }
        let used: u64 = on_node().map(|(_, demand, _)| demand.memory_bytes).sum();
        let wants = demand.memory_bytes;
        let free = node.memory_bytes.saturating_sub(used);
        if wants > free {
            return Some(PlacementReason::Memory { wants, free });
        }
        for wanted in &demand.devices {
            let free = self.free_devices(node, &wanted.kind).into_values();
            let free = if wanted.thousandths < 1_000 {
                free.max().unwrap_or(0)
            } else {
                free.filter(|free| *free == 1_000).sum()
            };
            if wanted.thousandths > free {
                let kind = wanted.kind.clone();
                let wants = wanted.thousandths;
                return Some(PlacementReason::Device { kind, wants, free });
            }
        }
        let fixed: Vec<u16> =
            demand.ports.iter().map(|port| port.port).filter(|port| *port != 0).collect();
        if let Some(port) = fixed.iter().copied().find(|port| self.is_used(node, *port)) {
            return Some(PlacementReason::Port { port });
        }
        let wants = demand.ports.len() - fixed.len();
        let free = ports(node.ports)
            .filter(|port| !self.is_used(node, *port) && !fixed.contains(port))
            .count();
        (wants > free).then_some(PlacementReason::PortRange { wants, free })
    }

    fn is_used(&self, node: &Node, port: u16) -> bool {
        self.replicas
            .iter()
            .any(|(_, _, grant)| grant.node == node.id && grant.ports.contains(&port))
    }

    /// Id and free thousandths of each device of a kind, by id.
    fn free_devices(&self, node: &Node, kind: &str) -> BTreeMap<String, u32> {
        let free = |id: &str| {
            let grants = self.replicas.iter().filter(|(_, _, grant)| grant.node == node.id);
            let held = grants.flat_map(|(_, _, grant)| &grant.devices);
            let held = held.filter(|held| held.kind == kind && held.id == id);
            1_000 - held.map(|held| held.thousandths).sum::<u32>()
        };
        let devices = node.devices.iter().filter(|device| device.kind == kind);
        devices.map(|device| (device.id.clone(), free(&device.id))).collect()
    }

    fn grant(&mut self, demand: &Demand, id: NodeId) -> Allocation {
        let node = self.nodes[&id].clone();
        let mut devices = Vec::new();
        for wanted in &demand.devices {
            let mut free: Vec<_> = self.free_devices(&node, &wanted.kind).into_iter().collect();
            let each = wanted.thousandths.min(1_000);
            free.retain(|(_, free)| *free >= each);
            free.sort_by_key(|(id, free)| (*free, id.clone()));
            let chosen = free.into_iter().take((wanted.thousandths / each) as usize);
            let kind = &wanted.kind;
            devices.extend(chosen.map(|(id, _)| DeviceGrant {
                kind: kind.clone(),
                id,
                thousandths: each,
            }));
        }
        let fixed: Vec<u16> = demand.ports.iter().map(|port| port.port).collect();
        let mut granted: Vec<u16> = Vec::new();
        for port in &fixed {
            let next = self.next_port[&id];
            let round = ports(node.ports).filter(|port| *port >= next);
            let round = round.chain(ports(node.ports).filter(|port| *port < next));
            let free = |port: &u16| {
                !self.is_used(&node, *port) && !granted.contains(port) && !fixed.contains(port)
            };
            let granted_port =
                if *port == 0 { round.into_iter().find(free).unwrap() } else { *port };
            if *port == 0 {
                let after = if granted_port == node.ports.last {
                    node.ports.first
                } else {
                    granted_port + 1
                };
                self.next_port.insert(id, after);
            }
            granted.push(granted_port);
        }
        Allocation { node: id, ports: granted, devices, share: None }
    }
}

fn zone(node: &Node, demand: &Demand) -> String {
    node.labels.get(&demand.over).cloned().unwrap_or_default()
}

fn ports(range: PortRange) -> impl Iterator<Item = u16> {
    range.first..=range.last
}
