//! The table of transitions of a slot's replacement. Updates, rollbacks, drains, rebalancing, lost
//! nodes and copies of volumes differ only in why a replica is outdated or has stopped.

use zlayer_core::service::ReplacementStep;

/// What a round finds in a slot, or what a change does to the slot.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SlotEvent {
    /// The slot waits for a node that is not ready.
    Away,
    /// The slot's node has been lost for so long that its replica is replaced.
    Lost,
    /// The slot's replica is proven, but has another version than the target, is stale, or has to
    /// leave its node.
    Outdated,
    /// Like [`Self::Outdated`], for a replica that is not proven.
    OutdatedUnproven,
    /// The slot's replica is stopped ahead of its successor: for a move, or while it serves.
    StoppedFirst,
    /// The slot's last replica is stopped for any other reason, such as a failure or a copy.
    Stopped,
    /// The slot has no replica, or only stopping ones.
    Empty,
    /// A successor is placed in a slot that does not serve, other than as the slot's return.
    Started,
    /// The slot depends on a successor that is not proven.
    Unproven,
    /// A successor that is not proven runs beside an old replica that may serve.
    UnprovenBesideOld,
    /// The successor has failed, and the slot has a way back.
    Failed,
    /// The successor is proven, and an old replica still runs.
    ProvenBesideOld,
    /// The old replica is stopped, and the successor keeps running.
    OldStopped,
    /// The slot's only replica is proven.
    Proven,
}

/// What a round does with a slot.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SlotAction {
    /// Leave the slot alone.
    Skip,
    /// Once it is the slot's turn, start a successor, or stop the replica first if both can't run.
    Replace,
    /// Start a replica once the stopping ones allow that.
    Fill,
    /// Wait for the successor to be proven.
    Watch,
    /// Stop the successor.
    Abandon,
    /// Stop the old replicas, once networks and dependants have followed.
    HandOver,
}

/// Return the next step of a slot's replacement, and what to do with the slot. A slot without a
/// replacement is [`ReplacementStep::Idle`].
#[allow(clippy::match_same_arms)] // One row for each transition.
pub(crate) fn transition(step: ReplacementStep, event: SlotEvent) -> (ReplacementStep, SlotAction) {
    use ReplacementStep::{Handover, Idle, Repairing, Returning, Trial, Vacating};
    use SlotAction::{Abandon, Fill, HandOver, Replace, Skip, Watch};
    use SlotEvent as Event;
    match (step, event) {
        (_, Event::Away) => (step, Skip),
        (_, Event::Lost) => (Repairing, Fill),

        (_, Event::Outdated) => (Idle, Replace),
        (Idle | Repairing, Event::OutdatedUnproven) => (step, Replace),
        (_, Event::OutdatedUnproven) => (Returning, Replace),

        (_, Event::StoppedFirst) => (Vacating, Fill),
        (Idle | Repairing, Event::Stopped) => (Repairing, Fill),
        (_, Event::Stopped) => (Returning, Fill),
        (_, Event::Empty) => (step, Fill),

        (Returning, Event::Started) => (Trial, Watch),
        (Vacating | Handover, Event::Started | Event::Unproven) => (Trial, Watch),
        (_, Event::Started | Event::Unproven) => (step, Watch),
        (_, Event::UnprovenBesideOld) => (Trial, Watch),
        (_, Event::Failed) => (step, Abandon),

        (_, Event::ProvenBesideOld) => (Handover, HandOver),
        (Handover, Event::OldStopped) => (Idle, Skip),
        (Idle, Event::OldStopped) => (Repairing, Watch),
        (_, Event::OldStopped) => (step, Watch),
        (_, Event::Proven) => (Idle, HandOver),
    }
}
