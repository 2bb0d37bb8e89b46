//! The health of a node.

use zlayer_core::advice::{Advice, AdviceVerb};
use zlayer_core::events::incident::Stall;
use zlayer_core::record::{Liveness, NodeRecord, Reason};

use super::disk::Disk;
use super::health::HealthState::{self, Degraded, Down, Stopped, Unknown, Updating};
use super::health::{Verdict, counted};

/// Facts about a node that are not in its record.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct NodeFacts {
    /// Whether the leader has a session with the node; `None` if the leader was not asked.
    pub connected: Option<bool>,
    /// The node's disk; `None` if the node has not reported it.
    pub disk: Option<Disk>,
    /// Why the node's worker is stalled; `None` if it is not.
    pub stall: Option<Stall>,
    /// Number of replicas that are assigned to the node.
    pub replicas: usize,
}

impl NodeFacts {
    /// Judge the node.
    pub fn verdict(&self, record: &NodeRecord) -> Verdict {
        let current = self.current_machine_verdict(record);
        let Some(refused) = record.dispute() else { return current };
        let keep = Advice::new(AdviceVerb::NodeChooseCurrent, record.id);
        let change = Advice::new(AdviceVerb::NodeChooseRefused, record.id);
        let reason = format!(
            "two machines have claimed it, and the one at {} is refused: run {keep} if that is \
             the copy, or else {change}",
            refused.address
        );
        Verdict::alarm(if current.health == Down { Down } else { Degraded }, reason)
            .with_detail(Some(current.reason).filter(|reason| !reason.is_empty()))
            .advising(keep)
            .advising(change)
    }

    fn current_machine_verdict(&self, record: &NodeRecord) -> Verdict {
        let cause = || {
            let cause = match record.reason {
                Reason::Enrolled => "it has enrolled, but never connected",
                Reason::NotReconnected => "it has not reconnected since the leader changed",
                Reason::LeaseExpired => "its lease has expired",
                _ => "connection lost",
            };
            let detail = if record.detail.is_empty() { "" } else { ": " };
            format!("{cause}{detail}{}", record.detail)
        };
        match (record.liveness, self.connected) {
            (Liveness::Left, _) => Verdict::notice(Stopped, "it was shut down"),
            (Liveness::Unreachable, _) => Verdict::alarm(Down, cause()),
            (Liveness::Suspect, _) => Verdict::alarm(Degraded, cause()),
            (Liveness::Ready, None) => Verdict::alarm(Unknown, "no leader has given a verdict"),
            (Liveness::Ready, Some(false)) => {
                Verdict::alarm(Unknown, "it is not connected to the present leader")
            }
            (Liveness::Ready, Some(true)) => self.connected_verdict(record),
        }
    }

    fn connected_verdict(&self, record: &NodeRecord) -> Verdict {
        let full_disk = self.disk.and_then(Disk::trouble);
        if let Some(stall) = self.stall {
            Verdict::alarm(Degraded, format!("stalled: {stall}")).with_detail(full_disk)
        } else if let Some(trouble) = full_disk {
            Verdict::alarm(Degraded, trouble)
        } else if record.draining && self.replicas > 0 {
            let left = counted(self.replicas as u64, "replica");
            Verdict::notice(Updating, format!("draining, {left} left to move"))
        } else if record.draining {
            Verdict::notice(Stopped, "drained")
        } else if record.cordoned {
            Verdict::notice(HealthState::Ok, "cordoned: it gets no new replicas")
        } else {
            Verdict::ok()
        }
    }
}
