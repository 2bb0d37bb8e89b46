//! Confirms that this server has applied everything that the cluster has acknowledged. Concurrent
//! callers share one read barrier.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio::sync::{Notify, watch};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;
use zlayer_raft::ControlLog;

/// Retry interval while there is no leader. An election takes longer than this.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// Counts the requested confirmations, and publishes the newest that was completed.
#[derive(Debug)]
pub struct Freshness {
    requested: AtomicU64,
    wake: Notify,
    confirmed: watch::Sender<u64>,
}

impl Default for Freshness {
    fn default() -> Self {
        Self { requested: AtomicU64::new(0), wake: Notify::new(), confirmed: watch::channel(0).0 }
    }
}

impl Freshness {
    /// Wait until the control state includes every write that was acknowledged before the call.
    pub fn confirm(&self) -> impl Future<Output = ()> + Send + use<> {
        let ticket = self.requested.fetch_add(1, Ordering::AcqRel) + 1;
        let mut confirmed = self.confirmed.subscribe();
        self.wake.notify_one();
        async move {
            // An error means that the server has stopped, which ends the connection too.
            let _ = confirmed.wait_for(|newest| *newest >= ticket).await;
        }
    }

    /// Serve the requested confirmations until the server stops.
    pub async fn run(&self, log: &dyn ControlLog, stopping: &CancellationToken) {
        loop {
            // Requests that arrive after this load are served by the next round.
            let newest = self.requested.load(Ordering::Acquire);
            let is_requested = newest > *self.confirmed.borrow();
            tokio::select! {
                () = stopping.cancelled() => return,
                () = self.wake.notified(), if !is_requested => {}
                result = log.read_barrier(), if is_requested => match result {
                    Ok(()) => drop(self.confirmed.send_replace(newest)),
                    Err(_) => sleep(RETRY_INTERVAL).await,
                },
            }
        }
    }
}
