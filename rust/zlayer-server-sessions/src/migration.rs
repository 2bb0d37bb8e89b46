//! Hides the leader until the log has been migrated to a feature level that servers run.
//!
//! Leases, the scheduler and forwarded requests all wait for a leader. So none of them sees a state
//! of an earlier level.

use std::sync::Arc;

use tokio::sync::{SetOnce, watch};
use zlayer_raft::{ControlLog, Leadership};

/// Whether the log has been migrated, and the leadership that follows from that.
pub struct Migration {
    log: Arc<dyn ControlLog>,
    done: SetOnce<()>,
    /// The leadership for those who subscribed before the migration was done.
    delayed: watch::Sender<Leadership>,
}

impl Migration {
    pub(crate) fn new(log: Arc<dyn ControlLog>, is_done: bool) -> Self {
        let done = SetOnce::new_with(is_done.then_some(()));
        Self { log, done, delayed: watch::Sender::default() }
    }

    /// Whether this server may serve.
    pub fn is_done(&self) -> bool {
        self.done.initialized()
    }

    /// Let this server serve.
    pub fn finish(&self) {
        // Fails only if the migration was already done.
        let _ = self.done.set(());
    }

    /// Wait until this server may serve.
    pub async fn wait(&self) {
        self.done.wait().await;
    }

    pub(crate) fn leadership(&self) -> watch::Receiver<Leadership> {
        if self.is_done() { self.log.leadership() } else { self.delayed.subscribe() }
    }

    /// From the end of the migration on, pass the log's leadership to the earlier subscribers.
    pub async fn publish_leadership(&self) {
        self.wait().await;
        let mut leadership = self.log.leadership();
        leadership.mark_changed();
        while leadership.changed().await.is_ok() {
            self.delayed.send_replace(*leadership.borrow_and_update());
        }
    }
}
