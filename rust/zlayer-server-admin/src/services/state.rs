//! A server's in-memory state for services.

use std::sync::Arc;

use tokio::sync::{Notify, Semaphore, watch};
use zlayer_raft::Leadership;
use zlayer_server_sessions::common::Common;
use zlayer_server_sessions::session::state::Sessions;

use super::change_queue::{ChangeQueue, ForwardedChanges};
use super::feed::ServiceFeed;
use super::planner::SharedPlanner;

/// Maximum number of this server's waits for jobs that are open at the leader: a quarter of a
/// connection's streams.
const JOB_WAITS_MAX: usize = 256;

/// The planner, the queue of changes that wait for it, and the feed of its results.
pub struct Services {
    /// The state that all parts of a server share.
    pub common: Common,
    /// The workers' sessions.
    pub sessions: Arc<Sessions>,
    /// The leader that decides what runs where: the Raft leader, or the leader in mode `static`.
    pub leadership: watch::Receiver<Leadership>,
    /// Decides what services run where, on the leader.
    pub planner: SharedPlanner,
    /// Wakes the task that runs the planner.
    pub(crate) planner_wake: Notify,
    /// The requested changes of services, on the leader.
    pub(crate) changes: ChangeQueue,
    /// The changes in flight to the leader, on any other server.
    pub forwarded: ForwardedChanges,
    /// Permits to wait for a job at the leader.
    pub job_waits: Semaphore,
    /// Counts the decisions that were committed or abandoned, to wake the tasks that wait for a
    /// decision.
    pub decisions: watch::Sender<u64>,
    /// The current state of the services that are watched.
    pub feed: ServiceFeed,
}

impl Services {
    /// Create an empty planner and feed.
    pub fn new(sessions: &Arc<Sessions>) -> Self {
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
