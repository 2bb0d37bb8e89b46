//! Generates the load: small commits at a fixed rate, and large filler commits that make the log
//! grow.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use tokio::runtime::Runtime;
use tokio::task::JoinHandle;
use tokio::time::{MissedTickBehavior, interval, sleep};
use zlayer_core::command::Command;
use zlayer_core::record::Value;
use zlayer_raft::{ControlLog, Replicated};

/// Small commits that are begun each second.
pub(crate) const RATE: u64 = 200;

/// Larger commits that are begun each second.
pub(crate) const FILLER_RATE: u64 = 32;

/// Size of a large commit's value, in bytes.
pub(crate) const FILLER_BYTES: usize = 64_000;

/// Number of keys that the commits overwrite in rotation, so that the state does not grow.
const KEYS: u64 = 64;

/// A commit: when it was due, and when it was answered.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Commit {
    pub(crate) due: Instant,
    pub(crate) answered: Instant,
}

pub(crate) struct Load {
    is_over: Arc<AtomicBool>,
    small: JoinHandle<Vec<Commit>>,
    filler: JoinHandle<Vec<Commit>>,
}

/// The benchmark fails if a commit is not acknowledged within this time.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(60);

/// Time between two attempts of one commit.
const RETRY_INTERVAL: Duration = Duration::from_millis(2);

/// Writes a value through the current leader, and retries until the write is acknowledged.
async fn put_one(servers: &[Arc<Replicated>], due: Instant, key: String, bytes: usize) -> Commit {
    while due.elapsed() < COMMIT_TIMEOUT {
        let leader = servers.iter().find(|server| server.leadership().borrow().own.is_some());
        if let Some(leader) = leader {
            let value = Value(vec![b'v'; bytes]);
            let put = Command::Put { key: key.clone(), value, if_revision: None };
            if leader.propose(put).await.is_ok() {
                return Commit { due, answered: Instant::now() };
            }
        }
        sleep(RETRY_INTERVAL).await;
    }
    panic!("a commit took longer than {COMMIT_TIMEOUT:?}");
}

/// Puts values at a fixed rate.
async fn put(
    servers: Arc<Vec<Arc<Replicated>>>,
    is_over: Arc<AtomicBool>,
    prefix: &'static str,
    (rate, bytes): (u64, usize),
) -> Vec<Commit> {
    let mut due = interval(Duration::from_micros(1_000_000 / rate));
    due.set_missed_tick_behavior(MissedTickBehavior::Burst);
    let mut waiting = Vec::new();
    let mut number = 0;
    while !is_over.load(Ordering::Relaxed) {
        let due = due.tick().await.into_std();
        number += 1;
        let key = format!("{prefix}/{}", number % KEYS);
        let servers = Arc::clone(&servers);
        waiting.push(tokio::spawn(async move { put_one(&servers, due, key, bytes).await }));
    }
    let mut commits = Vec::new();
    for commit in waiting {
        commits.push(commit.await.unwrap());
    }
    commits
}

impl Load {
    pub(crate) fn begin(runtime: &Runtime, servers: Vec<Arc<Replicated>>) -> Self {
        let servers = Arc::new(servers);
        let is_over = Arc::new(AtomicBool::new(false));
        let small = put(Arc::clone(&servers), Arc::clone(&is_over), "small", (RATE, 128));
        let filler = put(servers, Arc::clone(&is_over), "filler", (FILLER_RATE, FILLER_BYTES));
        Self { is_over, small: runtime.spawn(small), filler: runtime.spawn(filler) }
    }

    /// Ends the load. Returns the small commits.
    pub(crate) fn end(self, runtime: &Runtime) -> Vec<Commit> {
        self.is_over.store(true, Ordering::Relaxed);
        runtime.block_on(async {
            self.filler.await.unwrap();
            self.small.await.unwrap()
        })
    }
}
