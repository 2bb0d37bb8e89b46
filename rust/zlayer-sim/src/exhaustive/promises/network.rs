//! Promises to a client in the service's private network.

use std::collections::BTreeSet;

use zlayer_core::record::NodeId;

use super::observations::Gap;
use super::scene::Scene;
use crate::exhaustive::breach::{Checked, require};
use crate::exhaustive::machine::{Machine, Worker};
use crate::exhaustive::process::{Order, Phase, Process};

/// Return the client's machine, unless nothing is promised to it. A lost machine with a blocked
/// tunnel can't be told from a dead one, and a worker that is away can't report a blocked tunnel.
fn client(scene: Scene<'_>) -> Option<&Machine> {
    let has_unseen_block = scene.machines.iter().any(|machine| machine.hub.is_blocked)
        && scene.machines.iter().any(|machine| machine.worker != Worker::Up);
    let client = scene.machines.iter().find(|machine| machine.hub.client.is_some())?;
    (!client.hub.is_off && !has_unseen_block && !scene.requests.has_overridden).then_some(client)
}

/// Whether a request of the client arrives at a replica.
fn arrives(client: &Machine, host: &Machine, process: &Process) -> bool {
    client.hub.knows(process.fence) && client.connects_to(host)
}

/// Check that the stop of a healthy replica, which leaves `gap`, does not cut off the client.
pub(super) fn check_client_can_follow(
    scene: Scene<'_>,
    machine: &Machine,
    process: &Process,
    gap: Option<Gap>,
) -> Checked {
    let Some(client) = client(scene).filter(|client| arrives(client, machine, process)) else {
        return Ok(());
    };
    if machine.is_shutting_down() || scene.drain_accepts_gap(machine) {
        return Ok(());
    }
    let has_other = (scene.replicas_on_machines())
        .any(|(host, other)| other.seems_to_serve() && arrives(client, host, other));
    if gap.is_none() {
        let is_away = client.is_out_of_contact() || client.worker == Worker::Restarting;
        require(!is_away, "stops a replica while its client can't learn of that")?;
        let is_target = client.hub.map.targets.contains(&process.fence);
        require(!is_target, "stops a replica that its client still sends requests to")?;
    }
    if gap.is_none() || scene.replicas() > scene.shape.parallel() {
        require(has_other, "stops the last replica that the client reaches")?;
    }
    let has_destination =
        scene.machines.iter().any(|other| other.node != machine.node && client.connects_to(other));
    require(gap != Some(Gap::Move) || has_destination, "moves a replica behind a dead tunnel")
}

/// Return the machines that must not get the successor of a replica that stops first on `home`.
pub(crate) fn forbidden_destinations(scene: Scene<'_>, home: &Machine) -> Vec<NodeId> {
    let client = client(scene).filter(|_| !home.is_shutting_down());
    let Some(client) = client.filter(|_| !scene.drain_accepts_gap(home)) else { return Vec::new() };
    let cut_off = scene.machines.iter().filter(|machine| !client.connects_to(machine));
    cut_off.map(|machine| machine.node).collect()
}

/// Check that the successor in a slot is on none of the `cut_off` machines. Return whether the slot
/// has a successor yet.
pub(crate) fn check_successor_is_reached(
    scene: Scene<'_>,
    slot: u32,
    cut_off: &[NodeId],
) -> Checked<bool> {
    let successor = (scene.replicas_on_machines())
        .find(|(_, process)| process.slot == slot && process.order == Order::Run);
    let Some((host, _)) = successor else { return Ok(false) };
    require(
        !cut_off.contains(&host.node),
        "a replica that stops first moves behind a dead tunnel",
    )?;
    Ok(true)
}

/// Check that a successor gets no requests while the client reaches only the replica before it.
pub(crate) fn check_endpoints(scene: Scene<'_>, endpoints: &BTreeSet<u64>) -> Checked {
    let Some(client) = client(scene) else { return Ok(()) };
    let has_reached_predecessor = |new: &Process| {
        scene.replicas_on_machines().any(|(host, old)| {
            old.slot == new.slot
                && old.fence < new.fence
                && old.serves()
                && old.phase == Phase::Healthy
                && host.worker == Worker::Up
                && arrives(client, host, old)
        })
    };
    let is_premature = scene.replicas_on_machines().any(|(host, new)| {
        endpoints.contains(&new.fence)
            && host.worker == Worker::Up
            && !arrives(client, host, new)
            && has_reached_predecessor(new)
    });
    require(!is_premature, "a successor that is cut off from the client gets requests")
}
