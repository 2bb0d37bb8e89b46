//! Resource accounting for one node: its capacity, and how much of it is granted.

mod whole_node;

use zlayer_core::record::{Device, NodeId, PortRange};
use zlayer_core::resources::{
    Allocation, Amounts, Demand, DeviceDemand, DeviceGrant, NodeShare, WHOLE_DEVICE,
};

use super::load_tree::Bound;
use super::node::Node;
use super::reason::PlacementReason;

/// A node's capacity, and the part of it that is granted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct NodeResources {
    cpu: u32,
    cpu_used: u64,
    memory: u64,
    memory_used: u64,
    /// The node's devices, sorted. A device that has disappeared from the node stays listed while
    /// it is granted.
    devices: Vec<DeviceUsage>,
    range: PortRange,
    /// The ports that are granted to replicas, sorted.
    ports_used: Vec<u16>,
    /// Where the search for a free port of the range begins: a released port is not reused
    /// immediately.
    next_port: u16,
    replicas: u32,
    /// The part of the grants that belongs to jobs.
    tasks: TaskUsage,
}

/// What the tasks that reserve resources hold on one node.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct TaskUsage {
    count: u64,
    /// Number of these tasks that are exclusive.
    exclusive: u64,
    cpu: u64,
    memory: u64,
}

#[derive(Debug, Clone, PartialEq, Eq)]
struct DeviceUsage {
    device: Device,
    used: u32,
    used_by_tasks: u32,
    present: bool,
}

impl DeviceUsage {
    fn is_device_of(&self, grant: &DeviceGrant) -> bool {
        self.device.kind == grant.kind && self.device.id == grant.id
    }

    fn free(&self) -> u32 {
        if self.present { WHOLE_DEVICE.saturating_sub(self.used) } else { 0 }
    }
}

impl NodeResources {
    /// Create the accounting for a node without grants.
    pub(super) fn new(node: &Node) -> Self {
        let mut room = Self {
            cpu: 0,
            cpu_used: 0,
            memory: 0,
            memory_used: 0,
            devices: Vec::new(),
            range: node.ports,
            ports_used: Vec::new(),
            next_port: node.ports.first,
            replicas: 0,
            tasks: TaskUsage::default(),
        };
        room.set_capacity(node);
        room
    }

    /// Update the node's capacity; existing grants stay.
    pub(super) fn set_capacity(&mut self, node: &Node) {
        self.cpu = node.cpu_millicores;
        self.memory = node.memory_bytes;
        if self.range != node.ports {
            self.range = node.ports;
            self.next_port = node.ports.first;
        }
        for held in &mut self.devices {
            held.present = false;
        }
        for device in &node.devices {
            if let Some(held) = self.devices.iter_mut().find(|held| held.device == *device) {
                held.present = true;
            } else {
                let device = device.clone();
                self.devices.push(DeviceUsage { device, used: 0, used_by_tasks: 0, present: true });
            }
        }
        self.devices.retain(|held| held.present || held.used > 0);
        self.devices.sort_by(|a, b| a.device.cmp(&b.device));
    }

    /// Return the first resource that is insufficient for this demand.
    pub(super) fn lacks(&self, demand: &Demand) -> Option<PlacementReason> {
        let free = self.free_cpu();
        if free < demand.cpu_millicores {
            return Some(PlacementReason::Cpu { wants: demand.cpu_millicores, free });
        }
        let free = self.free_memory();
        if free < demand.memory_bytes {
            return Some(PlacementReason::Memory { wants: demand.memory_bytes, free });
        }
        demand
            .devices
            .iter()
            .find_map(|wanted| self.lacks_device(wanted))
            .or_else(|| self.conflict_with_tasks(demand))
            .or_else(|| self.lacks_port(demand))
    }

    /// Return a resource that is insufficient even without any grants; `free` is then the node's
    /// capacity.
    pub(super) fn lacks_even_if_empty(&self, demand: &Demand) -> Option<PlacementReason> {
        let device = demand.devices.iter().find_map(|wanted| {
            let wants = wanted.thousandths;
            let free = self.device_capacity(&wanted.kind);
            (free < wants).then(|| PlacementReason::Device {
                kind: wanted.kind.clone(),
                wants,
                free,
            })
        });
        let cpu = demand.cpu_millicores;
        let memory = demand.memory_bytes;
        let ports = demand.range_ports();
        let range = self.range.len();
        device
            .or((self.cpu < cpu).then_some(PlacementReason::Cpu { wants: cpu, free: self.cpu }))
            .or((self.memory < memory)
                .then_some(PlacementReason::Memory { wants: memory, free: self.memory }))
            .or((range < ports).then_some(PlacementReason::PortRange { wants: ports, free: range }))
    }

    /// Return how many thousandths of a demand the node lacks, summed over cpu, memory and devices.
    /// The first number applies now, and the second would apply if the node were empty.
    pub(super) fn shortfall(&self, demand: &Demand) -> (u64, u64) {
        let missing = |wants: u64, has: u64| {
            (u128::from(wants.saturating_sub(has)) * 1_000).checked_div(wants.into()).unwrap_or(0)
                as u64
        };
        let devices = demand.devices.iter().map(|wanted| {
            let free = self.free_devices(wanted);
            let capacity = self.device_capacity(&wanted.kind);
            (wanted.thousandths.into(), free.into(), capacity.into())
        });
        let cpu = (demand.cpu_millicores.into(), self.free_cpu().into(), self.cpu.into());
        let amounts = [cpu, (demand.memory_bytes, self.free_memory(), self.memory)];
        amounts.into_iter().chain(devices).fold((0, 0), |(now, empty), (wants, free, capacity)| {
            (now + missing(wants, free), empty + missing(wants, capacity))
        })
    }

    fn device_capacity(&self, kind: &str) -> u32 {
        self.devices_of(kind).filter(|held| held.present).count() as u32 * WHOLE_DEVICE
    }

    /// Return the device capacity that this demand could use, in thousandths. For whole devices,
    /// count the completely free devices. For a share, return the largest free share.
    fn free_devices(&self, wanted: &DeviceDemand) -> u32 {
        let free = self.devices_of(&wanted.kind).map(DeviceUsage::free);
        match wanted.whole() {
            0 => free.max().unwrap_or(0),
            _ => free.filter(|free| *free == WHOLE_DEVICE).sum(),
        }
    }

    /// Release all grants.
    pub(super) fn clear(&mut self) {
        self.cpu_used = 0;
        self.memory_used = 0;
        self.replicas = 0;
        self.tasks = TaskUsage::default();
        self.ports_used.clear();
        self.devices.retain(|held| held.present);
        for held in &mut self.devices {
            held.used = 0;
            held.used_by_tasks = 0;
        }
    }

    fn lacks_device(&self, wanted: &DeviceDemand) -> Option<PlacementReason> {
        let free = self.free_devices(wanted);
        (free < wanted.thousandths).then(|| PlacementReason::Device {
            kind: wanted.kind.clone(),
            wants: wanted.thousandths,
            free,
        })
    }

    fn lacks_port(&self, demand: &Demand) -> Option<PlacementReason> {
        let fixed = demand.ports.iter().filter(|port| port.port != 0);
        if let Some(taken) = fixed.clone().find(|port| self.is_used(port.port)) {
            return Some(PlacementReason::Port { port: taken.port });
        }
        let wants = demand.range_ports();
        if wants == 0 {
            return None;
        }
        let fixed = fixed.filter(|port| self.range.contains(port.port)).count();
        if self.range.len() >= self.ports_used.len() + fixed + wants {
            return None;
        }
        let used = self.ports_used.chunk_by(|a, b| a == b);
        let used = used.filter(|same| self.range.contains(same[0])).count();
        let free = self.range.len() - used - fixed;
        (free < wants).then_some(PlacementReason::PortRange { wants, free })
    }

    fn devices_of(&self, kind: &str) -> impl Iterator<Item = &DeviceUsage> {
        self.devices.iter().filter(move |held| held.device.kind == kind)
    }

    /// Add the node's capacity to `sum`.
    pub(super) fn add_capacity(&self, sum: &mut Amounts) {
        sum.cpu_millicores += u64::from(self.cpu);
        sum.memory_bytes = sum.memory_bytes.saturating_add(self.memory);
        for held in self.devices.iter().filter(|held| held.present) {
            *sum.devices.entry(held.device.kind.clone()).or_default() += u64::from(WHOLE_DEVICE);
        }
    }

    /// Whether all resources of a grant are free.
    pub(super) fn is_free(&self, demand: &Demand, grant: &Allocation) -> bool {
        let is_taken = |wanted: &DeviceGrant| {
            self.devices
                .iter()
                .any(|device| device.is_device_of(wanted) && device.free() < wanted.thousandths)
        };
        let share = demand.share(grant);
        self.free_cpu() >= share.cpu_millicores
            && self.free_memory() >= share.memory_bytes
            && self.conflict_with_tasks(demand).is_none()
            && !grant.devices.iter().any(is_taken)
            && !grant.ports.iter().any(|port| self.is_used(*port))
    }

    /// Number of cores, rounded up.
    pub(super) fn cores(&self) -> u32 {
        self.cpu.div_ceil(1_000)
    }

    /// Number of replicas with this demand that would fit if nothing were granted here.
    pub(super) fn places_if_empty(&self, demand: &Demand) -> u64 {
        if self.cpu < demand.cpu_millicores || self.memory < demand.memory_bytes {
            return 0;
        }
        let times = |has: u64, wants: u64| has.checked_div(wants).unwrap_or(u64::MAX);
        let by_devices = demand.devices.iter().map(|wanted| {
            let count =
                self.devices_of(&wanted.kind).filter(|device| device.present).count() as u64;
            match wanted.whole() {
                0 => count.saturating_mul(times(WHOLE_DEVICE.into(), wanted.thousandths.into())),
                whole => count / u64::from(whole),
            }
        });
        let by_fixed_ports = demand.ports.iter().filter(|port| port.port != 0).map(|_| 1);
        let by_amounts = times(self.cpu.into(), demand.cpu_millicores.into())
            .min(times(self.memory, demand.memory_bytes))
            .min(times(self.range.len() as u64, demand.range_ports() as u64));
        let by_whole_node = demand.is_sized_by_node().then_some(1);
        by_devices.chain(by_fixed_ports).chain(by_whole_node).fold(by_amounts, u64::min)
    }

    fn free_cpu(&self) -> u32 {
        u64::from(self.cpu).saturating_sub(self.cpu_used) as u32
    }

    fn free_memory(&self) -> u64 {
        self.memory.saturating_sub(self.memory_used)
    }

    fn is_used(&self, port: u16) -> bool {
        self.ports_used.binary_search(&port).is_ok()
    }

    /// Grant the resources of a demand. The caller must have checked that it fits.
    pub(super) fn take(&mut self, node: NodeId, demand: &Demand) -> Allocation {
        let demand = &*self.sized(demand);
        let Demand { cpu_millicores, memory_bytes, .. } = *demand;
        let share =
            demand.is_sized_by_node().then(|| Box::new(NodeShare { cpu_millicores, memory_bytes }));
        let devices = demand.devices.iter().flat_map(|wanted| self.choose(wanted)).collect();
        let fixed: Vec<u16> = demand.ports.iter().map(|port| port.port).collect();
        let ports = fixed.iter().map(|port| self.choose_port(*port, &fixed)).collect();
        let grant = Allocation { node, ports, devices, share };
        // `choose_port` has already marked the ports as used, so that each choice sees the previous
        // ones.
        self.hold_amounts(demand, &grant);
        grant
    }

    /// Account for an existing grant.
    pub(super) fn hold(&mut self, demand: &Demand, grant: &Allocation) {
        for port in &grant.ports {
            self.use_port(*port);
        }
        self.hold_amounts(demand, grant);
    }

    fn hold_amounts(&mut self, demand: &Demand, grant: &Allocation) {
        let share = demand.share(grant);
        self.cpu_used += u64::from(share.cpu_millicores);
        self.memory_used += share.memory_bytes;
        self.replicas += 1;
        for held in &grant.devices {
            if let Some(room) = self.devices.iter_mut().find(|room| room.is_device_of(held)) {
                room.used += held.thousandths;
            } else {
                let device = Device { kind: held.kind.clone(), id: held.id.clone() };
                let room = DeviceUsage {
                    device,
                    used: held.thousandths,
                    used_by_tasks: 0,
                    present: false,
                };
                let position = self.devices.partition_point(|other| other.device < room.device);
                self.devices.insert(position, room);
            }
        }
        self.count_task(demand, grant, u64::saturating_add);
    }

    /// Release a grant.
    pub(super) fn give_back(&mut self, demand: &Demand, grant: &Allocation) {
        self.count_task(demand, grant, u64::saturating_sub);
        let share = demand.share(grant);
        // Saturate, so that an accounting error cannot crash the leader. The simulator checks for
        // such errors.
        self.cpu_used = self.cpu_used.saturating_sub(u64::from(share.cpu_millicores));
        self.memory_used = self.memory_used.saturating_sub(share.memory_bytes);
        self.replicas = self.replicas.saturating_sub(1);
        for port in &grant.ports {
            if let Ok(position) = self.ports_used.binary_search(port) {
                self.ports_used.remove(position);
            }
        }
        for held in &grant.devices {
            if let Some(room) = self.devices.iter_mut().find(|room| room.is_device_of(held)) {
                room.used = room.used.saturating_sub(held.thousandths);
            }
        }
        self.devices.retain(|held| held.present || held.used > 0);
    }

    /// Choose devices for a demand: whole devices in order of their ids, or a share of the fullest
    /// device that fits it.
    fn choose(&self, wanted: &DeviceDemand) -> Vec<DeviceGrant> {
        let grant = |held: &DeviceUsage, thousandths| DeviceGrant {
            kind: held.device.kind.clone(),
            id: held.device.id.clone(),
            thousandths,
        };
        let of_kind = self.devices_of(&wanted.kind);
        match wanted.whole() as usize {
            0 => of_kind
                .filter(|held| held.free() >= wanted.thousandths)
                .min_by_key(|held| held.free())
                .map(|held| grant(held, wanted.thousandths))
                .into_iter()
                .collect(),
            whole => of_kind
                .filter(|held| held.free() == WHOLE_DEVICE)
                .take(whole)
                .map(|held| grant(held, WHOLE_DEVICE))
                .collect(),
        }
    }

    /// Take the port `wanted`, or for 0 the next free port of the range that is not in `fixed`.
    fn choose_port(&mut self, wanted: u16, fixed: &[u16]) -> u16 {
        let mut port = wanted;
        if wanted == 0 {
            for _ in 0..self.range.len() {
                port = self.next_port;
                self.next_port = if port >= self.range.last { self.range.first } else { port + 1 };
                if !self.is_used(port) && !fixed.contains(&port) {
                    break;
                }
            }
        }
        self.use_port(port);
        port
    }

    /// Where the search for a free port begins.
    pub(super) fn next_port(&self) -> u16 {
        self.next_port
    }

    /// Restore the start of the search for a free port after a trial.
    pub(super) fn rewind_ports(&mut self, next_port: u16) {
        self.next_port = next_port;
    }

    fn use_port(&mut self, port: u16) {
        let position = self.ports_used.partition_point(|used| *used < port);
        self.ports_used.insert(position, port);
    }

    /// Return the load as a sort key: the largest share in use, in thousandths, in the high bits,
    /// and the number of replicas in the low bits.
    pub(super) fn load(&self) -> u64 {
        let share = |used: u64, whole: u64| match whole {
            0 => 0,
            _ => (u128::from(used) * 1_000 / u128::from(whole)) as u64,
        };
        let used: u32 = self.devices.iter().map(|held| held.used).sum();
        let whole = self.devices.iter().filter(|held| held.present).count() as u64;
        let devices = share(u64::from(used), whole * u64::from(WHOLE_DEVICE));
        let largest = share(self.cpu_used, u64::from(self.cpu))
            .max(share(self.memory_used, self.memory))
            .max(devices);
        (largest.min(u64::from(u32::MAX)) << 32) | u64::from(self.replicas)
    }

    /// Return the node's leaf value for the tree of its class.
    pub(super) fn bound(&self, id: NodeId) -> Bound {
        let load = self.load();
        let devices = self.devices.iter().map(DeviceUsage::free).sum();
        // Only demands with devices rank nodes by slack (free capacity), so a node without a free
        // device must rank last.
        let slack =
            if devices == 0 { u64::MAX } else { (u64::from(devices) << 32) | (!load >> 32) };
        Bound {
            least: (load, id),
            most: (load, id),
            tightest: (slack, id),
            memory: self.free_memory(),
            cpu: self.free_cpu(),
            devices,
        }
    }
}
