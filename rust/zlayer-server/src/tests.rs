//! Tests of states that can't be reached from outside: dropped events, an engine that panics, and
//! paused time.

#![allow(clippy::unwrap_used)] // A test fails by panicking.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::Duration;

use rcgen::{CertificateParams, KeyPair};
use tempfile::TempDir;
use tokio::sync::mpsc::UnboundedReceiver;
use tokio::time::{sleep, timeout};
use zlayer_core::command::{Command, Outcome, Transition};
use zlayer_core::liveness::{ConnectionEnd, Event, LivenessLimits, SessionId};
use zlayer_core::record::{
    CertificateRecord, Labels, Liveness, NodeId, Profile, Reason, TokenRole,
};
use zlayer_core::state::{EVENTS_KEPT_MIN, TRANSITIONS_MAX};
use zlayer_core::time::UnixMs;
use zlayer_net::client_verifier;
use zlayer_net::clock::Clock;
use zlayer_net::peer_identity::WorkerIdentity;
use zlayer_net::refusal::SessionRefusal;
use zlayer_net::tls;
use zlayer_net::wake_fd::WakeFd;
use zlayer_raft::{LogOptions, SingleVoter};
use zlayer_requests::options::ServerOptions;
use zlayer_server_sessions::cluster_clock::ClusterClock;
use zlayer_server_sessions::common::Common;
use zlayer_server_sessions::leases::engine::{EngineEffect, SharedLiveness};
use zlayer_server_sessions::leases::open_error::SessionOpenError;
use zlayer_server_sessions::session::connection::Connection;
use zlayer_server_sessions::session::metrics::Metrics;
use zlayer_server_sessions::supervision::supervise;

use super::lead::ticker::Ticker;
use super::shared::Shared;

const CLUSTER: &str = "zl-test";

/// A server without a port, and without a ticker that follows its log.
pub(super) struct Fixture {
    pub(super) shared: Arc<Shared>,
    _dir: TempDir,
}

impl Fixture {
    /// Create the server, and the receiver of its engine's effects.
    pub(super) fn new() -> (Self, UnboundedReceiver<EngineEffect>) {
        let dir = TempDir::new().unwrap();
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
        let certificate = CertificateParams::new(vec![tls::server_name(CLUSTER)]).unwrap();
        let pem = certificate.self_signed(&key).unwrap().pem();
        let options = serde_json::json!({
            "cluster_id": CLUSTER, "node_id": 1, "listen": "127.0.0.1:0", "join_socket": "unused",
            "control_dir": dir.path(), "certificate_pem": pem, "key_pem": key.serialize_pem(),
            "ca_pem": pem,
            "ttl": {"min_ttl_secs": 600, "max_ttl_secs": 600, "grace_secs": 10,
                    "max_heartbeats_per_second": 50, "failover_ttl_secs": 900},
        });
        let options = ServerOptions::from_json(options.to_string().as_bytes()).unwrap();
        let workers = client_verifier::for_workers(CLUSTER, &pem).unwrap();
        let config = tls::server_config(CLUSTER, &pem, &options.key_pem, workers).unwrap();
        let log = SingleVoter::open(LogOptions {
            dir: options.control_dir.clone(),
            cluster_id: CLUSTER.into(),
            node_id: 1,
            snapshot_bytes: u64::MAX,
        });
        let clock = Clock::new();
        let (engine, effects) = SharedLiveness::new(clock, options.ttl, LivenessLimits::default());
        let wake = Arc::new(WakeFd::new().unwrap());
        let cluster_clock = Arc::new(ClusterClock::new(1, clock));
        let log = Arc::new(log.unwrap());
        let metrics = Metrics::default();
        let common = Common::new(&options, cluster_clock, log, wake);
        let shared = Shared::new(&options, common, config, engine, metrics);
        (Self { shared: Arc::new(shared), _dir: dir }, effects)
    }

    async fn propose(&self, command: Command) -> Outcome {
        self.shared.common.log.propose(command).await.unwrap()
    }

    async fn enrol(&self, number: u64) -> NodeId {
        self.enrol_as(TokenRole::Worker, number).await
    }

    async fn enrol_as(&self, role: TokenRole, number: u64) -> NodeId {
        let jti = format!("{number:032x}");
        let token = Command::CreateToken {
            jti: jti.clone(),
            name: String::new(),
            expires_ms: UnixMs(Clock::unix().0 + 3_600_000),
            role,
            uses_max: 1,
            labels: Labels::new(),
            labels_allowed: Vec::new(),
            grants: Vec::new(),
        };
        assert_eq!(self.propose(token).await, Outcome::Done);
        let certificate = CertificateRecord {
            serial: "1".into(),
            key_hash: format!("{number:064x}"),
            not_after_ms: UnixMs(u64::MAX),
        };
        let name = String::new();
        let labels = Labels::new();
        let profile = Profile::default();
        match self.propose(Command::Redeem { jti, name, labels, profile, certificate }).await {
            Outcome::Redeemed { node_id, .. } => node_id,
            other => panic!("{other:?}"),
        }
    }

    /// Commit enough transitions of one node to evict all older events.
    async fn overflow_the_events(&self, node_id: NodeId) {
        let mut committed = 0;
        while committed < EVENTS_KEPT_MIN {
            let first =
                self.shared.common.state.with_state(|state| state.node(node_id).unwrap().epoch);
            let items = (first..).take(TRANSITIONS_MAX).map(|epoch| Transition {
                node_id,
                epoch,
                to: if epoch % 2 == 0 { Liveness::Ready } else { Liveness::Unreachable },
                reason: Reason::SessionOpened,
                incarnation: 0,
                ttl_ms: 0,
                detail: String::new(),
                folded: 0,
                closed_by_peer: false,
            });
            let items = items.collect();
            self.propose(Command::Transition { items }).await;
            committed += TRANSITIONS_MAX;
        }
    }

    pub(super) fn connect(&self, node_id: NodeId) -> Arc<Connection> {
        let identity = WorkerIdentity { node_id, replica: None, not_after: UnixMs(u64::MAX) };
        let id = self.shared.sessions.registry.next_id();
        let connection =
            Arc::new(Connection::new(id, identity, ([127, 0, 0, 1], 9).into(), Arc::default()));
        self.shared.sessions.registry.insert(&connection, 4);
        connection
    }
}

/// Wait until the condition holds.
async fn until(description: &str, condition: impl Fn() -> bool) {
    let polling = async {
        while !condition() {
            sleep(Duration::from_millis(2)).await;
        }
    };
    assert!(timeout(Duration::from_secs(30), polling).await.is_ok(), "{description}");
}

#[tokio::test]
async fn a_node_that_enrolled_a_moment_ago_is_served() {
    let (fixture, _effects) = Fixture::new();
    let node = fixture.enrol(1).await;
    let removed = fixture.enrol(2).await;
    fixture.propose(Command::RemoveNode { node_id: removed, force: false }).await;
    // The engine has not loaded either node yet.
    let open = |node| {
        fixture
            .shared
            .sessions
            .leases
            .open_session(node, SessionId(1), 7)
            .map(|(_, ack)| ack.ttl_ms)
    };
    assert_eq!(open(node), Ok(600_000));
    assert_eq!(open(removed), Err(SessionOpenError::Refused(SessionRefusal::Removed)));
    assert_eq!(open(removed + 1), Err(SessionOpenError::Refused(SessionRefusal::Unknown)));
    assert_eq!(fixture.shared.sessions.leases.engine.counts().nodes, 1);
}

#[tokio::test]
async fn the_follower_resynchronizes_after_events_were_dropped() {
    let (fixture, effects) = Fixture::new();
    let removed = fixture.enrol(1).await;
    let kept = fixture.enrol(2).await;
    let shared = Arc::clone(&fixture.shared);
    fixture.propose(Command::RaiseFeatureLevel { to: 3 }).await;
    let client = fixture.enrol_as(TokenRole::Client, 4).await;
    let removed_connection = fixture.connect(removed);
    let kept_connection = fixture.connect(kept);
    let client_connection = fixture.connect(client);
    for (node, connection) in [(removed, &removed_connection), (kept, &kept_connection)] {
        shared.sessions.leases.open_session(node, SessionId(connection.id), 7).unwrap();
    }
    let ticker = Ticker::new(Arc::clone(&shared.port), effects);
    fixture.propose(Command::RemoveNode { node_id: removed, force: false }).await;
    fixture
        .propose(Command::SetDraining {
            node_id: kept,
            draining: true,
            force: false,
            keep_serving: false,
            reason: String::new(),
        })
        .await;
    let added = fixture.enrol(3).await;
    let peer = Command::JoinPeer { id: 2, name: "peer".into(), labels: Labels::new() };
    assert_eq!(fixture.propose(peer).await, Outcome::Done);
    fixture.overflow_the_events(kept).await;
    let ticking = tokio::spawn(ticker.run());
    until("the connection of the removed node ends", || {
        removed_connection.ending() == Some(SessionRefusal::Removed)
    })
    .await;
    until("the new node is known", || shared.sessions.leases.engine.view(added).is_some()).await;
    until("the server that is a node is known", || shared.sessions.leases.engine.view(2).is_some())
        .await;
    assert!(shared.sessions.leases.engine.view(removed).is_none());
    assert!(kept_connection.draining.load(std::sync::atomic::Ordering::Relaxed));
    assert_eq!((kept_connection.ending(), client_connection.ending()), (None, None));
    shared.common.stopping.cancel();
    ticking.await.unwrap();
}

#[tokio::test]
async fn a_departure_is_acknowledged_even_if_its_commit_response_is_lost() {
    let (fixture, effects) = Fixture::new();
    let shared = Arc::clone(&fixture.shared);
    let node = fixture.enrol(1).await;
    let connection = fixture.connect(node);
    let epoch = 0;
    let session = SessionId(connection.id);
    shared.sessions.leases.load_node(node);
    shared.sessions.leases.open_session(node, session, 7).unwrap();
    shared.sessions.leases.engine.handle(Event::Leaving { node, session });
    let left = Transition {
        node_id: node,
        epoch,
        to: Liveness::Left,
        reason: Reason::Leaving,
        incarnation: 0,
        ttl_ms: 0,
        detail: String::new(),
        folded: 0,
        closed_by_peer: false,
    };
    let committed = fixture.propose(Command::Transition { items: vec![left] }).await;
    assert_eq!(committed, Outcome::Transitioned { epochs: vec![Some(epoch + 1)] });
    let ticking = tokio::spawn(Ticker::new(Arc::clone(&shared.port), effects).run());
    shared.sessions.leases.engine.handle(Event::Committed { node, epoch: None });
    until("the worker is answered", || connection.has_left()).await;
    shared.common.stopping.cancel();
    ticking.await.unwrap();
}

/// Uses a lease of ten minutes, in paused time.
#[tokio::test(start_paused = true)]
async fn a_lease_expires_after_its_ttl_and_grace_and_not_before() {
    let (fixture, effects) = Fixture::new();
    let shared = Arc::clone(&fixture.shared);
    let node = 1_000;
    let mut ticker = Ticker::new(Arc::clone(&shared.port), effects);
    let leases = &shared.sessions.leases;
    leases.engine.handle(Event::Enrolled { node, liveness: Liveness::Suspect, epoch: 0 });
    leases.open_session(node, SessionId(1), 7).unwrap();
    leases.session_ended(node, SessionId(1), ConnectionEnd::Reset, None);
    while leases.engine.stats().expiries == 0 && shared.common.clock.now().0 < 2_000_000 {
        sleep(Duration::from_millis(100)).await;
        ticker.tick();
    }
    let expired_ms = shared.common.clock.now().0;
    assert!((610_000..=610_300).contains(&expired_ms), "{expired_ms}");
}

/// One tick of the engine decides about a thousand nodes at most.
#[tokio::test(start_paused = true)]
async fn a_tick_repeats_until_all_due_leases_are_expired() {
    const NODES: u64 = 3_000;
    let (fixture, effects) = Fixture::new();
    let shared = Arc::clone(&fixture.shared);
    let mut ticker = Ticker::new(Arc::clone(&shared.port), effects);
    for node in 1_000..1_000 + NODES {
        let liveness = Liveness::Suspect;
        let epoch = 0;
        shared.sessions.leases.engine.handle(Event::Enrolled { node, liveness, epoch });
        shared.sessions.leases.open_session(node, SessionId(node), 7).unwrap();
        // A lost connection: the expiry hold does not apply.
        shared.sessions.leases.session_ended(node, SessionId(node), ConnectionEnd::Reset, None);
    }
    let mut before = 0;
    let mut per_tick_max = 0;
    while before < NODES {
        ticker.tick();
        let expired = shared.sessions.leases.engine.stats().expiries;
        per_tick_max = per_tick_max.max(expired - before);
        before = expired;
        sleep(Duration::from_millis(100)).await;
    }
    assert!(per_tick_max > 1_000, "{per_tick_max} in one tick");
}

#[tokio::test]
async fn an_engine_panic_stops_the_server_and_names_the_engine() {
    let (fixture, effects) = Fixture::new();
    let shared = Arc::clone(&fixture.shared);
    let ticking = tokio::spawn(Ticker::new(Arc::clone(&shared.port), effects).run());
    assert_eq!(shared.common.failure(), None);
    // The engine's lock is held while the records are read.
    let records = std::iter::from_fn(|| panic!("on purpose"));
    let loading = AssertUnwindSafe(|| shared.sessions.leases.engine.begin_leadership(records));
    assert!(catch_unwind(loading).is_err());
    until("the server stops", || shared.common.failure().is_some()).await;
    assert_eq!(shared.common.failure().as_deref(), Some("the liveness engine panicked"));
    ticking.await.unwrap();
}

#[tokio::test]
async fn a_background_task_panic_stops_the_server_and_names_the_task() {
    let (fixture, _effects) = Fixture::new();
    let shared = Arc::clone(&fixture.shared);
    let runtime = tokio::runtime::Handle::current();
    supervise(&runtime, &shared.common, "the first", async {});
    supervise(&runtime, &shared.common, "the second", async { panic!("a wrong number: {}", 7) });
    until("the server stops", || shared.common.failure().is_some()).await;
    assert_eq!(shared.common.failure().as_deref(), Some("the second panicked: a wrong number: 7"));
    assert!(shared.common.stopping.is_cancelled());
}
