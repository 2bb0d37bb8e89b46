//! Checks of memory, and of the *rivals*: the workloads that compete for it with the service under
//! test.

use std::collections::BTreeMap;

use super::scene::{Requests, Scene};
use crate::exhaustive::breach::{Checked, require};
use crate::exhaustive::machine::{Admission, Machine};
use crate::exhaustive::release::{LARGE_GIB, MACHINE_GIB};
use crate::exhaustive::status::Status;
use crate::exhaustive::step::Rival;

/// Check a machine's new assignments. `rivals_before` holds the rivals that were working on it
/// until now.
pub(crate) fn check_capacity(
    machine: &Machine,
    rivals_before: &BTreeMap<u64, Rival>,
    requests: &Requests,
) -> Checked {
    require(machine.used_gib() <= MACHINE_GIB, "a machine is assigned more memory than it has")?;
    let mut stopped = rivals_before.iter().filter(|(fence, _)| !machine.rivals.contains_key(fence));
    let has_reason =
        machine.admission != Admission::Open || machine.has_failed || !machine.is_working();
    require(
        has_reason || stopped.all(|(_, rival)| !requests.is_wanted(*rival)),
        "a rival is stopped although nothing has happened to its machine",
    )
}

/// Check that no memory stays reserved once a change is done. Requires that no machine is cordoned,
/// drained or faulty.
pub(super) fn check_rival_has_free_memory(scene: Scene<'_>, status: Status) -> Checked {
    // The second service wants a replica for each machine, and a machine has room for only one.
    let has_free_memory = |machine: &Machine| machine.used_gib() + LARGE_GIB <= MACHINE_GIB;
    let is_waiting = scene.requests.is_wanted(Rival::Service);
    require(
        !(status.is_done && is_waiting && scene.machines.iter().any(has_free_memory)),
        "a rival waits although a machine has room for it",
    )
}
