//! Tells the cluster when a daemon's event loop has stopped running. Heartbeats continue without
//! that loop, so the cluster would not notice otherwise.
//!
//! The watchdog starts when it is first fed. A program that embeds a worker never feeds it, and may
//! hold the GIL for any time.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::runtime::Handle;
use zlayer_core::events::incident::STALL_MS;
use zlayer_net::task::boxed;
use zlayer_wire::v1::ReplicaReport;

use super::control::Control;

/// Time between two checks, milliseconds.
const CHECK_MS: u64 = 1_000;

/// Number of consecutive checks without a feed after which the daemon counts as stalled. Checks are
/// counted instead of time, so that a pause of the whole process or machine counts as only one
/// missed check.
const CHECKS_MAX: u64 = STALL_MS / CHECK_MS;

/// Passes replica reports to the session, and repeats the last one with `daemon_silent` when the
/// event loop stalls.
pub(super) struct LoopWatchdog {
    control: Control,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    last_report: Option<ReplicaReport>,
    /// Checks since the last feeding; none before the first feeding.
    missed_checks: Option<u64>,
}

impl LoopWatchdog {
    pub(super) fn new(control: Control) -> Arc<Self> {
        Arc::new(Self { control, state: Mutex::default() })
    }

    /// Send a new report.
    pub(super) fn set_replicas(&self, report: ReplicaReport) {
        let mut state = self.lock();
        state.last_report = Some(report);
        self.send(&state);
    }

    /// Record that the event loop is running. The first call starts the checks, which last as long
    /// as `runtime`.
    pub(super) fn feed(self: &Arc<Self>, runtime: &Handle) {
        let mut state = self.lock();
        match state.missed_checks.replace(0) {
            None => drop(runtime.spawn(boxed(Arc::clone(self).watch()))),
            Some(CHECKS_MAX..) => self.send(&state),
            Some(_) => {}
        }
    }

    async fn watch(self: Arc<Self>) {
        loop {
            tokio::time::sleep(Duration::from_millis(CHECK_MS)).await;
            let mut state = self.lock();
            state.missed_checks = state.missed_checks.map(|missed| missed + 1);
            if state.missed_checks == Some(CHECKS_MAX) {
                tracing::warn!(secs = STALL_MS / 1_000, "the event loop of this daemon is stalled");
                self.send(&state);
            }
        }
    }

    fn send(&self, state: &State) {
        if let Some(report) = state.last_report.clone() {
            let daemon_silent = state.missed_checks >= Some(CHECKS_MAX);
            self.control.set_replicas(ReplicaReport { daemon_silent, ..report });
        }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;
    use tokio::time::{advance, sleep};

    use super::*;

    /// Return a watchdog whose first report has been sent.
    fn reporting() -> Arc<LoopWatchdog> {
        let watchdog = LoopWatchdog::new(Control::default());
        watchdog.set_replicas(ReplicaReport { revision: 7, ..ReplicaReport::default() });
        assert_eq!(sent(&watchdog), Some((7, false)));
        watchdog
    }

    /// Return the revision and `daemon_silent` of the report that waits for the session.
    fn sent(watchdog: &LoopWatchdog) -> Option<(u64, bool)> {
        let report = watchdog.control.next().now_or_never()?.replicas?;
        Some((report.revision, report.daemon_silent))
    }

    #[tokio::test(start_paused = true)]
    async fn a_loop_that_stops_for_30_seconds_is_reported_until_it_runs_again() {
        let watchdog = reporting();
        for _ in 0..3 {
            watchdog.feed(&Handle::current());
            sleep(Duration::from_millis(28_100)).await;
            assert_eq!(sent(&watchdog), None);
        }
        sleep(Duration::from_secs(3)).await;
        assert_eq!(sent(&watchdog), Some((7, true)));
        watchdog.feed(&Handle::current());
        assert_eq!(sent(&watchdog), Some((7, false)));
    }

    #[tokio::test(start_paused = true)]
    async fn a_program_that_never_feeds_the_watchdog_is_never_stalled() {
        let watchdog = reporting();
        sleep(Duration::from_secs(600)).await;
        assert_eq!(sent(&watchdog), None);
    }

    #[tokio::test(start_paused = true)]
    async fn a_pause_of_the_whole_process_is_no_stall() {
        let watchdog = reporting();
        watchdog.feed(&Handle::current());
        sleep(Duration::from_secs(2)).await;
        advance(Duration::from_secs(600)).await;
        sleep(Duration::from_secs(2)).await;
        assert_eq!(sent(&watchdog), None);
    }
}
