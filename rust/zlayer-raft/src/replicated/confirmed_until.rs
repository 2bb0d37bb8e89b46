//! The time until which a quorum's last acknowledgement rules out another leader.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

/// A time up to which this leader is confirmed, shared by threads.
pub(crate) struct ConfirmedUntil {
    origin: Instant,
    /// Microseconds after `origin`; 0 while this server does not lead.
    until_us: AtomicU64,
}

impl Default for ConfirmedUntil {
    fn default() -> Self {
        Self { origin: Instant::now(), until_us: AtomicU64::new(0) }
    }
}

impl ConfirmedUntil {
    /// Whether the leader is confirmed now.
    pub(crate) fn is_now(&self) -> bool {
        micros(self.origin.elapsed()) < self.until_us.load(Ordering::Acquire)
    }

    /// Record that the leader stays confirmed for `left`. The clock is read before `left` is evaluated, so that a pause
    /// of the process in between can't extend the time.
    pub(crate) fn update(&self, left: impl FnOnce() -> Option<Duration>) {
        let now = self.origin.elapsed();
        let until = left().map_or(0, |left| micros(now.saturating_add(left)));
        self.until_us.store(until, Ordering::Release);
    }
}

fn micros(time: Duration) -> u64 {
    u64::try_from(time.as_micros()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_confirmation_expires_unless_it_is_updated() {
        let confirmed = ConfirmedUntil::default();
        assert!(!confirmed.is_now());
        confirmed.update(|| Some(Duration::MAX));
        assert!(confirmed.is_now());
        confirmed.update(|| Some(Duration::ZERO));
        assert!(!confirmed.is_now());
        confirmed.update(|| None);
        assert!(!confirmed.is_now());
    }

    #[test]
    fn a_pause_during_an_update_does_not_extend_the_confirmation() {
        let confirmed = ConfirmedUntil::default();
        let acked = Instant::now();
        confirmed.update(|| {
            while acked.elapsed() < Duration::from_millis(20) {
                std::hint::spin_loop();
            }
            Duration::from_millis(10).checked_sub(acked.elapsed())
        });
        assert!(!confirmed.is_now());
    }
}
