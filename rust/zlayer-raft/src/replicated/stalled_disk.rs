//! Transfers the leadership when the leader's disk stalls and the other servers' disks do not.
//!
//! Another server's disk is judged by the entries it acknowledges, which are synced. If no server has acknowledged the
//! newest entries, all disks are slow, and another leader would be no faster.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use openraft::async_runtime::WatchReceiver;

use crate::leadership::LeaderId;
use crate::replicated::engine::Engine;

/// Duration of one log write after which the leader hands over: ten times the 99th percentile of syncs on a busy
/// machine.
const STALL: Duration = Duration::from_secs(2);

/// Minimum time that a server leads before it hands over, so that disks that stall now and then don't rotate the
/// leadership endlessly.
const LEADING_MIN: Duration = Duration::from_secs(5);

/// A log write that is taking too long.
#[derive(Debug, Clone, Copy)]
struct Stall {
    noticed: Instant,
    /// Index of the newest entry when the stall was noticed.
    log_end: u64,
}

/// Watches the disk of the leader.
#[derive(Debug, Default)]
pub(crate) struct DiskWatch {
    /// This server's leadership, and the time at which it started.
    leads: Option<(LeaderId, Instant)>,
    stall: Option<Stall>,
}

impl DiskWatch {
    /// Check the write in progress, and hand over if it takes too long.
    pub(crate) fn check(&mut self, engine: &Engine) {
        let own_leadership = engine.leadership.borrow().own;
        if own_leadership != self.leads.map(|(id, _)| id) {
            self.leads = own_leadership.map(|id| (id, Instant::now()));
        }
        let writing_for = engine.wal.current_write_duration();
        let Some((id, since)) = self.leads.filter(|_| writing_for >= STALL / 2) else {
            self.stall = None;
            return;
        };
        let successor = {
            let metrics = engine.raft.metrics();
            let metrics = metrics.borrow_watched();
            let log_end = metrics.last_log_index.unwrap_or(0);
            // Measure from when the stall was first noticed: after a pause of the process, every write looks old.
            let stall = *self.stall.get_or_insert(Stall { noticed: Instant::now(), log_end });
            if stall.noticed.elapsed() < STALL / 2 || since.elapsed() < LEADING_MIN {
                return;
            }
            let membership = engine.peer_client.membership.read();
            let matched = metrics.replication.iter().flatten();
            let matched = matched.filter(|(id, _)| membership.members.voters.contains(id));
            let matched = matched
                .map(|(id, log_id)| (*id, log_id.map_or(0, |log_id| log_id.index)))
                .collect();
            successor(id.node, stall.log_end, &matched)
        };
        let Some(successor) = successor else { return };
        tracing::warn!(
            successor,
            stalled_ms = writing_for.as_millis() as u64,
            "this server's disk is stalled: handing leadership to another server"
        );
        // Restart the minimum leading time, in case the successor is not elected.
        self.leads = Some((id, Instant::now()));
        let raft = engine.raft.clone();
        engine.handle.spawn(async move {
            // Fails only if the engine has ended.
            let _ = raft.trigger().transfer_leader(successor).await;
        });
    }
}

/// Return the voter with the newest log among the others that have all entries up to `log_end`.
fn successor(own_id: u64, log_end: u64, matched: &BTreeMap<u64, u64>) -> Option<u64> {
    let current = matched.iter().filter(|(id, index)| **id != own_id && **index >= log_end);
    current.max_by_key(|(_, index)| **index).map(|(id, _)| *id)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_successor_must_have_persisted_the_newest_entries() {
        let matched = BTreeMap::from([(1, 90), (2, 8), (3, 9), (4, 12)]);
        assert_eq!(successor(1, 9, &matched), Some(4));
        assert_eq!(successor(4, 9, &BTreeMap::from([(2, 8), (3, 9)])), Some(3));
        assert_eq!(successor(1, 13, &matched), None);
        assert_eq!(successor(1, 0, &BTreeMap::new()), None);
    }
}
