//! The promises about a cluster that has come to rest without faults: no stop is held for ever, and no slot is left down.

use zlayer_core::rollout::Phase;

use super::breach::{Checked, require};
use super::machine::{Admission, Machine};
use super::shape::{Quality, Setting};
use super::stops::{Facts, Gap, Past};

/// Check a cluster at rest. A held update may wait for one `resume`.
pub(super) fn check(facts: Facts<'_>, past: &Past, was_resumed: bool) -> Checked {
    let Facts { shape, service, machines } = facts;
    let untried = past.untried.and_then(|version| service.spec(version).ok());
    if machines.iter().any(Machine::has_fault)
        || untried.is_some_and(|spec| Quality::of(spec) != Quality::Good)
    {
        return Ok(());
    }
    for gap in past.gaps.values() {
        require(*gap != Gap::Version, "a slot that was stopped for a version stays down")?;
        require(*gap != Gap::Copy, "a slot that was stopped for a copy stays down")?;
    }
    if matches!(service.rollout.phase, Phase::Held(_)) && !was_resumed {
        return Ok(());
    }
    // Neither a lack of room nor scaling down during a rollback asks for a gap, so its last stop is held until the operator insists.
    if past.had_more
        && facts.replicas().min(shape.capacity()) <= shape.parallel()
        && facts.serving().count() == 1
    {
        return Ok(());
    }
    for machine in machines.iter().filter(|machine| machine.admission > Admission::Cordoned) {
        let may_stay = !facts.has_other_place(machine) && !shape.has(Setting::PerNode);
        require(may_stay || machine.processes.is_empty(), "a drain never ends, though it could")?;
    }
    if machines.iter().any(|machine| machine.admission != Admission::Open) {
        return Ok(());
    }
    let wanted = facts.replicas().min(shape.capacity()) as usize;
    let serves = |slot: &&u32| !facts.is_surplus(**slot) && facts.slot_serves(**slot);
    let serving = service.slots.keys().filter(serves).count();
    require(serving == wanted, "a slot stays down after all faults have ended")?;
    require(facts.is_settled(), "an update neither succeeds nor is rolled back")?;
    let running: usize = machines.iter().map(|machine| machine.processes.len()).sum();
    require(running == wanted && service.replicas().count() == wanted, "a replica is left over")?;
    let is_current = facts.serving().all(|process| process.version == service.rollout.target());
    require(is_current, "a replica stays on another version")
}
