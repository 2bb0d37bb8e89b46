//! Decides which replicas count as proven without having served for `update.healthy_for`.

use zlayer_core::record::NodeId;
use zlayer_core::rollout::{Phase, Rollout, Standing};
use zlayer_core::service::ReplacementStep::{Handover, Idle, Trial, Vacating};

use super::slot::{ReplicaView, SlotView};

/// Raise to [`Standing::Proven`] the serving replicas that need no trial, unless they have exited
/// recently:
///
/// * a successor that the log records as proven;
/// * in an update, a replica of the former version whose slot is not being changed;
/// * in a rollback, a replica of the former version, if no other version may still serve.
///
/// `gives_up_seat` says whether a slot that is proven on this node could never return to its seat.
/// Such a replica always gets its trial.
pub(crate) fn waive_trials(
    rollout: &Rollout,
    slots: &mut [SlotView],
    gives_up_seat: impl Fn(u32, NodeId) -> bool,
) {
    let is_serving_other = |replica: &ReplicaView| {
        replica.version != rollout.target() && replica.standing != Standing::Down
    };
    let is_urgent =
        rollout.goes_back && !slots.iter().flat_map(|view| &view.replicas).any(is_serving_other);
    for SlotView { slot, step, replicas, .. } in slots {
        let alive = || replicas.iter().filter(|replica| replica.standing != Standing::Down);
        let is_alone = alive().count() == 1;
        let newest = alive().map(|replica| replica.fence).max();
        for replica in replicas {
            let is_newest = Some(replica.fence) == newest;
            let is_trusted = match *step {
                Handover if is_newest => true,
                Vacating | Trial if is_newest => false,
                _ => {
                    Some(replica.version) == rollout.from
                        && is_alone
                        && (*step == Idle || rollout.phase == Phase::RollingBack)
                        && (is_urgent || !rollout.goes_back)
                        && !gives_up_seat(*slot, replica.node)
                }
            };
            if is_trusted && replica.standing == Standing::Trial && replica.exits.is_none() {
                replica.standing = Standing::Proven;
            }
        }
    }
}
