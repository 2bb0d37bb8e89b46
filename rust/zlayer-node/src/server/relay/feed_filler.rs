//! Fills the feed of services: the leader from what it decides and hears, a follower from the leader.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep, sleep_until};
use zlayer_raft::LeaderId;

use super::forward::Forwarder;
use crate::requests::{AdminRequest, AdminResponse};
use crate::server::common::Common;
use crate::server::control_request::ControlRequest;
use crate::server::services::feed::Copied;
use crate::server::services::scheduler::{leader, plan};
use crate::server::services::state::Services;

/// Time until another server is asked again that did not answer. Chosen: the next leader is usually known by then.
const RETRY_INTERVAL: Duration = Duration::from_millis(200);

/// Part of a core, one in this many, that the leader spends on its feed, unless its looks are long. Chosen.
const SHARE: u32 = 5;

/// Time between two looks of the leader while nothing changes: services whose workers do not report are due at some time.
/// Chosen.
const LOOK_INTERVAL: Duration = Duration::from_millis(500);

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
        let mut copied = Copied::default();
        loop {
            changes.borrow_and_update();
            leadership.borrow_and_update();
            if !feed.is_wanted() {
                feed.pause();
                copied = Copied::default();
                // The sender lives as long as the server.
                let _ = changes.changed().await;
                continue;
            }
            if let Some(leader) = leader(&self.services) {
                copied = Copied::default();
                self.lead(leader).await;
                continue;
            }
            tokio::select! {
                () = self.follow(&mut copied) => {}
                _ = leadership.changed() => {}
                () = self.until_leading() => {}
            }
        }
    }

    /// Return once this server acts as the leader. That is a moment after its election, and a request that it made in between
    /// waits for its own feed, which nobody fills meanwhile.
    async fn until_leading(&self) {
        while leader(&self.services).is_none() {
            sleep(RETRY_INTERVAL).await;
        }
    }

    /// Bring the leader's own feed up to date, and wait until it may be behind.
    async fn lead(&self, leader: LeaderId) {
        let services = &self.services;
        let (mut decisions, mut events) =
            (services.decisions.subscribe(), services.common.log.watch());
        (_, _) = (decisions.borrow_and_update(), events.borrow_and_update());
        let begin = Instant::now();
        let updated = plan(services, move |services| {
            let Services { planner, feed, common: Common { state, clock, .. }, .. } = services;
            let (mut changed, is_all) = planner.changed(state, leader, clock.now());
            // Some may have been removed while this server did not look.
            let gone = |name: &Arc<str>| state.with_state(|state| state.service(name).is_none());
            let gone = feed.unchecked(leader).into_iter().filter(gone);
            changed.extend(gone.map(|name| (name, BTreeMap::new())));
            feed.lead(leader, changed, is_all);
        });
        // A panic was logged, and the next round is another try.
        let _ = updated.await;
        sleep(rest_after(begin.elapsed())).await;
        tokio::select! {
            _ = decisions.changed() => {}
            _ = events.changed() => {}
            () = sleep_until(services.common.checks.next(LOOK_INTERVAL)) => {}
        }
    }

    /// Ask the leader what has changed, and take it over.
    async fn follow(&self, copied: &mut Copied) {
        let request = ControlRequest::Admin(AdminRequest::ServiceNews(copied.position));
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

/// Return the time without a look after one that took so long. It has a limit: a look that a stall or a wait for the planner
/// has drawn out must not keep the endpoints stale for several times as long.
fn rest_after(took: Duration) -> Duration {
    (took * (SHARE - 1)).min(LOOK_INTERVAL)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stall_does_not_multiply() {
        assert_eq!(rest_after(Duration::from_millis(10)), Duration::from_millis(40));
        assert_eq!(rest_after(Duration::from_secs(2)), LOOK_INTERVAL);
    }
}
