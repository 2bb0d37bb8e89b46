//! Accounts, which resource usage is charged to, and the unit of that usage.

use serde::{Deserialize, Serialize};

use crate::project::project_of;
use crate::resources::Amounts;
use crate::service::ServiceRecord;

/// Unit in which memory is integrated over time, in bytes. Counted in bytes, a terabyte would
/// overflow within hours.
pub const MEMORY_UNIT: u64 = 1 << 20;

/// An owner in a project.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Account {
    /// Name of the project.
    pub project: String,
    /// Name of the token that submitted the work; may be empty.
    pub owner: String,
}

impl Account {
    /// Return the account of a run; with `run` 0, that of a service's version.
    pub fn charged_for(service: &ServiceRecord, version: u64, run: u64) -> Self {
        let Holder { project, owner } = Holder::charged_for(service, version, run);
        Self { project: project.to_owned(), owner: owner.to_owned() }
    }

    /// Borrow the project and the owner.
    pub fn holder(&self) -> Holder<'_> {
        Holder { project: &self.project, owner: &self.owner }
    }
}

/// The project and the owner that hold resources: an [`Account`] with borrowed names.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Holder<'a> {
    /// Name of the project.
    pub project: &'a str,
    /// Name of the owner within the project.
    pub owner: &'a str,
}

impl<'a> Holder<'a> {
    /// As [`Account::charged_for`].
    pub fn charged_for(service: &'a ServiceRecord, version: u64, run: u64) -> Self {
        let owner = match service.job.as_ref().and_then(|job| job.runs.get(&run)) {
            Some(run) => service.owner_of(run),
            None => service.versions.get(&version).map_or("", |version| &version.by),
        };
        Self { project: project_of(&service.name), owner }
    }
}

/// Amounts times milliseconds, with memory in MiB.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct ResourceTime(pub Amounts);

impl ResourceTime {
    /// Return the resource time of holding these amounts for `ms` milliseconds.
    pub fn holding(held: &Amounts, ms: f64) -> Self {
        let memory_bytes = (held.memory_bytes as f64 / MEMORY_UNIT as f64 * ms).round() as u64;
        Self(Amounts { memory_bytes, ..held.times(ms) })
    }

    /// Return cores times seconds.
    pub fn cpu_seconds(&self) -> f64 {
        self.0.cpu_millicores as f64 / 1e6
    }

    /// Return GiB times seconds.
    pub fn memory_gib_seconds(&self) -> f64 {
        self.0.memory_bytes as f64 / 1_024e3
    }

    /// Return devices times seconds, by kind.
    pub fn device_seconds(&self) -> impl Iterator<Item = (String, f64)> {
        self.0.devices.iter().map(|(kind, used)| (kind.clone(), *used as f64 / 1e6))
    }
}
