//! A cluster of servers in one process, each with a simulated disk of its own.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio::time::{Instant, sleep};
use zlayer_core::command::{Command, Outcome};
use zlayer_core::feature_level::LevelRange;
use zlayer_core::record::{CertificateRecord, Labels, NodeId, Profile};
use zlayer_core::time::UnixMs;
use zlayer_wal::sim::{SimFs, Survive};
use zlayer_wal::{Fs, WalLimits};

use crate::replicated::planted::PlantedRaftBug;
use crate::replicated::testing::memory_network::MemoryNetwork;
use crate::{
    ControlLog, Environment, LogHealth, MembershipError, OpenError, ProposeError, Replicated,
    ReplicatedLimits, ReplicatedOptions, Timers,
};

/// Timeout of every wait. Long, since busy machines are slow.
pub(super) const PATIENCE: Duration = Duration::from_secs(30);

/// Time between two checks.
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// A disk, and the server that runs on it, if one does.
#[derive(Default)]
pub(super) struct TestServer {
    pub(super) fs: SimFs,
    pub(super) server: Option<Arc<Replicated>>,
}

/// Maps a server's id and its disk to the file system that the server uses.
pub(super) type WrapFs = Box<dyn Fn(u64, SimFs) -> Arc<dyn Fs> + Send + Sync>;

/// A cluster of servers in one process.
pub(super) struct Cluster {
    pub(super) network: Arc<MemoryNetwork>,
    pub(super) servers: BTreeMap<u64, TestServer>,
    pub(super) snapshot_bytes: u64,
    pub(super) timers: Timers,
    pub(super) limits: ReplicatedLimits,
    pub(super) wal: WalLimits,
    pub(super) planted: PlantedRaftBug,
    /// The feature levels of servers that simulate another version.
    pub(super) levels: BTreeMap<u64, LevelRange>,
    /// Returns the file system that the server with this id works through, over its simulated disk.
    pub(super) wrap_fs: WrapFs,
    next_token: AtomicU64,
}

pub(super) fn addresses(id: u64) -> (String, String) {
    (format!("server-{id}:3671"), format!("server-{id}:3669"))
}

impl Cluster {
    /// Returns a cluster without servers.
    pub(super) fn empty() -> Self {
        Self {
            network: Arc::default(),
            servers: BTreeMap::new(),
            snapshot_bytes: u64::MAX,
            timers: Timers { propose: Duration::from_secs(2), ..Timers::default() },
            limits: ReplicatedLimits::default(),
            wal: WalLimits { segment_bytes: 64 << 10, ..WalLimits::default() },
            planted: PlantedRaftBug::default(),
            levels: BTreeMap::new(),
            wrap_fs: Box::new(|_, fs| Arc::new(fs)),
            next_token: AtomicU64::new(1),
        }
    }

    /// Returns an empty cluster for a test that needs a stable leader: a machine stall of a few
    /// seconds ends no leadership and fails no proposal.
    pub(super) fn steady() -> Self {
        let mut cluster = Self::empty();
        cluster.timers.election_max = Duration::from_secs(5);
        cluster.timers.propose = Timers::default().propose;
        cluster
    }

    /// Returns an empty cluster for a test that waits for several election timeouts and expects no
    /// election: a machine stall of a second starts none.
    pub(super) fn calm() -> Self {
        let mut cluster = Self::empty();
        cluster.timers.election_max = Duration::from_secs(1);
        cluster
    }

    /// Starts servers 1 to `count` and forms a cluster of them.
    pub(super) async fn with_servers(count: u64) -> Self {
        Self::empty().formed(count).await
    }

    /// Starts servers 1 to `count` and forms a cluster of them.
    pub(super) async fn formed(mut self, count: u64) -> Self {
        for id in 1..=count {
            self.start(id);
        }
        let all = (1..=count).map(|id| (id, addresses(id))).collect();
        self.server(1).form(all).await.unwrap();
        // A majority is enough to form it: the last server may not have heard of it yet.
        self.converge().await;
        self
    }

    pub(super) fn options(&self, id: u64) -> ReplicatedOptions {
        let (raft_addr, api_addr) = addresses(id);
        ReplicatedOptions {
            dir: "/log".into(),
            cluster_id: "zl-test".into(),
            node_id: id,
            raft_addr,
            api_addr,
            snapshot_bytes: self.snapshot_bytes,
            timers: self.timers,
            limits: self.limits,
        }
    }

    pub(super) fn try_start(&mut self, id: u64) -> Result<Arc<Replicated>, OpenError> {
        let options = self.options(id);
        let slot = self.servers.entry(id).or_default();
        let environment = Environment {
            fs: (self.wrap_fs)(id, slot.fs.clone()),
            clock: Arc::new(|| UnixMs(1)),
            limits: self.wal,
            levels: self.levels.get(&id).copied().unwrap_or(LevelRange::OWN),
            runtime: None,
        };
        let transport = self.network.transport(id);
        let server = Arc::new(Replicated::open_with_planted_bug(
            options,
            transport,
            environment,
            self.planted,
        )?);
        self.network.connect(id, &server);
        slot.server = Some(Arc::clone(&server));
        Ok(server)
    }

    pub(super) fn start(&mut self, id: u64) -> Arc<Replicated> {
        self.try_start(id).unwrap_or_else(|error| panic!("server {id}: {error}"))
    }

    pub(super) fn server(&self, id: u64) -> Arc<Replicated> {
        Arc::clone(self.servers[&id].server.as_ref().unwrap_or_else(|| panic!("{id} is down")))
    }

    pub(super) fn running(&self) -> impl Iterator<Item = (u64, &Arc<Replicated>)> {
        self.servers.iter().filter_map(|(id, server)| Some((*id, server.server.as_ref()?)))
    }

    pub(super) fn ids(&self) -> Vec<u64> {
        self.servers.keys().copied().collect()
    }

    /// Stops a server like `kill -9`: everything that it wrote stays, synced or not.
    pub(super) fn kill(&mut self, id: u64) {
        self.end(id, SimFs::after_kill);
    }

    /// Ends a server as a power cut does.
    pub(super) fn cut_power(&mut self, id: u64, survive: Survive) {
        self.end(id, |fs| fs.after_power_cut(survive));
    }

    /// Stops a server: first cuts it off, then replaces its disk by the result of `leave`. This
    /// order ensures that everything it has acknowledged is on the disk.
    fn end(&mut self, id: u64, leave: impl FnOnce(&SimFs) -> SimFs) {
        let all = self.ids();
        self.network.isolate(&[id], &all);
        self.network.disconnect(id);
        let server = self.servers.get_mut(&id).unwrap();
        server.fs = leave(&server.fs);
        if let Some(server) = server.server.take() {
            std::thread::spawn(move || server.abort_for_test());
        }
    }

    /// Restarts a stopped server, and restores its links.
    pub(super) fn restart(&mut self, id: u64) -> Arc<Replicated> {
        for other in self.ids() {
            self.network.set(
                id,
                other,
                crate::replicated::testing::memory_network::LinkQuality::default(),
            );
            self.network.set(
                other,
                id,
                crate::replicated::testing::memory_network::LinkQuality::default(),
            );
        }
        self.start(id)
    }

    /// Waits for a leader and returns it.
    pub(super) async fn leader(&self) -> (u64, Arc<Replicated>) {
        self.leader_among(&self.ids()).await
    }

    pub(super) async fn leader_among(&self, ids: &[u64]) -> (u64, Arc<Replicated>) {
        let deadline = Instant::now() + PATIENCE;
        loop {
            for (id, server) in self.running().filter(|(id, _)| ids.contains(id)) {
                if server.leadership().borrow().own.is_some() {
                    return (id, Arc::clone(server));
                }
            }
            assert!(Instant::now() < deadline, "nobody leads: {:?}", self.healths());
            sleep(POLL_INTERVAL).await;
        }
    }

    pub(super) fn healths(&self) -> BTreeMap<u64, LogHealth> {
        self.running().map(|(id, server)| (id, server.health())).collect()
    }

    /// Proposes to the leader until there is an answer. Only for commands that may be applied twice.
    pub(super) async fn write(&self, command: &Command) -> Outcome {
        let deadline = Instant::now() + PATIENCE;
        loop {
            let (_, leader) = self.leader().await;
            match leader.propose(command.clone()).await {
                Ok(outcome) => return outcome,
                Err(error) => assert!(Instant::now() < deadline, "{error}"),
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Creates a token with many uses.
    pub(super) async fn token(&self) -> u64 {
        let token = self.next_token.fetch_add(1, Ordering::Relaxed);
        self.write(&create_token(token)).await;
        token
    }

    pub(super) async fn enrol(&self, token: u64, key: u64) -> NodeId {
        match self.write(&redeem(token, key)).await {
            Outcome::Redeemed { node_id, .. } => node_id,
            other => panic!("{other:?}"),
        }
    }

    /// Waits until all running servers have applied the same entries. Returns the hash of their state.
    pub(super) async fn converge(&self) -> u64 {
        self.converge_on(&self.running().map(|(id, _)| id).collect::<BTreeSet<_>>()).await
    }

    pub(super) async fn converge_on(&self, ids: &BTreeSet<u64>) -> u64 {
        let deadline = Instant::now() + PATIENCE;
        loop {
            let (_, leader) = self.leader_among(&ids.iter().copied().collect::<Vec<_>>()).await;
            if leader.confirm_leader().await.is_ok() {
                // The hash alone is the same before and after entries that hold no command.
                let servers = ids.iter().map(|id| self.server(*id));
                let states: BTreeSet<_> =
                    servers.map(|server| (server.health().last_index, hash(&server))).collect();
                if states.len() == 1 {
                    return states.first().unwrap().1;
                }
            }
            assert!(Instant::now() < deadline, "they do not converge: {:?}", self.healths());
            sleep(POLL_INTERVAL).await;
        }
    }
}

impl Cluster {
    /// Starts a new server and adds it as a learner.
    pub(super) async fn add(&mut self, id: u64) -> Result<(), MembershipError> {
        self.start(id);
        let (raft_addr, api_addr) = addresses(id);
        let (_, leader) = self.leader().await;
        leader.add_learner(id, raft_addr, api_addr).await
    }

    pub(super) async fn promote(&self, ids: &[u64]) -> Result<(), MembershipError> {
        let (_, leader) = self.leader().await;
        leader.promote(ids.iter().copied().collect()).await
    }

    pub(super) async fn voters(&self) -> BTreeSet<u64> {
        self.leader().await.1.members().voters
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        // Stop each server on its own thread, so that none waits for another.
        for server in self.servers.values_mut() {
            if let Some(server) = server.server.take() {
                std::thread::spawn(move || server.abort_for_test());
            }
        }
    }
}

pub(super) fn hash(server: &Replicated) -> u64 {
    server.state().with_state(|state| {
        state.check_invariants();
        state.hash()
    })
}

/// Waits until a server has stopped. Returns why.
pub(super) async fn stopped(server: &Replicated) -> String {
    let deadline = Instant::now() + PATIENCE;
    loop {
        if let Some(reason) = server.health().stopped {
            return reason;
        }
        assert!(Instant::now() < deadline, "it does not stop");
        sleep(POLL_INTERVAL).await;
    }
}

pub(super) fn jti(number: u64) -> String {
    format!("{number:032x}")
}

pub(super) fn create_token(number: u64) -> Command {
    Command::CreateToken {
        jti: jti(number),
        name: String::new(),
        expires_ms: UnixMs(3_600_000),
        role: zlayer_core::record::TokenRole::Worker,
        uses_max: 10_000,
        labels: Labels::new(),
        labels_allowed: Vec::new(),
        grants: Vec::new(),
    }
}

pub(super) fn redeem(token: u64, key: u64) -> Command {
    Command::Redeem {
        jti: jti(token),
        name: String::new(),
        labels: Labels::new(),
        profile: Profile::default(),
        certificate: CertificateRecord {
            serial: format!("{key:x}"),
            key_hash: format!("{key:064x}"),
            not_after_ms: UnixMs(86_400_000),
        },
    }
}

/// Returns whether the error says that nothing was done.
pub(super) fn is_refused(error: &ProposeError) -> bool {
    matches!(
        error,
        ProposeError::NotLeader { .. } | ProposeError::NoLeader | ProposeError::Overloaded
    )
}
