//! Wakes only the waiters of a lock that an entry affects: a lock may have thousands of waiters, and each handover
//! concerns two of them.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tokio::sync::Notify;
use zlayer_core::command::{Command, ValueUpdate};
use zlayer_core::names::work_queues::claims_lock;
use zlayer_core::state::State;

/// The waiting calls, by the fences of their lock requests.
type Waiting = HashMap<u64, Vec<Arc<Notify>>>;

/// The calls that are waiting for locks.
#[derive(Debug, Default)]
pub(crate) struct LockTurns(Mutex<Waiting>);

/// A call that waits for some locks. Dropping it cancels the wait.
#[derive(Debug)]
pub struct LockTurn<'a> {
    turns: &'a LockTurns,
    fences: Vec<u64>,
    decided: Arc<Notify>,
}

/// Return the locks that a command may have granted to waiters; `None` if that is not known.
fn locks_handed_over(command: &Command) -> Option<Vec<String>> {
    Some(match command {
        Command::ReleaseLocks { items } => items.iter().map(|item| item.name.clone()).collect(),
        Command::UpdateValues {
            update:
                ValueUpdate::Enqueue { queue, .. }
                | ValueUpdate::Complete { queue, .. }
                | ValueUpdate::PutBack { queue, .. },
            ..
        } => vec![claims_lock(queue)],
        Command::Batch { writes } => {
            writes.iter().filter_map(locks_handed_over).flatten().collect()
        }
        Command::AcquireLock { .. } | Command::AcquireInMode { .. } => Vec::new(),
        _ => return None,
    })
}

impl LockTurns {
    fn waiting(&self) -> MutexGuard<'_, Waiting> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Register a wait for the locks with these fences. Earlier changes are already visible in the state.
    pub(crate) fn wait(&self, fences: Vec<u64>) -> LockTurn<'_> {
        let decided = Arc::<Notify>::default();
        let mut waiting = self.waiting();
        for fence in &fences {
            waiting.entry(*fence).or_default().push(Arc::clone(&decided));
        }
        drop(waiting);
        LockTurn { turns: self, fences, decided }
    }

    /// Return the waiters to wake after `command`, at `index`, was applied to `state`.
    pub(crate) fn decided(&self, state: &State, index: u64, command: &Command) -> Vec<Arc<Notify>> {
        let waiting = self.waiting();
        if waiting.is_empty() {
            return Vec::new();
        }
        let waiters_for = |fence: u64| waiting.get(&fence).into_iter().flatten().cloned();
        // A call may wait on a follower that has not yet applied the entry that requested the lock.
        let mut to_wake: Vec<_> = waiters_for(index).collect();
        if let Command::ReleaseLocks { items } = command {
            to_wake.extend(items.iter().flat_map(|item| waiters_for(item.fence)));
        }
        match locks_handed_over(command) {
            Some(names) => {
                for lock in names.iter().filter_map(|name| state.lock(name)) {
                    let holders = lock.leases().take(lock.holders);
                    to_wake.extend(holders.flat_map(|(fence, _)| waiters_for(fence)));
                }
            }
            None if state.locks_revision() == index => {
                to_wake.extend(waiting.values().flatten().cloned());
            }
            None => {}
        }
        to_wake
    }

    /// Return all waiters.
    pub(crate) fn all(&self) -> Vec<Arc<Notify>> {
        self.waiting().values().flatten().cloned().collect()
    }
}

impl LockTurn<'_> {
    /// Wait until the state of one of the locks may have changed.
    pub async fn decided(&self) {
        self.decided.notified().await;
    }
}

impl Drop for LockTurn<'_> {
    fn drop(&mut self) {
        let mut waiting = self.turns.waiting();
        for fence in &self.fences {
            if let Some(calls) = waiting.get_mut(fence) {
                calls.retain(|call| !Arc::ptr_eq(call, &self.decided));
                if calls.is_empty() {
                    waiting.remove(fence);
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;
    use zlayer_core::command::{Entry, HeldLock};
    use zlayer_core::time::UnixMs;

    use super::*;
    use crate::state_view::StateView;

    /// Create a state at a feature level that supports lock queues.
    fn view() -> StateView {
        let view = StateView::new(State::new("c1".into()));
        apply(&view, 1, Command::RaiseFeatureLevel { to: 2 });
        apply(&view, 2, Command::RaiseFeatureLevel { to: 3 });
        view
    }

    fn apply(view: &StateView, index: u64, command: Command) {
        view.apply(index, &Entry { stamp_ms: UnixMs(1), command });
    }

    fn request_lock(view: &StateView, index: u64) {
        let name = "a".to_owned();
        let holder = format!("{index:032x}");
        let command =
            Command::AcquireLock { name, holder, owner: String::new(), ttl_ms: 1_000, queue: true };
        apply(view, index, command);
    }

    fn release(view: &StateView, index: u64, fence: u64) {
        let items = vec![HeldLock { name: "a".into(), fence }];
        apply(view, index, Command::ReleaseLocks { items });
    }

    fn is_woken(turn: &LockTurn<'_>) -> bool {
        turn.decided().now_or_never().is_some()
    }

    #[test]
    fn a_release_wakes_only_the_next_holder() {
        let view = view();
        (11..=14).for_each(|index| request_lock(&view, index));
        let second = view.lock_turn(vec![12]);
        let third = view.lock_turn(vec![13]);
        let fourth = view.lock_turn(vec![14]);
        request_lock(&view, 15);
        assert!(!is_woken(&second), "somebody else asked");
        release(&view, 16, 11);
        assert!(is_woken(&second) && !is_woken(&third) && !is_woken(&fourth));
        // A waiter that leaves the queue is woken; the others keep waiting.
        release(&view, 17, 14);
        assert!(is_woken(&fourth) && !is_woken(&third));
        drop((second, third, fourth));
        assert!(view.lock_turn(Vec::new()).turns.waiting().is_empty(), "nobody is left behind");
    }

    #[test]
    fn a_waiter_registered_before_its_entry_is_applied_is_woken_by_it() {
        let view = view();
        let turn = view.lock_turn(vec![12, 19]);
        request_lock(&view, 11);
        assert!(!is_woken(&turn));
        request_lock(&view, 12);
        assert!(is_woken(&turn));
    }

    #[test]
    fn replacing_the_state_wakes_all_waiters() {
        let view = view();
        let first = view.lock_turn(vec![1]);
        let second = view.lock_turn(vec![2]);
        view.replace(State::new("c1".into()));
        assert!(is_woken(&first) && is_woken(&second));
    }
}
