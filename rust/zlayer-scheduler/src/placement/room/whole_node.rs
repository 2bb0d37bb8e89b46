//! Tasks whose size depends on their node: `exclusive` and `all_memory`.
//!
//! Such a task waits for the node's other tasks to end. Services do not end, so it takes what they
//! leave. The amounts are fixed in its grant when it is placed.

use std::borrow::Cow;

use zlayer_core::resources::{Allocation, Demand, DeviceDemand, WHOLE_DEVICE};

use super::{NodeResources, TaskUsage};
use crate::placement::reason::PlacementReason;

const GPU: &str = "gpu";

impl NodeResources {
    /// Add a grant to the usage of tasks, or subtract it, if it belongs to a task with resources.
    pub(super) fn count_task(
        &mut self,
        demand: &Demand,
        grant: &Allocation,
        operation: fn(u64, u64) -> u64,
    ) {
        if !is_counted(demand) {
            return;
        }
        let share = demand.share(grant);
        let TaskUsage { count, exclusive, cpu, memory } = &mut self.tasks;
        *count = operation(*count, 1);
        *exclusive = operation(*exclusive, demand.exclusive.into());
        *cpu = operation(*cpu, share.cpu_millicores.into());
        *memory = operation(*memory, share.memory_bytes);
        for held in &grant.devices {
            if let Some(usage) = self.devices.iter_mut().find(|usage| usage.is_device_of(held)) {
                usage.used_by_tasks =
                    operation(usage.used_by_tasks.into(), held.thousandths.into()) as u32;
            }
        }
    }

    /// Return why a demand can't run next to the node's tasks, even if its minimums are free.
    pub(super) fn conflict_with_tasks(&self, demand: &Demand) -> Option<PlacementReason> {
        if demand.exclusive && self.tasks.count > 0
            || self.tasks.exclusive > 0 && is_counted(demand)
        {
            return Some(PlacementReason::Exclusive);
        }
        (demand.all_memory && self.tasks.memory > 0).then(|| PlacementReason::Memory {
            wants: self.memory_for_tasks(),
            free: self.free_memory(),
        })
    }

    /// Return a demand with the amounts that it would get here once the other tasks have ended.
    pub(in crate::placement) fn sized<'a>(&self, demand: &'a Demand) -> Cow<'a, Demand> {
        let mut sized = Cow::Borrowed(demand);
        if demand.all_memory {
            sized.to_mut().memory_bytes = self.memory_for_tasks().max(demand.memory_bytes);
        }
        if demand.exclusive {
            let Demand { cpu_millicores, devices, .. } = sized.to_mut();
            let cpu = (u64::from(self.cpu) + self.tasks.cpu).saturating_sub(self.cpu_used) as u32;
            *cpu_millicores = (cpu - cpu % 1_000).max(demand.cpu_millicores);
            let gpus =
                self.devices_of(GPU).filter(|gpu| gpu.present && gpu.used == gpu.used_by_tasks);
            let thousandths = gpus.count() as u32 * WHOLE_DEVICE;
            if thousandths > demand.device(GPU) {
                devices.retain(|device| device.kind != GPU);
                devices.push(DeviceDemand { kind: GPU.to_owned(), thousandths });
            }
        }
        sized
    }

    fn memory_for_tasks(&self) -> u64 {
        self.memory.saturating_sub(self.memory_used.saturating_sub(self.tasks.memory))
    }
}

/// Whether a demand belongs to a task that reserves resources. Other tasks bypass the queue, so an
/// exclusive task that waited for them could wait for ever.
fn is_counted(demand: &Demand) -> bool {
    demand.is_task.0 && demand.has_resources()
}
