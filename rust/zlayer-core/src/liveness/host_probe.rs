//! Decides when a worker's host is gone, from the time for which its TCP stack has been silent.
//!
//! The kernel sends a keepalive probe after [`keepalive_secs`] of silence, but it counts in whole
//! seconds, so it can probe only twice in three seconds. Here a missed response starts quick probes
//! instead, and the host is gone when all of them are missed too.

/// Target rate of keepalive probes per second for the whole fleet, until the interval reaches
/// [`KEEPALIVE_MAX_SECS`].
const PROBES_PER_SECOND: usize = 1_500;

/// Longest silence before a keepalive probe. With the quick probes, a host is given up within 10
/// s.
const KEEPALIVE_MAX_SECS: u64 = 7;

/// Time between quick probes, milliseconds.
pub const QUICK_PROBE_MS: u64 = 100;

/// Quick probes before a host is given up. They are counted, not timed, so that a pause of the
/// server is not mistaken for silence. TCP sends at least five packets in that time.
const QUICK_PROBES: u64 = 15;

/// Minimum number of silent hosts at which a silent majority suggests a fault in the server's own
/// network.
const MASS_SILENCE_HOSTS_MIN: usize = 4;

/// Seconds of silence after which the kernel probes a host, in a fleet of `nodes`.
pub fn keepalive_secs(nodes: usize) -> u64 {
    (nodes.div_ceil(PROBES_PER_SECOND) as u64).clamp(1, KEEPALIVE_MAX_SECS)
}

/// Whether so many of the `watched` hosts are `silent` that this server may be the one that is cut
/// off.
pub fn is_mass_silence(silent: usize, watched: usize) -> bool {
    silent >= MASS_SILENCE_HOSTS_MIN && 2 * silent > watched
}

/// The kernel's measurements of a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Heard {
    /// Time since the host last sent data or an acknowledgement, milliseconds.
    pub silent_ms: u64,
    /// Shortest round trip, milliseconds.
    pub round_trip_ms: u64,
}

/// What to do about a host.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum HostVerdict {
    /// The host responds. Check again after this many milliseconds.
    Answers(u64),
    /// Send a probe, and check again after [`QUICK_PROBE_MS`].
    Probe,
    /// The host is gone: close its connection.
    Gone,
}

/// The quick probes of one host.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct HostProbe {
    unanswered: u64,
}

impl HostProbe {
    /// Whether the host has missed a response.
    pub fn is_silent(self) -> bool {
        self.unanswered > 0
    }

    /// Decide what to do about a host that the kernel probes after `keepalive_secs`. The host is
    /// never declared gone before `patience_ms` of silence.
    pub fn check(&mut self, heard: Heard, keepalive_secs: u64, patience_ms: u64) -> HostVerdict {
        // A kernel timer may fire late by up to an eighth of its duration.
        let answer_due_ms = keepalive_secs * 1_125 + 2 * heard.round_trip_ms + 25;
        if heard.silent_ms < answer_due_ms {
            self.unanswered = 0;
            return HostVerdict::Answers(answer_due_ms - heard.silent_ms);
        }
        let probes = QUICK_PROBES + 4 * heard.round_trip_ms / QUICK_PROBE_MS;
        if self.unanswered >= probes && heard.silent_ms >= patience_ms {
            return HostVerdict::Gone;
        }
        self.unanswered += 1;
        HostVerdict::Probe
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Return the silence after which an unresponsive host is declared gone, if each check is one
    /// tick late.
    fn given_up_after(nodes: usize, round_trip_ms: u64, patience_ms: u64) -> u64 {
        let mut probe = HostProbe::default();
        let mut silent_ms = 0;
        loop {
            match probe.check(
                Heard { silent_ms, round_trip_ms },
                keepalive_secs(nodes),
                patience_ms,
            ) {
                HostVerdict::Answers(wait_ms) => silent_ms += wait_ms + QUICK_PROBE_MS,
                HostVerdict::Probe => silent_ms += QUICK_PROBE_MS,
                HostVerdict::Gone => return silent_ms,
            }
        }
    }

    #[test]
    fn a_dead_host_is_declared_gone_within_3_s_in_a_small_fleet_and_10_s_in_any() {
        for nodes in [0, 1, 1_007] {
            assert!((2_500..=3_000).contains(&given_up_after(nodes, 1, 0)), "{nodes}");
        }
        for nodes in [10_007, 1_000_000] {
            assert!((9_000..=10_000).contains(&given_up_after(nodes, 1, 0)), "{nodes}");
        }
    }

    #[test]
    fn a_distant_host_gets_time_for_its_round_trips() {
        assert_eq!(given_up_after(1, 600, 0), given_up_after(1, 0, 0) + 6 * 600);
    }

    #[test]
    fn a_pause_of_the_server_is_followed_by_probes_and_one_answer_ends_them() {
        let mut probe = HostProbe::default();
        for _ in 0..3 {
            for _ in 0..QUICK_PROBES {
                let heard = Heard { silent_ms: 60_000, round_trip_ms: 0 };
                assert_eq!(probe.check(heard, 1, 0), HostVerdict::Probe);
            }
            let heard = Heard { silent_ms: 50, round_trip_ms: 0 };
            assert_eq!(probe.check(heard, 1, 0), HostVerdict::Answers(1_100));
            assert!(!probe.is_silent());
        }
    }

    #[test]
    fn a_silent_majority_is_recognised_and_hosts_get_more_time() {
        assert!(is_mass_silence(4, 7));
        assert!(!is_mass_silence(4, 8));
        assert!(!is_mass_silence(3, 3));
        assert!((9_000..=9_100).contains(&given_up_after(7, 1, 9_000)));
    }
}
