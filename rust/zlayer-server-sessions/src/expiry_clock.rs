//! The clock by which keys expire.
//!
//! It starts from the cluster's time, so downtime counts. It then runs by the monotonic clock, so a
//! jump of the wall clocks ends no key early and revives none. The leader records the sum of such
//! jumps in the log as the *skew*, which the next start subtracts.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use zlayer_core::command::Command;
use zlayer_core::state::{ExpiryTime, State};
use zlayer_core::time::MonoMs;
use zlayer_net::clock::Clock;
use zlayer_raft::ProposeError;

use crate::cluster_clock::{ClusterClock, FRESH_MS};

/// Difference from the cluster's time that counts as none, milliseconds.
const TOLERANCE_MS: u64 = 50;

/// Time after which a follower takes a difference for its own drift, milliseconds. The leader would
/// have recorded a jump by then.
const ADOPT_AFTER_MS: i64 = 15_000;

/// Change of a difference that makes it a new one, milliseconds.
const NEW_DIFFERENCE_MS: u64 = 1_000;

/// One server's expiry time.
#[derive(Debug)]
pub struct ExpiryClock {
    clock: Clock,
    cluster_clock: Arc<ClusterClock>,
    inner: Mutex<Inner>,
}

#[derive(Debug, Default)]
struct Inner {
    /// The expiry time minus the monotonic clock; `None` before the clock has started.
    offset: Option<i64>,
    /// Another offset that the cluster's time suggests, and since when.
    candidate: Option<(i64, i64)>,
    /// Whether this server has put its time into a command.
    has_stamped: bool,
    /// The time of the last `ExpireValues` that this server has made.
    proposed_ms: u64,
    suspends: Suspends,
}

/// Notices that the machine was suspended. The cluster's time lacks the suspend for some seconds
/// afterwards, and a skew that is recorded then would make the next start expire keys early.
#[derive(Debug, Default)]
struct Suspends {
    /// How far the clock that counts suspends is ahead of the one that does not, milliseconds.
    total_ms: Option<i64>,
    /// When the last suspend was noticed, by the clock that does not count it.
    noticed: Option<MonoMs>,
}

impl Suspends {
    /// Take a reading of both clocks, and return whether the cluster's time may still lack a suspend.
    fn is_recent(&mut self, with_suspends: MonoMs, awake: MonoMs) -> bool {
        let total_ms = with_suspends.0 as i64 - awake.0 as i64;
        let known_ms = self.total_ms.get_or_insert(total_ms);
        if total_ms - *known_ms > TOLERANCE_MS as i64 {
            *known_ms = total_ms;
            self.noticed = Some(awake);
        }
        self.noticed.is_some_and(|noticed| awake.since(noticed) < FRESH_MS)
    }
}

impl ExpiryClock {
    /// Make a clock that has not started.
    pub fn new(cluster_clock: Arc<ClusterClock>) -> Self {
        Self { clock: Clock::counting_suspends(), cluster_clock, inner: Mutex::default() }
    }

    fn inner(&self) -> MutexGuard<'_, Inner> {
        self.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Return the expiry time; `None` before the clock has started.
    pub fn now(&self, state: &State) -> Option<u64> {
        let now_ms = self.clock.now().0.saturating_add_signed(self.inner().offset?);
        Some(now_ms.max(state.expiry_time().now_ms))
    }

    /// Start the clock, or compare it with the cluster's time. `state` must have caught up once.
    pub fn synchronize(&self, state: &State, is_follower: bool) {
        // In this order, a pause between the readings makes keys expire later, not earlier.
        let cluster_ms = self.cluster_clock.now().0 as i64;
        let monotonic_ms = self.clock.now().0 as i64;
        self.inner().synchronize(monotonic_ms, cluster_ms, state.expiry_time(), is_follower);
    }

    /// Return the command that the leader must propose, if keys are due or the skew has changed.
    pub fn due_command(&self, state: &State) -> Option<Command> {
        let recorded = state.expiry_time();
        let time = self.reading(state).filter(|_| recorded.now_ms != 0)?;
        let is_due =
            time.skew_ms != recorded.skew_ms || state.has_values_due_between(0, time.now_ms);
        is_due.then(|| self.expire_command(time))
    }

    /// Fill in the expiry time of a command, on the leader. Returns a command to propose before it,
    /// if it writes values while keys are due.
    ///
    /// # Errors
    /// [`ProposeError::NoLeader`] if the command depends on the time, which is not known yet.
    pub fn stamp(
        &self,
        state: &State,
        command: &mut Command,
    ) -> Result<Option<Command>, ProposeError> {
        let read = || self.reading(state).ok_or(ProposeError::NoLeader);
        let writes = match command {
            Command::ExpireValues { .. } => {
                *command = self.expire_command(read()?);
                return Ok(None);
            }
            Command::Batch { writes } => writes.as_mut_slice(),
            Command::IfHeld { .. } | Command::DeletePrefix { .. } => &mut [],
            _ if command.write_bytes().is_some() => std::slice::from_mut(command),
            _ => return Ok(None),
        };
        let is_update = |write: &Command| matches!(write, Command::UpdateValues { .. });
        if !state.has_expiring_values() && !writes.iter().any(is_update) {
            return Ok(None);
        }
        self.inner().has_stamped = true;
        let time = read()?;
        for write in writes {
            if let Command::UpdateValues { now_ms, .. } = write {
                *now_ms = time.now_ms;
            }
        }
        let known_ms = state.expiry_time().now_ms.max(self.inner().proposed_ms);
        Ok(state.has_values_due_between(known_ms, time.now_ms).then(|| self.expire_command(time)))
    }

    fn reading(&self, state: &State) -> Option<ExpiryTime> {
        let now_ms = self.now(state)?;
        let recorded = state.expiry_time().skew_ms;
        let skew_ms = self.cluster_clock.now().0 as i64 - now_ms as i64;
        // In this order, a pause between the readings does not look like a suspend.
        let (with_suspends, awake) = (self.clock.now(), self.cluster_clock.monotonic().now());
        let is_resuming = self.inner().suspends.is_recent(with_suspends, awake);
        let has_jumped = skew_ms.abs_diff(recorded) > TOLERANCE_MS
            && self.cluster_clock.is_decided()
            && !is_resuming;
        Some(ExpiryTime { now_ms, skew_ms: if has_jumped { skew_ms } else { recorded } })
    }

    fn expire_command(&self, ExpiryTime { now_ms, skew_ms }: ExpiryTime) -> Command {
        let mut inner = self.inner();
        inner.has_stamped = true;
        inner.proposed_ms = now_ms;
        Command::ExpireValues { now_ms, skew_ms }
    }
}

impl Inner {
    fn synchronize(&mut self, now: i64, cluster_ms: i64, recorded: ExpiryTime, is_follower: bool) {
        let suggested = cluster_ms - recorded.skew_ms - now;
        // Until the first TTL, the clock can follow the cluster's time and need not record its jumps.
        let is_in_use = recorded.now_ms != 0 || self.has_stamped;
        let mut offset = self.offset.filter(|_| is_in_use).unwrap_or(suggested);
        self.candidate = match self.candidate {
            _ if !is_follower || offset.abs_diff(suggested) <= TOLERANCE_MS => None,
            Some((candidate, since)) if candidate.abs_diff(suggested) <= NEW_DIFFERENCE_MS => {
                if now - since >= ADOPT_AFTER_MS {
                    offset = suggested;
                }
                self.candidate
            }
            _ => Some((suggested, now)),
        };
        self.offset = Some(offset.max(recorded.now_ms as i64 - now));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const START: i64 = 1_800_000_000_000;
    const HOUR: i64 = 3_600_000;

    fn recorded(skew_ms: i64) -> ExpiryTime {
        ExpiryTime { now_ms: START as u64, skew_ms }
    }

    #[test]
    fn a_start_counts_downtime_but_no_recorded_jump_and_never_goes_back() {
        for (cluster_ms, skew_ms, expected) in [
            (START + HOUR, 0, START + HOUR),
            (START + 3 * HOUR, 2 * HOUR, START + HOUR),
            (START - HOUR, -2 * HOUR, START + HOUR),
            (START - HOUR, 0, START),
        ] {
            let mut inner = Inner::default();
            inner.synchronize(0, cluster_ms, recorded(skew_ms), false);
            assert_eq!(inner.offset, Some(expected));
        }
    }

    #[test]
    fn no_server_follows_a_jump_that_the_leader_records() {
        for (jump, is_follower) in [(HOUR, false), (HOUR, true), (-HOUR, true), (900, true)] {
            let mut inner = Inner::default();
            inner.synchronize(0, START, recorded(0), is_follower);
            for now in (1_000..60_000).step_by(1_000) {
                let skew_ms = if now < 8_000 { 0 } else { jump };
                inner.synchronize(now, START + now + jump, recorded(skew_ms), is_follower);
                assert_eq!(inner.offset, Some(START));
            }
        }
    }

    #[test]
    fn a_suspend_holds_back_the_skew_until_the_cluster_has_compared_its_clocks() {
        let mut suspends = Suspends::default();
        for (suspended_ms, awake_ms, expected) in [
            (7, 0, false),
            (8, 60_000, false),
            (3_600_000, 60_100, true),
            (3_600_000, 63_000, true),
            (3_600_000, 80_000, false),
        ] {
            let is_recent = suspends.is_recent(MonoMs(awake_ms + suspended_ms), MonoMs(awake_ms));
            assert_eq!(is_recent, expected, "after {awake_ms} ms");
        }
    }

    #[test]
    fn only_a_follower_corrects_its_drift() {
        for (is_follower, expected) in [(true, START + 300), (false, START)] {
            let mut inner = Inner::default();
            inner.synchronize(0, START, recorded(0), is_follower);
            for now in (1_000..20_000).step_by(1_000) {
                inner.synchronize(now, START + now + 300, recorded(0), is_follower);
            }
            assert_eq!(inner.offset, Some(expected));
        }
    }
}
