//! A node of mode `static`: its control state, its view of its peers, and its planner while it acts
//! as the leader.

use std::collections::BTreeMap;

use zlayer_core::command::Command;
use zlayer_core::record::{Liveness, NodeId};
use zlayer_core::servers::peer_view::{PeerView, StaticRules};
use zlayer_core::time::MonoMs;
use zlayer_scheduler::scheduling::Planner;

use super::bug::StaticBug;
use super::network::Health;
use crate::Ms;
use crate::journal::Journal;

/// Time between two probes of a node.
pub(super) const INTERVAL_MS: Ms = 1_000;
/// Time without a good response after which a node counts as failed.
const THRESHOLD_MS: Ms = 3_000;

/// A node's in-memory state.
pub(super) struct Process {
    started_at: Ms,
    pub(super) view: PeerView,
    /// Time of the last good response from each peer.
    contacts: BTreeMap<NodeId, Ms>,
    /// When each other node is probed next.
    pub(super) probes: BTreeMap<NodeId, Ms>,
    /// None while the node does not act as the leader.
    pub(super) planner: Option<Planner>,
    /// For a planted bug: the previous leader.
    kept: Option<NodeId>,
}

/// A node.
pub(super) struct Node {
    pub(super) id: NodeId,
    /// The durable log, which survives restarts.
    pub(super) journal: Journal,
    /// `None` while the node is down.
    pub(super) process: Option<Process>,
}

impl Node {
    /// Make a node of a new cluster.
    pub(super) fn new(id: NodeId, commands: &[Command]) -> Self {
        let mut journal = Journal::new();
        for command in commands {
            journal.apply(0, command.clone());
        }
        Self { id, journal, process: None }
    }

    /// Start the process.
    pub(super) fn start(&mut self, now: Ms, nodes: &[NodeId]) {
        let others: Vec<NodeId> = nodes.iter().copied().filter(|id| *id != self.id).collect();
        // Restart the leases, and stagger the probes of different peers.
        let contacts = others.iter().map(|id| (*id, now)).collect();
        let probes = others.iter().map(|id| (*id, now + id * INTERVAL_MS / 10)).collect();
        let rules = StaticRules {
            own: self.id,
            others,
            interval_ms: INTERVAL_MS,
            threshold_ms: THRESHOLD_MS,
            act_with: 1,
        };
        let view = PeerView::new(rules);
        self.process =
            Some(Process { started_at: now, view, contacts, probes, planner: None, kept: None });
        self.journal.set_liveness(now, self.id, Liveness::Ready);
    }

    /// Return the time since the process started.
    pub(super) fn time(&self, now: Ms) -> MonoMs {
        MonoMs(now - self.process.as_ref().map_or(now, |process| process.started_at))
    }

    /// Return the leader as this node sees it.
    pub(super) fn leader(&self) -> NodeId {
        let kept = self.process.as_ref().and_then(|process| process.kept);
        kept.unwrap_or_else(|| self.journal.state().lowest_alive(self.id))
    }

    /// Return the nodes that this node regards as alive.
    pub(super) fn alive(&self) -> Vec<NodeId> {
        let is_alive = |liveness| matches!(liveness, Liveness::Ready | Liveness::Suspect);
        let nodes = self.journal.state().nodes();
        nodes
            .filter(|node| node.id == self.id || is_alive(node.liveness))
            .map(|node| node.id)
            .collect()
    }

    /// Answer a probe.
    pub(super) fn health(&self, now: Ms) -> Option<Health> {
        let process = self.process.as_ref()?;
        Some(Health {
            is_ready: process.view.is_ready(self.time(now)),
            leader: self.leader(),
            desired: self.journal.state().desired_digest(),
        })
    }

    /// Handle a peer's good response to the probe sent at `sent`. `leader` is the leader that the
    /// peer reports.
    pub(super) fn probe_succeeded(&mut self, now: Ms, sent: Ms, other: NodeId, leader: NodeId) {
        let time = self.time(now);
        let sent = self.time(sent);
        let Some(process) = &mut self.process else { return };
        let liveness = self.journal.state().node(other).map(|node| node.liveness);
        if liveness != Some(Liveness::Unreachable) || process.view.record_return(other, sent) {
            process.contacts.insert(other, now);
            self.journal.set_liveness(now, other, Liveness::Ready);
        }
        process.view.record_success(other, time, leader);
    }

    /// Record that a probe of a peer has failed.
    pub(super) fn probe_failed(&mut self, now: Ms, other: NodeId) {
        let Some(process) = &mut self.process else { return };
        process.view.record_failure(other, "no good answer");
        if self.journal.state().node(other).is_some_and(|node| node.liveness == Liveness::Ready) {
            self.journal.set_liveness(now, other, Liveness::Suspect);
        }
    }

    /// Expire leases, and start or stop acting as the leader; return whether the node has just
    /// become the leader.
    pub(super) fn lead(&mut self, now: Ms, bug: Option<StaticBug>) -> bool {
        let time = self.time(now);
        let Some(process) = &mut self.process else { return false };
        for (other, contact) in &process.contacts {
            if now > contact + THRESHOLD_MS {
                self.journal.set_liveness(now, *other, Liveness::Unreachable);
            }
        }
        if bug == Some(StaticBug::LeaderKept) {
            let alive = self.alive();
            let lowest = self.journal.state().lowest_alive(self.id);
            let Some(process) = &mut self.process else { return false };
            process.kept = process.kept.filter(|kept| alive.contains(kept)).or(Some(lowest));
        }
        let leader = self.leader();
        let Some(process) = &mut self.process else { return false };
        let acts = process.view.may_act(leader, time);
        let begins = acts && process.planner.is_none();
        if !acts {
            process.planner = None;
        } else if begins {
            process.planner = Some(Planner::default());
        }
        begins
    }
}
