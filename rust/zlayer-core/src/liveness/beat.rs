//! The hot path, which handles one heartbeat of one session. All sessions share it, and it
//! bypasses the engine.
//!
//! A renewal is one compare-and-swap on the lease's slot. The pacer has its own mutex, which is
//! held for one lookup. The TTL and the number of workers come from one atomic word.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use serde::{Deserialize, Serialize};
use zlayer_lease::lease::{LeaseError, LeaseHandle, LeaseSlots};
use zlayer_lease::pacing::Pacer;
use zlayer_lease::ttl::AdaptiveTtlConfig;

use super::event::SessionId;
use super::handover::Handover;
use super::limits::LivenessLimits;
use super::planted_bug::{ActiveBug, LivenessBug};
use crate::record::NodeId;
use crate::time::MonoMs;

/// Response to a heartbeat. All fields are in milliseconds.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ack {
    /// The lease lasts at least this long plus `grace_ms` from the receipt of the heartbeat.
    pub ttl_ms: u64,
    /// Grace after the TTL.
    pub grace_ms: u64,
    /// Delay from the receipt of this heartbeat until the next; in `1..=ttl_ms`.
    pub next_beat_in_ms: u64,
    /// Upper bound of the random delay before the first dial after a lost connection. The worker
    /// must not wait past its next heartbeat's time, because that would use up the grace.
    pub reconnect_spread_ms: u64,
}

/// A session's handle to its lease, used for heartbeats. Cheap to clone. Once the session is
/// replaced, has left or has expired, its heartbeats fail with [`LeaseError::Stale`].
#[derive(Debug, Clone)]
pub struct SessionLease {
    node: NodeId,
    session: SessionId,
    handle: LeaseHandle,
    last_beat: Arc<LastBeat>,
}

impl SessionLease {
    pub(super) fn new(
        node: NodeId,
        session: SessionId,
        handle: LeaseHandle,
        last_beat: Arc<LastBeat>,
    ) -> Self {
        Self { node, session, handle, last_beat }
    }

    /// Return the id of the node that holds the lease.
    pub fn node(&self) -> NodeId {
        self.node
    }

    /// Return the session's id.
    pub fn session(&self) -> SessionId {
        self.session
    }

    /// Return the handle of the lease.
    pub fn handle(&self) -> LeaseHandle {
        self.handle
    }
}

/// Last beat of one session. The session writes it and the engine reads it; the fields are
/// independent, so relaxed ordering is enough.
#[derive(Debug)]
pub(super) struct LastBeat {
    /// When the newest heartbeat was received; [`NONE`] before the first under this leader.
    beat_at: AtomicU64,
    /// The time that the pacer last reserved for the session's next heartbeat; [`NONE`] once that
    /// reservation was released.
    slot: AtomicU64,
    /// The last TTL granted, milliseconds; 0 before the first heartbeat under this leader.
    ttl_ms: AtomicU64,
}

/// Sentinel for an unset time.
const NONE: u64 = u64::MAX;

fn decode_time(word: u64) -> Option<MonoMs> {
    (word != NONE).then_some(MonoMs(word))
}

impl LastBeat {
    /// Create the state of a session that has sent no heartbeat to this leader yet. `slot` is the
    /// time that is already reserved for its next heartbeat, if any.
    pub(super) fn new(slot: Option<MonoMs>) -> Self {
        Self {
            beat_at: AtomicU64::new(NONE),
            slot: AtomicU64::new(slot.map_or(NONE, |slot| slot.0)),
            ttl_ms: AtomicU64::new(0),
        }
    }

    pub(super) fn beat_at(&self) -> Option<MonoMs> {
        decode_time(self.beat_at.load(Ordering::Relaxed))
    }

    pub(super) fn ttl_ms(&self) -> u64 {
        self.ttl_ms.load(Ordering::Relaxed)
    }

    pub(super) fn next_beat(&self) -> Option<MonoMs> {
        decode_time(self.slot.load(Ordering::Relaxed))
    }

    pub(super) fn take_slot(&self) -> Option<MonoMs> {
        decode_time(self.slot.swap(NONE, Ordering::Relaxed))
    }
}

/// TTL and number of workers, in one atomic word so that both are read together.
#[derive(Debug)]
struct Pace(AtomicU64);

impl Pace {
    fn store(&self, ttl_secs: u32, n_workers: u64) {
        let workers = u32::try_from(n_workers).unwrap_or(u32::MAX);
        self.0.store(u64::from(ttl_secs) << 32 | u64::from(workers), Ordering::Relaxed);
    }

    /// Return the TTL in milliseconds and the number of workers.
    fn load(&self) -> (u64, u64) {
        let word = self.0.load(Ordering::Relaxed);
        ((word >> 32) * 1_000, word & u64::from(u32::MAX))
    }
}

/// Renews leases and paces beats, from any number of threads at once.
pub struct BeatPath {
    slots: Arc<LeaseSlots>,
    pacer: Mutex<Pacer>,
    pace: Pace,
    /// Number of servers that accept workers, and so share the handshakes when workers reconnect.
    servers: AtomicU64,
    config: AdaptiveTtlConfig,
    limits: LivenessLimits,
    bug: ActiveBug,
}

impl BeatPath {
    pub(super) fn new(
        slots: Arc<LeaseSlots>,
        config: AdaptiveTtlConfig,
        limits: LivenessLimits,
        bug: ActiveBug,
    ) -> Self {
        let path = Self {
            slots,
            pacer: Mutex::new(Pacer::new(config)),
            pace: Pace(AtomicU64::new(0)),
            servers: AtomicU64::new(1),
            config,
            limits,
            bug,
        };
        path.set_workers(0);
        path
    }

    /// Set the number of servers that accept workers. With more servers, the workers of a lost
    /// server reconnect sooner.
    pub fn set_servers(&self, servers: u64) {
        self.servers.store(servers.max(1), Ordering::Relaxed);
    }

    /// Return how long a worker whose session was handed over has to reconnect before it is
    /// Suspect, milliseconds.
    pub fn reconnect_timeout_ms(&self, handover: Handover) -> u64 {
        let (ttl_ms, n_workers) = self.pace.load();
        // Compute the spread of reconnect delays as for a single server. A worker uses the spread
        // from its last response, and fewer servers may have been up at that time.
        handover.reconnect_timeout_ms(self.limits.reconnect_spread_ms(n_workers, ttl_ms))
    }

    /// Renew the lease for a beat that was received at `now`.
    ///
    /// The lease lasts TTL + grace from `now`, but never ends before an earlier grant to this
    /// session. If this response is lost, the worker still relies on that earlier grant.
    ///
    /// # Errors
    ///
    /// [`LeaseError::Stale`] if the lease has expired or the session was replaced. The server then
    /// calls [`super::LivenessEngine::open`] with the same session again, which either recovers the
    /// node or returns the reason why it cannot.
    pub fn beat(&self, lease: &SessionLease, now: MonoMs) -> Result<Ack, LeaseError> {
        let (ttl_ms, n_workers) = self.pace.load();
        self.slots.renew(lease.handle, now, self.window_ms(ttl_ms))?;
        Ok(self.acknowledge(&lease.last_beat, now, ttl_ms, n_workers, false))
    }

    /// Answer the first heartbeat of a session whose lease has just been granted, and schedule its
    /// next one. A session that got a heartbeat time from an earlier leader keeps its rhythm; the
    /// heartbeats of other sessions are spread over the TTL.
    pub(super) fn first_beat(&self, last_beat: &LastBeat, now: MonoMs) -> Ack {
        let (ttl_ms, n_workers) = self.pace.load();
        let fresh = last_beat.next_beat().is_none();
        self.acknowledge(last_beat, now, ttl_ms, n_workers, fresh)
    }

    /// Reserve the heartbeat time (`slot`) that an earlier leader gave to a session. Returns the
    /// time that is now reserved, which differs if too many heartbeats are due then.
    pub(super) fn adopt(&self, now: MonoMs, slot: MonoMs) -> MonoMs {
        self.pacer.lock().unwrap_or_else(PoisonError::into_inner).adopt(now, slot)
    }

    fn acknowledge(
        &self,
        last_beat: &LastBeat,
        now: MonoMs,
        ttl_ms: u64,
        n_workers: u64,
        fresh: bool,
    ) -> Ack {
        last_beat.beat_at.store(now.0, Ordering::Relaxed);
        last_beat.ttl_ms.store(ttl_ms, Ordering::Relaxed);
        let previous = last_beat.take_slot();
        let slot = if self.bug.is(LivenessBug::PacerOff) {
            now.plus(ttl_ms)
        } else {
            let mut pacer = self.pacer.lock().unwrap_or_else(PoisonError::into_inner);
            pacer.next_beat(now, previous, ttl_ms, n_workers, fresh)
        };
        last_beat.slot.store(slot.0, Ordering::Relaxed);
        let workers_per_server = n_workers / self.servers.load(Ordering::Relaxed);
        Ack {
            ttl_ms,
            grace_ms: self.config.grace_ms(),
            next_beat_in_ms: slot.since(now).clamp(1, ttl_ms.max(1)),
            reconnect_spread_ms: self.limits.reconnect_spread_ms(workers_per_server, ttl_ms),
        }
    }

    /// Release the time that is reserved for a session's next heartbeat. A concurrent heartbeat may
    /// leave a reservation behind, which lapses when its time passes.
    pub(super) fn release(&self, last_beat: &LastBeat) {
        if let Some(slot) = last_beat.take_slot() {
            self.pacer.lock().unwrap_or_else(PoisonError::into_inner).release(slot);
        }
    }

    /// Set the number of workers that hold a lease. Returns the resulting TTL in milliseconds.
    pub(super) fn set_workers(&self, n_workers: u64) -> u64 {
        self.pace.store(self.config.compute_ttl(n_workers), n_workers);
        self.pace.load().0
    }

    /// Return the TTL that is currently granted, milliseconds.
    pub fn ttl_ms(&self) -> u64 {
        self.pace.load().0
    }

    pub(super) fn window_ms(&self, ttl_ms: u64) -> u64 {
        if self.bug.is(LivenessBug::NoGrace) { ttl_ms } else { ttl_ms + self.config.grace_ms() }
    }
}
