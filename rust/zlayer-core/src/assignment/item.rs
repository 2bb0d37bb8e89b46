//! One replica that a node has to run.

use serde::{Deserialize, Serialize};

use crate::job::Lane;
use crate::resources::{Allocation, ServiceId};
use crate::service::{ReplicaRecord, ServiceRecord, StopCause};

/// A replica that a node has to run.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Assignment {
    /// Fence of the replica: a unique number that grows with each start recorded in the log.
    pub fence: u64,
    /// Id of the service that the replica belongs to.
    pub service: ServiceId,
    /// Number of the slot within the service that the replica fills.
    pub slot: u32,
    /// Version of the service that the replica runs.
    pub version: u64,
    /// Ports and devices that are allocated to the replica.
    pub grant: Allocation,
    /// Whether the replica has to stop. It stays assigned until the worker reports its exit.
    pub stopping: bool,
    /// Why the replica has to stop, if that is recorded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stop_cause: Option<StopCause>,
    /// Version that will replace the replica. The worker fetches and installs that version in
    /// advance.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub successor: Option<u64>,
    /// The tasks that the replica has to run one after another, if it belongs to a job.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lane: Option<Box<Lane>>,
}

impl Assignment {
    /// Make the assignment of a replica.
    pub fn for_replica(service: &ServiceRecord, slot: u32, replica: &ReplicaRecord) -> Self {
        let ReplicaRecord { fence, version, ref grant, stopping, stop_cause, .. } = *replica;
        let successor = service.successor_of(replica);
        Self {
            fence,
            service: service.id,
            successor,
            slot,
            version,
            grant: grant.clone(),
            stopping,
            stop_cause,
            lane: replica.lane.clone(),
        }
    }
}
