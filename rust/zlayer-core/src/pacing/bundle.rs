//! Brings neighbouring beats of a large fleet to one instant.
//!
//! A single beat wakes a thread whose caches are cold, and costs several times as much as one that follows another. The
//! server that holds a connection therefore delays its beat to the next point of a grid on its own clock. The pacer takes the
//! beat as slightly late, so the worker keeps its phase.

use crate::time::MonoMs;

/// Time between two bundles, milliseconds. Chosen: it divides a second, and so every TTL, and holds a fifth of the cap.
const BUNDLE_MS: u64 = 200;

/// Shortest TTL whose beats are bundled, milliseconds. Chosen: 3,000 workers at the default cap.
const TTL_MIN_MS: u64 = 60_000;

/// Return the milliseconds until a beat should be sent whose slot is `slot_in_ms` after `now`: never before the slot, and never
/// after the TTL.
#[must_use]
pub fn bundled(now: MonoMs, slot_in_ms: u64, ttl_ms: u64) -> u64 {
    if ttl_ms < TTL_MIN_MS {
        return slot_in_ms;
    }
    let delay_ms = (BUNDLE_MS - now.plus(slot_in_ms).0 % BUNDLE_MS) % BUNDLE_MS;
    slot_in_ms + delay_ms.min(ttl_ms.saturating_sub(slot_in_ms))
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use super::super::Pacer;
    use super::*;
    use crate::ttl::AdaptiveTtlConfig;

    #[test]
    fn a_beat_waits_for_the_next_bundle_within_a_long_ttl() {
        for (now, slot_in_ms, ttl_ms, expected) in [
            (1_030, 5_000, 60_000, 5_170),
            (1_030, 5_170, 60_000, 5_170),
            (1_030, 59_990, 60_000, 60_000),
            (1_030, 5_000, 59_000, 5_000),
        ] {
            assert_eq!(bundled(MonoMs(now), slot_in_ms, ttl_ms), expected);
        }
    }

    #[test]
    fn a_fleet_at_the_cap_comes_in_bundles_and_stays_at_the_cap() {
        const WORKERS: u64 = 3_000;
        const TTL_MS: u64 = 60_000;
        const WAY_MS: u64 = 1;
        let mut pacer = Pacer::new(AdaptiveTtlConfig::default());
        let mut arrivals: BTreeSet<_> = (0..WORKERS).map(|worker| (7, worker, None)).collect();
        let mut beats = BTreeMap::<u64, u64>::new();
        while let Some((at, worker, previous)) = arrivals.pop_first() {
            if at >= 5 * TTL_MS {
                break;
            }
            let now = MonoMs(at);
            let slot = pacer.next_beat(now, previous, TTL_MS, WORKERS, previous.is_none());
            let wait_ms = bundled(now, slot.since(now), TTL_MS);
            assert!(wait_ms <= TTL_MS);
            arrivals.insert((at + wait_ms + WAY_MS, worker, Some(slot)));
            if at >= 2 * TTL_MS {
                *beats.entry(at).or_default() += 1;
            }
        }
        assert_eq!(beats.values().sum::<u64>(), 3 * WORKERS);
        assert!(beats.len() as u64 <= 3 * TTL_MS / BUNDLE_MS, "{} wake-ups", beats.len());
        for from in beats.keys() {
            let second: u64 = beats.range(from..&(from + 1_000)).map(|(_, count)| count).sum();
            assert!(second <= 50, "{second} beats in the second from {from}");
        }
    }
}
