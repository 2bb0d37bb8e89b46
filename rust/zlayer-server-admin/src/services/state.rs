//! A server's in-memory state for services.

use std::sync::Arc;

use tokio::sync::{Notify, Semaphore, watch};
use zlayer_raft::Leadership;

use super::change_queue::{ChangeQueue, ForwardedChanges};
use super::feed::ServiceFeed;
use super::planner::SharedPlanner;
use crate::server::common::Common;
use crate::server::session::state::Sessions;

/// Maximum number of this server's waits for jobs that are open at the leader: a quarter of a
/// connection's streams.
const JOB_WAITS_MAX: usize = 256;

/// The planner, the queue of changes that wait for it, and the feed of its results.
pub(crate) struct Services {
    pub(crate) common: Common,
    pub(crate) sessions: Arc<Sessions>,
    /// The leader that decides what runs where: the Raft leader, or the leader in mode `static`.
    pub(crate) leadership: watch::Receiver<Leadership>,
    /// Decides what services run where, on the leader.
    pub(crate) planner: SharedPlanner,
    /// Wakes the task that runs the planner.
    pub(crate) planner_wake: Notify,
    /// The requested changes of services, on the leader.
    pub(crate) changes: ChangeQueue,
    /// The changes in flight to the leader, on any other server.
    pub(crate) forwarded: ForwardedChanges,
    /// Permits to wait for a job at the leader.
    pub(crate) job_waits: Semaphore,
    /// Counts the decisions that were committed or abandoned, to wake the tasks that wait for a
    /// decision.
    pub(crate) decisions: watch::Sender<u64>,
    /// The current state of the services that are watched.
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
            job_waits: Semaphore::new(JOB_WAITS_MAX),
            decisions: watch::channel(0).0,
            feed: ServiceFeed::default(),
        }
    }
}
