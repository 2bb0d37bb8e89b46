//! The services that somebody watches, on each server that has a watch.
//!
//! ```text
//!  (leader) planner ──> feed ── SelectedNews ──> feed of a follower ──> its watches
//! ```
//!
//! What replicas do is in no log: the leader alone knows it. A follower asks it once for all of its watches. The task in
//! `feed_filler` does both. The leader's table has what is selected at any server, and a follower copies all of that.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::Instant;
use zlayer_raft::LeaderId;

use super::feed_reader::{Declared, FeedReader};
use super::table::{ItemKey, NOTICE, ServiceItems, ServiceTable, TablePage};
use crate::requests::{ServiceSelection, TablePosition};

/// Time for which a server keeps its table after a request for it. A service stays in it for one to two such periods after it was
/// last asked for. Derived: a watch asks again at once.
const RETENTION: Duration = Duration::from_secs(30);

/// Services that have changed, with their items if they are selected. One that was removed has an empty set.
pub(crate) type ChangedServices = Vec<(Arc<str>, Option<ServiceItems>)>;

/// The services as this server knows them.
#[derive(Debug)]
pub(crate) struct ServiceFeed {
    inner: Mutex<Inner>,
    /// Changes whenever there may be news, or somebody new wants some.
    changes: watch::Sender<u64>,
    /// Changes whenever more services are selected, or somebody waits for a look of the leader.
    growth: watch::Sender<()>,
}

#[derive(Debug, Default)]
struct Inner {
    table: ServiceTable,
    /// Leadership of this server for which the table is up to date.
    leads: Option<LeaderId>,
    /// Leadership of this server that has taken the table over.
    filled_by: Option<LeaderId>,
    /// The table is as new as the cluster's, but for the last moment.
    is_current: bool,
    /// When this server began the last look that it has finished as the leader.
    refreshed_at: Option<Instant>,
    /// The end of the leader's table when this server last had all of it.
    reached: TablePosition,
    /// When it was last requested.
    requested_at: Option<Instant>,
    /// What readers have asked for in this period and the one before.
    selected: Arc<ServiceSelection>,
    /// What they have asked for in this one.
    renewed: ServiceSelection,
    /// Number of this period, and its end.
    period: (u64, Option<Instant>),
    /// More is selected than at the leader's last look.
    has_grown: bool,
    /// A reader waits for the table and the control state to agree.
    has_waiting: bool,
}

/// How far a follower has copied the leader's table.
#[derive(Debug, Default)]
pub(crate) struct Copied {
    pub(crate) position: TablePosition,
    /// What was copied since the begin of the leader's table; none once all of it was.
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

    /// Subscribe to changes, and have the table filled.
    pub(crate) fn subscribe(&self) -> watch::Receiver<u64> {
        let changes = self.changes.subscribe();
        self.notify();
        changes
    }

    /// Subscribe to the growth of [`ServiceFeed::selected`].
    pub(crate) fn growth(&self) -> watch::Receiver<()> {
        self.growth.subscribe()
    }

    /// Return what is watched here; on the leader, at any server.
    pub(crate) fn selected(&self) -> Arc<ServiceSelection> {
        Arc::clone(&self.inner().selected)
    }

    /// Have these services in the table for a while.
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

    /// Wait for a look of this leader that begins after the call, and return the end of the table. There is none while workers
    /// have yet to tell a new leader what they run.
    pub(crate) async fn refreshed(&self, leader: LeaderId) -> Option<TablePosition> {
        let requested_at = Instant::now();
        self.growth.send_replace(());
        self.until(|inner| inner.refreshed_at >= Some(requested_at)).await;
        let inner = self.inner();
        (inner.leads == Some(leader)).then_some(inner.reached)
    }

    /// Wait until this server has the leader's table up to a position.
    pub(crate) async fn reach(&self, end: TablePosition) {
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

    /// Read on in the table; nothing while it is not as new as the cluster's.
    pub(crate) fn read(
        &self,
        reader: &mut FeedReader,
        declared: &impl Declared,
        limit: usize,
    ) -> Option<TablePage> {
        self.read_as(None, reader, declared, limit)
    }

    /// The same; with a `leader`, for another server: nothing until the table is up to date in that leadership.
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

    /// Have the services with these names in the table, and return the fences of their endpoints; nothing until it has them all.
    pub(crate) fn endpoints(&self, selection: &ServiceSelection) -> Option<BTreeSet<u64>> {
        let mut inner = self.inner();
        self.renew(&mut inner, selection);
        let (table, names) = (&inner.table, &selection.names);
        (inner.is_current && names.iter().all(|name| table.has(name)))
            .then(|| names.iter().flat_map(|name| table.endpoints(name)).collect())
    }

    /// Subscribe for a request, whose sender will ask again.
    pub(crate) fn subscribe_request(&self) -> watch::Receiver<u64> {
        self.inner().requested_at = Some(Instant::now());
        self.subscribe()
    }

    /// Whether anybody reads the table, besides the task that fills it.
    pub(crate) fn is_wanted(&self) -> bool {
        let is_recent = |requested_at: Instant| requested_at.elapsed() < RETENTION;
        self.changes.receiver_count() > 1 || self.inner().requested_at.is_some_and(is_recent)
    }

    /// Drop the table: nobody keeps it up to date from here on.
    pub(crate) fn pause(&self) {
        let mut inner = self.inner();
        *inner = Inner {
            requested_at: inner.requested_at,
            period: (inner.period.0 + 1, None),
            ..Inner::default()
        };
    }

    /// Forget what nobody has asked for in a whole period, and wake the readers that have to ask or to look again.
    pub(crate) fn tick(&self, now: Instant) {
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

    /// Begin a pass of the leader: return what is selected, and the services to look at even if they have not changed.
    pub(crate) fn start_refresh(
        &self,
        leader: LeaderId,
        declared: &impl Declared,
    ) -> (Arc<ServiceSelection>, Vec<Arc<str>>) {
        let mut inner = self.inner();
        let mut unchecked = Vec::new();
        if inner.filled_by.replace(leader) != Some(leader) {
            // Those who watched them through the former leader will ask this one.
            unchecked.extend(inner.table.services());
            self.renew(&mut inner, &ServiceSelection::named(unchecked.iter().cloned()));
            inner.has_grown = true;
        }
        if std::mem::take(&mut inner.has_grown) {
            let selected = declared.among(&inner.selected);
            unchecked.extend(selected.into_iter().filter(|name| !inner.table.has(name)));
        }
        (Arc::clone(&inner.selected), unchecked)
    }

    /// Take over the services of this leader's look, which began at `start`. `is_all`: of all others the table is right.
    pub(crate) fn lead(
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
        (inner.refreshed_at, inner.reached) = (Some(start), inner.table.end());
        if is_all {
            (inner.leads, inner.is_current) = (Some(leader), true);
        }
        drop(inner);
        self.notify();
    }

    /// Take over a page of the leader's table. What the leader has no more goes last, so that nobody misses what is only late.
    pub(crate) fn follow(&self, copied: &mut Copied, page: TablePage) {
        let mut inner = self.inner();
        (inner.leads, inner.filled_by) = (None, None);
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
            (inner.is_current, inner.reached) = (true, page.position);
        }
        drop(inner);
        self.notify();
    }
}

#[cfg(test)]
mod tests;
