//! Keeps the folder of artifacts in sync with the control state: fetches missing artifacts, and
//! deletes unreferenced ones.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::sync::atomic::Ordering;
use std::sync::{Arc, PoisonError};
use std::time::Duration;

use futures_util::future::BoxFuture;
use tokio::time::{Instant, timeout_at};
use zlayer_core::service::is_sha256;
use zlayer_core::state::State;

use super::outputs::OpenLanes;
use super::state::{Artifacts, InUse, in_use};

/// Interval between checks of the control state. A check is cheap, and a new server gets its copies
/// soon.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The checks use at most `1 / SCAN_SHARE` of a core, since each scans all services and jobs.
const SCAN_SHARE: u32 = 500;

/// Maximum interval between rounds. Garbage collection is not urgent.
const ROUND_INTERVAL: Duration = Duration::from_secs(60);

/// Interval between rounds while an artifact is missing. A server that has it may be back by then.
const RETRY_INTERVAL: Duration = Duration::from_secs(3);

/// Time for which outputs outlive their run, so that a download that was just requested can begin.
const OUTPUTS_GRACE: Duration = Duration::from_secs(5);

/// The state that is carried from one round to the next.
#[derive(Default)]
struct RoundState {
    /// Since when each file has been unused. A restart resets these times, since the state may lag
    /// then.
    unused: BTreeMap<String, Instant>,
    /// Artifacts that could not be fetched, and have been logged.
    missing: BTreeSet<String>,
    /// Some outputs are unreferenced, and may be deleted soon.
    is_deleting: bool,
}

impl Artifacts {
    /// Run until the server stops. The future is boxed, so that its code is compiled in this crate.
    pub fn run_upkeep(self: Arc<Self>) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            self.common.stopping.run_until_cancelled(self.run_rounds()).await;
        })
    }

    async fn run_rounds(self: &Arc<Self>) {
        let keep_unused = Duration::from_millis(self.options.keep_unused_ms);
        let mut round_state = RoundState::default();
        let mut used = Arc::new(InUse::new());
        let mut index = 0;
        let mut due = Instant::now() + ROUND_INTERVAL.min(keep_unused);
        let mut next_scan = Instant::now();
        let mut lanes = Arc::new(OpenLanes::default());
        loop {
            let next_check = self.common.checks.next(CHECK_INTERVAL);
            let mut is_due = timeout_at(next_check, self.missed.notified()).await.is_ok();
            let applied = self.common.state.with_state(State::applied_index);
            let start = Instant::now();
            // The outputs of a short job can come and go between two scans of the state.
            if self.has_new.swap(false, Ordering::Relaxed) {
                due = due.min(start + RETRY_INTERVAL);
            }
            is_due |= start >= due;
            if (is_due || start >= next_scan) && std::mem::replace(&mut index, applied) != applied {
                let (newest, open) = self
                    .common
                    .state
                    .with_state(|state| (in_use(state), OpenLanes::from_state(state)));
                next_scan = start + start.elapsed() * SCAN_SHARE;
                is_due |= newest != *used;
                used = Arc::new(newest);
                lanes = Arc::new(open);
            }
            if !is_due {
                continue;
            }
            let used = Arc::clone(&used);
            let lanes = Arc::clone(&lanes);
            let round = self.on_thread(move |this| {
                this.collect(&used, &lanes, &mut round_state, keep_unused);
                this.fetch_missing(&used, &mut round_state);
                Ok(round_state)
            });
            round_state = round.await.unwrap_or_default();
            let is_settled = round_state.missing.is_empty() && !round_state.is_deleting;
            let interval = if is_settled { ROUND_INTERVAL } else { RETRY_INTERVAL };
            due = Instant::now() + interval.min(keep_unused);
        }
    }

    fn fetch_missing(&self, used: &InUse, round_state: &mut RoundState) {
        let logged = std::mem::take(&mut round_state.missing);
        for (sha256, (size, services)) in used {
            if let Err(error) = self.fetch(sha256, *size) {
                if self.common.stopping.is_cancelled() {
                    return;
                }
                if !logged.contains(sha256) {
                    tracing::warn!(
                        ?services,
                        %error,
                        "this server is missing an artifact; retrying the download"
                    );
                }
                round_state.missing.insert(sha256.clone());
            }
        }
    }

    /// Delete the artifacts and partial transfers that have been unreferenced and unmodified for
    /// `keep_unused`. Outputs of ended lanes are deleted sooner.
    fn collect(
        &self,
        used: &InUse,
        lanes: &OpenLanes,
        round_state: &mut RoundState,
        keep_unused: Duration,
    ) {
        let before = std::mem::take(&mut round_state.unused);
        // Without a leader, this server may be missing the log entry that refers to a file.
        if self.common.leadership().borrow().leader.is_none() {
            return;
        }
        let listed = *self.listed.lock().unwrap_or_else(PoisonError::into_inner);
        // In mode `static`, the newest fence does not prove that this node knows all earlier lanes.
        let may_delete_early = self.static_cluster.is_none()
            && listed.is_none_or(|listed_at| listed_at.elapsed() >= keep_unused);
        round_state.is_deleting = false;
        for entry in fs::read_dir(&self.folder).into_iter().flatten().flatten() {
            let name = entry.file_name().to_string_lossy().into_owned();
            if used.contains_key(&name) || !name.split('.').next().is_some_and(is_sha256) {
                continue;
            }
            let has_lane_ended = if may_delete_early && is_sha256(&name) {
                lanes.has_lane_ended(&entry.path())
            } else {
                None
            };
            let keep = if has_lane_ended == Some(true) {
                keep_unused.min(OUTPUTS_GRACE)
            } else {
                keep_unused
            };
            let since = before.get(&name).copied().unwrap_or_else(Instant::now);
            let modified = entry.metadata().and_then(|metadata| metadata.modified());
            // A time in the future comes from a clock that was set back.
            let is_touched =
                modified.is_ok_and(|modified_at| modified_at.elapsed().is_ok_and(|age| age < keep));
            if since.elapsed() < keep || is_touched {
                round_state.is_deleting |= has_lane_ended.is_some();
                round_state.unused.insert(name, since);
            } else if fs::remove_file(entry.path()).is_ok() {
                tracing::info!(file = name, "deleted an artifact that no kept version uses");
            }
        }
    }
}
