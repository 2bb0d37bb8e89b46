//! A cluster of servers under test, and workers with real sessions.

use std::cell::RefCell;
use std::collections::HashMap;
use std::net::SocketAddr;
use std::os::fd::BorrowedFd;
use std::time::{Duration, Instant};

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use serde_json::Value;
use tempfile::TempDir;
use zlayer_client::session::{SessionOptions, Timing, WorkerSession};
use zlayer_core::command::{Command, Outcome};
use zlayer_core::record::{CertificateRecord, Inventory, Labels, NodeId, Profile};
use zlayer_core::state::EventsQuery;
use zlayer_core::time::UnixMs;
use zlayer_lease::ttl::AdaptiveTtlConfig;
use zlayer_net::clock::Clock;
use zlayer_requests::options::{MemberOptions, RaftOptions, ServerLimits, ServerOptions};
use zlayer_requests::{AdminError, AdminRequest, AdminResponse};
use zlayer_server::ServerNode;

use crate::paused_time::PausedTime;
use crate::pki::{CLUSTER, Ca, Leaf};
use crate::ports::ReservedPort;

/// Timeout of every wait. It is far longer than any wait needs, even on a busy machine.
pub(crate) const PATIENCE: Duration = Duration::from_secs(60);

/// Lease settings for tests in real time, so long that no lease expires in a slow test.
const LONG_TTL: AdaptiveTtlConfig = AdaptiveTtlConfig {
    min_ttl_secs: 600,
    max_ttl_secs: 600,
    grace_secs: 60,
    max_heartbeats_per_second: 50,
    failover_ttl_secs: 300,
};

const HOUR_MS: u64 = 3_600_000;

pub(crate) struct Fleet {
    pub(crate) ca: Ca,
    pub(crate) options: Vec<ServerOptions>,
    /// The servers by position; `None` while one is down.
    pub(crate) servers: Vec<Option<ServerNode>>,
    numbers: u64,
    /// Answers that came while a test waited for another one, by server and ticket.
    kept: RefCell<HashMap<(usize, u64), Result<AdminResponse, AdminError>>>,
    /// Time between heartbeats, milliseconds; 0 for the default.
    heartbeat_ms: u64,
    ttl: AdaptiveTtlConfig,
    /// The time of its servers and workers; `None` for real time.
    time: Option<PausedTime>,
    dir: TempDir,
    ports: Vec<ReservedPort>,
}

/// Wait until the condition holds. It is polled, because there is no event for it.
pub(crate) fn until(what: &str, mut is_so: impl FnMut() -> bool) {
    let end = Instant::now() + PATIENCE;
    while !is_so() {
        assert!(Instant::now() < end, "{what}");
        std::thread::sleep(Duration::from_millis(5));
    }
}

pub(crate) fn json(bytes: &[u8]) -> Value {
    serde_json::from_slice(bytes).unwrap()
}

/// Wait for the wake-up descriptor, and take the answer with this ticket.
pub(crate) fn answer(node: &ServerNode, ticket: u64) -> Result<AdminResponse, AdminError> {
    let end = Instant::now() + PATIENCE;
    loop {
        // SAFETY: the server outlives this call and owns the descriptor.
        #[allow(unsafe_code)]
        let fd = unsafe { BorrowedFd::borrow_raw(node.wake_fd()) };
        let timeout = Timespec { tv_sec: 1, tv_nsec: 0 };
        poll(&mut [PollFd::new(&fd, PollFlags::IN)], Some(&timeout)).unwrap();
        if let Some(done) = node.drain(usize::MAX).into_iter().find(|done| done.ticket == ticket) {
            return done.result;
        }
        assert!(Instant::now() < end, "no answer");
    }
}

fn outcome(answered: AdminResponse) -> Outcome {
    match answered {
        AdminResponse::Outcome(outcome) => outcome,
        other => panic!("no outcome: {other:?}"),
    }
}

impl Fleet {
    /// Start `count` servers that know no others. A busy machine starts no election among them; a killed leader is replaced at once.
    pub(crate) fn new(count: u64) -> Self {
        Self::beating(count, 500)
    }

    /// As [`Fleet::new`], with this time between heartbeats.
    pub(crate) fn beating(count: u64, heartbeat_ms: u64) -> Self {
        Self::with_timers(count, heartbeat_ms, LONG_TTL, None)
    }

    /// As [`Fleet::beating`], for tests of leases. Time advances only through methods such as
    /// [`Fleet::step`], and a worker's lease lasts 3 s plus the given grace.
    pub(crate) fn paused(count: u64, heartbeat_ms: u64, grace_secs: u32) -> Self {
        let ttl = AdaptiveTtlConfig { min_ttl_secs: 3, grace_secs, ..LONG_TTL };
        Self::with_timers(count, heartbeat_ms, ttl, Some(PausedTime::new()))
    }

    fn with_timers(
        count: u64,
        heartbeat_ms: u64,
        ttl: AdaptiveTtlConfig,
        time: Option<PausedTime>,
    ) -> Self {
        let (ca, dir) = (Ca::new(), TempDir::new().unwrap());
        let mut fleet = Self {
            ca,
            options: Vec::new(),
            servers: Vec::new(),
            numbers: 0,
            kept: RefCell::default(),
            heartbeat_ms,
            ttl,
            time,
            dir,
            ports: Vec::new(),
        };
        for id in 1..=count {
            let options = fleet.options_of(id);
            fleet.servers.push(Some(ServerNode::with_clock(&options, fleet.clock()).unwrap()));
            fleet.options.push(options);
        }
        fleet
    }

    /// Start `count` servers and form a cluster of them; one of them leads.
    pub(crate) fn formed(count: u64) -> Self {
        Self::new(count).form()
    }

    /// As [`Fleet::formed`], with twice the election timeout, for a test that needs its leader to stay.
    pub(crate) fn steady(count: u64) -> Self {
        Self::formed_beating(count, 1_000)
    }

    /// As [`Fleet::formed`], with this time between heartbeats; an election begins after 5.5 to 7 times as long.
    pub(crate) fn formed_beating(count: u64, heartbeat_ms: u64) -> Self {
        Self::beating(count, heartbeat_ms).form()
    }

    /// Form a cluster of all servers; one of them leads, and all know it and each other.
    pub(crate) fn form(self) -> Self {
        let mut fleet = self;
        let members = (0..fleet.options.len()).map(|at| fleet.member(at)).collect();
        assert_eq!(fleet.admin_request(0, AdminRequest::Form { members }), Ok(Outcome::Done));
        fleet.leader();
        // A majority is enough for the election: the last server may not have heard of it yet.
        until("all know the leader", || fleet.up().all(|at| fleet.metric(at, "raft_leader") != 0));
        let has_applied = |at| fleet.metric(at, "log_last_index") > 0;
        until("all know the members", || fleet.up().all(has_applied));
        until("the first raise", || fleet.up().all(|at| fleet.metric(at, "feature_level") > 1));
        fleet
    }

    /// Make a clock of the fleet's time that reads 0 now.
    pub(crate) fn clock(&self) -> Clock {
        self.time.as_ref().map_or_else(Clock::new, PausedTime::clock)
    }

    /// Advance paused time by a tick if a server leads: elections run in real time, and may take long on a busy machine.
    pub(crate) fn step(&self) {
        if self.up().any(|at| self.metric(at, "raft_leads") == 1) {
            self.step_also_without_leader();
        }
    }

    fn step_also_without_leader(&self) {
        if let Some(time) = &self.time {
            time.step(self.servers.iter().flatten());
        }
    }

    /// Let time pass until the condition holds.
    pub(crate) fn pass_until(&self, what: &str, mut is_so: impl FnMut() -> bool) {
        until(what, || {
            self.step();
            is_so()
        });
    }

    /// As [`Fleet::pass_until`], but time also advances while there is no leader.
    pub(crate) fn pass_without_leader_until(&self, what: &str, mut is_so: impl FnMut() -> bool) {
        until(what, || {
            self.step_also_without_leader();
            is_so()
        });
    }

    /// Advance the time by this many milliseconds.
    pub(crate) fn pass(&self, ms: u64) {
        let clock = self.clock();
        self.pass_until("time passes", || clock.now().0 >= ms);
    }

    fn raft(&self, listen: &str) -> RaftOptions {
        RaftOptions {
            listen: listen.into(),
            advertise: String::new(),
            api_addr: String::new(),
            worker_addr: "127.0.0.1:0".into(),
            worker_fallback_addr: String::new(),
            members: Vec::new(),
            heartbeat_ms: self.heartbeat_ms,
        }
    }

    /// Reserve a port for the lifetime of this fleet, and return its address.
    pub(crate) fn reserve_port(&mut self) -> String {
        let port = ReservedPort::new();
        let address = port.address().to_string();
        self.ports.push(port);
        address
    }

    fn options_of(&mut self, id: u64) -> ServerOptions {
        let (listen, raft) = (self.reserve_port(), self.reserve_port());
        let leaf = self.ca.member(id);
        let dir = self.dir.path().join(id.to_string());
        std::fs::create_dir(&dir).unwrap();
        ServerOptions {
            feature_level_max: zlayer_core::feature_level::MAX,
            name: String::new(),
            commit: String::new(),
            node_retention_ms: 0,
            dns: None,
            cluster_id: CLUSTER.into(),
            node_id: id,
            listen,
            join_socket: dir.join("join.sock"),
            artifacts: zlayer_requests::options::ArtifactOptions::default(),
            control_dir: dir.join("control"),
            certificate_pem: leaf.cert,
            key_pem: leaf.key,
            ca_pem: self.ca.pem.clone(),
            ttl: self.ttl,
            limits: ServerLimits::default(),
            raft: Some(self.raft(&raft)),
            static_cluster: None,
        }
    }

    pub(crate) fn member(&self, at: usize) -> MemberOptions {
        let node = self.servers[at].as_ref().unwrap();
        MemberOptions {
            id: self.options[at].node_id,
            raft_addr: node.raft_addr().unwrap().to_string(),
            api_addr: String::new(),
        }
    }

    pub(crate) fn server(&self, at: usize) -> &ServerNode {
        self.servers[at].as_ref().unwrap()
    }

    pub(crate) fn up(&self) -> impl Iterator<Item = usize> + use<> {
        let up: Vec<_> = (0..self.servers.len()).filter(|at| self.servers[*at].is_some()).collect();
        up.into_iter()
    }

    pub(crate) fn address(&self, at: usize) -> SocketAddr {
        self.server(at).local_addr()
    }

    /// The worker ports of all servers, also of those that are down, beginning with this server's.
    pub(crate) fn addresses_from(&self, at: usize) -> Vec<String> {
        let count = self.options.len();
        (0..count).map(|n| self.options[(at + n) % count].listen.clone()).collect()
    }

    pub(crate) fn status(&self, at: usize) -> Value {
        json(&self.server(at).status_json())
    }

    pub(crate) fn metric(&self, at: usize, name: &str) -> u64 {
        json(&self.server(at).metrics_json())[name].as_u64().unwrap_or(0)
    }

    /// Wait for a leader; return its position.
    pub(crate) fn leader(&self) -> usize {
        let mut leads = None;
        until("a leader", || {
            leads = self.up().find(|at| self.metric(*at, "raft_leads") == 1);
            leads.is_some()
        });
        leads.unwrap()
    }

    pub(crate) fn follower(&self) -> usize {
        let leader = self.leader();
        self.up().find(|at| *at != leader).unwrap()
    }

    pub(crate) fn next_number(&mut self) -> u64 {
        self.numbers += 1;
        self.numbers
    }

    pub(crate) fn admin_request(
        &mut self,
        at: usize,
        request: AdminRequest,
    ) -> Result<Outcome, AdminError> {
        let ticket = self.next_number();
        self.server(at).admin_request(ticket, request);
        answer(self.server(at), ticket).map(outcome)
    }

    pub(crate) fn admin_document(
        &mut self,
        at: usize,
        request: AdminRequest,
    ) -> Result<Value, AdminError> {
        let ticket = self.next_number();
        self.server(at).admin_request(ticket, request);
        answer(self.server(at), ticket).map(|answered| match answered {
            AdminResponse::Document(document) => document,
            other => panic!("no document: {other:?}"),
        })
    }

    /// Await the answer with this ticket; answers that come meanwhile are kept.
    pub(crate) fn answered(&self, at: usize, ticket: u64) -> Result<AdminResponse, AdminError> {
        let mut answer = None;
        until("an answer", || {
            self.collect(at);
            answer = self.kept.borrow_mut().remove(&(at, ticket));
            answer.is_some()
        });
        answer.unwrap()
    }

    pub(crate) fn has_answer(&self, at: usize, ticket: u64) -> bool {
        self.collect(at);
        self.kept.borrow().contains_key(&(at, ticket))
    }

    fn collect(&self, at: usize) {
        let drained = self.server(at).drain(usize::MAX).into_iter();
        self.kept.borrow_mut().extend(drained.map(|one| ((at, one.ticket), one.result)));
    }

    /// Names of the locks that are held, as this server knows them.
    pub(crate) fn locks(&self, at: usize) -> Vec<String> {
        let page = json(&self.server(at).locks_json());
        let items = page["items"].as_array().unwrap().iter();
        items.map(|item| item["name"].as_str().unwrap().to_owned()).collect()
    }

    /// Submit a command at one server, without waiting for its answer.
    pub(crate) fn submit(&mut self, at: usize, command: Command) -> u64 {
        let ticket = self.next_number();
        self.server(at).submit(ticket, command);
        ticket
    }

    /// Await the answers to submitted commands, in the order of submission.
    pub(crate) fn answers(&self, at: usize, tickets: &[u64]) -> Vec<Result<Outcome, AdminError>> {
        let (end, mut done) = (Instant::now() + PATIENCE, HashMap::new());
        while !tickets.iter().all(|ticket| done.contains_key(ticket)) {
            assert!(Instant::now() < end, "{} of {} answers", done.len(), tickets.len());
            let drained = self.server(at).drain(usize::MAX).into_iter();
            done.extend(drained.map(|one| (one.ticket, one.result.map(outcome))));
            std::thread::sleep(Duration::from_millis(5));
        }
        tickets.iter().map(|ticket| done.remove(ticket).unwrap()).collect()
    }

    /// Submit a command at one server, and await its answer.
    pub(crate) fn propose_at(
        &mut self,
        at: usize,
        command: Command,
    ) -> Result<Outcome, AdminError> {
        let ticket = self.submit(at, command);
        self.answers(at, &[ticket]).remove(0)
    }

    /// Submit a command at the leader, and again if it was certainly not committed.
    pub(crate) fn propose(&mut self, command: &Command) -> Outcome {
        let end = Instant::now() + PATIENCE;
        loop {
            let (at, ticket) = (self.leader(), self.next_number());
            self.server(at).submit(ticket, command.clone());
            match answer(self.server(at), ticket) {
                Ok(answered) => return outcome(answered),
                Err(error) => assert!(Instant::now() < end, "{error}"),
            }
        }
    }

    pub(crate) fn token(&mut self) -> String {
        let jti = format!("{:032x}", self.next_number());
        let token = Command::CreateToken {
            jti: jti.clone(),
            name: String::new(),
            expires_ms: UnixMs(Clock::unix().0 + HOUR_MS),
            role: zlayer_core::record::TokenRole::Worker,
            uses_max: 1_000,
            labels: Labels::new(),
            labels_allowed: Vec::new(),
            grants: Vec::new(),
        };
        assert_eq!(self.propose(&token), Outcome::Done);
        jti
    }

    pub(crate) fn enrol(&mut self, jti: &str) -> (NodeId, Leaf) {
        let certificate = CertificateRecord {
            serial: "1".into(),
            key_hash: format!("{:064x}", self.next_number()),
            not_after_ms: UnixMs(Clock::unix().0 + 24 * HOUR_MS),
        };
        let (name, labels, profile) = (String::new(), Labels::new(), Profile::default());
        let jti = jti.to_owned();
        match self.propose(&Command::Redeem { jti, name, labels, profile, certificate }) {
            Outcome::Redeemed { node_id, .. } => (node_id, self.ca.worker(node_id)),
            other => panic!("{other:?}"),
        }
    }

    /// Start a worker with these servers.
    pub(crate) fn worker(
        &self,
        node_id: NodeId,
        leaf: &Leaf,
        servers: Vec<String>,
    ) -> WorkerSession {
        self.worker_with(node_id, leaf, servers, None)
    }

    /// As [`Fleet::worker`], with the resources that the worker offers to replicas.
    pub(crate) fn worker_with(
        &self,
        node_id: NodeId,
        leaf: &Leaf,
        servers: Vec<String>,
        inventory: Option<Inventory>,
    ) -> WorkerSession {
        let options = SessionOptions {
            cluster_id: CLUSTER.into(),
            servers,
            learned: Vec::new(),
            node_id,
            certificate_pem: leaf.cert.clone(),
            key_pem: leaf.key.clone(),
            ca_pem: self.ca.pem.clone(),
            incarnation: node_id,
            version: "0".into(),
            inventory,
            machine: None,
            usage: None,
            // Use a long timeout, so that a late ack on a busy machine does not count as a lost
            // connection.
            timing: Timing { ack_timeout_ms: 8_000, ..Timing::default() },
        };
        WorkerSession::with_clock(options, self.clock()).unwrap()
    }

    /// Kinds of a node's events after its enrolment, as this server knows them.
    pub(crate) fn event_kinds(&self, at: usize, id: NodeId) -> Vec<String> {
        let page = json(&self.server(at).events_json(&EventsQuery::all()));
        let of_node = page["items"].as_array().unwrap().iter().filter(|e| e["node_id"] == id);
        of_node.skip(1).map(|event| event["kind"].as_str().unwrap().to_owned()).collect()
    }

    pub(crate) fn state(&self, at: usize, id: NodeId) -> String {
        let Some(node) = self.server(at).node_json(id) else { return "unknown".into() };
        json(&node)["state"].as_str().unwrap().to_owned()
    }

    /// Stop a server at once.
    pub(crate) fn kill(&mut self, at: usize) {
        self.servers[at].take().unwrap().shutdown(PATIENCE);
    }

    /// Start a stopped server again, on its data and its ports.
    pub(crate) fn start(&mut self, at: usize) {
        self.servers[at] = Some(ServerNode::with_clock(&self.options[at], self.clock()).unwrap());
    }
}

/// Status of a worker's session.
pub(crate) fn session(worker: &WorkerSession) -> Value {
    json(&worker.state_json())
}
