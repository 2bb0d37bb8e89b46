//! Report of changes that many watched.

use serde::Serialize;

use crate::deliveries::Deliveries;
use crate::process::Machine;

/// What came of a run.
#[derive(Debug, Serialize)]
pub struct WatchReport {
    /// Connections, each with a watch of values and one of nodes.
    pub(crate) watchers: usize,
    /// From the first change until all were delivered.
    pub(crate) seconds: f64,
    /// Time until the writer of a value had its answer.
    pub(crate) put_p50_ms: Option<f64>,
    pub(crate) put_p99_ms: Option<f64>,
    pub(crate) values: WatchedChanges,
    pub(crate) nodes: WatchedChanges,
    /// User and system time of all servers in these seconds.
    pub(crate) server_cpu_seconds: f64,
    /// The same of this process: it may be what limits the servers.
    pub(crate) load_cpu_seconds: f64,
    /// Growth of the servers' resident memory, together, by opening both watches on a connection.
    pub(crate) server_rss_bytes_per_watcher: f64,
    /// Watches that ended, and went on where they were.
    pub(crate) resumed: u64,
    pub(crate) machine: Machine,
}

/// Changes of one kind.
#[derive(Debug, Serialize)]
pub(crate) struct WatchedChanges {
    pub(crate) changes: u64,
    /// One for each change and watch.
    pub(crate) deliveries: u64,
    pub(crate) lost: u64,
    pub(crate) repeated: u64,
    /// Time from the sending of a change to a watcher that knows it.
    pub(crate) p50_ms: Option<f64>,
    pub(crate) p99_ms: Option<f64>,
    pub(crate) max_ms: Option<f64>,
}

impl WatchedChanges {
    /// Summarize so many changes, and their deliveries to so many watches.
    pub(crate) fn new(changes: u64, deliveries: &Deliveries, watchers: usize) -> Self {
        let times = deliveries.times();
        Self {
            changes,
            deliveries: times.total(),
            lost: (changes * watchers as u64).saturating_sub(times.total()),
            repeated: deliveries.repeated(),
            p50_ms: times.quantile_ms(0.5),
            p99_ms: times.quantile_ms(0.99),
            max_ms: times.quantile_ms(1.0),
        }
    }
}
