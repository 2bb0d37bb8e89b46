//! A server's leases, and the operations that open and end sessions.

use std::collections::BTreeMap;
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use zlayer_core::liveness::{
    Ack, ConnectionEnd, Event, Granted, Handover, LivenessError, SessionId,
};
use zlayer_core::record::NodeId;
use zlayer_core::time::MonoMs;
use zlayer_net::clock::Clock;
use zlayer_net::refusal::SessionRefusal;
use zlayer_raft::StateView;
use zlayer_requests::options::ServerOptions;
use zlayer_wire::raft::ClosedSession;

use super::engine::{EngineLease, SharedLiveness};
use super::lock_leases::LockLeases;
use super::open_error::{EngineError, SessionOpenError};
use super::session_mover::SessionMover;
use crate::common::Common;

/// The leases of nodes and locks. Only a leader grants any.
pub struct Leases {
    clock: Clock,
    state: Arc<StateView>,
    /// Decides which nodes are alive.
    pub engine: SharedLiveness,
    /// Workers that are to move to other servers, on the leader.
    pub session_mover: SessionMover,
    /// Leases of locks, on the leader.
    pub locks: LockLeases,
    /// Cap on heartbeats, for the status page.
    pub max_heartbeats_per_second: u32,
    /// Beats of the last full second.
    pub beats_per_second: AtomicU64,
    /// Disconnect events of sessions whose workers are expected to reconnect, by the deadline for
    /// doing so.
    handovers: Mutex<BTreeMap<MonoMs, Vec<Event>>>,
}

impl Leases {
    /// Create the leases around a liveness engine.
    pub fn new(common: &Common, options: &ServerOptions, engine: SharedLiveness) -> Self {
        Self {
            clock: common.clock,
            state: Arc::clone(&common.state),
            engine,
            session_mover: SessionMover::default(),
            locks: LockLeases::new(&options.control_dir),
            max_heartbeats_per_second: options.ttl.max_heartbeats_per_second,
            beats_per_second: AtomicU64::new(0),
            handovers: Mutex::default(),
        }
    }

    /// Check in the control state that a node may have a session, and return whether it is
    /// draining. A follower accepts unknown nodes: it may not have applied their enrolment yet, and
    /// the leader decides.
    ///
    /// # Errors
    /// [`SessionRefusal::Removed`] or [`SessionRefusal::Unknown`].
    pub(crate) fn member(&self, node_id: NodeId) -> Result<bool, SessionRefusal> {
        self.state.with_state(|state| match state.node(node_id) {
            Some(record) => Ok(record.draining),
            None if state.is_removed(node_id) => Err(SessionRefusal::Removed),
            None if !self.engine.is_leader() => Ok(false),
            None => Err(SessionRefusal::Unknown),
        })
    }

    /// Open a session, or grant it a new lease after an expiry.
    ///
    /// # Errors
    /// This server is not a confirmed leader, or the session is refused.
    pub fn open_session(
        &self,
        node_id: NodeId,
        session: SessionId,
        incarnation: u64,
    ) -> Result<(EngineLease, Ack), SessionOpenError> {
        self.with_member(node_id, || self.engine.open(node_id, session, incarnation))
    }

    /// Take over a session that an earlier leader opened.
    ///
    /// # Errors
    /// This server is not the leader, or the session is refused.
    pub fn announce_session(
        &self,
        node_id: NodeId,
        session: SessionId,
        incarnation: u64,
        granted: Granted,
    ) -> Result<(), SessionOpenError> {
        let announce = || self.engine.adopt_session(node_id, session, incarnation, granted);
        self.with_member(node_id, announce)
    }

    /// Tell the engine of sessions that their workers closed around the election.
    pub fn record_closed(&self, closed: &[ClosedSession]) {
        for &ClosedSession { node_id: node, lease_ms } in closed {
            self.engine.handle(Event::ClosedLately { node, lease_ms });
        }
    }

    fn with_member<T>(
        &self,
        node_id: NodeId,
        decide: impl Fn() -> Result<T, EngineError>,
    ) -> Result<T, SessionOpenError> {
        match decide() {
            // The node enrolled a moment ago, and the event follower has not told the engine yet.
            Err(EngineError::Refused(LivenessError::UnknownNode { .. })) => {
                self.member(node_id).map_err(SessionOpenError::Refused)?;
                self.load_node(node_id);
                Ok(decide()?)
            }
            decided => Ok(decided?),
        }
    }

    /// Add a node of the control state to the engine. Idempotent.
    pub fn load_node(&self, node: NodeId) {
        let record = self
            .state
            .with_state(|state| state.node(node).map(|record| (record.liveness, record.epoch)));
        if let Some((liveness, epoch)) = record {
            self.engine.handle(Event::Enrolled { node, liveness, epoch });
        }
    }

    /// Tell the engine that a session has ended. During a handover, the worker first gets time to
    /// reconnect.
    pub fn session_ended(
        &self,
        node: NodeId,
        session: SessionId,
        end: ConnectionEnd,
        handover: Option<Handover>,
    ) {
        let ended = Event::Disconnected { node, session, end };
        let Some(handover) = handover else { return self.engine.handle(ended) };
        self.engine.handle(Event::HandedOver { node, session });
        let due = self.clock.now().plus(self.engine.beats().reconnect_timeout_ms(handover));
        self.handovers().entry(due).or_default().push(ended);
    }

    /// Take the sessions whose workers have not connected again in time.
    pub fn take_handovers(&self) -> Vec<Event> {
        let now = self.clock.now();
        let mut handovers = self.handovers();
        let later = handovers.split_off(&now.plus(1));
        std::mem::replace(&mut *handovers, later).into_values().flatten().collect()
    }

    fn handovers(&self) -> MutexGuard<'_, BTreeMap<MonoMs, Vec<Event>>> {
        self.handovers.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
