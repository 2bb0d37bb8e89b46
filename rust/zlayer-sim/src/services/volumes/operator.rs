//! The events of the simulation: machine faults and the operator's commands.

use zlayer_core::command::{Command, Outcome};
use zlayer_core::record::{Liveness, NodeId};
use zlayer_core::state::State;
use zlayer_core::time::MonoMs;
use zlayer_scheduler::scheduling::Wanted;
use zlayer_scheduler::verdict::{HealthState, ServiceFacts};

use super::bug::VolumeBug;
use super::cluster::Cluster;
use super::machine::{SERVICE, SHARED, VOLUME};
use super::transfer::Operation;
use super::truth::Checked;

/// Maximum number of slots.
const SLOTS: u32 = 3;
/// Number of events in one world.
const EVENTS: u32 = 60;
/// Steps in which a cluster without faults comes to rest: long enough for a hold to expire and a
/// failed node to be retried.
const REST_TICKS: u32 = 200;

pub(super) fn run(cluster: &mut Cluster) -> Checked {
    cluster.declare(1)?;
    let mut backup = None;
    for _ in 0..EVENTS {
        for _ in 0..cluster.rng.between(1, 8) {
            cluster.step()?;
        }
        run_random_event(cluster, &mut backup)?;
    }
    recover(cluster)
}

fn run_random_event(cluster: &mut Cluster, backup: &mut Option<State>) -> Checked {
    let index = cluster.rng.below(cluster.machines.len() as u64) as usize;
    let number = cluster.rng.below(SLOTS.into()) as u32;
    let node = cluster.machines[index].node;
    let slot = number % slots(cluster);
    match cluster.rng.below(26) {
        0 | 1 => drop(cluster.declare(number + 1)?),
        2 => cluster.elect(),
        3 | 4 => {
            let loses_disk = cluster.rng.once_in(3);
            let machine = &mut cluster.machines[index];
            machine.is_up = false;
            machine.running.clear();
            if loses_disk {
                machine.disk.clear();
                machine.staged.clear();
            }
            cluster.log(format!("machine {index} stops; its disk is lost: {loses_disk}"));
        }
        5..=8 => start_machines(cluster),
        9 => cluster.enrol(index),
        10 => prune(cluster)?,
        11 => {
            cluster.journal.apply(cluster.now, Command::RemoveNode { node_id: node, force: true });
            cluster.log(format!("node {node} is removed by force"));
        }
        12 | 13 => *backup = Some(cluster.journal.state().clone()),
        14 | 15 => {
            if let Some(backup) = backup {
                restore(cluster, backup.clone());
            }
        }
        16..=20 => Operation::new(cluster, slot, true).move_to(node)?,
        21 => {
            // Import onto another node only if the data is lost.
            let record = cluster.record(slot).filter(|_| cluster.has_latest_data(slot));
            if record.is_some() || !cluster.has_latest_data(slot) {
                Operation::new(cluster, slot, true)
                    .import(record.map_or(node, |record| record.node))?;
            }
        }
        22 if !cluster.has_latest_data(slot) => Operation::new(cluster, slot, false).give_up()?,
        _ => adopt_all(cluster)?,
    }
    Ok(())
}

fn start_machines(cluster: &mut Cluster) {
    for index in 0..cluster.machines.len() {
        let machine = &mut cluster.machines[index];
        if !std::mem::replace(&mut machine.is_up, true) {
            machine.last_report = None;
        }
        if cluster.journal.state().node(machine.node).is_none() {
            cluster.enrol(index);
        }
    }
    cluster.log("all machines are up".to_owned());
}

fn prune(cluster: &mut Cluster) -> Checked {
    let gone = cluster.journal.state().nodes().filter(|node| node.liveness != Liveness::Ready);
    for node_id in gone.map(|node| node.id).collect::<Vec<_>>() {
        let has_volumes =
            cluster.journal.state().volumes().slots().any(|(.., record)| record.node == node_id);
        let force = cluster.bug == Some(VolumeBug::PruneForced);
        let outcome = cluster.journal.apply(cluster.now, Command::RemoveNode { node_id, force });
        if has_volumes && outcome == Outcome::Done {
            return Err(("removal", format!("node {node_id} was pruned with its volumes")));
        }
        cluster.summary.refused += u64::from(has_volumes);
    }
    Ok(())
}

fn restore(cluster: &mut Cluster, backup: State) {
    let stamp = cluster.journal.state().stamp();
    let is_new = cluster.rng.once_in(3);
    let restored = if is_new {
        Ok(backup.restored(format!("zl-sim-{}", cluster.now), stamp))
    } else {
        backup.resumed(1, stamp)
    };
    let Ok(restored) = restored else { return };
    cluster.unreported = restored.nodes().map(|node| node.id).collect();
    cluster.journal.begin_with(restored);
    cluster.summary.restores += 1;
    cluster.log(format!("a backup is restored; as a new cluster: {is_new}"));
    cluster.elect();
    // Collect the machines first, because an id that is unknown now may be assigned to another
    // machine by the next enrolment.
    let must_enrol = |index: &usize| {
        is_new || cluster.journal.state().node(cluster.machines[*index].node).is_none()
    };
    for index in (0..cluster.machines.len()).filter(must_enrol).collect::<Vec<_>>() {
        cluster.enrol(index);
    }
}

/// Adopt the copies that are unambiguous in the leader's view, as
/// `api/operations/volume_adoption.py` does.
fn adopt_all(cluster: &mut Cluster) -> Checked {
    cluster.step()?;
    for slot in 0..slots(cluster) {
        let fleet = cluster.planner.fleet();
        let mut candidates = fleet.found_copies(cluster.key);
        candidates.retain(|(_, volume)| {
            volume.slot == slot && volume.superseded_at.is_none() && !volume.is_staged
        });
        let [(node, copy)] = candidates[..] else { continue };
        let id = copy.id;
        let has_data = fleet.has_data(cluster.key, slot, VOLUME);
        let may_return = cluster.record(slot).is_some_and(|record| {
            has_data.is_none()
                && cluster.journal.state().node(record.node).is_some()
                && record.id_of(VOLUME) != id
        });
        let is_there = |cluster: &mut Cluster| {
            cluster
                .reachable_machine(node)
                .is_some_and(|machine| machine.copies(slot).any(|(copy_id, _)| copy_id == id))
        };
        if has_data != Some(true) && !may_return && is_there(cluster) {
            Operation::new(cluster, slot, false).adopt(node, id)?;
        }
    }
    Ok(())
}

/// End the faults, and follow the advice in the pending reasons until every slot runs.
fn recover(cluster: &mut Cluster) -> Checked {
    start_machines(cluster);
    for _ in 0..REST_TICKS {
        if cluster.declare(SLOTS)? {
            break;
        }
    }
    rest(cluster)?;
    if !waiting(cluster).is_empty() {
        check_reason_names_fix(cluster)?;
    }
    for slot in waiting(cluster) {
        let last = cluster.truth.last(slot);
        let copies = cluster.machines.iter().flat_map(|machine| {
            machine.copies(slot).map(|(id, content)| (machine.node, id, content))
        });
        let copies: Vec<(NodeId, u64, u64)> = copies.collect();
        match copies.into_iter().find(|(.., content)| Some(*content) == last) {
            Some((node, id, _)) => Operation::new(cluster, slot, false).adopt(node, id)?,
            None => Operation::new(cluster, slot, false).give_up()?,
        }
    }
    prune(cluster)?;
    // Data reported by a node that never returns counts until that node is removed by force.
    let nodes: Vec<NodeId> = cluster.journal.state().nodes().map(|node| node.id).collect();
    for node_id in nodes {
        if cluster.reachable_machine(node_id).is_none() {
            cluster.journal.apply(cluster.now, Command::RemoveNode { node_id, force: true });
        }
    }
    rest(cluster)?;
    match waiting(cluster)[..] {
        [] => Ok(()),
        ref slots => Err(("progress", format!("the slots {slots:?} do not run"))),
    }
}

fn rest(cluster: &mut Cluster) -> Checked {
    for _ in 0..REST_TICKS {
        cluster.step()?;
        if waiting(cluster).is_empty() {
            break;
        }
    }
    Ok(())
}

/// Return the number of slots that may have volumes.
fn slots(cluster: &Cluster) -> u32 {
    if cluster.key == SHARED { 1 } else { SLOTS }
}

fn waiting(cluster: &Cluster) -> Vec<u32> {
    (0..slots(cluster))
        .filter(|slot| !cluster.machines.iter().any(|machine| machine.runs(*slot)))
        .collect()
}

fn check_reason_names_fix(cluster: &Cluster) -> Checked {
    let planner = &cluster.planner;
    let now = MonoMs(cluster.now);
    let missing = || ("progress", "the service is gone".to_owned());
    let service = cluster.journal.state().service(SERVICE).ok_or_else(missing)?;
    let spec = service.spec(service.rollout.target()).map_err(|_| missing())?;
    let slots = planner.memory(SERVICE).map_or(&[][..], |memory| &memory.pending_slots);
    let wanted = Wanted { service, spec, slots, run: None, avoid: &[].into() };
    let reason = planner.fleet().volume_trouble(service).map(|trouble| trouble.to_string());
    let reason = reason.or_else(|| Some(planner.fleet().shortage(&wanted)?.to_string()));
    let health = ServiceFacts::gather(planner, service, now).verdict().health;
    let names_fix = reason.as_ref().is_some_and(|reason| {
        reason.contains("`zlayerd volume") || reason.contains("`zlayerd node remove")
    });
    if cluster.bug.is_none() && (health == HealthState::Ok || !names_fix) {
        let slots = waiting(cluster);
        return Err(("told", format!("the slots {slots:?} wait; it is {health:?}: {reason:?}")));
    }
    Ok(())
}
