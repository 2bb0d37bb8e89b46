//! What the cluster assigned to this worker, as the owner of the session reads it.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use serde_json::Value;
use zlayer_core::assignment::{Assignment, Desired, Update, UpdateError};
use zlayer_core::job::Lane;
use zlayer_core::resources::DeviceGrant;
use zlayer_core::service::{Network, Spec, StopCause};
use zlayer_net::wire_records::assignment_from_wire;
use zlayer_wire::v1::watch_assignments_response::Kind;
use zlayer_wire::v1::{ServiceVersion, WatchAssignmentsResponse};

/// What the cluster assigned to this worker.
#[derive(Debug, Default)]
pub struct Assignments {
    /// `None` until the first assignments have arrived, so that no replica is stopped on a guess.
    desired: Option<Desired>,
    /// Declarations by service id and version.
    versions: BTreeMap<(u64, u64), ServiceVersion>,
    /// Parts of a response that is not complete.
    partial: Option<Parts>,
    /// `stop.unready_first` of those versions that have it, milliseconds.
    unready_first_ms: BTreeMap<(u64, u64), u64>,
    /// The versions that use private networks.
    networked: BTreeSet<(u64, u64)>,
    /// A replica in a private network may move to this node, once the node's tunnels are tested.
    is_destination: bool,
    /// Identities of the named volumes of those replicas that have any, by fence and name.
    volumes: BTreeMap<u64, BTreeMap<String, AssignedVolume>>,
    /// IP address that this worker advertises; empty for none.
    advertised: String,
    /// The IP address that the server last chose for this worker; empty if the server is too old to
    /// report one.
    source_address: String,
}

#[derive(Debug)]
struct Parts {
    is_snapshot: bool,
    set: Vec<Assignment>,
    removed: Vec<u64>,
}

/// The next actions of a worker, for the session's owner. All stops precede any start.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "Plan"))]
pub struct PlanView<'a> {
    /// Revision of the assignments that the plan is for.
    revision: u64,
    /// Fences of replicas to stop.
    stop: Vec<u64>,
    /// Why the replicas are stopped, where the cluster gives a cause.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    stop_causes: Vec<CausedStop>,
    /// Replicas to start, in order of their fences.
    start: Vec<StartView<'a>>,
    /// Versions to prepare, each with the fence and the slot of the running replica that it will
    /// replace.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    successors: Vec<StartView<'a>>,
    /// Fences of all assigned replicas. Any other replica that has ended can be forgotten.
    assigned: Vec<u64>,
    /// Running replicas that have to be out of the endpoints for some time before their stop
    /// signal.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    stop_delays: Vec<StopDelay>,
    /// The tasks of all assigned replicas of jobs.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    lanes: Vec<AssignedLane<'a>>,
    /// The present IP address of this node, if it is known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    address: Option<&'a str>,
    /// Whether the node has or may get a replica that is in a private network, or is an ingress.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    uses_networks: bool,
}

/// The identity of the volume data that a replica may start on.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
struct AssignedVolume {
    /// Id of the copy; 0 for whichever the worker has under its name.
    id: u64,
    /// If false, the worker creates the volume, and delays the replica's start.
    made: bool,
    /// A "superseded" mark on the copy is void if its number is lower than this.
    failed_moves: u32,
}

/// The account that the cluster has assigned to a replica's project.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
struct ProjectAccount {
    /// The uid and gid of the replicas that have no `user`.
    uid: u32,
    /// Whether a worker that can't switch accounts may run the replica under its own.
    trusted: bool,
}

/// The tasks of a job's replica.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
struct AssignedLane<'a> {
    fence: u64,
    lane: &'a Lane,
}

/// Why a replica is stopped.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
struct CausedStop {
    fence: u64,
    cause: StopCause,
}

/// The time between a replica's removal from the endpoints and its stop signal.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
struct StopDelay {
    fence: u64,
    delay_ms: u64,
}

#[derive(Debug, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "NewReplica"))]
struct StartView<'a> {
    fence: u64,
    /// Name of the service.
    service: &'a str,
    version: u64,
    slot: u32,
    /// In the order of the declaration.
    ports: Vec<u16>,
    devices: Vec<DeviceGrant>,
    /// IP address of this node; absent if none is advertised, and the servers are too old to tell
    /// it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    address: Option<&'a str>,
    /// The declaration, as in docs/reference/services.md.
    #[cfg_attr(feature = "schema", schemars(with = "zlayer_core::service::Spec"))]
    spec: Value,
    /// Absent below feature level 10.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    project_account: Option<ProjectAccount>,
    /// Present if the replica belongs to a job.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    lane: Option<Lane>,
    /// For a gang's member: the devices of the other members on this node, in order of their ranks.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    gang_devices: Vec<&'a DeviceGrant>,
    /// The identities of its named volumes, by name; absent while they have none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    volumes: Option<&'a BTreeMap<String, AssignedVolume>>,
}

/// Which replicas the owner of a session has.
#[derive(Debug, Default)]
pub struct Running {
    /// Fences of the replicas that exist on this worker.
    pub fences: BTreeSet<u64>,
}

impl Assignments {
    /// Create an empty set for a worker that advertises this IP address; empty for none.
    pub(super) fn advertising(advertised: String) -> Self {
        Self { advertised, ..Self::default() }
    }

    /// Forget the parts of a response that was not completed: a new watch begins.
    pub fn begin_watch(&mut self) {
        self.partial = None;
    }

    /// Apply a response of the watch. Returns the resulting revision; `None` while parts of the
    /// response are missing.
    ///
    /// # Errors
    /// [`UpdateError`]: the response does not follow the known revision; watch again from that
    /// revision.
    pub fn apply_response(
        &mut self,
        response: WatchAssignmentsResponse,
    ) -> Result<Option<u64>, UpdateError> {
        let (is_snapshot, set, removed, versions) = match response.kind {
            Some(Kind::Snapshot(snapshot)) => {
                (true, snapshot.assignments, Vec::new(), snapshot.versions)
            }
            Some(Kind::Delta(delta)) => (false, delta.set, delta.removed, delta.versions),
            Some(
                Kind::Servers(_)
                | Kind::Logs(_)
                | Kind::Renewal(_)
                | Kind::Stream(_)
                | Kind::Beat(_),
            )
            | None => {
                return Ok(None);
            }
        };
        for version in versions {
            let key = (version.service_id, version.version);
            let spec: Value = serde_json::from_str(&version.spec).unwrap_or_default();
            match spec["update"]["unready_first_ms"].as_u64() {
                Some(delay_ms) => self.unready_first_ms.insert(key, delay_ms),
                None => self.unready_first_ms.remove(&key),
            };
            if Spec::deserialize(&spec).is_ok_and(|spec| spec.uses_networks()) {
                self.networked.insert(key);
            }
            self.versions.insert(key, version);
        }
        for item in &set {
            let volumes = item.volumes.iter().map(|volume| {
                let id = volume.id;
                let made = volume.made;
                let failed_moves = volume.failed_moves;
                (volume.name.clone(), AssignedVolume { id, made, failed_moves })
            });
            if item.volumes.is_empty() {
                self.volumes.remove(&item.fence);
            } else {
                self.volumes.insert(item.fence, volumes.collect());
            }
        }
        let parts = self.partial.get_or_insert_with(|| Parts {
            is_snapshot,
            set: Vec::new(),
            removed: Vec::new(),
        });
        parts.set.extend(set.into_iter().map(assignment_from_wire));
        parts.removed.extend(removed);
        if response.more {
            return Ok(None);
        }
        let Some(Parts { is_snapshot, set, removed }) = self.partial.take() else {
            return Ok(None);
        };
        let desired = self.desired.get_or_insert_default();
        let from = desired.revision();
        let to = response.revision;
        desired.apply(if is_snapshot {
            Update::Snapshot { to, set }
        } else {
            Update::Delta { from, to, set, removed }
        })?;
        let named = |item: &Assignment| {
            [item.version, item.successor.unwrap_or(item.version)]
                .map(|version| (item.service, version))
        };
        let used: BTreeSet<_> = desired.items().flat_map(named).collect();
        self.versions.retain(|version, _| used.contains(version));
        self.unready_first_ms.retain(|version, _| used.contains(version));
        self.networked.retain(|version| used.contains(version));
        if !self.volumes.is_empty() {
            let fences: BTreeSet<u64> = desired.items().map(|item| item.fence).collect();
            self.volumes.retain(|fence, _| fences.contains(fence));
        }
        self.source_address = response.source_address;
        self.is_destination = response.is_destination;
        Ok(Some(to))
    }

    /// Store an address that arrived without assignments. Returns the assignments' revision if the
    /// plan changes.
    pub(super) fn set_source_address(&mut self, address: &str) -> Option<u64> {
        if address.is_empty() || address == self.source_address {
            return None;
        }
        address.clone_into(&mut self.source_address);
        Some(self.desired.as_ref()?.revision())
    }

    /// Plan the stops and starts, given the running replicas; `None` before the first assignments
    /// have arrived.
    pub fn plan(&self, running: &Running) -> Option<PlanView<'_>> {
        let desired = self.desired.as_ref()?;
        let plan = desired.plan(&running.fences);
        let addresses = [self.advertised.as_str(), self.source_address.as_str()];
        let address = addresses.into_iter().find(|address| !address.is_empty());
        let stop_delays = desired.items().filter_map(|item| {
            let delay_ms = *self.unready_first_ms.get(&(item.service, item.version))?;
            running
                .fences
                .contains(&item.fence)
                .then_some(StopDelay { fence: item.fence, delay_ms })
        });
        let view = |assignment: Assignment| {
            let version = self.versions.get(&(assignment.service, assignment.version))?;
            let spec: Value = serde_json::from_str(&version.spec).unwrap_or_default();
            let network = spec.get("network").and_then(|block| Network::deserialize(block).ok());
            let gang_devices = desired.gang_devices(&assignment);
            let Assignment { fence, version: number, slot, grant, lane, .. } = assignment;
            Some(StartView {
                fence,
                service: &version.service,
                version: number,
                slot,
                ports: network.map_or(grant.ports, |network| network.port_numbers()),
                devices: grant.devices,
                address,
                spec,
                project_account: (version.project_uid != 0).then_some(ProjectAccount {
                    uid: version.project_uid,
                    trusted: version.project_trusted,
                }),
                lane: lane.map(|lane| *lane),
                gang_devices,
                volumes: self.volumes.get(&fence),
            })
        };
        let running_items = desired.items().filter(|item| running.fences.contains(&item.fence));
        let successors = running_items
            .filter_map(|item| Some(Assignment { version: item.successor?, ..item.clone() }));
        let lanes = desired.items().filter_map(|item| {
            Some(AssignedLane { fence: item.fence, lane: item.lane.as_deref()? })
        });
        let stop_causes = desired
            .items()
            .filter_map(|item| Some(CausedStop { fence: item.fence, cause: item.stop_cause? }));
        Some(PlanView {
            revision: desired.revision(),
            stop: plan.stop,
            stop_causes: stop_causes.collect(),
            start: plan.start.into_iter().filter_map(view).collect(),
            successors: successors.filter_map(view).collect(),
            assigned: desired.items().map(|item| item.fence).collect(),
            stop_delays: stop_delays.collect(),
            lanes: lanes.collect(),
            uses_networks: !self.networked.is_empty() || self.is_destination,
            address,
        })
    }
}

#[cfg(test)]
mod tests {
    use zlayer_wire::v1::AssignmentDelta;

    use super::*;

    #[test]
    fn a_destination_uses_networks_without_a_replica() {
        let mut assignments = Assignments::default();
        for (revision, is_destination) in [(1, true), (2, false)] {
            let delta = AssignmentDelta { removed: vec![7], ..AssignmentDelta::default() };
            let response = WatchAssignmentsResponse {
                revision,
                kind: Some(Kind::Delta(delta)),
                is_destination,
                ..WatchAssignmentsResponse::default()
            };
            assert_eq!(assignments.apply_response(response), Ok(Some(revision)));
            let plan = assignments.plan(&Running::default());
            assert_eq!(plan.map(|plan| plan.uses_networks), Some(is_destination));
        }
    }
}
