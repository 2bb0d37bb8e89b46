//! The servers of the benchmark: real files, a network in memory.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use tokio::runtime::Runtime;
use zlayer_raft::memory_network::MemoryNetwork;
use zlayer_raft::{
    ControlLog, Replicated, ReplicatedLimits, ReplicatedOptions, RequestKind, Timers,
};

use crate::phases::{Phase, Phases};

pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(2);

pub(crate) struct Cluster {
    network: Arc<MemoryNetwork>,
    dir: PathBuf,
    servers: BTreeMap<u64, Arc<Replicated>>,
}

impl Cluster {
    /// Starts server 1 as a single-server cluster.
    pub(crate) fn single_server(runtime: &Runtime, dir: &Path) -> Self {
        let (network, dir) = (Arc::default(), dir.to_owned());
        let mut cluster = Self { network, dir, servers: BTreeMap::new() };
        let first = cluster.start(1);
        let all = [(1, ("server-1".to_owned(), String::new()))].into();
        runtime.block_on(first.form(all)).unwrap();
        while first.leadership().borrow().own.is_none() {
            std::thread::sleep(POLL_INTERVAL);
        }
        cluster
    }

    fn start(&mut self, id: u64) -> Arc<Replicated> {
        let options = ReplicatedOptions {
            dir: self.dir_of(id),
            cluster_id: "zl-bench".into(),
            node_id: id,
            raft_addr: format!("server-{id}"),
            api_addr: String::new(),
            snapshot_bytes: 16 << 20,
            timers: Timers::default(),
            limits: ReplicatedLimits::default(),
        };
        let server = Arc::new(Replicated::open(options, self.network.transport(id)).unwrap());
        self.network.connect(id, &server);
        self.servers.insert(id, Arc::clone(&server));
        server
    }

    fn dir_of(&self, id: u64) -> PathBuf {
        self.dir.join(format!("server-{id}"))
    }

    pub(crate) fn server(&self, id: u64) -> Arc<Replicated> {
        Arc::clone(&self.servers[&id])
    }

    fn leader(&self) -> Arc<Replicated> {
        loop {
            let mut servers = self.servers.values();
            match servers.find(|server| server.leadership().borrow().own.is_some()) {
                Some(leader) => return Arc::clone(leader),
                None => std::thread::sleep(POLL_INTERVAL),
            }
        }
    }

    /// Adds a new server and waits until it has caught up.
    pub(crate) fn add(&mut self, runtime: &Runtime, id: u64) {
        self.add_and_record_phases(runtime, id, &mut Phases::begin());
    }

    /// Adds a new server, and records in `phases` when its snapshot is being sent and installed.
    pub(crate) fn add_and_record_phases(
        &mut self,
        runtime: &Runtime,
        id: u64,
        phases: &mut Phases,
    ) {
        let server = self.start(id);
        let pieces =
            self.newest_snapshot_bytes(1).div_ceil(ReplicatedLimits::default().piece_bytes as u64);
        let calls = self.network.calls(RequestKind::Snapshot);
        let leader = self.leader();
        let index = leader.health().last_index;
        let added = runtime.spawn(leader.add_learner(id, format!("server-{id}"), String::new()));
        phases.skip();
        while server.health().last_index < index {
            let is_sent = self.network.calls(RequestKind::Snapshot) - calls >= pieces;
            phases.note(if is_sent { Phase::Installing } else { Phase::Sending });
        }
        runtime.block_on(added).unwrap().unwrap();
        // Wait for the new server's own snapshot, so that saving it does not affect the next
        // measurement.
        self.wait_until_idle();
    }

    /// Waits until no server saves a snapshot.
    pub(crate) fn wait_until_idle(&self) {
        while self.servers.values().any(|server| server.health().is_saving) {
            std::thread::sleep(POLL_INTERVAL);
        }
    }

    /// Returns whether one of these servers is saving a snapshot.
    pub(crate) fn is_saving(&self, ids: &[u64]) -> bool {
        ids.iter().any(|id| self.servers[id].health().is_saving)
    }

    /// Returns the number of snapshots that these servers have saved.
    pub(crate) fn snapshots(&self, ids: &[u64]) -> u64 {
        ids.iter().map(|id| self.servers[id].health().snapshots).sum()
    }

    /// Returns the highest term among these servers, as a count of elections.
    pub(crate) fn elections(&self, ids: &[u64]) -> u64 {
        ids.iter().map(|id| self.servers[id].health().term).max().unwrap_or(0)
    }

    pub(crate) fn newest_snapshot_bytes(&self, id: u64) -> u64 {
        let files = std::fs::read_dir(self.dir_of(id)).unwrap().map(Result::unwrap);
        let snapshots =
            files.filter(|file| file.path().extension().is_some_and(|end| end == "snap"));
        let newest = snapshots.max_by_key(std::fs::DirEntry::file_name);
        newest.map_or(0, |file| file.metadata().unwrap().len())
    }

    pub(crate) fn shutdown(self) {
        for server in self.servers.values() {
            server.shutdown();
        }
    }
}
