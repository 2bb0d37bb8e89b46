//! Handles reads of the volumes on the workers' disks, on the leader.

use std::sync::Arc;

use zlayer_core::service::Kind;
use zlayer_core::state::State;
use zlayer_core::time::UnixMs;
use zlayer_requests::answers::disks::{DisksView, FoundCopy, TiedSlot, VolumeRecord};
use zlayer_requests::{Handled, Reply, VolumesQuery};
use zlayer_scheduler::scheduling::{FleetState, Move};

use super::leader_read::read_planner;
use super::state::Services;

/// Maximum number of unrecorded copies in one response, so that it fits into a message between
/// servers.
const FOUND_MAX: usize = 5_000;

/// Compare the volumes that workers have reported with their records.
pub(crate) async fn volumes(
    services: &Arc<Services>,
    mut query: VolumesQuery,
) -> Handled<DisksView<'static>> {
    read_planner(services, None, move |planner, state, now| {
        Some(state.with_state(|state| {
            let refusal =
                planner.plan_shared_volumes(state, std::mem::take(&mut query.announced), now).err();
            let mut view = view(planner.fleet(), state, planner.time(now), &query);
            view.obstacle = refusal.unwrap_or(view.obstacle);
            Reply::new(&view)
        }))
    })
    .await
}

fn view<'a>(
    fleet: &'a FleetState,
    state: &'a State,
    time: UnixMs,
    query: &VolumesQuery,
) -> DisksView<'a> {
    let requested = query.service.as_deref();
    let is_requested = |service: &str| requested.is_none_or(|requested| requested == service);
    let found = (fleet.disks.all())
        .filter(|(node, copy)| is_requested(&copy.service) && !state.volumes().names(*node, copy))
        .map(|(node_id, copy)| FoundCopy { node_id, node_name: fleet.names.get(node_id), copy });
    let mut missing = Vec::new();
    let mut records = Vec::new();
    for (service, slot, record) in
        state.volumes().slots().filter(|(service, ..)| is_requested(service))
    {
        for name in record.names.keys() {
            let has_data = fleet.has_data(service, slot, name);
            if has_data == Some(false) {
                missing.push(format!("{service}.{slot}.{name}"));
            }
            records.extend(requested.map(|_| VolumeRecord {
                slot,
                name,
                node_id: record.node,
                id: record.id_of(name),
                failed_moves: record.failed_moves,
                is_held: record.hold.is_some_and(|hold| hold.is_fresh(state.stamp().max(time))),
                state: state.volume_use(service, slot, name),
                has_data,
            }));
        }
    }
    let service = requested.and_then(|name| state.service(name));
    let spec = service.and_then(|service| service.spec(service.rollout.target()).ok());
    let moved = requested.zip(query.move_slot);
    let shared = moved.and_then(|slot| fleet.shared_move(state, slot, query.move_to));
    let (slots, target) = shared.map(|Move { slots, target }| (slots, target)).unzip();
    let service_slot = service.zip(query.move_slot);
    let target = target.or_else(|| {
        service_slot.map(|(service, slot)| fleet.target_of_move(service, slot, query.move_to))
    });
    let others =
        slots.into_iter().flatten().filter(|(key, slot)| moved != Some((key.as_str(), *slot)));
    let tied = others.filter_map(|(service, slot)| {
        let name = state.volumes().of_slot(&service, slot)?.names.keys().next()?.clone();
        Some(TiedSlot { service, slot, name })
    });
    DisksView {
        identifies: true,
        slot_named_bit: state.slot_named_bit(),
        found: found.take(FOUND_MAX).collect(),
        missing,
        records,
        is_per_node: spec.is_some_and(|spec| spec.kind == Kind::PerNode),
        target: target.clone().and_then(Result::ok),
        obstacle: target.and_then(Result::err).unwrap_or_default(),
        tied: tied.collect(),
    }
}
