//! The cluster's time: the time on which a majority of the servers' wall clocks agree, advanced by
//! the monotonic clock.
//!
//! ```text
//! own wall clock ─┐
//! peers' clocks ──┴─> median ─> does a majority agree? ─yes─> step, if it lasts ─> now() = monotonic + offset
//!                                                      no ──> goes on by the monotonic clock alone
//! ```
//!
//! Log entries and certificates get their timestamps from this clock. A jump of a wall clock
//! affects it only if a majority of the clocks jump; a single server is its own majority. See
//! decision 0013.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, MutexGuard, PoisonError};

use zlayer_core::record::NodeId;
use zlayer_core::time::{MonoMs, UnixMs};
use zlayer_net::clock::Clock;
use zlayer_requests::answers::status::{ClusterTime, ServerClock};

/// Largest difference of two clocks that agree, milliseconds. It is well below the time by which
/// certificates are backdated.
pub const TOLERANCE_MS: u64 = 5_000;

/// Time for which a majority must agree on another time before the cluster's time steps to it,
/// milliseconds. A clock that jumps and immediately jumps back then has no effect.
const HOLD_MS: u64 = 2_000;

/// Age at which a reading of another server's clock is no longer used, in milliseconds: three
/// samples.
pub const FRESH_MS: u64 = 15_000;

/// Time after the start, in milliseconds, at which the server stops waiting for a majority to agree
/// and uses the lower median of the known clocks.
const UNDECIDED_MS: u64 = 10_000;

/// How far the time may be ahead of the log's newest timestamp until a majority has agreed, in
/// milliseconds.
const START_STEP_MS: u64 = 3_600_000;

/// A clock before 2025 was never set, and is not used.
const EARLIEST_MS: u64 = 1_735_689_600_000;

/// Later times are clamped to this one, so that sums do not overflow.
const LATEST_MS: u64 = 1 << 53;

/// A change that operators should know of.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ClockChange {
    /// The cluster's time has made a step, milliseconds.
    Stepped(i64),
    /// A server's clock is wrong by this many milliseconds.
    Wrong(NodeId, i64),
    /// A server's clock is right again.
    Right(NodeId),
}

/// A reading of a server's wall clock.
#[derive(Debug, Clone, Copy)]
struct Reading {
    /// Wall clock minus this server's monotonic clock, milliseconds.
    offset: i64,
    rtt_ms: u64,
    at: MonoMs,
}

#[derive(Debug, Default)]
struct Inner {
    /// Cluster's time minus the monotonic clock; `None` before a majority has agreed.
    offset: Option<i64>,
    /// The log's newest timestamp at startup.
    stamp: UnixMs,
    readings: BTreeMap<NodeId, Reading>,
    /// Another offset that a majority agrees on, and since when.
    candidate: Option<(i64, MonoMs)>,
    is_agreed: bool,
    /// Whether `offset` was chosen while too few servers responded. Such an offset may come from
    /// the log's newest timestamp, so it is not used to decide that a clock is wrong.
    is_guessed: bool,
    wrong: BTreeSet<NodeId>,
}

/// The cluster's time.
#[derive(Debug)]
pub struct ClusterClock {
    own_id: NodeId,
    clock: Clock,
    inner: Mutex<Inner>,
}

impl ClusterClock {
    /// Make the clock of the server `own_id`.
    pub fn new(own_id: NodeId, clock: Clock) -> Self {
        Self { own_id, clock, inner: Mutex::default() }
    }

    fn inner(&self) -> MutexGuard<'_, Inner> {
        self.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Return the underlying monotonic clock.
    pub(crate) fn monotonic(&self) -> Clock {
        self.clock
    }

    /// Record the newest timestamp in the log, after opening it.
    pub fn record_log_timestamp(&self, stamp: UnixMs) {
        self.inner().stamp = stamp;
    }

    /// Return the cluster's time.
    pub fn now(&self) -> UnixMs {
        let now = self.clock.now();
        let inner = self.inner();
        // Every heartbeat calls this, so the wall clock is read only until a majority has agreed.
        inner.agreed(now).unwrap_or_else(|| inner.now(now, Clock::unix()))
    }

    /// Whether a majority has agreed on the time since the start.
    pub fn is_decided(&self) -> bool {
        self.inner().offset.is_some()
    }

    /// As [`Self::is_decided`], but false while the time is a guess that may lack the downtime.
    pub fn is_confirmed(&self) -> bool {
        self.inner().reference().is_some()
    }

    /// Whether a majority agrees on the time just now, and nobody's clock is wrong.
    pub fn is_settled(&self) -> bool {
        let inner = self.inner();
        inner.is_agreed && inner.wrong.is_empty() && inner.candidate.is_none()
    }

    /// Record a reading of another server's wall clock, taken between `sent` and `received` on this
    /// server's monotonic clock.
    pub fn record_reading(&self, server: NodeId, wall: UnixMs, sent: MonoMs, received: MonoMs) {
        let rtt_ms = received.since(sent);
        let reading = Reading::new(wall, sent.plus(rtt_ms / 2), rtt_ms);
        self.inner().readings.insert(server, reading);
    }

    /// Compare the clocks of these voters, and follow what a majority of them agrees on.
    pub fn evaluate(&self, voters: &BTreeSet<NodeId>) -> Vec<ClockChange> {
        let now = self.clock.now();
        let mut inner = self.inner();
        inner.readings.insert(self.own_id, Reading::new(Clock::unix(), now, 0));
        inner.evaluate(now, voters)
    }

    /// The cluster's time and the servers' differences from it, for display.
    pub fn time_view(&self) -> ClusterTime {
        let now = self.clock.now();
        let wall = Clock::unix();
        let inner = self.inner();
        let servers: Vec<_> = inner
            .fresh(now)
            .map(|(id, reading)| ServerClock {
                id,
                skew_ms: inner.reference().map(|offset| reading.offset - offset),
                rtt_ms: reading.rtt_ms,
            })
            .collect();
        ClusterTime { time_ms: inner.now(now, wall), agreed: inner.is_agreed, servers }
    }

    /// Whether a server's clock was found to be wrong.
    pub fn is_wrong(&self, id: NodeId) -> bool {
        self.inner().wrong.contains(&id)
    }

    /// Largest difference of a server's clock from the cluster's time, milliseconds, and how many
    /// clocks are wrong.
    pub fn skew(&self) -> (u64, u64) {
        let now = self.clock.now();
        let inner = self.inner();
        let Some(offset) = inner.reference() else { return (0, 0) };
        let skews = inner.fresh(now).map(|(_, reading)| reading.offset.abs_diff(offset));
        (skews.max().unwrap_or(0), inner.wrong.len() as u64)
    }
}

impl Reading {
    fn new(wall: UnixMs, at: MonoMs, rtt_ms: u64) -> Self {
        let offset = wall.0.min(LATEST_MS) as i64 - at.0.min(LATEST_MS) as i64;
        Self { offset, rtt_ms, at }
    }

    fn is_set(&self) -> bool {
        self.offset.saturating_add_unsigned(self.at.0.min(LATEST_MS)) >= EARLIEST_MS as i64
    }
}

impl Inner {
    fn now(&self, now: MonoMs, wall: UnixMs) -> UnixMs {
        if let Some(time) = self.agreed(now) {
            return time;
        }
        let latest = match self.stamp.0 {
            0 => LATEST_MS,
            stamp => stamp.saturating_add(START_STEP_MS),
        };
        UnixMs(if wall.0 < EARLIEST_MS { self.stamp.0 } else { wall.0.min(latest) })
    }

    /// The time that a majority has agreed on, if one has.
    fn agreed(&self, now: MonoMs) -> Option<UnixMs> {
        let time = self.offset?.saturating_add_unsigned(now.0.min(LATEST_MS));
        Some(UnixMs(u64::try_from(time).unwrap_or(0)))
    }

    /// The offset that the servers' clocks are compared with.
    fn reference(&self) -> Option<i64> {
        self.offset.filter(|_| !self.is_guessed)
    }

    fn fresh(&self, now: MonoMs) -> impl Iterator<Item = (NodeId, Reading)> {
        let fresh = move |reading: &Reading| now.since(reading.at) <= FRESH_MS;
        self.readings.iter().map(|(id, reading)| (*id, *reading)).filter(move |(_, r)| fresh(r))
    }

    fn evaluate(&mut self, now: MonoMs, voters: &BTreeSet<NodeId>) -> Vec<ClockChange> {
        let mut changes = Vec::new();
        let mut offsets: Vec<i64> = self
            .fresh(now)
            .filter(|(id, reading)| voters.contains(id) && reading.is_set())
            .map(|(_, reading)| reading.offset)
            .collect();
        offsets.sort_unstable();
        // With an even number, take the earlier median: a time that is behind does less harm than
        // one that is ahead.
        let median = offsets.get(offsets.len().saturating_sub(1) / 2).copied();
        let agreed = median.filter(|median| {
            let agreeing =
                offsets.iter().filter(|offset| offset.abs_diff(*median) <= TOLERANCE_MS).count();
            agreeing > voters.len() / 2
        });
        self.is_agreed = agreed.is_some();
        let has_majority = offsets.len() > voters.len() / 2;
        match (self.offset, agreed, median) {
            (None, Some(agreed), _) => self.offset = Some(agreed),
            (None, None, Some(median)) if now.0 >= UNDECIDED_MS => {
                let stamped = self.stamp.0.min(LATEST_MS) as i64 - now.0.min(LATEST_MS) as i64;
                self.offset = Some(if self.stamp.0 == 0 { median } else { median.min(stamped) });
                self.is_guessed = true;
            }
            (Some(offset), Some(agreed), _) if offset.abs_diff(agreed) <= TOLERANCE_MS => {
                self.offset = Some(agreed);
                self.candidate = None;
            }
            (Some(offset), Some(agreed), _) => match self.candidate {
                Some((candidate, since)) if candidate.abs_diff(agreed) <= TOLERANCE_MS => {
                    if now.since(since) >= HOLD_MS {
                        self.offset = Some(agreed);
                        self.candidate = None;
                        changes.push(ClockChange::Stepped(agreed - offset));
                    }
                }
                _ => self.candidate = Some((agreed, now)),
            },
            _ => self.candidate = None,
        }
        if has_majority && self.candidate.is_none() {
            self.is_guessed = false;
        }
        self.update_wrong_clocks(now, &mut changes);
        changes
    }

    fn update_wrong_clocks(&mut self, now: MonoMs, changes: &mut Vec<ClockChange>) {
        let Some(offset) = self.reference() else { return };
        let wrong: BTreeMap<NodeId, i64> = self
            .fresh(now)
            .map(|(id, reading)| (id, reading.offset - offset))
            .filter(|(_, skew)| skew.unsigned_abs() > TOLERANCE_MS)
            .collect();
        for (id, skew) in &wrong {
            if !self.wrong.contains(id) {
                changes.push(ClockChange::Wrong(*id, *skew));
            }
        }
        let right = self.wrong.iter().filter(|id| !wrong.contains_key(id));
        changes.extend(right.map(|id| ClockChange::Right(*id)));
        self.wrong = wrong.into_keys().collect();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const START: u64 = 1_800_000_000_000;
    const HOUR: i64 = 3_600_000;
    const DAY: i64 = 24 * HOUR;
    const JUMPS: [i64; 7] =
        [3 * HOUR, 2 * DAY, 40 * DAY, 75 * 365 * DAY, -3 * HOUR, -2 * DAY, -(START as i64)];

    /// The simulated wall clocks of several servers.
    struct Servers {
        inner: Inner,
        now: u64,
        wrong: BTreeMap<NodeId, i64>,
        count: u64,
        changes: Vec<ClockChange>,
    }

    impl Servers {
        fn new(count: u64, stamp: u64) -> Self {
            let inner = Inner { stamp: UnixMs(stamp), ..Inner::default() };
            Self { inner, now: 0, wrong: BTreeMap::new(), count, changes: Vec::new() }
        }

        fn run(&mut self, ms: u64, up: &[NodeId]) {
            let voters = (1..=self.count).collect();
            for _ in 0..ms / 500 {
                self.now += 500;
                for id in up {
                    let off = self.wrong.get(id).copied().unwrap_or(0);
                    let wall = (START + self.now).checked_add_signed(off).unwrap_or(0);
                    let reading = Reading::new(UnixMs(wall), MonoMs(self.now), 0);
                    self.inner.readings.insert(*id, reading);
                }
                self.changes.extend(self.inner.evaluate(MonoMs(self.now), &voters));
            }
        }

        /// The cluster's time minus the true time, in milliseconds.
        fn error(&self) -> i64 {
            let off = self.wrong.get(&1).copied().unwrap_or(0);
            let wall = UnixMs((START + self.now).checked_add_signed(off).unwrap_or(0));
            let time = self.inner.now(MonoMs(self.now), wall);
            time.0 as i64 - (START + self.now) as i64
        }
    }

    #[test]
    fn one_wrong_clock_of_three_is_reported_and_ignored() {
        for jump in JUMPS {
            for wrong in 1..=3 {
                let mut servers = Servers::new(3, START - 10);
                servers.run(2_000, &[1, 2, 3]);
                servers.wrong.insert(wrong, jump);
                servers.run(60_000, &[1, 2, 3]);
                assert_eq!(servers.error(), 0, "server {wrong} by {jump}");
                let changes = servers.changes.clone();
                assert!(
                    matches!(changes[..], [ClockChange::Wrong(id, _)] if id == wrong),
                    "{changes:?}"
                );
                servers.wrong.clear();
                servers.run(1_000, &[1, 2, 3]);
                assert_eq!(servers.error(), 0);
                assert_eq!(servers.changes.last(), Some(&ClockChange::Right(wrong)));
            }
        }
    }

    #[test]
    fn a_start_with_one_wrong_clock_of_three_does_not_follow_it() {
        for jump in JUMPS {
            let mut servers = Servers::new(3, START - 10);
            servers.wrong.insert(1, jump);
            let bound = START_STEP_MS as i64;
            assert!(servers.error() <= bound, "before anybody was asked");
            servers.run(500, &[1, 2, 3]);
            assert_eq!(servers.error(), 0);
        }
    }

    #[test]
    fn without_agreement_time_follows_the_monotonic_clock() {
        for jump in JUMPS {
            let mut servers = Servers::new(3, START - 10);
            servers.run(2_000, &[1, 2, 3]);
            servers.wrong.insert(1, jump);
            // Server 3 is down, so the last reading of its clock soon expires.
            servers.run(100_000, &[1, 2]);
            assert_eq!(servers.error(), 0, "by {jump}");
        }
    }

    #[test]
    fn a_single_server_follows_only_lasting_jumps_of_its_clock() {
        for jump in JUMPS {
            let mut servers = Servers::new(1, START - 10);
            servers.run(1_000, &[1]);
            servers.wrong.insert(1, jump);
            servers.run(1_500, &[1]);
            assert_eq!(servers.error(), 0, "it has lasted a moment only");
            servers.run(3_000, &[1]);
            let is_set = jump != -(START as i64);
            assert_eq!(servers.error(), if is_set { jump } else { 0 }, "a clock of 1970 is none");
            servers.wrong.clear();
            servers.run(4_000, &[1]);
            assert_eq!(servers.error(), 0);
        }
    }

    #[test]
    fn a_cluster_that_was_down_for_a_week_catches_up() {
        let mut servers = Servers::new(3, START - 7 * DAY as u64);
        servers.run(500, &[1, 2, 3]);
        assert_eq!(servers.error(), 0);
    }

    #[test]
    fn disagreement_at_startup_never_passes_the_logs_newest_timestamp() {
        let mut servers = Servers::new(3, START);
        servers.wrong.insert(1, 2 * DAY);
        servers.run(20_000, &[1, 2]);
        assert!((-10_000..=0).contains(&servers.error()), "{}", servers.error());
    }

    #[test]
    fn a_server_that_hears_no_majority_blames_no_clock() {
        let mut servers = Servers::new(3, START - HOUR as u64);
        servers.run(60_000, &[1]);
        assert_eq!(servers.changes, []);
        servers.run(5_000, &[1, 2, 3]);
        assert_eq!(servers.error(), 0);
        assert!(matches!(servers.changes[..], [ClockChange::Stepped(_)]), "{:?}", servers.changes);
        servers.wrong.insert(2, HOUR);
        servers.run(1_000, &[1, 2, 3]);
        assert_eq!(servers.changes.last(), Some(&ClockChange::Wrong(2, HOUR)));
    }

    #[test]
    fn without_a_majority_a_start_in_1970_keeps_the_stamp() {
        let servers = Servers::new(1, START);
        assert_eq!(servers.inner.now(MonoMs(1), UnixMs(5)), UnixMs(START));
    }
}
