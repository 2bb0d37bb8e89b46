//! Time that stands still until a test moves it, for servers, workers and clients that run on their own threads.

use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};

use serde_json::Value;
use zlayer_net::clock::Clock;
use zlayer_server::ServerNode;

/// The server's tick interval, in milliseconds. A server treats a much longer gap as a pause of its
/// own process, and extends every lease by that gap.
const STEP_MS: u64 = 100;

/// The time of all leases in a test. Timers, such as those of Raft and of sockets, go on in real time.
pub(crate) struct PausedTime {
    pub(crate) now_ms: &'static AtomicU64,
    /// Each server's number of ticks at the last step.
    ticks: Mutex<Vec<Value>>,
}

impl PausedTime {
    pub(crate) fn new() -> Self {
        Self { now_ms: Box::leak(Box::default()), ticks: Mutex::default() }
    }

    /// Make a clock that reads 0 now.
    pub(crate) fn clock(&self) -> Clock {
        Clock::manual(self.now_ms)
    }

    /// Advance by one tick if each of these servers has ticked since the last step. A stall of the
    /// test machine thus uses up no lease.
    pub(crate) fn step<'a>(&self, servers: impl IntoIterator<Item = &'a ServerNode>) {
        let mut before = self.ticks.lock().unwrap();
        let metrics = servers.into_iter().map(|one| serde_json::from_slice(&one.metrics_json()));
        let ticks: Vec<_> =
            metrics.map(|all: Result<Value, _>| all.unwrap()["ticks_total"].take()).collect();
        if ticks.iter().zip(&*before).all(|(now, before)| now != before) {
            self.now_ms.fetch_add(STEP_MS, Ordering::SeqCst);
            *before = ticks;
        }
    }
}
