//! Keeps the feed of services up to date: on the leader from the planner, and on a follower from
//! the leader.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until};
use zlayer_raft::LeaderId;
use zlayer_requests::{AdminRequest, AdminResponse, SelectedNewsQuery, TablePosition};
use zlayer_server_admin::control_request::ControlRequest;
use zlayer_server_admin::services::feed::CopyProgress;
use zlayer_server_admin::services::scheduler::{leader, plan};
use zlayer_server_admin::services::state::Services;
use zlayer_server_sessions::common::Common;

use super::forward::Forwarder;

/// Delay before a failed request is retried. The next leader is usually known by then.
const RETRY_INTERVAL: Duration = Duration::from_millis(200);

/// The leader spends at most `1 / CPU_SHARE` of a core on its feed, unless single refreshes are
/// long.
const CPU_SHARE: u32 = 5;

/// Interval between the leader's refreshes while nothing changes. A service can also change by a
/// timeout, if its workers do not report.
const REFRESH_INTERVAL: Duration = Duration::from_millis(500);

/// The task that fills the feed.
pub(crate) struct FeedFiller {
    pub(crate) services: Arc<Services>,
    pub(crate) forwarder: Arc<Forwarder>,
}

impl FeedFiller {
    /// Run until the server stops.
    pub(crate) async fn run(self) {
        let stopping = self.services.common.stopping.clone();
        let _ = stopping.run_until_cancelled(self.fill()).await;
    }

    async fn fill(self) {
        let feed = &self.services.feed;
        let mut changes = feed.subscribe();
        let mut leadership = self.services.leadership.clone();
        let mut copied = CopyProgress::default();
        loop {
            changes.borrow_and_update();
            leadership.borrow_and_update();
            if !feed.is_wanted() {
                feed.pause();
                copied = CopyProgress::default();
                // The sender lives as long as the server.
                let _ = changes.changed().await;
                continue;
            }
            if let Some(leader) = leader(&self.services) {
                copied = CopyProgress::default();
                self.refresh_as_leader(leader).await;
                continue;
            }
            tokio::select! {
                () = self.follow(&mut copied) => {}
                never = self.announce_growth(feed.growth()) => match never {},
                _ = leadership.changed() => {}
                () = self.until_leading() => {}
            }
        }
    }

    /// Return once this server acts as the leader, which is a moment after its election. A request
    /// to the leader made in between would wait for this server's own feed, which nothing fills
    /// until then.
    async fn until_leading(&self) {
        while leader(&self.services).is_none() {
            sleep(RETRY_INTERVAL).await;
            self.services.feed.tick(Instant::now());
        }
    }

    /// Refresh the leader's own feed, and wait until it may be out of date again.
    async fn refresh_as_leader(&self, leader: LeaderId) {
        let services = &self.services;
        let mut decisions = services.decisions.subscribe();
        let mut events = services.common.log.watch();
        (_, _) = (decisions.borrow_and_update(), events.borrow_and_update());
        let mut growth = services.feed.growth();
        let start = Instant::now();
        let updated = plan(services, move |services| {
            let Services { planner, feed, common: Common { state, clock, .. }, .. } = services;
            feed.tick(start);
            let (selected, unchecked) = feed.start_refresh(leader, state);
            let (changed, is_all) =
                planner.changed(state, leader, clock.now(), &selected, &unchecked);
            feed.apply_leader_refresh(leader, start, changed, is_all);
        });
        // A panic has been logged, and the next round retries.
        let _ = updated.await;
        sleep(pause_after(start.elapsed())).await;
        tokio::select! {
            _ = decisions.changed() => {}
            _ = events.changed() => {}
            _ = growth.changed() => {}
            () = sleep_until(services.common.checks.next(REFRESH_INTERVAL)) => {}
        }
    }

    /// Build the request for the services watched on this server.
    fn selected_news(&self, after: Option<TablePosition>) -> ControlRequest {
        let selection = Arc::unwrap_or_clone(self.services.feed.selected());
        ControlRequest::Admin(AdminRequest::SelectedNews(SelectedNewsQuery { after, selection }))
    }

    /// Tell the leader about newly watched services while a long poll is still waiting there.
    async fn announce_growth(&self, mut growth: watch::Receiver<()>) -> Infallible {
        loop {
            // The sender lives as long as the server.
            let _ = growth.changed().await;
            // If this request is lost, the next long poll carries the same selection.
            let _ = Box::pin(self.forwarder.submit(self.selected_news(None))).await;
        }
    }

    /// Fetch the next changes from the leader, and apply them.
    async fn follow(&self, copied: &mut CopyProgress) {
        self.services.feed.tick(Instant::now());
        // Readers use the control state to know which services exist, so a server that has just
        // started catches up first.
        let barrier = ControlRequest::Admin(AdminRequest::Barrier {});
        if copied.position == TablePosition::default()
            && self.forwarder.submit(barrier).await.is_err()
        {
            return sleep(RETRY_INTERVAL).await;
        }
        let request = self.selected_news(Some(copied.position));
        let page = match self.forwarder.submit(request).await {
            Ok(AdminResponse::Document(page)) => {
                serde_json::from_value(page).map_err(|error| error.to_string())
            }
            Ok(other) => Err(format!("{other:?}")),
            Err(error) => Err(error.to_string()),
        };
        match page {
            Ok(page) => self.services.feed.follow(copied, page),
            Err(error) => {
                tracing::debug!(error, "the leader did not send the state of the services");
                sleep(RETRY_INTERVAL).await;
            }
        }
    }
}

/// Return the pause after a refresh that took this long. It is capped, so that a refresh prolonged
/// by a stall or by a wait for the planner does not leave the endpoints stale for several times as
/// long.
fn pause_after(took: Duration) -> Duration {
    (took * (CPU_SHARE - 1)).min(REFRESH_INTERVAL)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_pause_after_a_slow_refresh_is_capped() {
        assert_eq!(pause_after(Duration::from_millis(10)), Duration::from_millis(40));
        assert_eq!(pause_after(Duration::from_secs(2)), REFRESH_INTERVAL);
    }
}
