//! The feed: the current state of the watched services, on each server that has a watch.
//!
//! ```text
//!  (leader) planner ──> feed ── SelectedNews ──> feed of a follower ──> its watches
//! ```
//!
//! The state of replicas is not in the log, so only the leader knows it. A follower makes one
//! request to the leader for all of its watches. The task in `feed_filler` fills the feed in both
//! roles. The leader's table has the services that are selected on any server, and a follower
//! copies all of it.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::Instant;
use zlayer_raft::LeaderId;
use zlayer_requests::{ServiceSelection, TablePosition};

use super::feed_reader::{Declared, FeedReader};
use super::table::{ItemKey, NOTICE, ServiceItems, ServiceTable, TablePage};

/// Time for which a server keeps its table after the last request. A service stays in the table for
/// one to two such periods after it was last selected. An active watch renews its selection much
/// sooner.
const RETENTION: Duration = Duration::from_secs(30);

/// Services that have changed, with their items if they are selected. A removed service has no
/// items.
pub(crate) type ChangedServices = Vec<(Arc<str>, Option<ServiceItems>)>;

/// The services as this server knows them.
#[derive(Debug)]
pub struct ServiceFeed {
    inner: Mutex<Inner>,
    /// Signalled whenever the table may have changed, or a new reader subscribes.
    changes: watch::Sender<u64>,
    /// Signalled whenever more services are selected, or a reader waits for the leader's next
    /// refresh.
    growth: watch::Sender<()>,
}

#[derive(Debug, Default)]
struct Inner {
    table: ServiceTable,
    /// The leadership of this server during which the table was brought up to date, if any.
    leads: Option<LeaderId>,
    /// The leadership of this server that has started to fill the table, if any.
    filled_by: Option<LeaderId>,
    /// The table is complete, and lags the leader by only a moment.
    is_current: bool,
    /// Start time of the last refresh that this server finished as the leader.
    refreshed_at: Option<Instant>,
    /// The end of the leader's table when this server last had a complete copy.
    reached: TablePosition,
    /// When the table was last requested.
    requested_at: Option<Instant>,
    /// The services that readers have selected in this period and the previous one.
    selected: Arc<ServiceSelection>,
    /// The services that readers have selected in this period.
    renewed: ServiceSelection,
    /// Number of this period, and its end time.
    period: (u64, Option<Instant>),
    /// The selection has grown since the leader's last refresh.
    has_grown: bool,
    /// A reader waits for the table and the control state to agree.
    has_waiting: bool,
}

/// How far a follower has copied the leader's table.
#[derive(Debug, Default)]
pub struct CopyProgress {
    /// How far the leader's table has been copied.
    pub position: TablePosition,
    /// The keys copied since the last reset; `None` once the copy is complete.
    since_reset: Option<BTreeSet<ItemKey>>,
}

impl Default for ServiceFeed {
    fn default() -> Self {
        Self { inner: Mutex::default(), changes: watch::channel(0).0, growth: watch::channel(()).0 }
    }
}

impl ServiceFeed {
    fn inner(&self) -> MutexGuard<'_, Inner> {
        self.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn notify(&self) {
        self.changes.send_modify(|count| *count += 1);
    }

    /// Subscribe to changes. The table is filled while there are subscribers.
    pub fn subscribe(&self) -> watch::Receiver<u64> {
        let changes = self.changes.subscribe();
        self.notify();
        changes
    }

    /// Subscribe to the growth of [`ServiceFeed::selected`].
    pub fn growth(&self) -> watch::Receiver<()> {
        self.growth.subscribe()
    }

    /// Return the services that are watched on this server or, on the leader, on any server.
    pub fn selected(&self) -> Arc<ServiceSelection> {
        Arc::clone(&self.inner().selected)
    }

    /// Keep these services in the table for at least one period.
    pub(crate) fn select(&self, selection: &ServiceSelection) {
        self.renew(&mut self.inner(), selection);
    }

    fn renew(&self, inner: &mut Inner, selection: &ServiceSelection) {
        inner.renewed.add(selection);
        if !inner.selected.covers(selection) || inner.renewed.all && !inner.selected.all {
            Arc::make_mut(&mut inner.selected).add(&inner.renewed);
            inner.has_grown = true;
            self.growth.send_replace(());
        }
    }

    /// Wait for a refresh by this leader that starts after the call, and return the end of the
    /// table. Returns `None` while a new leader is still waiting for the workers' reports.
    pub(crate) async fn refreshed(&self, leader: LeaderId) -> Option<TablePosition> {
        let requested_at = Instant::now();
        self.growth.send_replace(());
        self.until(|inner| inner.refreshed_at >= Some(requested_at)).await;
        let inner = self.inner();
        (inner.leads == Some(leader)).then_some(inner.reached)
    }

    /// Wait until this server has copied the leader's table up to a position.
    pub async fn reach(&self, end: TablePosition) {
        self.until(|Inner { reached, .. }| {
            reached.table == end.table && reached.change >= end.change
        })
        .await;
    }

    async fn until(&self, is_done: impl Fn(&Inner) -> bool) {
        let mut changes = self.subscribe_request();
        while !is_done(&self.inner()) {
            // The sender lives as long as the server.
            let _ = changes.changed().await;
        }
    }

    /// Read the next page; `None` while the table is not current.
    pub fn read(
        &self,
        reader: &mut FeedReader,
        declared: &impl Declared,
        limit: usize,
    ) -> Option<TablePage> {
        self.read_as(None, reader, declared, limit)
    }

    /// As [`ServiceFeed::read`]. With a `leader`, the page is for another server, and the table
    /// must be up to date in that leadership.
    pub(crate) fn read_as(
        &self,
        leader: Option<LeaderId>,
        reader: &mut FeedReader,
        declared: &impl Declared,
        limit: usize,
    ) -> Option<TablePage> {
        let mut inner = self.inner();
        if reader.period.replace(inner.period.0) != Some(inner.period.0) {
            self.renew(&mut inner, &reader.selection);
        }
        if !inner.is_current || leader.is_some() && inner.leads != leader {
            return None;
        }
        let page = reader.read(&inner.table, declared, limit);
        inner.has_waiting |= page.is_none();
        page
    }

    /// Select these services, and return the fences of their endpoints; `None` until the table has
    /// all of them.
    pub fn endpoints(&self, selection: &ServiceSelection) -> Option<BTreeSet<u64>> {
        let mut inner = self.inner();
        self.renew(&mut inner, selection);
        let table = &inner.table;
        let names = &selection.names;
        (inner.is_current && names.iter().all(|name| table.has(name)))
            .then(|| names.iter().flat_map(|name| table.endpoints(name)).collect())
    }

    /// Subscribe on behalf of a long poll, and keep the table for its next request.
    pub fn subscribe_request(&self) -> watch::Receiver<u64> {
        self.inner().requested_at = Some(Instant::now());
        self.subscribe()
    }

    /// Whether the table has any reader besides the task that fills it.
    pub fn is_wanted(&self) -> bool {
        let is_recent = |requested_at: Instant| requested_at.elapsed() < RETENTION;
        self.changes.receiver_count() > 1 || self.inner().requested_at.is_some_and(is_recent)
    }

    /// Drop the table, because it is no longer kept up to date.
    pub fn pause(&self) {
        let mut inner = self.inner();
        *inner = Inner {
            requested_at: inner.requested_at,
            period: (inner.period.0 + 1, None),
            ..Inner::default()
        };
    }

    /// Drop the services that were not selected for a whole period, and wake the readers that must
    /// renew their selection or read again.
    pub fn tick(&self, now: Instant) {
        let mut inner = self.inner();
        let has_period_ended = *inner.period.1.get_or_insert(now + RETENTION) <= now;
        if has_period_ended {
            let renewed = std::mem::take(&mut inner.renewed);
            // A follower's copy changes only with the leader's table.
            if inner.filled_by.is_some() && !renewed.covers(&inner.selected) {
                for name in inner.table.services().iter().filter(|name| !renewed.contains(name)) {
                    inner.table.set_service(name, ServiceItems::new());
                }
            }
            inner.selected = Arc::new(renewed);
            inner.period = (inner.period.0 + 1, Some(now + RETENTION));
        }
        if std::mem::take(&mut inner.has_waiting) || has_period_ended {
            drop(inner);
            self.notify();
        }
    }

    /// Start a refresh on the leader. Returns the selection, and the services to refresh even if
    /// they have not changed.
    pub fn start_refresh(
        &self,
        leader: LeaderId,
        declared: &impl Declared,
    ) -> (Arc<ServiceSelection>, Vec<Arc<str>>) {
        let mut inner = self.inner();
        let mut unchecked = Vec::new();
        if inner.filled_by.replace(leader) != Some(leader) {
            // Followers that watched these services through the former leader will now ask this
            // server.
            unchecked.extend(inner.table.services());
            self.renew(&mut inner, &ServiceSelection::named(unchecked.iter().cloned()));
            inner.has_grown = true;
        }
        if std::mem::take(&mut inner.has_grown) {
            let selected = declared.existing_services(&inner.selected);
            unchecked.extend(selected.into_iter().filter(|name| !inner.table.has(name)));
        }
        (Arc::clone(&inner.selected), unchecked)
    }

    /// Apply the result of the leader's refresh that started at `start`. `is_all` means that
    /// `services` lists every changed service.
    pub fn apply_leader_refresh(
        &self,
        leader: LeaderId,
        start: Instant,
        services: ChangedServices,
        is_all: bool,
    ) {
        let mut inner = self.inner();
        for (name, items) in services {
            match items {
                Some(items) => inner.table.set_service(&name, items),
                None => inner.table.set((name, NOTICE), None),
            }
        }
        inner.refreshed_at = Some(start);
        inner.reached = inner.table.end();
        if is_all {
            inner.leads = Some(leader);
            inner.is_current = true;
        }
        drop(inner);
        self.notify();
    }

    /// Apply a page of the leader's table. After a reset, items that the leader no longer has are
    /// removed only with the last page, so that no reader mistakes a late item for a removed one.
    pub fn follow(&self, copied: &mut CopyProgress, page: TablePage) {
        let mut inner = self.inner();
        inner.leads = None;
        inner.filled_by = None;
        if page.reset {
            copied.since_reset = Some(BTreeSet::new());
        }
        copied.position = page.position;
        for change in page.changes {
            let key = (change.service.0, change.fence);
            if let Some(since_reset) = &mut copied.since_reset {
                since_reset.insert(key.clone());
            }
            if page.more && !inner.table.has(&key.0) {
                inner.table.partial.insert(Arc::clone(&key.0));
            }
            inner.table.set(key, change.item);
        }
        if !page.more {
            if let Some(since_reset) = copied.since_reset.take() {
                inner.table.keep_only(&since_reset);
            }
            inner.table.partial.clear();
            inner.is_current = true;
            inner.reached = page.position;
        }
        drop(inner);
        self.notify();
    }
}

#[cfg(test)]
mod tests;
