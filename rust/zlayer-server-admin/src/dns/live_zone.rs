//! Keeps the zone up to date: its names from the control state, and its endpoints from the feed.

use std::convert::Infallible;
use std::sync::{Arc, PoisonError, RwLock, RwLockWriteGuard};
use std::time::Duration;

use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep_until};
use zlayer_core::state::State;
use zlayer_requests::{ServiceSelection, TablePosition};

use super::zone::Zone;
use crate::services::feed_reader::{FeedReader, Shown, selected};
use crate::services::state::Services;

/// Maximum number of changes read from the feed under one lock.
const PAGE_MAX: usize = 1_000;

/// The pause after a scan of the services' names, as a multiple of the scan's duration, and its
/// maximum.
const SCAN_PAUSE: (u32, Duration) = (100, Duration::from_millis(500));

/// The zone, as it is updated. It keeps its contents while there is no leader.
#[derive(Default)]
pub(super) struct LiveZone {
    zone: RwLock<Zone>,
    new_query: Notify,
    /// Signalled whenever the zone may have changed.
    pub(super) changes: watch::Sender<()>,
}

impl LiveZone {
    /// Call `reader` with the zone, or with `None` until the feed has filled it. A service that is
    /// looked up is watched from then on.
    pub(super) fn read<T>(&self, reader: impl FnOnce(Option<&Zone>) -> T) -> T {
        let zone = self.zone.read().unwrap_or_else(PoisonError::into_inner);
        let result = reader(zone.is_listed.then_some(&*zone));
        if zone.has_new_query() {
            self.new_query.notify_one();
        }
        result
    }

    fn write(&self) -> RwLockWriteGuard<'_, Zone> {
        self.zone.write().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) async fn follow(&self, Services { feed, common, .. }: &Services) -> Infallible {
        let mut changes = feed.subscribe();
        let mut events = common.log.watch();
        let mut reader = FeedReader::new(
            ServiceSelection::default(),
            Shown::Everything,
            TablePosition::default(),
        );
        let mut must_scan = true;
        let mut next_scan = Instant::now();
        let mut pages = Vec::new();
        loop {
            changes.borrow_and_update();
            let mut has_more = true;
            while has_more && let Some(page) = feed.read(&mut reader, &common.state, PAGE_MAX) {
                has_more = page.more;
                if page.reset {
                    // Scan immediately, so that no query sees the first listing without the names.
                    next_scan = Instant::now();
                }
                if page.reset || !page.changes.is_empty() {
                    pages.push(page);
                }
            }
            if !has_more && !pages.is_empty() {
                self.write().follow(std::mem::take(&mut pages));
                must_scan = true;
            }
            let start = Instant::now();
            if must_scan && start >= next_scan {
                let selection = self.write().declare(common.state.with_state(sizes));
                feed.select(&selection);
                reader.select(selection);
                must_scan = false;
                next_scan = Instant::now() + (start.elapsed() * SCAN_PAUSE.0).min(SCAN_PAUSE.1);
            }
            self.changes.send_replace(());
            tokio::select! {
                // The sender lives as long as the server.
                _ = changes.changed() => {}
                Ok(()) = events.changed(), if !must_scan => must_scan = true,
                () = self.new_query.notified(), if !must_scan => must_scan = true,
                () = sleep_until(next_scan), if must_scan => {}
            }
        }
    }
}

/// Return the number of replicas and the name of each service.
fn sizes(state: &State) -> Vec<(usize, Arc<str>)> {
    let all = ServiceSelection::within(None);
    let sizes = selected(state, &all).map(|service| {
        (service.slots.len().max(service.wanted as usize), service.name.as_str().into())
    });
    sizes.collect()
}
