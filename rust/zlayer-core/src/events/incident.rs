//! Incidents of a worker whose machine is alive: the worker stalls, its guard dies, or a mount
//! blocks its cleanup.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::events::record::EventKind;

/// Maximum number of deferred deletions per report. Tasks that each leave a mount must not
/// displace all other events.
pub const DEFERRED_DELETIONS_MAX: usize = 16;

/// Time within which a daemon must process an assignment, and its event loop must run, in
/// milliseconds. Both usually take a few milliseconds.
pub const STALL_MS: u64 = 30_000;

/// The part of a stalled worker that does not work.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum Stall {
    /// The daemon does not process its assignments.
    Daemon,
    /// The guard does not answer the daemon.
    Guard,
}

impl fmt::Display for Stall {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Daemon => "its daemon does not take up assignments",
            Self::Guard => "its guard does not answer",
        })
    }
}

/// The latest death of a worker's guard.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct GuardDeath {
    /// Number of deaths since the daemon started, this one included.
    pub count: u32,
    /// Process id of the guard.
    pub pid: u32,
    /// Number of replicas that died with the guard.
    pub replicas: u32,
}

/// A folder that a worker will delete once nothing is mounted in it.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct DeferredDeletion {
    /// Path of the folder.
    pub folder: String,
    /// Path of a mount point at or below the folder.
    pub mount: String,
}

/// A problem of a worker, or its end, that is recorded as an event.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum Incident {
    /// The worker has stalled.
    Stalled(Stall),
    /// The worker has recovered from a stall.
    StallEnded,
    /// The worker's guard has died.
    GuardDied(GuardDeath),
    /// The worker has postponed deleting a directory that contains a mount.
    DeletionDeferred(DeferredDeletion),
}

impl Incident {
    /// Return the kind of the incident's event.
    pub fn kind(&self) -> EventKind {
        match self {
            Self::Stalled(_) => EventKind::Stalled,
            Self::StallEnded => EventKind::StallEnded,
            Self::GuardDied(_) => EventKind::GuardDied,
            Self::DeletionDeferred(_) => EventKind::DeletionDeferred,
        }
    }

    /// Return the detail text of the incident's event. The text is part of the control state, so
    /// changing its wording needs a feature level.
    pub fn detail(&self) -> String {
        match self {
            Self::Stalled(stall) => stall.to_string(),
            Self::StallEnded => String::new(),
            Self::GuardDied(GuardDeath { count, pid, replicas }) => format!(
                "process {pid}; replicas killed: {replicas}; deaths since the daemon started: {count}"
            ),
            Self::DeletionDeferred(DeferredDeletion { folder, mount }) => {
                format!("{folder} will be deleted once {mount} is unmounted")
            }
        }
    }
}
