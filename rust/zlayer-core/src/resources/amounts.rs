//! Sums of CPU, memory and devices.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::allocation::Allocation;
use super::demand::Demand;

/// Amounts of CPU, memory and devices.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct Amounts {
    /// Thousandths of a core.
    pub cpu_millicores: u64,
    /// Bytes of memory.
    pub memory_bytes: u64,
    /// Thousandths of a device, by kind.
    pub devices: BTreeMap<String, u64>,
}

impl Amounts {
    /// Return the total resources that `count` replicas request.
    pub fn for_replicas(demand: &Demand, count: u32) -> Self {
        let times = |amount: u64| amount.saturating_mul(count.into());
        let devices = demand.devices.iter().filter(|_| count > 0);
        Self {
            cpu_millicores: times(demand.cpu_millicores.into()),
            memory_bytes: times(demand.memory_bytes),
            devices: devices
                .map(|device| (device.kind.clone(), times(device.thousandths.into())))
                .collect(),
        }
    }

    /// Return the resources that one replica holds.
    pub fn for_grant(demand: &Demand, grant: &Allocation) -> Self {
        Self::for_replicas(&demand.as_granted(grant), 1)
    }

    /// Return the thousandths of devices of a kind.
    pub fn device(&self, kind: &str) -> u64 {
        self.devices.get(kind).copied().unwrap_or(0)
    }

    /// Whether all amounts are zero.
    pub fn is_empty(&self) -> bool {
        self.cpu_millicores == 0 && self.memory_bytes == 0 && self.devices.is_empty()
    }

    /// Add other amounts.
    pub fn add(&mut self, other: &Self) {
        self.combine(other, u64::saturating_add);
    }

    /// Subtract other amounts, down to zero.
    pub fn subtract(&mut self, other: &Self) {
        self.combine(other, u64::saturating_sub);
    }

    /// Return the amounts times a factor, rounded.
    #[must_use]
    pub fn times(&self, factor: f64) -> Self {
        let mut scaled = Self::default();
        scaled.combine(self, |_, amount| (amount as f64 * factor).round() as u64);
        scaled
    }

    fn combine(&mut self, other: &Self, operation: impl Fn(u64, u64) -> u64) {
        self.cpu_millicores = operation(self.cpu_millicores, other.cpu_millicores);
        self.memory_bytes = operation(self.memory_bytes, other.memory_bytes);
        for (kind, amount) in &other.devices {
            match operation(self.device(kind), *amount) {
                0 => self.devices.remove(kind),
                sum => self.devices.insert(kind.clone(), sum),
            };
        }
    }
}
