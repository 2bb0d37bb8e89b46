//! Rebalancing of sessions, so that all servers have about the same number.
//!
//! The workers of a lost server move to the other servers, and would stay there after it returns.
//! So a few are moved at a time. Each opens a session at its new server before it closes the old
//! session, so leases and liveness are unaffected.

use std::collections::BTreeMap;

use crate::record::NodeId;

/// Difference in session counts that is always tolerated, because it is too small to matter.
const SLACK_MIN: u64 = 10;

/// The average number of sessions per server, divided by this, is the tolerated difference between
/// servers. A tenth exceeds the imbalance from workers choosing servers at random.
const SLACK_DIVISOR: u64 = 10;

/// The total number of sessions, divided by this, is the number moved per second (at least one). At
/// that rate a returning server gets its even share of the sessions within a minute.
const MOVED_DIVISOR: u64 = 100;

/// Maximum number of sessions moved per second, a fifth of the handshake rate after a failover.
const MOVED_MAX: u64 = 100;

/// Sessions that should move within the next second.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SessionMoves {
    /// Servers that have too many sessions. All of them give some up, because a worker can be asked
    /// to move only at its heartbeat, and in a large fleet one server alone sees too few
    /// heartbeats.
    pub from: Vec<NodeId>,
    /// The server that has the fewest sessions.
    pub to: NodeId,
    /// Number of sessions, at least 1.
    pub count: u64,
}

/// Return the moves for the next second, given the session count of each server that accepts
/// sessions; `None` if the counts are even enough.
#[must_use]
pub fn session_moves(sessions: &BTreeMap<NodeId, u64>) -> Option<SessionMoves> {
    let (&to, &fewest) = sessions.iter().min_by_key(|(_, count)| **count)?;
    let total: u64 = sessions.values().sum();
    let share = total / sessions.len() as u64;
    let slack = (share / SLACK_DIVISOR).max(SLACK_MIN);
    let too_full = sessions.iter().filter(|(_, count)| **count > share.max(fewest + slack));
    let from: Vec<_> = too_full.map(|(server, _)| *server).collect();
    let count = (total / MOVED_DIVISOR).clamp(1, MOVED_MAX);
    (!from.is_empty()).then_some(SessionMoves { from, to, count })
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)] // A failed unwrap is a failed test.

    use proptest::prelude::*;

    use super::*;

    fn servers(counts: &[u64]) -> BTreeMap<NodeId, u64> {
        (1..).zip(counts.iter().copied()).collect()
    }

    #[test]
    fn overloaded_servers_move_one_percent_of_all_sessions_per_second() {
        let moves = session_moves(&servers(&[900, 1_100, 0]));
        assert_eq!(moves, Some(SessionMoves { from: vec![1, 2], to: 3, count: 20 }));
        let from = session_moves(&servers(&[600, 1_400, 0])).map(|moves| moves.from);
        assert_eq!(from, Some(vec![2]));
        let many = session_moves(&servers(&[50_000, 50_000, 0])).map(|moves| moves.count);
        assert_eq!(many, Some(MOVED_MAX));
    }

    #[test]
    fn small_imbalances_and_single_servers_cause_no_moves() {
        for even in [&[][..], &[500], &[0, 0, 0], &[10, 0, 5], &[1_000, 1_050, 960]] {
            assert_eq!(session_moves(&servers(even)), None, "{even:?}");
        }
    }

    proptest! {
        #[test]
        fn rebalancing_terminates_without_overshooting(counts in proptest::collection::vec(0..20_000_u64, 1..8)) {
            let mut sessions = servers(&counts);
            let total: u64 = counts.iter().sum();
            let mut seconds = 0;
            while let Some(SessionMoves { from, to, count }) = session_moves(&sessions) {
                prop_assert!((1..=(total / 100).max(1)).contains(&count));
                // The worst case: all moved sessions come from one server.
                let from = *from.iter().min_by_key(|server| sessions[server]).unwrap();
                let before = (sessions[&from], sessions[&to]);
                *sessions.get_mut(&from).unwrap() -= count;
                *sessions.get_mut(&to).unwrap() += count;
                prop_assert!(sessions[&from] + count > sessions[&to], "they changed places: {before:?}");
                seconds += 1;
                prop_assert!(seconds < 2_000, "it does not end: {sessions:?}");
            }
        }
    }
}
