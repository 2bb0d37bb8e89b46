//! Clients that write and read continuously, and a check that their history is linearizable. The
//! check uses positions, because every write returns its position in the total order.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Instant;

use tokio::task::JoinHandle;
use tokio::time::sleep;
use zlayer_core::command::Outcome;
use zlayer_core::record::FIRST_WORKER_ID;

use super::rig::{POLL_INTERVAL, jti, redeem};
use crate::{ControlLog, ProposeError, Replicated};

/// Time between two writes of a client, because a token admits only a few thousand nodes.
const PACE: std::time::Duration = std::time::Duration::from_millis(4);

/// Servers that the clients use. A test may remove and replace them.
pub(super) type Servers = Arc<Mutex<BTreeMap<u64, Arc<Replicated>>>>;

/// An operation of a client: its times, and what it saw. A write sees its position, a read the number of writes.
#[derive(Debug, Clone, Copy)]
struct Op {
    began: Instant,
    ended: Instant,
    seen: u64,
}

#[derive(Default)]
struct Seen {
    writes: BTreeMap<u64, Op>,
    reads: Vec<Op>,
    unknown: u64,
}

/// Clients that write and read all the time.
pub(super) struct Clients {
    servers: Servers,
    token: u64,
    seen: Arc<Mutex<Seen>>,
    stop: Arc<AtomicBool>,
    tasks: Vec<JoinHandle<()>>,
}

async fn write(servers: &Servers, token: u64, key: u64, stop: &AtomicBool, seen: &Mutex<Seen>) {
    let began = Instant::now();
    loop {
        let leader = {
            let servers = servers.lock().unwrap();
            let leads = |server: &&Arc<Replicated>| server.leadership().borrow().own.is_some();
            servers.values().find(leads).cloned()
        };
        let answer = match leader {
            Some(leader) => leader.propose(redeem(token, key)).await,
            None => Err(ProposeError::NoLeader),
        };
        match answer {
            Ok(Outcome::Redeemed { node_id, .. }) => {
                let place = node_id - FIRST_WORKER_ID;
                let op = Op { began, ended: Instant::now(), seen: place };
                assert!(seen.lock().unwrap().writes.insert(key, op).is_none());
                return;
            }
            Ok(other) => panic!("{other:?}"),
            // The command takes effect once, however often it is proposed.
            Err(ProposeError::Unknown { .. } | ProposeError::Stopped { .. }) => {
                seen.lock().unwrap().unknown += 1;
            }
            Err(_) => {}
        }
        if stop.load(Ordering::Acquire) {
            return;
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// Reads the number of writes, at any server.
async fn read(servers: &Servers, token: u64, at: usize, seen: &Mutex<Seen>) {
    let server = {
        let servers = servers.lock().unwrap();
        if servers.is_empty() {
            return;
        }
        servers.values().nth(at % servers.len()).cloned()
    };
    let Some(server) = server else { return };
    let began = Instant::now();
    if server.read_barrier().await.is_ok() {
        let count = server.state().with_state(|state| {
            state.token(&jti(token)).map_or(0, |token| token.uses.len() as u64)
        });
        seen.lock().unwrap().reads.push(Op { began, ended: Instant::now(), seen: count });
    }
}

impl Clients {
    /// Starts `writers` writers and two readers.
    pub(super) fn start(servers: &Servers, token: u64, writers: u64) -> Self {
        let seen = Arc::<Mutex<Seen>>::default();
        let stop = Arc::<AtomicBool>::default();
        let next = Arc::new(AtomicU64::new(0));
        let mut tasks = Vec::new();
        for _ in 0..writers {
            let servers = Arc::clone(servers);
            let seen = Arc::clone(&seen);
            let stop = Arc::clone(&stop);
            let next = Arc::clone(&next);
            tasks.push(tokio::spawn(async move {
                while !stop.load(Ordering::Acquire) {
                    let key = next.fetch_add(1, Ordering::Relaxed);
                    write(&servers, token, key, &stop, &seen).await;
                    sleep(PACE).await;
                }
            }));
        }
        for reader in 0..2 {
            let servers = Arc::clone(servers);
            let seen = Arc::clone(&seen);
            let stop = Arc::clone(&stop);
            tasks.push(tokio::spawn(async move {
                let mut at = reader;
                while !stop.load(Ordering::Acquire) {
                    read(&servers, token, at, &seen).await;
                    at += 1;
                    sleep(POLL_INTERVAL).await;
                }
            }));
        }
        Self { servers: Arc::clone(servers), token, seen, stop, tasks }
    }

    pub(super) fn written(&self) -> usize {
        self.seen.lock().unwrap().writes.len()
    }

    /// Waits for `more` further writes.
    pub(super) async fn await_more(&self, more: usize) {
        let goal = self.written() + more;
        let deadline = tokio::time::Instant::now() + super::rig::PATIENCE;
        while self.written() < goal {
            assert!(tokio::time::Instant::now() < deadline, "writes do not flow");
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Stops the clients. While they write, the servers' states are equal only by chance.
    pub(super) async fn stop(&mut self) {
        self.stop.store(true, Ordering::Release);
        for task in self.tasks.drain(..) {
            task.await.unwrap();
        }
    }

    /// Stops the clients, checks what they saw, and that every server that is up has all acknowledged writes.
    pub(super) async fn check(mut self) -> u64 {
        self.stop().await;
        let servers: Vec<_> = self.servers.lock().unwrap().values().cloned().collect();
        for server in &servers {
            // The last acknowledged writes may still be on their way to some servers.
            let caught_up = async {
                while server.read_barrier().await.is_err() {
                    sleep(POLL_INTERVAL).await;
                }
            };
            tokio::time::timeout(super::rig::PATIENCE, caught_up).await.unwrap();
        }
        let seen = self.seen.lock().unwrap();
        linearizable(&seen);
        for server in &servers {
            server.state().with_state(|state| {
                let uses = &state.token(&jti(self.token)).unwrap().uses;
                for (key, op) in &seen.writes {
                    let place = uses.get(&format!("{key:064x}")).map(|id| id - FIRST_WORKER_ID);
                    assert_eq!(place, Some(op.seen), "an acknowledged write of key {key} is lost");
                }
            });
        }
        seen.unknown
    }
}

/// Checks linearizability: every write has its own position, and one that begins after another has ended comes later.
fn linearizable(seen: &Seen) {
    let mut places: Vec<_> = seen.writes.values().map(|op| op.seen).collect();
    places.sort_unstable();
    places.dedup();
    assert_eq!(places.len(), seen.writes.len(), "a place was given twice");
    // The highest position seen by the end of each operation. An operation that starts later must
    // not see less.
    let mut ends: Vec<(Instant, u64)> =
        seen.writes.values().map(|op| (op.ended, op.seen + 1)).collect();
    ends.extend(seen.reads.iter().map(|op| (op.ended, op.seen)));
    ends.sort_unstable();
    let mut floor = 0;
    let floors: Vec<(Instant, u64)> = ends
        .into_iter()
        .map(|(end, least)| {
            floor = floor.max(least);
            (end, floor)
        })
        .collect();
    let floor_at = |time: Instant| {
        let at = floors.partition_point(|(end, _)| *end < time);
        at.checked_sub(1).map_or(0, |at| floors[at].1)
    };
    for (key, op) in &seen.writes {
        let floor = floor_at(op.began);
        assert!(op.seen >= floor, "write of {key} got place {}, behind {floor} were seen", op.seen);
    }
    for op in &seen.reads {
        let floor = floor_at(op.began);
        assert!(op.seen >= floor, "a read saw {} where {floor} were seen before", op.seen);
    }
}
