//! Shares the liveness engine between threads, supplies it with the time, and sends its effects to
//! the ticker.
//!
//! The lock is taken when a session opens or ends, at each tick and by the API. A heartbeat
//! bypasses the lock, through [`BeatPath`]. Only the leader's engine decides. Each leadership
//! begins with a new engine, counted by its generation; leases and effects of an earlier generation
//! are void.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use arc_swap::ArcSwap;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::sync::watch;
use zlayer_core::liveness::{
    Ack, BeatPath, Counts, Effect, Event, Granted, LivenessEngine, LivenessError, LivenessLimits,
    LivenessStats, NodeView, SessionId, SessionLease,
};
use zlayer_core::record::NodeId;
use zlayer_lease::lease::LeaseError;
use zlayer_lease::ttl::AdaptiveTtlConfig;
use zlayer_net::clock::Clock;

use super::open_error::EngineError;

/// Number of an engine. It increases each time that this server gains or loses the leadership.
pub(crate) type Generation = u64;

/// The current engine's generation, and its fast path for heartbeats.
struct Current {
    generation: Generation,
    beats: Arc<BeatPath>,
}

/// The lease of a session, valid in one generation of the engine.
#[derive(Debug, Clone)]
pub struct EngineLease {
    generation: Generation,
    lease: SessionLease,
}

/// An effect, and the generation of the engine that caused it.
pub type EngineEffect = (Generation, Effect);

/// The liveness engine of one server, shared by its threads.
pub struct SharedLiveness {
    clock: Clock,
    ttl: AdaptiveTtlConfig,
    limits: LivenessLimits,
    liveness: Mutex<LivenessEngine>,
    current: ArcSwap<Current>,
    /// Number of servers that share the workers. It outlasts an engine, so that a new leader's
    /// first acks already use it.
    servers: AtomicU64,
    is_leader: AtomicBool,
    /// The present generation, for tasks that end with it; `None` while this server is not the
    /// leader.
    generations: watch::Sender<Option<Generation>>,
    /// Whether a quorum has confirmed this leader so recently that no other server can lead yet.
    is_confirmed: Box<dyn Fn() -> bool + Send + Sync>,
    /// Whether a report was left unanswered because the leader was not confirmed.
    deferred: AtomicBool,
    /// The channel is unbounded, but its length is bounded by the nodes: the core has at most one
    /// proposal per node in flight.
    effects: UnboundedSender<EngineEffect>,
}

impl SharedLiveness {
    /// Make the engine of a leader, and the receiver of its effects.
    pub fn new(
        clock: Clock,
        ttl: AdaptiveTtlConfig,
        limits: LivenessLimits,
    ) -> (Self, UnboundedReceiver<EngineEffect>) {
        let (liveness, beats) = LivenessEngine::new(ttl, limits);
        let (effects, receiver) = unbounded_channel();
        let engine = Self {
            clock,
            ttl,
            limits,
            liveness: Mutex::new(liveness),
            current: ArcSwap::from_pointee(Current { generation: 1, beats }),
            servers: AtomicU64::new(1),
            is_leader: AtomicBool::new(true),
            generations: watch::channel(Some(1)).0,
            is_confirmed: Box::new(|| true),
            deferred: AtomicBool::new(false),
            effects,
        };
        (engine, receiver)
    }

    /// The current engine's fast path for heartbeats.
    pub(crate) fn beats(&self) -> Arc<BeatPath> {
        Arc::clone(&self.current.load().beats)
    }

    /// Set the number of servers that share the workers, for this engine and later ones.
    pub fn set_servers(&self, servers: u64) {
        self.servers.store(servers, Ordering::Relaxed);
        self.beats().set_servers(servers);
    }

    /// The shortest lease that a leader grants.
    pub(crate) fn shortest_lease(&self) -> Ack {
        let ttl_ms = u64::from(self.ttl.min_ttl_secs) * 1000;
        let grace_ms = self.ttl.grace_ms();
        Ack { ttl_ms, grace_ms, next_beat_in_ms: ttl_ms, reconnect_spread_ms: 0 }
    }

    /// Answer reports only while `is_confirmed` is true: a leader that resumes after a pause must
    /// first find out whether another server leads.
    #[must_use]
    pub fn confirmed_by(self, is_confirmed: impl Fn() -> bool + Send + Sync + 'static) -> Self {
        Self { is_confirmed: Box::new(is_confirmed), ..self }
    }

    /// Whether this server is the leader, and may answer reports now.
    pub fn is_granting(&self) -> bool {
        self.is_leader() && (self.is_confirmed)()
    }

    /// Whether a report can be answered now. If only this leader's confirmation is missing, the
    /// deferral is recorded.
    pub(crate) fn may_answer(&self) -> bool {
        self.is_leader() && self.check_confirmed()
    }

    /// Return and clear the flag that reports were deferred for lack of a confirmation.
    pub fn take_deferred(&self) -> bool {
        self.deferred.swap(false, Ordering::AcqRel)
    }

    /// Check that decisions made before this call may be sent to workers; record a deferral if not.
    fn check_confirmed(&self) -> bool {
        let is_confirmed = (self.is_confirmed)();
        if !is_confirmed {
            self.deferred.store(true, Ordering::Release);
        }
        is_confirmed
    }

    fn liveness(&self) -> MutexGuard<'_, LivenessEngine> {
        self.liveness.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Whether the engine panicked on any thread. Its decisions must not be used then.
    pub fn is_broken(&self) -> bool {
        self.liveness.is_poisoned()
    }

    /// Whether this server is the leader.
    pub fn is_leader(&self) -> bool {
        self.is_leader.load(Ordering::Acquire)
    }

    /// Watch the generation; `None` while this server is not the leader.
    pub fn generations(&self) -> watch::Receiver<Option<Generation>> {
        self.generations.subscribe()
    }

    /// Give up the leadership, and forget every node and lease, because the next leader may decide
    /// differently.
    pub fn end_leadership(&self) {
        let mut liveness = self.liveness();
        self.is_leader.store(false, Ordering::Release);
        self.replace(&mut liveness);
        self.generations.send_replace(None);
    }

    /// Begin a leadership with these nodes.
    pub fn begin_leadership(&self, records: impl IntoIterator<Item = Event>) {
        let mut out = Vec::new();
        let generation = {
            let mut liveness = self.liveness();
            let generation = self.replace(&mut liveness);
            let now = self.clock.now();
            for record in records {
                liveness.handle(now, record, &mut out);
            }
            self.is_leader.store(true, Ordering::Release);
            self.generations.send_replace(Some(generation));
            generation
        };
        self.send_effects(generation, out);
    }

    /// Replace the engine by a new one of the next generation.
    fn replace(&self, liveness: &mut LivenessEngine) -> Generation {
        let (new, beats) = LivenessEngine::new(self.ttl, self.limits);
        beats.set_servers(self.servers.load(Ordering::Relaxed));
        *liveness = new;
        let generation = self.current.load().generation + 1;
        self.current.store(Arc::new(Current { generation, beats }));
        generation
    }

    /// Handle an event at the present time. Ignored while another server leads.
    pub fn handle(&self, event: Event) {
        self.handle_all([event]);
    }

    /// Handle events in order, all at the present time. Ignored while another server leads.
    pub fn handle_all(&self, events: impl IntoIterator<Item = Event>) {
        let mut out = Vec::new();
        let generation = {
            let mut liveness = self.liveness();
            if !self.is_leader() {
                return;
            }
            let now = self.clock.now();
            for event in events {
                liveness.handle(now, event, &mut out);
            }
            self.current.load().generation
        };
        self.send_effects(generation, out);
    }

    /// Whether the last tick left work undone, so that the next one is due immediately.
    pub fn is_behind(&self) -> bool {
        let liveness = self.liveness();
        liveness.next_wakeup().is_some_and(|wakeup| wakeup <= self.clock.now())
    }

    /// Open a session, or renew the lease of an open one that had expired.
    ///
    /// # Errors
    /// This server is not a confirmed leader, or the engine refuses the session.
    pub(crate) fn open(
        &self,
        node: NodeId,
        session: SessionId,
        incarnation: u64,
    ) -> Result<(EngineLease, Ack), EngineError> {
        self.with_liveness(|liveness, generation, out| {
            liveness
                .open(self.clock.now(), node, session, incarnation, out)
                .map(|(lease, ack)| (EngineLease { generation, lease }, ack))
        })
        .and_then(|granted| {
            if self.check_confirmed() { Ok(granted) } else { Err(EngineError::NotLeading) }
        })
    }

    /// Take over a session that an earlier leader opened.
    ///
    /// # Errors
    /// This server is not the leader, or the engine refuses the session.
    pub(crate) fn adopt_session(
        &self,
        node: NodeId,
        session: SessionId,
        incarnation: u64,
        granted: Granted,
    ) -> Result<(), EngineError> {
        self.with_liveness(|liveness, _, out| {
            liveness.adopt_session(self.clock.now(), node, session, incarnation, granted, out)
        })
    }

    /// Extend the leases of these sessions by `by_ms`.
    pub fn extend(&self, sessions: impl IntoIterator<Item = (NodeId, SessionId)>, by_ms: u64) {
        self.liveness().extend(self.clock.now(), sessions, by_ms);
    }

    fn with_liveness<T>(
        &self,
        decide: impl FnOnce(
            &mut LivenessEngine,
            Generation,
            &mut Vec<Effect>,
        ) -> Result<T, LivenessError>,
    ) -> Result<T, EngineError> {
        let mut out = Vec::new();
        let (generation, decided) = {
            let mut liveness = self.liveness();
            if !self.is_leader() {
                return Err(EngineError::NotLeading);
            }
            let generation = self.current.load().generation;
            (generation, decide(&mut liveness, generation, &mut out))
        };
        self.send_effects(generation, out);
        decided.map_err(EngineError::Refused)
    }

    /// Renew a session's lease, without taking the engine's lock.
    ///
    /// # Errors
    /// [`LeaseError::Stale`] if the lease is void or the leader is not confirmed. Call
    /// [`SharedLiveness::open`] again then.
    pub fn beat(&self, lease: &EngineLease) -> Result<Ack, LeaseError> {
        let current = self.current.load();
        if current.generation != lease.generation {
            return Err(LeaseError::Stale(lease.lease.handle()));
        }
        let ack = current.beats.beat(&lease.lease, self.clock.now())?;
        // Check after reading the time, so that a leader that was paused in between does not send a
        // stale grant.
        if self.check_confirmed() { Ok(ack) } else { Err(LeaseError::Stale(lease.lease.handle())) }
    }

    fn send_effects(&self, generation: Generation, effects: Vec<Effect>) {
        for effect in effects {
            // The receiver is gone once the server stops; no effect may be carried out then.
            let _ = self.effects.send((generation, effect));
        }
    }

    /// Whether an effect from this generation belongs to the current leadership.
    pub fn is_current(&self, generation: Generation) -> bool {
        self.is_leader() && self.current.load().generation == generation
    }

    /// The ids of all nodes that the engine knows; none while another server leads.
    pub fn nodes(&self) -> Vec<NodeId> {
        self.liveness().nodes().collect()
    }

    /// The engine's view of a node.
    pub fn view(&self, node: NodeId) -> Option<NodeView> {
        self.liveness().view(node)
    }

    /// Sums over all nodes.
    pub fn counts(&self) -> Counts {
        self.liveness().counts()
    }

    /// Counters since the start, or since this leadership began.
    pub fn stats(&self) -> LivenessStats {
        self.liveness().stats()
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)] // A test fails by panicking.

    use zlayer_core::record::Liveness;

    use super::*;

    #[test]
    fn a_new_leaders_first_ack_has_the_reconnect_spread_of_one_server() {
        let ttl = AdaptiveTtlConfig::default();
        let limits = LivenessLimits::default();
        let (engine, _effects) = SharedLiveness::new(Clock::new(), ttl, limits);
        engine.set_servers(7);
        let liveness = Liveness::Ready;
        let epoch = 1;
        let loaded = |node| Event::Loaded { node, liveness, epoch, incarnation: 7, ttl_ms: 70_000 };
        engine.begin_leadership((1_000..4_500).map(loaded));
        let (_, ack) = engine.open(1_000, SessionId(1), 7).unwrap();
        assert_eq!(ack.reconnect_spread_ms, 1_000, "500 workers, at 500 a second");
    }

    #[test]
    fn an_unconfirmed_leader_grants_no_leases() {
        let confirmed = Arc::new(AtomicBool::new(true));
        let seen = Arc::clone(&confirmed);
        let ttl = AdaptiveTtlConfig::default();
        let limits = LivenessLimits::default();
        let (engine, _effects) = SharedLiveness::new(Clock::new(), ttl, limits);
        let engine = engine.confirmed_by(move || seen.load(Ordering::Relaxed));
        engine.handle(Event::Enrolled { node: 1_000, liveness: Liveness::Suspect, epoch: 0 });
        let open = || engine.open(1_000, SessionId(1), 7);
        let (lease, _) = open().unwrap();
        assert!(engine.beat(&lease).is_ok());
        assert!(!engine.take_deferred());

        confirmed.store(false, Ordering::Relaxed);
        assert!(engine.is_leader() && !engine.is_granting());
        assert!(engine.beat(&lease).is_err(), "the leader was stopped, and wakes");
        assert!(matches!(open(), Err(EngineError::NotLeading)));
        assert!(engine.take_deferred(), "the report is answered later");
        assert!(!engine.may_answer() && engine.take_deferred());

        confirmed.store(true, Ordering::Relaxed);
        let (lease, _) = open().unwrap();
        assert!(engine.beat(&lease).is_ok());
    }
}
