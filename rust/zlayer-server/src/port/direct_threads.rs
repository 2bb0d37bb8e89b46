//! The threads of direct connections, each of which carries the calls of one blocking caller.
//!
//! Such a connection has a thread to itself. The thread may therefore sync a lone write: a slow disk
//! delays no heartbeat, no renewal and no other caller's read.

use std::sync::{Mutex, MutexGuard, PoisonError};

use zlayer_net::task::boxed;

use super::shards::{Load, Shards};

/// Maximum number of direct connections of a server. Further callers use their shared connections.
const THREADS_MAX: usize = 32;

/// Starts threads on demand, and reuses them.
pub(crate) struct DirectThreads(Mutex<Option<Shards>>);

impl DirectThreads {
    pub(crate) fn new() -> Self {
        Self(Mutex::new(Some(Shards::new("zlayer-direct"))))
    }

    fn shards(&self) -> MutexGuard<'_, Option<Shards>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Run a connection's future on a thread that has no other, as [`Shards::spawn`] does. If there
    /// is none, `serve` is dropped, which closes the connection.
    pub(super) fn spawn<F: Future<Output = ()> + Send + 'static>(
        &self,
        serve: impl FnOnce(Load) -> F,
    ) {
        if let Some(shards) = &mut *self.shards()
            && (shards.has_idle() || (shards.count() < THREADS_MAX && shards.add().is_ok()))
        {
            shards.spawn(|load| boxed(serve(load)));
        }
    }

    /// End the threads, and start no more.
    pub(crate) fn stop(&self) {
        let shards = self.shards().take();
        drop(shards);
    }
}
