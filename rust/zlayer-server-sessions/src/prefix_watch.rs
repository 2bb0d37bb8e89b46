//! Wakes only the watches of values whose prefix has changed, so that idle watches cost a write
//! nothing.
//!
//! Waking a task on another thread takes a lock and a system call. So the thread that applies the
//! log wakes one dispatcher for each thread that has watches, and the dispatcher wakes those.

use std::cell::RefCell;
use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

use tokio::sync::watch::{Receiver, Sender};
use tokio::task::AbortHandle;
use zlayer_core::state::{State, ValueCursor};
use zlayer_net::task::boxed;
use zlayer_raft::StateView;

/// Number of revisions after which every watch is woken, so that it can report its progress. It is
/// a fraction of the retained changes.
pub const WAKE_ALL_REVISIONS: u64 = 2_000;

thread_local! {
    /// The dispatchers that this thread has started, one for each server.
    static DISPATCHERS: RefCell<Vec<Weak<Dispatcher>>> = const { RefCell::new(Vec::new()) };
}

/// Subscribes a cursor to the changes of its prefix, until dropped.
pub struct PrefixWatch {
    dispatcher: Arc<Dispatcher>,
    id: u64,
    prefix: String,
}

impl PrefixWatch {
    /// Subscribe to a prefix. The receiver fires when [`PrefixWatch::follow`] may find later changes
    /// than its last call did.
    pub fn new(state: &Arc<StateView>, prefix: &str) -> (Self, Receiver<u64>) {
        let dispatcher = Dispatcher::of_this_thread(state);
        let (id, changes) = lock(&dispatcher.index).add(prefix);
        (Self { dispatcher, id, prefix: prefix.to_owned() }, changes)
    }

    /// As [`ValueCursor::follow`], but skips the revisions in which the prefix has not changed.
    pub fn follow(&self, cursor: &mut ValueCursor) {
        if !cursor.has_news() {
            cursor.skip_to(lock(&self.dispatcher.index).take_quiet_until(&self.prefix, self.id));
            self.dispatcher.state.with_state(|state| cursor.follow(state));
        }
    }
}

impl Drop for PrefixWatch {
    fn drop(&mut self) {
        lock(&self.dispatcher.index).remove(&self.prefix, self.id);
    }
}

/// The task that wakes the watches of one thread. It ends with the last of them.
struct Dispatcher {
    state: Arc<StateView>,
    index: Arc<Mutex<Index>>,
    task: AbortHandle,
}

impl Dispatcher {
    fn of_this_thread(state: &Arc<StateView>) -> Arc<Self> {
        DISPATCHERS.with_borrow_mut(|dispatchers| {
            dispatchers.retain(|dispatcher| dispatcher.strong_count() > 0);
            let mut running = dispatchers.iter().filter_map(Weak::upgrade);
            if let Some(dispatcher) = running.find(|known| Arc::ptr_eq(&known.state, state)) {
                return dispatcher;
            }
            let dispatcher = Arc::new(Self::start(Arc::clone(state)));
            dispatchers.push(Arc::downgrade(&dispatcher));
            dispatcher
        })
    }

    fn start(state: Arc<StateView>) -> Self {
        let changes = state.watch_values();
        let index = Arc::new(Mutex::new(Index::new(state.with_state(State::values_revision))));
        let task = tokio::spawn(boxed(dispatch(Arc::clone(&state), Arc::clone(&index), changes)));
        Self { state, index, task: task.abort_handle() }
    }
}

impl Drop for Dispatcher {
    fn drop(&mut self) {
        self.task.abort();
    }
}

async fn dispatch(state: Arc<StateView>, index: Arc<Mutex<Index>>, mut changes: Receiver<u64>) {
    while changes.changed().await.is_ok() {
        let after = lock(&index).revision;
        let (keys, revision) = state.with_state(|state| {
            let keys: Option<Vec<_>> = state
                .value_changes("", after)
                .map(|history| history.map(|change| Arc::clone(&change.key)).collect());
            (keys, state.values_revision())
        });
        lock(&index).advance(keys.as_deref(), revision);
    }
}

fn lock(index: &Mutex<Index>) -> MutexGuard<'_, Index> {
    index.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The watches of one dispatcher, by prefix.
struct Index {
    prefixes: HashMap<String, Watchers>,
    /// The revision up to which watches have been woken.
    revision: u64,
    /// The revision at which all watches were last woken.
    all_woken: u64,
    next_id: u64,
}

/// The watches of one prefix.
#[derive(Default)]
struct Watchers {
    /// The revision at which they were last woken.
    woken: Sender<u64>,
    /// For each watch that has been woken since it last followed, the revision up to which the
    /// prefix had not changed.
    quiet_until: HashMap<u64, Option<u64>>,
}

impl Watchers {
    /// Wake the watches for changes after the revision `after`, up to `revision`.
    fn wake(&mut self, after: u64, revision: u64) {
        if *self.woken.borrow() != revision {
            for quiet_until in self.quiet_until.values_mut() {
                *quiet_until = quiet_until.or(Some(after));
            }
            self.woken.send_replace(revision);
        }
    }
}

impl Index {
    fn new(revision: u64) -> Self {
        Self { prefixes: HashMap::new(), revision, all_woken: revision, next_id: 0 }
    }

    fn add(&mut self, prefix: &str) -> (u64, Receiver<u64>) {
        self.next_id += 1;
        let watchers = self.prefixes.entry(prefix.to_owned()).or_default();
        // Nothing is known about the changes before the subscription.
        watchers.quiet_until.insert(self.next_id, Some(0));
        (self.next_id, watchers.woken.subscribe())
    }

    fn remove(&mut self, prefix: &str, id: u64) {
        if let Some(watchers) = self.prefixes.get_mut(prefix) {
            watchers.quiet_until.remove(&id);
            if watchers.quiet_until.is_empty() {
                self.prefixes.remove(prefix);
            }
        }
    }

    /// Return the revision up to which a watch's prefix has not changed since the last call.
    fn take_quiet_until(&mut self, prefix: &str, id: u64) -> u64 {
        let watchers = self.prefixes.get_mut(prefix);
        let quiet_until = watchers.and_then(|watchers| watchers.quiet_until.get_mut(&id)?.take());
        quiet_until.unwrap_or(self.revision)
    }

    /// Wake the watches of the keys that have changed up to `revision`; all if those are unknown.
    fn advance(&mut self, keys: Option<&[Arc<str>]>, revision: u64) {
        let after = std::mem::replace(&mut self.revision, revision);
        let Some(keys) = keys.filter(|_| revision < self.all_woken + WAKE_ALL_REVISIONS) else {
            self.all_woken = revision;
            for watchers in self.prefixes.values_mut() {
                watchers.wake(after, revision);
            }
            return;
        };
        for key in keys {
            for prefix in (0..=key.len()).filter_map(|end| key.get(..end)) {
                if let Some(watchers) = self.prefixes.get_mut(prefix) {
                    watchers.wake(after, revision);
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)] // A test fails by panicking.

    use super::*;

    fn write(index: &mut Index, key: &str, revision: u64) {
        index.advance(Some(&[key.into()]), revision);
    }

    #[test]
    fn a_change_wakes_only_the_watches_of_its_prefixes() {
        let mut index = Index::new(1);
        let watches = ["", "a", "a/b", "a/b/", "b"].map(|prefix| index.add(prefix).1);
        write(&mut index, "a/b", 2);
        let woken = watches.map(|watch| watch.has_changed().unwrap());
        assert_eq!(woken, [true, true, true, false, false]);
    }

    #[test]
    fn a_watch_skips_up_to_the_first_change_that_it_has_not_seen() {
        let mut index = Index::new(1);
        let (id, _changes) = index.add("a/");
        assert_eq!(index.take_quiet_until("a/", id), 0);
        for (key, revision) in [("b/1", 2), ("b/1", 3), ("a/1", 4), ("b/1", 5), ("a/2", 6)] {
            write(&mut index, key, revision);
        }
        assert_eq!(index.take_quiet_until("a/", id), 3);
        write(&mut index, "b/1", 7);
        assert_eq!(index.take_quiet_until("a/", id), 7);
    }

    #[test]
    fn all_watches_wake_after_unknown_changes_and_for_progress() {
        let mut index = Index::new(1);
        let (_, mut changes) = index.add("a/");
        index.advance(None, 2);
        assert_eq!(*changes.borrow_and_update(), 2);
        write(&mut index, "b/1", 1 + WAKE_ALL_REVISIONS);
        assert!(!changes.has_changed().unwrap());
        write(&mut index, "b/1", 2 + WAKE_ALL_REVISIONS);
        assert!(changes.has_changed().unwrap());
    }

    #[test]
    fn a_prefix_is_forgotten_with_its_last_watch() {
        let mut index = Index::new(1);
        let ids = [index.add("a/").0, index.add("a/").0];
        index.remove("a/", ids[0]);
        assert_eq!(index.prefixes.len(), 1);
        index.remove("a/", ids[1]);
        assert!(index.prefixes.is_empty());
    }
}
