//! Lets a thread that has nothing else to do sync its own proposal.

use std::cell::Cell;

thread_local! {
    /// Whether this thread's next proposal may wait for the disk.
    static IS_ALLOWED: Cell<bool> = const { Cell::new(false) };
}

/// While this exists, the thread's next proposal to an idle [`SingleVoter`](crate::SingleVoter) is written, synced and
/// applied before `propose` returns. Further proposals are queued as usual, so that they share a sync.
///
/// The thread must serve no heartbeats or renewals, and must hold no lock of the state when it proposes.
#[must_use]
pub struct SyncInCaller(());

impl SyncInCaller {
    /// Allows one such proposal in this thread.
    pub fn allow() -> Self {
        IS_ALLOWED.set(true);
        Self(())
    }

    /// Returns whether a proposal is allowed to wait for the disk, and uses the permission up.
    pub(crate) fn take() -> bool {
        IS_ALLOWED.replace(false)
    }
}

impl Drop for SyncInCaller {
    fn drop(&mut self) {
        IS_ALLOWED.set(false);
    }
}
