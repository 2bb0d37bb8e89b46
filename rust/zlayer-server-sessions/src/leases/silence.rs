//! Detects that another server has stopped responding, for servers that are also nodes.
//!
//! Silence is counted in checks, not in time, so that a pause of this process makes no other server
//! look silent.

use std::collections::BTreeMap;
use std::time::Duration;

use zlayer_core::liveness::Event;
use zlayer_core::record::NodeId;
use zlayer_raft::PeerHealth;

/// Interval between two checks: the same as between two heartbeats.
pub const CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// Consecutive missed checks after which a connected server counts as gone. It is then Suspect
/// within a second.
const MISSED_CHECKS_MAX: u32 = 6;

/// The limit for a server that has no session yet, right after an election. Including the election,
/// its death is noticed within a second.
const AWAITED_MISSED_CHECKS_MAX: u32 = 3;

/// A check is missed if the last response is at least this many milliseconds old. This tolerates
/// one lost heartbeat.
const FRESH_MS: u64 = 250;

/// The number of consecutive checks in which one server had no fresh response.
#[derive(Debug, Default)]
pub struct Silence(u32);

impl Silence {
    /// Check a server's health; return whether it has missed too many checks.
    pub fn check_silent(&mut self, peers: &[PeerHealth], id: NodeId) -> bool {
        self.count_missed(peers, id) >= MISSED_CHECKS_MAX
    }

    fn count_missed(&mut self, peers: &[PeerHealth], id: NodeId) -> u32 {
        let is_heard = |peer: &PeerHealth| peer.silent_ms.is_some_and(|silent| silent < FRESH_MS);
        let heard = peers.iter().find(|peer| peer.id == id).is_some_and(is_heard);
        self.0 = if heard { 0 } else { self.0.saturating_add(1) };
        self.0
    }
}

/// Servers that are nodes themselves and have no session yet in this leadership.
#[derive(Debug, Default)]
pub struct AwaitedServers(BTreeMap<NodeId, Silence>);

impl AwaitedServers {
    /// Replace the set of awaited servers.
    pub fn begin(&mut self, ids: impl IntoIterator<Item = NodeId>) {
        self.0 = ids.into_iter().map(|id| (id, Silence::default())).collect();
    }

    /// Whether no server is awaited.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Check all awaited servers; to be called every [`CHECK_INTERVAL`]. Returns an event for each
    /// server that does not respond. Those servers, and the servers that have a session by now, are
    /// no longer awaited.
    pub fn check(
        &mut self,
        peers: &[PeerHealth],
        has_session: impl Fn(NodeId) -> bool,
    ) -> Vec<Event> {
        let mut unheard = Vec::new();
        self.0.retain(|&node, silence| {
            if has_session(node) {
                return false;
            }
            let is_gone = silence.count_missed(peers, node) >= AWAITED_MISSED_CHECKS_MAX;
            if is_gone {
                unheard.push(Event::Unheard { node });
            }
            !is_gone
        });
        unheard
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use zlayer_raft::Peer;

    fn peer(id: u64, silent_ms: Option<u64>) -> PeerHealth {
        let peer = Peer { raft_addr: String::new(), api_addr: String::new(), store: 1 };
        PeerHealth { id, peer, is_voter: true, matched: 9, lag: 0, silent_ms, refused: None }
    }

    #[test]
    fn a_server_is_silent_after_consecutive_missed_checks() {
        let (fresh, old) = ([peer(2, Some(20))], [peer(2, Some(60_000))]);
        let mut silence = Silence::default();
        for _ in 0..3 {
            for _ in 1..MISSED_CHECKS_MAX {
                assert!(!silence.check_silent(&old, 2));
            }
            assert!(!silence.check_silent(&fresh, 2));
        }
        for _ in 1..MISSED_CHECKS_MAX {
            assert!(!silence.check_silent(&old, 2));
        }
        assert!(silence.check_silent(&old, 2));
    }

    #[test]
    fn a_silent_awaited_server_is_reported_once() {
        let peers = [peer(1, None), peer(2, Some(20)), peer(3, None), peer(4, None)];
        let mut awaited = AwaitedServers::default();
        awaited.begin([1, 2, 3]);
        let mut events = Vec::new();
        for round in 0..20 {
            // The third one gets its session in time.
            events.extend(awaited.check(&peers, |node| node == 3 && round == 1));
        }
        assert_eq!(events, [Event::Unheard { node: 1 }]);
        assert!(!awaited.is_empty(), "the second one answers, and has no session yet");
    }
}
