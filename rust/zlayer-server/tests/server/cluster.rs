//! A server under test with its CA, and helpers that wait for its responses and events.

use std::cell::Cell;
use std::net::SocketAddr;
use std::os::fd::BorrowedFd;
use std::time::{Duration, Instant};

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use serde_json::Value;
use tempfile::TempDir;
use zlayer_client::completions::Completion;
use zlayer_core::access::grant::Grant;
use zlayer_core::command::{Command, Outcome};
use zlayer_core::record::{CertificateRecord, Labels, NodeId, Profile, TokenRole};
use zlayer_core::state::EventsQuery;
use zlayer_core::time::UnixMs;
use zlayer_lease::ttl::AdaptiveTtlConfig;
use zlayer_net::clock::Clock;
use zlayer_requests::AdminResponse;
use zlayer_requests::options::{ServerLimits, ServerOptions};
use zlayer_server::ServerNode;

use crate::pki::{CLUSTER, Ca, Leaf};
use crate::ports::ReservedPort;

/// Timeout of every wait. It is far longer than any wait needs, even on a busy machine.
pub(crate) const PATIENCE: Duration = Duration::from_secs(30);

const HOUR_MS: u64 = 3_600_000;

pub(crate) struct Cluster {
    pub(crate) ca: Ca,
    pub(crate) node: ServerNode,
    pub(crate) options: ServerOptions,
    pub(crate) clock: Clock,
    /// Counter for tickets, tokens and keys: none is used twice.
    numbers: Cell<u64>,
    dir: TempDir,
    _port: ReservedPort,
}

impl Cluster {
    pub(crate) fn start() -> Self {
        Self::with(|_| {})
    }

    /// Start a server with these limits.
    pub(crate) fn limited(set: impl FnOnce(&mut ServerLimits)) -> Self {
        Self::with(|options| set(&mut options.limits))
    }

    pub(crate) fn with(set: impl FnOnce(&mut ServerOptions)) -> Self {
        Self::with_clock(Clock::new(), set)
    }

    pub(crate) fn with_clock(clock: Clock, set: impl FnOnce(&mut ServerOptions)) -> Self {
        let (ca, dir, port) = (Ca::new(), TempDir::new().unwrap(), ReservedPort::new());
        let server = ca.server();
        let mut options = ServerOptions {
            feature_level_max: zlayer_core::feature_level::MAX,
            name: String::new(),
            commit: String::new(),
            node_retention_ms: 0,
            dns: None,
            cluster_id: CLUSTER.into(),
            node_id: 1,
            listen: port.address().to_string(),
            join_socket: dir.path().join("join.sock"),
            artifacts: zlayer_requests::options::ArtifactOptions::default(),
            control_dir: dir.path().join("control"),
            certificate_pem: server.cert,
            key_pem: server.key,
            ca_pem: ca.pem.clone(),
            // Use a long TTL, so that no lease expires in a slow test.
            ttl: AdaptiveTtlConfig {
                min_ttl_secs: 600,
                max_ttl_secs: 600,
                grace_secs: 10,
                max_heartbeats_per_second: 50,
                failover_ttl_secs: 300,
            },
            limits: ServerLimits::default(),
            raft: None,
            static_cluster: None,
        };
        set(&mut options);
        std::fs::create_dir(&options.control_dir).unwrap();
        let node = ServerNode::with_clock(&options, clock).unwrap();
        Self { ca, node, options, clock, numbers: Cell::new(0), dir, _port: port }
    }

    /// Shut the server down, and start it again on the same data and port.
    pub(crate) fn restart(mut self) -> Self {
        self.node.shutdown(PATIENCE);
        self.node = ServerNode::start(&self.options).unwrap();
        self
    }

    pub(crate) fn address(&self) -> SocketAddr {
        self.node.local_addr()
    }

    pub(crate) fn path(&self, name: &str) -> std::path::PathBuf {
        self.dir.path().join(name)
    }

    pub(crate) fn next_number(&self) -> u64 {
        self.numbers.set(self.numbers.get() + 1);
        self.numbers.get()
    }

    /// Wait for the wake-up descriptor, and take the answers.
    pub(crate) fn drain(&self, patience: Duration) -> Vec<Completion> {
        // SAFETY: the server outlives this call and owns the descriptor.
        #[allow(unsafe_code)]
        let fd = unsafe { BorrowedFd::borrow_raw(self.node.wake_fd()) };
        let timeout = Timespec {
            tv_sec: patience.as_secs() as i64,
            tv_nsec: i64::from(patience.subsec_nanos()),
        };
        poll(&mut [PollFd::new(&fd, PollFlags::IN)], Some(&timeout)).unwrap();
        self.node.drain(usize::MAX)
    }

    pub(crate) fn propose(&self, command: Command) -> Outcome {
        let ticket = self.next_number();
        self.node.submit(ticket, command);
        let until = Instant::now() + PATIENCE;
        loop {
            let mine = self.drain(PATIENCE).into_iter().find(|done| done.ticket == ticket);
            if let Some(done) = mine {
                let AdminResponse::Outcome(outcome) = done.result.unwrap() else {
                    panic!("a command is answered by an outcome");
                };
                return outcome;
            }
            assert!(Instant::now() < until, "no answer to a command");
        }
    }

    /// Create a token with one use; return its id.
    pub(crate) fn token(&self) -> String {
        self.token_of(1)
    }

    pub(crate) fn token_of(&self, uses_max: u32) -> String {
        let jti = format!("{:032x}", self.next_number());
        self.create_token(&jti, uses_max, TokenRole::Worker, Vec::new());
        jti
    }

    pub(crate) fn create_token(
        &self,
        jti: &str,
        uses_max: u32,
        role: TokenRole,
        grants: Vec<Grant>,
    ) {
        let token = Command::CreateToken {
            jti: jti.to_owned(),
            name: String::new(),
            expires_ms: UnixMs(Clock::unix().0 + HOUR_MS),
            role,
            uses_max,
            labels: Labels::new(),
            labels_allowed: Vec::new(),
            grants,
        };
        assert_eq!(self.propose(token), Outcome::Done);
    }

    /// Redeem a token for a new node, as the Enrollment service does.
    pub(crate) fn redeem(&self, jti: String) -> Command {
        let certificate = CertificateRecord {
            serial: "1".into(),
            key_hash: format!("{:064x}", self.next_number()),
            not_after_ms: UnixMs(Clock::unix().0 + 24 * HOUR_MS),
        };
        let (name, labels, profile) = (String::new(), Labels::new(), Profile::default());
        Command::Redeem { jti, name, labels, profile, certificate }
    }

    /// Enrol a new node; return its id and certificate.
    pub(crate) fn enrol(&self) -> (NodeId, Leaf) {
        match self.propose(self.redeem(self.token())) {
            Outcome::Redeemed { node_id, .. } => (node_id, self.ca.worker(node_id)),
            other => panic!("{other:?}"),
        }
    }

    pub(crate) fn remove(&self, node_id: NodeId) {
        assert_eq!(self.propose(Command::RemoveNode { node_id, force: false }), Outcome::Done);
    }

    pub(crate) fn show(&self, id: NodeId) -> Value {
        serde_json::from_slice(&self.node.node_json(id).unwrap()).unwrap()
    }

    /// Value of a metric; 0 if there is none.
    pub(crate) fn metric(&self, name: &str) -> u64 {
        let all: Value = serde_json::from_slice(&self.node.metrics_json()).unwrap();
        all[name].as_u64().unwrap_or(0)
    }

    /// Kinds of a node's events after its enrolment.
    pub(crate) fn event_kinds(&self, id: NodeId) -> Vec<String> {
        let page: Value =
            serde_json::from_slice(&self.node.events_json(&EventsQuery::all())).unwrap();
        let of_node = page["items"].as_array().unwrap().iter().filter(|e| e["node_id"] == id);
        of_node.skip(1).map(|event| event["kind"].as_str().unwrap().to_owned()).collect()
    }

    /// Wait until exactly these events of a node have happened, in this order.
    pub(crate) fn wait_event_kinds(&self, id: NodeId, story: &[&str]) {
        self.wait(&format!("{story:?}"), |cluster| cluster.event_kinds(id) == story);
    }

    /// Wait until the condition holds. It is polled, because there is no event for it.
    pub(crate) fn wait(&self, what: &str, is_so: impl Fn(&Self) -> bool) {
        let until = Instant::now() + PATIENCE;
        while !is_so(self) {
            let metrics = String::from_utf8(self.node.metrics_json()).unwrap();
            assert!(Instant::now() < until, "{what}: {metrics}");
            std::thread::sleep(Duration::from_millis(2));
        }
    }

    pub(crate) fn wait_metric(&self, name: &str, at_least: u64) {
        self.wait(name, |cluster| cluster.metric(name) >= at_least);
    }

    pub(crate) fn wait_state(&self, id: NodeId, state: &str) {
        self.wait(state, |cluster| cluster.show(id)["state"] == state);
    }
}
