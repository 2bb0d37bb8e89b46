//! Rate limit on the bytes that a connection's peer may send.
//!
//! Data that the server requested is exempt: log responses, and reports of the replicas that it
//! assigned. Everything else counts against a rate with a burst. Once half of the burst is used,
//! responses to calls are delayed, which slows the caller down without delaying heartbeats. Only a
//! peer that does not wait for responses uses up the other half.

use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use zlayer_core::liveness::ConnectionEnd;
use zlayer_core::time::MonoMs;
use zlayer_net::wire_tasks::OUTCOMES_BYTES;
use zlayer_scheduler::scheduling::DETAIL_MAX;

const SECOND_NS: u64 = 1_000_000_000;

/// Burst of bytes, as time at the allowed rate: four of the largest messages at the default rate.
const BURST_NS: u64 = 16 * SECOND_NS;

/// Maximum bytes of one replica in a report: its detail in UTF-8, and five numbers.
const REPLICA_BYTES: usize = 4 * DETAIL_MAX + 40;

/// Maximum size of the task outcomes in a report, in units of `REPLICA_BYTES`.
pub(super) const OUTCOMES_AS_REPLICAS: usize = OUTCOMES_BYTES.div_ceil(REPLICA_BYTES);

/// Budget of one connection. The atomics are independent of each other, so any ordering will do.
#[derive(Debug, Default)]
pub struct ByteBudget {
    /// Bytes a second; 0 for no limit.
    rate: AtomicU32,
    /// Whether the rate is that of an identity with grants.
    has_grants: AtomicBool,
    /// Time at which all counted bytes would have arrived at the allowed rate, in nanoseconds.
    due_ns: AtomicU64,
    /// Exempt bytes allowed for each report.
    report_bytes: AtomicU64,
    /// Exempt bytes that are left for the next report.
    report_allowance: AtomicU64,
    /// Exempt bytes allowed for all unanswered log requests.
    response_bytes: AtomicU64,
    /// The unused part of `response_bytes`.
    response_allowance: AtomicU64,
}

fn nanos(now: MonoMs) -> u64 {
    now.0.saturating_mul(1_000_000)
}

/// Subtract up to `bytes` from `allowance`, and return the number of bytes that it did not cover.
fn take(allowance: &AtomicU64, bytes: u64) -> u64 {
    let before = allowance
        .try_update(Relaxed, Relaxed, |left| (left > 0).then(|| left.saturating_sub(bytes)));
    bytes.saturating_sub(before.unwrap_or(0))
}

/// Bytes of a message on the socket, with the frames of HTTP/2 and the records of TLS.
fn framed(message_bytes: usize) -> u64 {
    (message_bytes + message_bytes / 64) as u64
}

impl ByteBudget {
    /// A budget of `rate` bytes a second; 0 sets no limit.
    pub(crate) fn new(rate: u32) -> Self {
        Self { rate: AtomicU32::new(rate), ..Self::default() }
    }

    /// Raise the rate to that of an identity with grants. A higher rate stays.
    pub fn raise_for_grants(&self, rate: u32) {
        let present = self.rate.load(Relaxed);
        if present != 0 && (rate == 0 || rate > present) {
            self.rate.store(rate, Relaxed);
            self.has_grants.store(true, Relaxed);
        }
    }

    /// Exempt this many replicas in each report. The number never decreases, because a replica is
    /// reported until it has ended.
    pub(crate) fn expect_replicas(&self, replicas: usize, message_bytes_max: usize) {
        let bytes = framed(replicas.saturating_mul(REPLICA_BYTES).min(message_bytes_max));
        if self.report_bytes.fetch_max(bytes, Relaxed) < bytes {
            self.report_allowance.store(bytes, Relaxed);
        }
    }

    /// Record a report that is within the report rate limit, and refill the allowance for the next
    /// one.
    pub(crate) fn record_report(&self) {
        self.report_allowance.store(self.report_bytes.load(Relaxed), Relaxed);
    }

    /// Add an allowance for the response to a log request.
    pub(crate) fn expect_response(&self, message_bytes_max: usize) {
        self.response_bytes.fetch_add(framed(message_bytes_max), Relaxed);
        self.response_allowance.fetch_add(framed(message_bytes_max), Relaxed);
    }

    /// Record a log response, and take back its unused allowance.
    pub(crate) fn record_response(&self, message_bytes_max: usize) {
        take(&self.response_bytes, framed(message_bytes_max));
        self.response_allowance.fetch_min(self.response_bytes.load(Relaxed), Relaxed);
    }

    /// Count bytes that were read.
    ///
    /// # Errors
    /// The limit that the peer has exceeded.
    pub(crate) fn spend(&self, bytes: usize, now: MonoMs) -> Result<(), ConnectionEnd> {
        let counted = take(&self.report_allowance, take(&self.response_allowance, bytes as u64));
        let rate = u64::from(self.rate.load(Relaxed));
        let Some(cost_ns) = counted.saturating_mul(SECOND_NS).checked_div(rate) else {
            return Ok(());
        };
        // No race: only the connection's task writes `due_ns`.
        let due_ns = self.due_ns.load(Relaxed).max(nanos(now)).saturating_add(cost_ns);
        self.due_ns.store(due_ns, Relaxed);
        if due_ns - nanos(now) <= BURST_NS {
            Ok(())
        } else if self.has_grants.load(Relaxed) {
            Err(ConnectionEnd::ByteRateWithGrants)
        } else {
            Err(ConnectionEnd::ByteRate)
        }
    }

    /// Return how long the answer to a call has to wait: until half of the burst is free again.
    pub(crate) fn delay(&self, now: MonoMs) -> Duration {
        Duration::from_nanos(self.due_ns.load(Relaxed).saturating_sub(nanos(now) + BURST_NS / 2))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const RATE: u32 = 1_000;
    const BURST: usize = 16_000;
    const MESSAGE: usize = 256 << 10;
    const START: MonoMs = MonoMs(0);

    #[test]
    fn calls_are_delayed_after_half_of_the_burst_and_fail_after_all_of_it() {
        let budget = ByteBudget::new(RATE);
        assert_eq!(budget.spend(BURST / 2, START), Ok(()));
        assert_eq!(budget.delay(START), Duration::ZERO);
        assert_eq!(budget.spend(BURST / 2, START), Ok(()));
        assert_eq!(budget.delay(MonoMs(3_000)), Duration::from_secs(5));
        assert_eq!(budget.spend(3_000, MonoMs(3_000)), Ok(()));
        assert_eq!(budget.spend(1, MonoMs(3_000)), Err(ConnectionEnd::ByteRate));
    }

    #[test]
    fn grants_raise_rate_and_burst_at_once_and_never_lower_them() {
        let budget = ByteBudget::new(RATE);
        budget.raise_for_grants(100 * RATE);
        budget.raise_for_grants(2 * RATE);
        assert_eq!(budget.spend(100 * BURST, START), Ok(()));
        assert_eq!(budget.spend(1, START), Err(ConnectionEnd::ByteRateWithGrants));
        let unlimited = ByteBudget::new(0);
        unlimited.raise_for_grants(RATE);
        assert_eq!(unlimited.spend(1 << 30, START), Ok(()));
    }

    #[test]
    fn log_responses_are_exempt_and_unused_allowance_expires() {
        let budget = ByteBudget::new(RATE);
        for bytes in [MESSAGE, 10] {
            (0..100).for_each(|_| budget.expect_response(MESSAGE));
            assert_eq!(budget.spend(100 * bytes, START), Ok(()));
            (0..100).for_each(|_| budget.record_response(MESSAGE));
        }
        budget.record_response(MESSAGE);
        assert_eq!(budget.spend(BURST + 1, START), Err(ConnectionEnd::ByteRate));
    }

    #[test]
    fn reports_of_assigned_replicas_are_exempt_and_unused_allowance_expires() {
        let budget = ByteBudget::new(RATE);
        budget.expect_replicas(10, MESSAGE);
        budget.expect_replicas(0, MESSAGE);
        for bytes in [10 * REPLICA_BYTES, 10].repeat(100) {
            assert_eq!(budget.spend(bytes, START), Ok(()));
            budget.record_report();
        }
        assert_eq!(budget.spend(BURST + 11 * REPLICA_BYTES, START), Err(ConnectionEnd::ByteRate));
    }
}
