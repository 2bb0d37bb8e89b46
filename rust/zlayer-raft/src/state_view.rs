//! Shared access to the control state: many readers, and the log that applies to it.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard, TryLockError};

use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::sync::{Notify, watch};
use tokio::task::block_in_place;
use zlayer_core::command::{Command, Entry, Outcome};
use zlayer_core::state::State;

use crate::lock_turns::{LockTurn, LockTurns};

/// Shared access to the control state: any number of readers, and the log as its only writer.
#[derive(Debug)]
pub struct StateView {
    state: RwLock<State>,
    lock_turns: LockTurns,
    values: watch::Sender<u64>,
    assignments: watch::Sender<u64>,
    /// Incremented while the state is locked for writing.
    other_changes: AtomicU64,
}

/// Whether a command can change nothing but values, and the claims of work queues.
fn writes_only_values(command: &Command) -> bool {
    match command {
        Command::Batch { writes } => writes.iter().all(|write| write.write_bytes().is_some()),
        Command::ExpireValues { .. } => true,
        _ => command.write_bytes().is_some(),
    }
}

impl StateView {
    pub(crate) fn new(state: State) -> Self {
        let values = watch::channel(state.values_revision()).0;
        let assignments = watch::channel(state.assignments_revision()).0;
        let lock_turns = LockTurns::default();
        let other_changes = AtomicU64::default();
        Self { state: RwLock::new(state), lock_turns, values, assignments, other_changes }
    }

    /// Calls `read` with the state. The log can't apply entries meanwhile, so `read` should copy
    /// what it needs and return quickly; it must not call the log.
    pub fn with_state<T>(&self, read: impl FnOnce(&State) -> T) -> T {
        read(&self.read())
    }

    /// Calls [`State::repack_events`]. Entries wait meanwhile.
    pub fn repack_events(&self) {
        self.write().repack_events();
    }

    /// Registers a wait for the locks with these fences. Call this before reading the state: only later changes wake
    /// the caller.
    pub fn lock_turn(&self, fences: Vec<u64>) -> LockTurn<'_> {
        self.lock_turns.wait(fences)
    }

    /// Returns a watch of [`State::values_revision`]. It changes when the change can be read.
    pub fn watch_values(&self) -> watch::Receiver<u64> {
        self.values.subscribe()
    }

    /// Returns a watch of [`State::assignments_revision`]: the tasks of a job change assignments without an event.
    pub fn watch_assignments(&self) -> watch::Receiver<u64> {
        self.assignments.subscribe()
    }

    /// Returns a counter that grows whenever anything other than values may have changed. It covers
    /// every change that the caller has already read.
    pub fn other_changes(&self) -> u64 {
        self.other_changes.load(Ordering::Acquire)
    }

    /// Returns [`State::is_migrated_by`], without locking the state for an ordinary command.
    pub(crate) fn is_migrated_by(&self, command: &Command) -> bool {
        command.raises_to().is_some() && self.with_state(|state| state.is_migrated_by(command))
    }

    /// Applies an entry. Returns its outcome and the newest event's revision after it.
    pub(crate) fn apply(&self, index: u64, entry: &Entry) -> (Outcome, u64) {
        let mut state = self.write();
        if !writes_only_values(&entry.command) {
            self.other_changes.fetch_add(1, Ordering::Release);
        }
        let outcome = state.apply(index, entry);
        let revision = state.revision();
        let values = state.values_revision();
        let assignments = state.assignments_revision();
        let waiters = self.lock_turns.decided(&state, state.applied_index(), &entry.command);
        drop(state);
        self.notify(&waiters, values, assignments);
        (outcome, revision)
    }

    /// Replaces the state.
    pub(crate) fn replace(&self, state: State) {
        let values = state.values_revision();
        let assignments = state.assignments_revision();
        let mut current = self.write();
        self.other_changes.fetch_add(1, Ordering::Release);
        let old = std::mem::replace(&mut *current, state);
        // Release the lock first, so that readers do not wait while the old state is dropped.
        drop(current);
        drop(old);
        self.notify(&self.lock_turns.all(), values, assignments);
    }

    fn notify(&self, waiters: &[Arc<Notify>], values: u64, assignments: u64) {
        for waiter in waiters {
            waiter.notify_one();
        }
        self.values.send_if_modified(|seen| std::mem::replace(seen, values) != values);
        self.assignments
            .send_if_modified(|seen| std::mem::replace(seen, assignments) != assignments);
    }

    /// Moves the applied index on, so that the next entry is out of order.
    #[cfg(test)]
    pub(crate) fn apply_for_test(&self, index: u64) {
        let command = Command::HoldExpiry { due: 0, leases: 0 };
        self.apply(index, &Entry { stamp_ms: zlayer_core::time::UnixMs(0), command });
    }

    /// Takes the write lock. If that blocks, another thread takes over this thread's engine tasks, so that a slow
    /// reader does not stall them.
    fn write(&self) -> RwLockWriteGuard<'_, State> {
        let wait = || self.state.write().unwrap_or_else(PoisonError::into_inner);
        match self.state.try_write() {
            Ok(state) => state,
            Err(TryLockError::Poisoned(poisoned)) => poisoned.into_inner(),
            Err(TryLockError::WouldBlock) => match Handle::try_current() {
                Ok(handle) if handle.runtime_flavor() == RuntimeFlavor::MultiThread => {
                    block_in_place(wait)
                }
                _ => wait(),
            },
        }
    }

    fn read(&self) -> RwLockReadGuard<'_, State> {
        // A panic while applying stops the log, so the state that is read is its last one.
        self.state.read().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use zlayer_core::time::UnixMs;

    use super::*;

    #[test]
    fn every_command_except_value_writes_counts_as_another_change() {
        let view = StateView::new(State::new("test".into()));
        let write = Command::Transact { conditions: Vec::new(), writes: Vec::new() };
        let grants = Command::SetGrants { node_id: 1, add: Vec::new(), remove: Vec::new() };
        let commands = [
            (write.clone(), 0),
            (Command::Batch { writes: vec![write.clone(), write.clone()] }, 0),
            (grants.clone(), 1),
            (Command::Batch { writes: vec![write, grants] }, 2),
        ];
        for (command, count) in commands {
            let index = view.with_state(State::applied_index) + 1;
            view.apply(index, &Entry { stamp_ms: UnixMs(0), command });
            assert_eq!(view.other_changes(), count);
        }
        view.replace(view.with_state(State::clone));
        assert_eq!(view.other_changes(), 3);
    }
}
