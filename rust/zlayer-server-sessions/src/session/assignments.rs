//! Builds the responses that send a worker its assignments.

use std::collections::BTreeSet;

use zlayer_core::assignment::{Assignment, Update};
use zlayer_core::project::{DEFAULT, project_of};
use zlayer_core::record::NodeId;
use zlayer_core::state::State;
use zlayer_net::wire_records::assignment_to_wire;
use zlayer_net::wire_volumes::identities_to_wire;
use zlayer_wire::v1::watch_assignments_response::Kind;
use zlayer_wire::v1::{
    AssignmentDelta, AssignmentSnapshot, ServiceVersion, WatchAssignmentsResponse,
};

/// Size in bytes above which a response is split into parts. Even with the largest declaration, a
/// part stays below the message size limit.
const PART_BYTES: usize = 64 << 10;

/// Approximate wire size of an assignment, in bytes.
const ASSIGNMENT_BYTES: usize = 48;

/// Approximate wire size of a range of tasks, and of the rest of a lane, in bytes.
const RANGE_BYTES: usize = 24;
const LANE_BYTES: usize = 80;

/// Return the responses that bring a worker up to date from `revision`: none, one, or several parts
/// of one update.
///
/// # Arguments
/// * `is_first` - whether the watch is just starting. A worker without a revision then gets a
///   snapshot, even an empty one.
pub(super) fn responses(
    state: &State,
    node: NodeId,
    revision: u64,
    is_first: bool,
) -> Vec<WatchAssignmentsResponse> {
    let assigned = state.assignments(node);
    let update = match assigned {
        Some(assigned) if is_first && revision == 0 => Some(assigned.snapshot()),
        Some(assigned) => assigned.since(revision),
        None if is_first => Some(Update::Snapshot { to: 0, set: Vec::new() }),
        None => None,
    };
    let mut responses = match update {
        None => return Vec::new(),
        Some(Update::Snapshot { to, set }) => parts(state, to, true, &set, Vec::new()),
        Some(Update::Delta { to, set, removed, .. }) => parts(state, to, false, &set, removed),
    };
    let is_destination = state.is_destination(node);
    for response in &mut responses {
        response.is_destination = is_destination;
    }
    responses
}

fn parts(
    state: &State,
    revision: u64,
    is_snapshot: bool,
    set: &[Assignment],
    removed: Vec<u64>,
) -> Vec<WatchAssignmentsResponse> {
    let mut parts = Vec::new();
    let mut part = AssignmentDelta { removed, ..AssignmentDelta::default() };
    let mut bytes = 0;
    let mut named: BTreeSet<(u64, u64)> = BTreeSet::new();
    for item in set {
        for number in std::iter::once(item.version).chain(item.successor) {
            if bytes >= PART_BYTES {
                parts.push(std::mem::take(&mut part));
                bytes = 0;
            }
            if (!item.stopping || is_stop_delayed(state, item))
                && named.insert((item.service, number))
            {
                let version = version(state, item, number);
                bytes += version.as_ref().map_or(0, |version| version.spec.len());
                part.versions.extend(version);
            }
        }
        bytes += ASSIGNMENT_BYTES;
        bytes += item.lane.as_ref().map_or(0, |lane| LANE_BYTES + lane.tasks.len() * RANGE_BYTES);
        let mut wire = assignment_to_wire(item);
        if !state.volumes().is_empty()
            && let Some(service) = state.service_by_id(item.service)
            && let Ok(spec) = service.spec(item.version)
            && let spec = state.implied_volumes(service, Some(item.slot)).add_to(spec)
            && !spec.volumes.is_empty()
        {
            let slot_volumes = state.volumes().of_slot(&service.name, item.slot);
            wire.volumes = slot_volumes.map_or_default(identities_to_wire);
            // The slot may have had a volume of its own under the name of a shared one.
            wire.volumes.retain(|volume| !spec.shares(&volume.name));
            let shared = state.volumes().shared(&service.name, spec.shared_volumes());
            wire.volumes.extend(shared.flat_map(|(_, record)| identities_to_wire(record)));
            bytes += wire
                .volumes
                .iter()
                .map(|volume| ASSIGNMENT_BYTES + volume.name.len())
                .sum::<usize>();
        }
        part.set.push(wire);
    }
    parts.push(part);
    let last = parts.len() - 1;
    let parts = parts.into_iter().enumerate().map(|(index, part)| {
        let kind = if is_snapshot && index == 0 {
            let AssignmentDelta { set: assignments, versions, .. } = part;
            Kind::Snapshot(AssignmentSnapshot { assignments, versions })
        } else {
            Kind::Delta(part)
        };
        WatchAssignmentsResponse {
            revision,
            kind: Some(kind),
            more: index < last,
            ..WatchAssignmentsResponse::default()
        }
    });
    parts.collect()
}

/// Whether a worker needs a replica's version in order to stop it. A restarted worker does not have
/// that version yet.
fn is_stop_delayed(state: &State, item: &Assignment) -> bool {
    let spec =
        state.service_by_id(item.service).and_then(|service| service.spec(item.version).ok());
    spec.is_some_and(|spec| spec.update.unready_first_ms > 0)
}

fn version(state: &State, item: &Assignment, number: u64) -> Option<ServiceVersion> {
    let service = state.service_by_id(item.service)?;
    let stored = &service.versions.get(&number)?.spec;
    let spec = state.implied_volumes(service, Some(item.slot)).add_to(stored);
    let project = project_of(&service.name);
    Some(ServiceVersion {
        service_id: item.service,
        version: number,
        service: service.name.clone(),
        // Texts and numbers always serialise.
        spec: serde_json::to_string(&spec.for_worker_of(&item.grant)).unwrap_or_default(),
        project_uid: if state.has_project_uids() { state.project_uid(project) } else { 0 },
        // Whoever may apply in `default` can choose any `user`.
        project_trusted: project == DEFAULT
            || state.project(project).is_some_and(|settings| settings.trusted),
    })
}
