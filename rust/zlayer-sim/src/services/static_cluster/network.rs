//! The links between the nodes of mode `static`, and the messages in flight on them.

use std::collections::BTreeMap;

use zlayer_core::desired::{DesiredState, ItemKey};
use zlayer_core::record::NodeId;
use zlayer_scheduler::scheduling::NodeReport;

use crate::Ms;
use crate::rng::SimRng;

/// A node's response to a probe.
#[derive(Debug, Clone)]
pub(super) struct Health {
    pub(super) is_ready: bool,
    pub(super) leader: NodeId,
    pub(super) desired: u64,
}

/// A message between two nodes.
#[derive(Debug)]
pub(super) enum Message {
    /// The time at which a probe was sent, and its response; `None` if it failed or timed out.
    Probed(Ms, Option<Health>),
    /// A decision that the sender has made as the leader.
    Copy(Box<DesiredState>),
    /// The sender's report of its replicas, for the leader.
    Report(NodeReport),
}

/// A message in flight.
#[derive(Debug)]
pub(super) struct Envelope {
    pub(super) from: NodeId,
    pub(super) to: NodeId,
    pub(super) message: Message,
}

/// All links. Each direction can fail independently.
#[derive(Debug, Default)]
pub(super) struct Network {
    /// Time until which the first node cannot connect to the second.
    cut_until: BTreeMap<(NodeId, NodeId), Ms>,
    /// Messages in flight, by arrival time and sequence number.
    in_flight: BTreeMap<(Ms, u64), Envelope>,
    sent: u64,
}

impl Network {
    /// Whether `from` can connect to `to`.
    pub(super) fn is_open(&self, from: NodeId, to: NodeId, now: Ms) -> bool {
        self.cut_until.get(&(from, to)).is_none_or(|until| now >= *until)
    }

    /// Restore all links.
    pub(super) fn heal(&mut self) {
        self.cut_until.clear();
    }

    /// Cut a random set of links; return a description of the cut.
    pub(super) fn cut(&mut self, nodes: &[NodeId], until: Ms, rng: &mut SimRng) -> String {
        let mut draw = || nodes[rng.below(nodes.len() as u64) as usize];
        let first = draw();
        let second = draw();
        let kind = rng.below(4);
        let part: Vec<NodeId> = match kind {
            // Partition the nodes into two random groups.
            0 | 1 => nodes.iter().copied().filter(|_| rng.once_in(2)).collect(),
            _ => vec![first],
        };
        let is_cut = |from: &NodeId, to: &NodeId| match kind {
            0 | 1 => part.contains(from) != part.contains(to),
            2 => (*from, *to) == (first, second),
            _ => (*from, *to) == (first, second) || (*from, *to) == (second, first),
        };
        let pairs = nodes.iter().flat_map(|from| nodes.iter().map(move |to| (from, to)));
        for (from, to) in pairs.filter(|(from, to)| from != to && is_cut(from, to)) {
            self.cut_until.insert((*from, *to), until);
        }
        match kind {
            0 | 1 => format!("{part:?} are cut from the rest"),
            2 => format!("{first} can't ask {second}"),
            _ => format!("{first} and {second} are cut from each other"),
        }
    }

    /// Send a message that arrives at the given time.
    pub(super) fn send(&mut self, at: Ms, envelope: Envelope) {
        self.sent += 1;
        self.in_flight.insert((at, self.sent), envelope);
    }

    /// Take the next message that has arrived.
    pub(super) fn arrived(&mut self, now: Ms) -> Option<Envelope> {
        let first = self.in_flight.first_entry()?;
        (first.key().0 <= now).then(|| first.remove())
    }

    /// Return the items of which a copy is in flight.
    pub(super) fn copied(&self) -> impl Iterator<Item = ItemKey> {
        self.in_flight.values().filter_map(|envelope| match &envelope.message {
            Message::Copy(state) => Some(state.item.key()),
            Message::Probed(..) | Message::Report(_) => None,
        })
    }

    /// Drop the messages from and to a node whose process has ended.
    pub(super) fn forget(&mut self, node: NodeId) {
        self.in_flight.retain(|_, envelope| envelope.from != node && envelope.to != node);
    }
}
