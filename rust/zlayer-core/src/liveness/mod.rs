//! The liveness engine: decides which node is Ready, Suspect, Unreachable or Left.
//!
//! ```text
//!                       Event, open                       Effect
//!   sessions, log ─────────────────────> LivenessEngine ───────────────> log, sessions, alarm
//!        │                                  │ TTL and number of workers
//!        └──── every beat ──> BeatPath <────┘
//! ```
//!
//! Sans-I/O: time is the argument `now`, on one monotonic clock. Changes of the control state are
//! proposed as conditional transitions, one at a time for each node. The observed state may change
//! meanwhile, so it is compared with the record again when the result arrives. Each of these rules
//! has a test:
//!
//! * A lease lasts TTL + grace from the receipt of a heartbeat. A granted lease is never shortened,
//!   not even by a later session.
//! * A lost connection makes a node Suspect immediately, and the expiry of its lease makes it
//!   Unreachable.
//! * A due lease is checked twice; a late tick moves every deadline and lets the sockets be
//!   drained first; after a pause longer than the grace every node has the reconnect window to
//!   reconnect.
//! * If too many leases come due together, their expiry is delayed once, and an alarm is raised.
//! * Nodes that are loaded from the control state get the longest TTL that was granted, plus grace,
//!   and a window to reconnect before they are Suspect. A node that reconnects, or whose session is
//!   announced with its last grant, has an ordinary lease again.
//! * A node's first lease starts at its enrolment, so a node that never connects becomes
//!   Unreachable.
//! * A node's changes are proposed at most once a second, in bursts of up to five after a quiet
//!   period. The others are only counted.
//! * Only a node's newest session counts. An older session takes over only if the newest is gone,
//!   and the older one belongs to the same process and still sends heartbeats.

mod beat;
mod connection_end;
mod damping;
mod error;
mod event;
mod expiry;
mod expiry_hold;
mod handover;
pub mod host_probe;
mod invariants;
mod limits;
mod node_leases;
mod planted_bug;
mod record;
mod session;
#[cfg(test)]
mod tests;
mod tick;
mod tracked_node;
mod view;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

pub use beat::{Ack, BeatPath, SessionLease};
pub use connection_end::ConnectionEnd;
pub use error::LivenessError;
pub use event::{CloseReason, Effect, Event, ExpiryHeld, Granted, SessionId};
pub use handover::Handover;
pub use limits::{ExpiryHoldLimits, LivenessLimits};
#[cfg(feature = "planted-bugs")]
pub use planted_bug::LivenessBug;
pub use view::{Counts, LivenessStats, NodeView};

use zlayer_lease::lease::LeaseHandle;
use zlayer_lease::ttl::AdaptiveTtlConfig;

use crate::record::NodeId;
use crate::time::MonoMs;
use damping::DampedNodes;
use expiry_hold::ExpiryHold;
use node_leases::NodeLeases;
use planted_bug::ActiveBug;
use tick::TickWatch;
use tracked_node::{NodeLease, NodePhase, PendingChange, TrackedNode};

/// The leases of the nodes that were loaded from the control state. They all run out within
/// `spread_ms` after `from`.
#[derive(Debug, Clone, Copy)]
struct LoadedLeases {
    leases: u64,
    /// When the first lease comes due.
    from: MonoMs,
    spread_ms: u64,
}

/// The liveness engine. One owner calls it; the sessions share its [`BeatPath`].
pub struct LivenessEngine {
    config: AdaptiveTtlConfig,
    limits: LivenessLimits,
    beats: Arc<BeatPath>,
    nodes: BTreeMap<NodeId, TrackedNode>,
    /// Sessions that were replaced by a newer session of the same process, but have not ended.
    replaced: BTreeSet<(NodeId, SessionId)>,
    /// Leases that a heartbeat can renew, and those of nodes that were loaded from the control
    /// state.
    live: NodeLeases,
    /// Leases of nodes whose connection was lost. They are kept apart from `live`, because the
    /// hold on mass expiry must not count them.
    lost: NodeLeases,
    watch: TickWatch,
    expiry_hold: ExpiryHold,
    /// Loaded nodes that may still reconnect, in the order in which they were loaded.
    awaited: VecDeque<NodeId>,
    /// End of the reconnect window of the nodes in `awaited`.
    awaited_until: MonoMs,
    /// Longest TTL among the records that were loaded since the last tick.
    loading: Option<u64>,
    loaded: Option<LoadedLeases>,
    /// Nodes whose records were just read again. The next tick checks whether each needs a change.
    unsettled: VecDeque<NodeId>,
    /// Nodes whose changes come too fast.
    damped: DampedNodes,
    /// Whether the last tick ran out of budget before it processed every node.
    backlog: bool,
    connected: u64,
    /// Leases of nodes that have not reconnected since they were loaded.
    awaited_leases: u64,
    in_flight: u64,
    stats: LivenessStats,
    expired: Vec<NodeId>,
    bug: ActiveBug,
}

impl LivenessEngine {
    /// Create an engine without nodes, and its hot path.
    pub fn new(config: AdaptiveTtlConfig, limits: LivenessLimits) -> (Self, Arc<BeatPath>) {
        Self::build(config, limits, ActiveBug::default())
    }

    /// Create an engine as [`Self::new`] does, with a planted bug.
    #[cfg(feature = "planted-bugs")]
    pub fn with_bug(
        config: AdaptiveTtlConfig,
        limits: LivenessLimits,
        bug: Option<LivenessBug>,
    ) -> (Self, Arc<BeatPath>) {
        Self::build(config, limits, ActiveBug::new(bug))
    }

    fn build(
        config: AdaptiveTtlConfig,
        limits: LivenessLimits,
        bug: ActiveBug,
    ) -> (Self, Arc<BeatPath>) {
        let live = NodeLeases::new(limits.leases_max);
        let beats = Arc::new(BeatPath::new(live.slots(), config, limits, bug));
        let engine = Self {
            config,
            limits,
            beats: Arc::clone(&beats),
            nodes: BTreeMap::new(),
            replaced: BTreeSet::new(),
            live,
            lost: NodeLeases::new(limits.leases_max),
            watch: TickWatch::default(),
            expiry_hold: ExpiryHold::new(),
            awaited: VecDeque::new(),
            awaited_until: MonoMs::default(),
            loading: None,
            loaded: None,
            unsettled: VecDeque::new(),
            damped: DampedNodes::new(),
            backlog: false,
            connected: 0,
            awaited_leases: 0,
            in_flight: 0,
            stats: LivenessStats::default(),
            expired: Vec::new(),
            bug,
        };
        (engine, beats)
    }

    /// Apply one event at time `now` and append the effects to `out`: one, or for `Tick` at most
    /// [`LivenessLimits::decisions_max`] and an alarm. If that limit is reached,
    /// [`Self::next_wakeup`] is immediate.
    ///
    /// Events about unknown nodes, ended sessions and unknown proposals change nothing.
    pub fn handle(&mut self, now: MonoMs, event: Event, out: &mut Vec<Effect>) {
        self.observe(now);
        match event {
            Event::Loaded { node, liveness, epoch, incarnation, ttl_ms } => {
                self.load(now, node, TrackedNode::new(liveness, epoch, incarnation), ttl_ms);
            }
            Event::Enrolled { node, liveness, epoch } => self.enrol(now, node, liveness, epoch),
            Event::Disconnected { node, session, end } => {
                self.disconnect(now, node, session, end, out);
            }
            Event::HandedOver { node, session } => self.hand_over(node, session),
            Event::Leaving { node, session } => self.leave(now, node, session, out),
            Event::ClosedLately { node, lease_ms } => {
                self.record_earlier_grant(now, node, lease_ms);
            }
            Event::Unheard { node } => {
                self.mark_missed(now, node, out);
            }
            Event::Removed { node } => self.remove(node, out),
            Event::Committed { node, epoch } => self.commit(now, node, epoch, out),
            Event::Refreshed { node, liveness, epoch, incarnation } => {
                self.refresh(node, liveness, epoch, incarnation);
            }
            Event::Tick => self.tick(now, out),
        }
    }

    /// Return when `Tick` is due; `None` before the first event. Late ticks are noticed, early ones
    /// are harmless.
    pub fn next_wakeup(&self) -> Option<MonoMs> {
        if self.backlog { self.watch.last() } else { self.watch.next(&self.limits) }
    }

    /// Return sums over all nodes.
    pub fn counts(&self) -> Counts {
        Counts {
            nodes: self.nodes.len() as u64,
            leases: self.leases(),
            connected: self.connected,
            in_flight: self.in_flight,
            ttl_ms: self.beats.ttl_ms(),
            expiry_held: self.expiry_hold.is_held(),
        }
    }

    /// Return the counters since the start.
    pub fn stats(&self) -> LivenessStats {
        LivenessStats { tick_lag_ms_max: self.watch.lag_ms_max, ..self.stats }
    }

    /// Return the ids of all tracked nodes, in order.
    pub fn nodes(&self) -> impl Iterator<Item = NodeId> {
        self.nodes.keys().copied()
    }

    /// Return the view of one node; `None` if it is not a member.
    pub fn view(&self, node: NodeId) -> Option<NodeView> {
        let node_state = self.nodes.get(&node)?;
        let last_beat = node_state.last_beat.as_ref();
        Some(NodeView {
            deadline: match node_state.lease {
                NodeLease::None => None,
                NodeLease::Live(handle) => self.live.deadline(handle),
                NodeLease::Lost(handle) => self.lost.deadline(handle),
            },
            next_beat: last_beat
                .filter(|_| node_state.is_connected())
                .and_then(|last_beat| last_beat.next_beat()),
            last_beat: last_beat.and_then(|last_beat| last_beat.beat_at()),
            ttl_ms: last_beat.map_or(0, |last_beat| last_beat.ttl_ms()),
            session: Some(node_state.session).filter(|&session| session != SessionId::default()),
            connected: node_state.is_connected(),
        })
    }

    fn leases(&self) -> u64 {
        self.live.len() + self.lost.len()
    }

    fn set_phase(&mut self, node: NodeId, phase: NodePhase) {
        let Some(node_state) = self.nodes.get_mut(&node) else { return };
        self.connected -= u64::from(node_state.is_connected());
        self.awaited_leases -= u64::from(node_state.is_awaited());
        node_state.phase = phase;
        self.connected += u64::from(node_state.is_connected());
        self.awaited_leases += u64::from(node_state.is_awaited());
    }

    fn set_pending(&mut self, node: NodeId, pending: PendingChange) {
        let Some(node_state) = self.nodes.get_mut(&node) else { return };
        self.in_flight -= u64::from(node_state.pending != PendingChange::None);
        node_state.pending = pending;
        self.in_flight += u64::from(node_state.pending != PendingChange::None);
    }

    /// Update the TTL for the current number of leases.
    fn update_ttl(&self) {
        self.beats.set_workers(self.leases());
    }

    /// End the node's lease, unless it is `keep`, and release the time that is reserved for the
    /// node's next heartbeat.
    fn drop_lease(&mut self, node: NodeId, keep: Option<LeaseHandle>) {
        let Some(node_state) = self.nodes.get_mut(&node) else { return };
        if let Some(last_beat) = &node_state.last_beat {
            self.beats.release(last_beat);
        }
        match std::mem::replace(&mut node_state.lease, NodeLease::None) {
            NodeLease::Live(handle) if Some(handle) != keep => {
                self.live.revoke(handle);
            }
            NodeLease::Lost(handle) => {
                self.lost.revoke(handle);
            }
            NodeLease::None | NodeLease::Live(_) => {}
        }
    }
}
