//! The services of the cluster on each server where somebody watches them.
//!
//! ```text
//!  (leader) planner ──> feed ── ServiceNews ──> feed of a follower ──> its watches
//! ```
//!
//! What replicas do is in no log: the leader alone knows it. A follower asks it once for all of its watches. The task in
//! `feed_filler` does both.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::Instant;
use zlayer_raft::LeaderId;

use super::planner::ChangedServices;
use super::table::{ItemKey, ServiceTable, TablePage};
use crate::requests::TablePosition;

/// Time for which a server keeps its table after a request for it. Derived: a watch asks again at once.
const ASKED_FOR: Duration = Duration::from_secs(30);

/// The services as this server knows them.
#[derive(Debug)]
pub(crate) struct ServiceFeed {
    inner: Mutex<Inner>,
    /// Changes whenever there may be news, or somebody new wants some.
    changes: watch::Sender<u64>,
}

#[derive(Debug, Default)]
struct Inner {
    table: ServiceTable,
    /// Leadership of this server for which the table has all services.
    leads: Option<LeaderId>,
    /// The table is as new as the cluster's, but for the last moment.
    is_current: bool,
    /// When it was last requested.
    asked: Option<Instant>,
}

/// How far a follower has copied the leader's table.
#[derive(Debug, Default)]
pub(crate) struct Copied {
    pub(crate) position: TablePosition,
    /// What was copied since the begin of the leader's table; none once all of it was.
    begun: Option<BTreeSet<ItemKey>>,
}

impl Default for ServiceFeed {
    fn default() -> Self {
        Self { inner: Mutex::default(), changes: watch::channel(0).0 }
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

    /// Read on in the table; nothing while it is not as new as the cluster's.
    pub(crate) fn read(
        &self,
        after: TablePosition,
        wanted: impl Fn(&str) -> bool,
        limit: usize,
    ) -> Option<TablePage> {
        let inner = self.inner();
        inner.is_current.then(|| inner.table.read(after, wanted, limit))
    }

    /// Subscribe for a request, whose sender will ask again.
    pub(crate) fn subscribe_request(&self) -> watch::Receiver<u64> {
        self.inner().asked = Some(Instant::now());
        self.subscribe()
    }

    /// Read on for another server; nothing unless the table has all services of this leadership.
    pub(crate) fn news(
        &self,
        leader: LeaderId,
        after: TablePosition,
        limit: usize,
    ) -> Option<TablePage> {
        let inner = self.inner();
        (inner.leads == Some(leader)).then(|| inner.table.read(after, |_| true, limit))
    }

    /// Whether anybody reads the table, besides the task that fills it.
    pub(crate) fn is_wanted(&self) -> bool {
        let is_asked = |asked: Instant| asked.elapsed() < ASKED_FOR;
        self.changes.receiver_count() > 1 || self.inner().asked.is_some_and(is_asked)
    }

    /// Note that nobody keeps the table up to date from here on.
    pub(crate) fn pause(&self) {
        let mut inner = self.inner();
        (inner.leads, inner.is_current) = (None, false);
    }

    /// Return the services in the table that the leader has yet to look at: none once it has all of its leadership.
    pub(crate) fn unchecked(&self, leader: LeaderId) -> BTreeSet<Arc<str>> {
        let inner = self.inner();
        if inner.leads == Some(leader) { BTreeSet::new() } else { inner.table.services() }
    }

    /// Take over services as this server has them, which leads. `is_all`: of all others the table is right.
    pub(crate) fn lead(&self, leader: LeaderId, services: ChangedServices, is_all: bool) {
        let mut inner = self.inner();
        for (name, items) in services {
            inner.table.set_service(&name, items);
        }
        if is_all {
            (inner.leads, inner.is_current) = (Some(leader), true);
        }
        drop(inner);
        self.notify();
    }

    /// Take over a page of the leader's table. What the leader has no more goes last, so that nobody misses what is only late.
    pub(crate) fn follow(&self, copied: &mut Copied, page: TablePage) {
        let mut inner = self.inner();
        if page.reset {
            copied.begun = Some(BTreeSet::new());
        }
        copied.position = page.position;
        for change in page.changes {
            let key = (change.service, change.fence);
            if let Some(begun) = &mut copied.begun {
                begun.insert(key.clone());
            }
            inner.table.set(key, change.item);
        }
        if !page.more {
            if let Some(begun) = copied.begun.take() {
                inner.table.keep_only(&begun);
            }
            (inner.leads, inner.is_current) = (None, true);
        }
        drop(inner);
        self.notify();
    }
}
