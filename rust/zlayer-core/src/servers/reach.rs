//! Tracks which servers can reach each other. Each server calls all the others, and responds with
//! the results of its own calls.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::record::NodeId;
use crate::time::MonoMs;

/// Time after which calls count as failing, or as working again, milliseconds. This is longer than
/// a call and the pause after it.
const STEADY_MS: u64 = 3_000;

/// Number of consecutive calls that must fail. A pause of the caller can fail a single call.
const FAILURES_MIN: u32 = 3;

/// Number of times that a peer must report another process under this server's id before that
/// process counts as real. The first report may be about this server's previous process, and the
/// second may have been in flight when that process ended.
const SIGHTINGS_MIN: u32 = 3;

/// An observation of a server's process, from its response to a call.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sighting {
    /// Random number of the process.
    pub incarnation: u64,
    /// The process's uptime, milliseconds.
    pub uptime_ms: u64,
}

/// A server's answer to a call.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReachReport {
    /// The process that answers.
    pub own: Sighting,
    /// The processes that answered the server's latest calls.
    pub reached: Vec<(NodeId, Sighting)>,
    /// The servers that this server can't reach.
    pub unreached: Vec<NodeId>,
}

/// The current streak of successful or failed calls to one server.
#[derive(Debug, Default)]
struct Calls {
    first: MonoMs,
    last: MonoMs,
    /// Number of these calls if they failed, and otherwise 0.
    failures: u32,
    /// The latest answer; none from a release before 0.4.0.
    report: Option<ReachReport>,
    /// Another process that the peer reaches under this server's id, and the number of sightings.
    twin: Option<(Sighting, u32)>,
}

impl Calls {
    fn is_failing(&self) -> bool {
        self.failures >= FAILURES_MIN && self.last.since(self.first) >= STEADY_MS
    }

    /// Whether the calls had been succeeding for a while at that time.
    fn was_succeeding_at(&self, at: MonoMs) -> bool {
        self.failures == 0 && at.since(self.first) >= STEADY_MS
    }

    fn unreached(&self) -> &[NodeId] {
        self.report.as_ref().map_or_default(|report| report.unreached.as_slice())
    }
}

/// One server's knowledge of which servers reach each other.
#[derive(Debug)]
pub struct ServerReach {
    own: NodeId,
    incarnation: u64,
    started: MonoMs,
    calls: BTreeMap<NodeId, Calls>,
}

impl ServerReach {
    /// Create the state for the process `incarnation` of the server `own`.
    pub fn new(own: NodeId, incarnation: u64, started: MonoMs) -> Self {
        Self { own, incarnation, started, calls: BTreeMap::new() }
    }

    /// Forget the servers that are not among `others`. Returns whether all calls have been working
    /// for a while, so that they can be less frequent.
    pub fn settle(&mut self, others: &[NodeId]) -> bool {
        self.calls.retain(|id, _| others.contains(id));
        // Allow extra time, because the peer needs as long again to detect that its own calls fail.
        let is_healthy = |calls: &Calls| {
            let is_steady = calls.last.since(calls.first) >= 3 * STEADY_MS;
            is_steady && calls.failures == 0 && calls.unreached().is_empty()
        };
        self.calls.len() == others.len() && self.calls.values().all(is_healthy)
    }

    /// Record a failed call. Returns whether this failure makes the server count as unreachable.
    pub fn record_failure(&mut self, id: NodeId, sent: MonoMs, now: MonoMs) -> bool {
        let calls = self.calls.entry(id).or_default();
        if calls.failures == 0 {
            *calls = Calls { first: sent, ..Calls::default() };
        }
        let was_failing = calls.is_failing();
        calls.last = now;
        calls.failures = calls.failures.saturating_add(1);
        calls.is_failing() && !was_failing
    }

    /// Record a response. Returns whether the server counted as unreachable until now.
    pub fn record_answer(&mut self, id: NodeId, now: MonoMs, report: Option<ReachReport>) -> bool {
        let before = self.calls.remove(&id);
        let was_failing = before.as_ref().is_some_and(Calls::is_failing);
        let process = |report: Option<&ReachReport>| report.map(|report| report.own.incarnation);
        let (first, known_twin) = before
            .filter(|calls| calls.failures == 0)
            .filter(|calls| process(calls.report.as_ref()) == process(report.as_ref()))
            .map_or((now, None), |calls| (calls.first, calls.twin));
        let twin = (report.iter().flat_map(|report| &report.reached))
            .find(|(server, seen)| *server == self.own && seen.incarnation != self.incarnation)
            .map(|&(_, seen)| match known_twin {
                Some((known, count)) if known.incarnation == seen.incarnation => {
                    (seen, count + u32::from(seen != known))
                }
                _ => (seen, 1),
            });
        self.calls.insert(id, Calls { first, last: now, failures: 0, report, twin });
        was_failing
    }

    /// Return this server's answer to a call.
    pub fn report(&self, now: MonoMs) -> ReachReport {
        let all = || self.calls.iter();
        ReachReport {
            own: Sighting { incarnation: self.incarnation, uptime_ms: now.since(self.started) },
            reached: all()
                .filter_map(|(id, calls)| Some((*id, calls.report.as_ref()?.own)))
                .collect(),
            unreached: all().filter(|(_, calls)| calls.is_failing()).map(|(id, _)| *id).collect(),
        }
    }

    /// Return the other servers that can't reach `id`, although it is running. Reports from while
    /// it was down are ignored.
    pub fn unreached_by(&self, id: NodeId) -> Vec<NodeId> {
        let ran_at =
            |at| id == self.own || self.calls.get(&id).is_some_and(|to| to.was_succeeding_at(at));
        let misses = |calls: &Calls| {
            calls.unreached().contains(&id)
                && calls.was_succeeding_at(calls.last)
                && ran_at(calls.last)
        };
        self.calls.iter().filter(|(_, calls)| misses(calls)).map(|(caller, _)| *caller).collect()
    }

    /// Whether a peer reaches an older process under this server's id. Only the younger of two such
    /// processes gets true.
    pub fn is_copy(&self, now: MonoMs) -> bool {
        let mut twins = self.calls.values().filter_map(|calls| calls.twin);
        twins
            .any(|(twin, count)| count >= SIGHTINGS_MIN && twin.uptime_ms > now.since(self.started))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Servers 1 to 3, optionally further processes that get no calls, and the current time.
    struct Servers(Vec<ServerReach>, MonoMs);

    impl Servers {
        fn new() -> Self {
            Self((1..=3).map(|id| ServerReach::new(id, id, MonoMs(0))).collect(), MonoMs(0))
        }

        /// Let all servers call each other once a second. Calls along the `cut` paths fail.
        fn run(&mut self, seconds: u64, cut: &[(NodeId, NodeId)]) {
            for _ in 0..seconds {
                self.1 = self.1.plus(1_000);
                let reports = [0, 1, 2].map(|index| self.0[index].report(self.1));
                for caller in &mut self.0 {
                    for (id, report) in (1..).zip(&reports) {
                        if cut.contains(&(caller.own, id)) {
                            caller.record_failure(id, self.1, self.1);
                        } else if id != caller.own {
                            caller.record_answer(id, self.1, Some(report.clone()));
                        }
                    }
                }
            }
        }
    }

    #[test]
    fn a_one_way_partition_is_reported_while_it_lasts() {
        for (from, to) in [(2, 1), (2, 3)] {
            let mut servers = Servers::new();
            servers.run(2, &[(from, to)]);
            assert!(servers.0[0].unreached_by(to).is_empty());
            servers.run(10, &[(from, to)]);
            assert_eq!(servers.0[0].unreached_by(to), [from]);
            assert!(!servers.0[0].settle(&[2, 3]));
            servers.run(2, &[]);
            assert!(servers.0[0].unreached_by(to).is_empty() && servers.0[0].settle(&[2, 3]));
        }
    }

    #[test]
    fn a_server_that_has_restarted_is_neither_unreached_nor_a_copy() {
        for down_secs in [0, 10] {
            let mut servers = Servers::new();
            servers.run(60, &[]);
            servers.run(down_secs, &[(1, 3), (2, 3)]);
            servers.0[2] = ServerReach::new(3, 33, servers.1);
            for _ in 0..10 {
                servers.run(1, &[]);
                assert!(servers.0.iter().all(|server| server.unreached_by(3).is_empty()));
                assert!(!servers.0[2].is_copy(servers.1));
            }
        }
    }

    #[test]
    fn only_the_younger_of_two_processes_with_one_id_is_a_copy() {
        let mut servers = Servers::new();
        servers.run(60, &[]);
        servers.0.push(ServerReach::new(3, 33, servers.1));
        servers.run(3, &[]);
        assert!(servers.0[3].is_copy(servers.1) && !servers.0[2].is_copy(servers.1));
        servers.0.swap(2, 3);
        servers.run(10, &[]);
        assert!(!servers.0[3].is_copy(servers.1), "the older one stays, whomever the others reach");
    }
}
