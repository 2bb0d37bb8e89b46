//! What a server keeps in memory about services.

use std::sync::Arc;

use tokio::sync::{Notify, watch};
use zlayer_raft::Leadership;

use super::change_queue::{ChangeQueue, ForwardedChanges};
use super::feed::ServiceFeed;
use super::planner::SharedPlanner;
use crate::server::common::Common;
use crate::server::session::state::Sessions;

/// The planner of services, the changes that wait for it, and the feed of its results.
pub(crate) struct Services {
    pub(crate) common: Common,
    pub(crate) sessions: Arc<Sessions>,
    /// Who decides what runs where: the leader of the log, or that of a cluster without a vote.
    pub(crate) leadership: watch::Receiver<Leadership>,
    /// Decides what services run where, on the leader.
    pub(crate) planner: SharedPlanner,
    /// Wakes the task that asks the planner.
    pub(crate) planner_wake: Notify,
    /// Changes of services that people ask for, on the leader.
    pub(crate) changes: ChangeQueue,
    /// Those that are under way to the leader, on any other server.
    pub(crate) forwarded: ForwardedChanges,
    /// Number of decisions about services that were committed or given up.
    pub(crate) decisions: watch::Sender<u64>,
    /// The services as they are, for those who watch them here.
    pub(crate) feed: ServiceFeed,
}

impl Services {
    pub(crate) fn new(sessions: &Arc<Sessions>) -> Self {
        let common = sessions.common.clone();
        let leadership = sessions.mode.leadership(&common);
        Self {
            planner: SharedPlanner::new(Arc::clone(&common.cluster_clock)),
            common,
            sessions: Arc::clone(sessions),
            leadership,
            planner_wake: Notify::new(),
            changes: ChangeQueue::default(),
            forwarded: ForwardedChanges::default(),
            decisions: watch::channel(0).0,
            feed: ServiceFeed::default(),
        }
    }
}
