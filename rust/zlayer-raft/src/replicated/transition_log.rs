//! Logs elections, membership changes and lost servers for operators: one line per change, and none
//! for a retry.

use std::collections::BTreeSet;
use std::time::Duration;

use openraft::{Instant, RaftMetrics, ServerState};

use crate::leadership::Leadership;
use crate::replicated::types::Types;

/// Silence after which a follower is logged as lost. It allows for several heartbeats and a busy disk.
const LOST_AFTER: Duration = Duration::from_secs(2);

/// The state of the elections and the followers that was logged last.
#[derive(Default)]
pub(crate) struct TransitionLog {
    leadership: Leadership,
    campaign: Option<u64>,
    /// The last term that this server has led in.
    won: Option<u64>,
    lost: BTreeSet<u64>,
    /// Voters and learners.
    members: Option<(BTreeSet<u64>, BTreeSet<u64>)>,
}

impl TransitionLog {
    /// Logs what has changed since the last call.
    pub(crate) fn log_changes(&mut self, metrics: &RaftMetrics<Types>, now: &Leadership) {
        self.log_campaign(metrics);
        self.log_leader(now);
        self.log_followers(metrics);
        self.log_members(metrics);
    }

    fn log_members(&mut self, metrics: &RaftMetrics<Types>) {
        let membership = metrics.membership_config.membership();
        let now: (BTreeSet<u64>, BTreeSet<u64>) =
            (membership.voter_ids().collect(), membership.non_write_voter_ids().collect());
        if self.members.as_ref() == Some(&now) {
            return;
        }
        // The membership at startup is not a change.
        if self.members.is_some() {
            tracing::info!(voters = ?now.0, learners = ?now.1, "the members have changed");
        }
        self.members = Some(now);
    }

    fn log_campaign(&mut self, metrics: &RaftMetrics<Types>) {
        let term = metrics.current_term;
        if metrics.state == ServerState::Candidate {
            if self.campaign != Some(term) {
                tracing::info!(term, "no heartbeat from a leader: this server is requesting votes");
                self.campaign = Some(term);
            }
        } else if metrics.state == ServerState::Leader {
            // Use openraft's state: the published leadership waits for a quorum's first response.
            self.campaign = None;
            if self.won.replace(term) != Some(term) {
                tracing::info!(term, "election won");
            }
        } else if let Some(asked) = self.campaign.take() {
            match metrics.current_leader {
                Some(leader) => {
                    tracing::info!(term, leader, "election lost: another server is the leader");
                }
                None => {
                    tracing::info!(
                        asked,
                        term,
                        "election ended without a majority for this server"
                    );
                }
            }
        }
    }

    fn log_leader(&mut self, now: &Leadership) {
        if self.leadership.leader != now.leader || self.leadership.own != now.own {
            match (now.leader, self.leadership.leader) {
                (Some(leader), _) if now.own.is_none() => {
                    tracing::info!(leader, term = now.term, "this server is following the leader");
                }
                (None, Some(before)) => {
                    tracing::warn!(before, term = now.term, "this server has no known leader");
                }
                _ => {}
            }
        }
        self.leadership = *now;
    }

    /// Logs the members that stop or resume responding. Only a leader knows this.
    fn log_followers(&mut self, metrics: &RaftMetrics<Types>) {
        let Some(heard) = &metrics.heartbeat else { return self.lost.clear() };
        self.lost.retain(|id| heard.contains_key(id));
        for (&id, acked) in heard.iter().filter(|(id, _)| **id != metrics.id) {
            // A server that never responded may not have started yet.
            let Some(acked) = acked else { continue };
            let silent = acked.elapsed();
            if silent > LOST_AFTER && self.lost.insert(id) {
                tracing::warn!(
                    server = id,
                    silent_ms = silent.as_millis() as u64,
                    "a server is not responding"
                );
            } else if silent <= LOST_AFTER && self.lost.remove(&id) {
                tracing::info!(server = id, "a server is responding again");
            }
        }
    }
}
