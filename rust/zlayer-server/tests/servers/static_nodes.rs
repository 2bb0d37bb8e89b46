//! Nodes in mode `static`, and the links between them, which can be cut individually.

use std::net::{SocketAddr, TcpListener};
use std::sync::atomic::{AtomicU16, Ordering};

use serde_json::Value;
use tempfile::TempDir;
use zlayer_core::service::{Run, ServiceVerb, Spec};
use zlayer_core::state::EventsQuery;
use zlayer_lease::ttl::AdaptiveTtlConfig;
use zlayer_requests::options::{ServerLimits, ServerOptions, StaticOptions, StaticPeerOptions};
use zlayer_requests::{AdminError, AdminRequest, AdminResponse, ServiceQuery, ServiceRequest};
use zlayer_server::ServerNode;

use crate::fleet::{PATIENCE, json, until};
use crate::paused_time::PausedTime;
use crate::pki::{CLUSTER, Ca};
use crate::proxy::Proxy;

pub(crate) const INTERVAL_MS: u64 = 200;
pub(crate) const THRESHOLD_MS: u64 = 2_000;

/// Nodes with the ids 1, 2, …; each reaches each other one over a link of its own.
pub(crate) struct Nodes {
    pub(crate) options: Vec<ServerOptions>,
    pub(crate) running: Vec<Option<ServerNode>>,
    /// The links, indexed by the probing node's position and then by the probed node's.
    pub(crate) links: Vec<Vec<Proxy>>,
    /// The paused time that thresholds and leases use. It advances while a test waits in
    /// [`Nodes::pass_until`].
    pub(crate) time: PausedTime,
    _dir: TempDir,
}

pub(crate) fn apply(replicas: u32) -> ServiceVerb {
    let spec = Box::new(Spec::new(Run::Exec(vec!["true".into()])));
    ServiceVerb::Apply { replicas: Some(replicas), spec }
}

/// An address on a host of its own, so that no other test is given it or connects from it.
pub(crate) fn free_address() -> SocketAddr {
    static GIVEN: AtomicU16 = AtomicU16::new(1);
    let [high, low] = GIVEN.fetch_add(1, Ordering::Relaxed).to_be_bytes();
    TcpListener::bind(SocketAddr::from(([127, 78, high, low], 0))).unwrap().local_addr().unwrap()
}

impl Nodes {
    pub(crate) fn start(count: usize) -> Self {
        Self::start_with(count, |_| {})
    }

    /// As [`Nodes::start`], after a change of what each node knows of the others.
    pub(crate) fn start_with(count: usize, change: impl Fn(&mut StaticOptions)) -> Self {
        let mut nodes = Self::prepare(count);
        for own in &mut nodes.options {
            let others = own.static_cluster.as_mut().unwrap();
            change(others);
            let ttl = u32::try_from(others.threshold_ms / 1000).unwrap() - own.ttl.grace_secs;
            (own.ttl.min_ttl_secs, own.ttl.max_ttl_secs) = (ttl, ttl);
        }
        (1..=count).for_each(|id| nodes.restart(id));
        nodes
    }

    pub(crate) fn prepare(count: usize) -> Self {
        let (ca, dir) = (Ca::new(), TempDir::new().unwrap());
        let addresses: Vec<_> = (0..count).map(|_| free_address()).collect();
        let links_of = |_| addresses.iter().map(|address| Proxy::new(*address)).collect();
        let links: Vec<Vec<Proxy>> = (0..count).map(links_of).collect();
        let options = (0..count).map(|at| {
            let id = at as u64 + 1;
            let (leaf, dir) = (ca.member(id), dir.path().join(id.to_string()));
            std::fs::create_dir(&dir).unwrap();
            let peers = links[at].iter().zip(1..).map(|(link, id)| StaticPeerOptions {
                id,
                api_addr: link.address.to_string(),
                labels: [("rack".to_owned(), format!("r{id}"))].into(),
            });
            ServerOptions {
                feature_level_max: zlayer_core::feature_level::MAX,
                name: String::new(),
                commit: String::new(),
                node_retention_ms: 0,
                dns: None,
                cluster_id: CLUSTER.into(),
                node_id: id,
                listen: "127.0.0.1:0".into(),
                join_socket: dir.join("join.sock"),
                artifacts: zlayer_requests::options::ArtifactOptions::default(),
                control_dir: dir.join("control"),
                certificate_pem: leaf.cert,
                key_pem: leaf.key,
                ca_pem: ca.pem.clone(),
                ttl: AdaptiveTtlConfig {
                    min_ttl_secs: 1,
                    max_ttl_secs: 1,
                    grace_secs: 1,
                    max_heartbeats_per_second: 50,
                    failover_ttl_secs: 2,
                },
                limits: ServerLimits::default(),
                raft: None,
                static_cluster: Some(StaticOptions {
                    listen: addresses[at].to_string(),
                    name: format!("host-{id}"),
                    peers: peers.collect(),
                    peers_hash: "same".into(),
                    interval_ms: INTERVAL_MS,
                    threshold_ms: THRESHOLD_MS,
                    act_with: 1,
                    api_socket: None,
                    secret_hash: String::new(),
                }),
            }
        });
        let running = (0..count).map(|_| None).collect();
        Self { options: options.collect(), running, links, time: PausedTime::new(), _dir: dir }
    }

    /// Let time pass until the condition holds. It stands still while a probe is late, so only a node that is down or cut off
    /// can fail.
    pub(crate) fn pass_until(&self, what: &str, mut is_so: impl FnMut() -> bool) {
        let up = || (1..=self.running.len()).filter(|id| self.running[id - 1].is_some());
        until(what, || {
            if !up().any(|at| up().any(|id| self.is_probe_late(at, id))) {
                self.time.step(self.running.iter().flatten());
            }
            is_so()
        });
    }

    /// Whether any node has used up half of its lease at a peer that can reach it.
    fn is_probe_late(&self, at: usize, id: usize) -> bool {
        let Some(node) = self.node(at).node_json(id as u64) else { return false };
        let (node, others) = (json(&node), self.options[at - 1].static_cluster.as_ref().unwrap());
        at != id
            && !self.links[at - 1][id - 1].is_cut()
            && (node["state"] == "Ready" || node["state"] == "Suspect")
            && node["last_beat_ago_ms"].as_u64() > Some(others.threshold_ms / 2)
    }

    pub(crate) fn node(&self, id: usize) -> &ServerNode {
        self.running[id - 1].as_ref().unwrap()
    }

    pub(crate) fn status(&self, id: usize) -> Value {
        json(&self.node(id).status_json())
    }

    /// Whether the last probe of a node by another one failed.
    pub(crate) fn is_silent(&self, at: usize, id: u64) -> bool {
        let status = self.status(at);
        let mut peers = status["peers"].as_array().unwrap().iter();
        peers.any(|peer| peer["id"] == id && !peer["refused"].is_null())
    }

    /// Wait until each node follows the leader at its position in `leaders`. 0 stands for a node
    /// that is down.
    pub(crate) fn await_leaders(&self, leaders: &[u64]) {
        for (id, leader) in (1..).zip(leaders).filter(|(_, leader)| **leader != 0) {
            self.pass_until(&format!("node {id} sees {leader}"), || {
                self.status(id)["leader"] == *leader
            });
        }
    }

    /// Partition the nodes into these groups. A single group restores all links.
    pub(crate) fn split(&self, parts: &[&[usize]]) {
        let part_of = |id| parts.iter().position(|part| part.contains(&id));
        for one in 1..=self.links.len() {
            for other in 1..one {
                self.cut(one, other, part_of(one) != part_of(other));
            }
        }
    }

    pub(crate) fn cut(&self, one: usize, other: usize, is_cut: bool) {
        self.links[one - 1][other - 1].cut(is_cut);
        self.links[other - 1][one - 1].cut(is_cut);
    }

    pub(crate) fn kill(&mut self, id: usize) {
        self.running[id - 1].take().unwrap().shutdown(PATIENCE);
    }

    pub(crate) fn restart(&mut self, id: usize) {
        let node = ServerNode::with_clock(&self.options[id - 1], self.time.clock());
        self.running[id - 1] = Some(node.unwrap());
    }

    pub(crate) fn state(&self, at: usize, id: u64) -> Value {
        let node = self.node(at).node_json(id);
        node.map_or(Value::Null, |node| json(&node)["state"].clone())
    }

    /// Change the service `web` through a node; return the answer.
    pub(crate) fn change(&self, at: usize, verb: ServiceVerb) -> Result<Value, AdminError> {
        let request = ServiceRequest {
            name: "web".into(),
            verb,
            if_revision: None,
            user: None,
            is_admin: false,
            force: false,
            dry_run: false,
            actor: "ada".into(),
            submission: None,
        };
        self.ask(at, AdminRequest::ChangeService(request))
    }

    /// Wait until every node's own desired state has this many replicas of `web`. The nodes are
    /// isolated for the check, so that each answers from its own state.
    pub(crate) fn await_wanted(&self, replicas: u64) {
        /// Chunks of data to wait for from each node to the leader: enough for several probes, and
        /// the replication that they trigger.
        const ANSWERS: usize = 20;
        let ids: Vec<_> = (1..=self.running.len()).collect();
        let alone: Vec<_> = ids.chunks(1).collect();
        until("every node has it", || {
            let before: Vec<_> = self.links[0].iter().map(Proxy::answers).collect();
            let probed = |id: &usize| self.links[0][id - 1].answers() >= before[id - 1] + ANSWERS;
            self.pass_until("the leader has probed all", || ids[1..].iter().all(probed));
            self.split(&alone);
            self.await_leaders(&(1..).take(ids.len()).collect::<Vec<_>>());
            let have_it = ids.iter().all(|id| self.wanted(*id) == replicas);
            self.split(&[&ids]);
            self.await_leaders(&vec![1; ids.len()]);
            have_it
        });
    }

    /// Return the desired number of replicas of `web`, according to the leader that node `at`
    /// follows.
    pub(crate) fn wanted(&self, at: usize) -> u64 {
        let query = ServiceQuery { name: "web".into(), why: false };
        let service = self.ask(at, AdminRequest::Service(query));
        service.ok().and_then(|service| service["wanted"].as_u64()).unwrap_or(0)
    }

    pub(crate) fn ask(&self, at: usize, request: AdminRequest) -> Result<Value, AdminError> {
        self.node(at).admin_request(1, request);
        let mut answer = None;
        self.pass_until("an answer", || {
            answer = self.node(at).drain(usize::MAX).into_iter().find(|done| done.ticket == 1);
            answer.is_some()
        });
        answer.unwrap().result.map(|answer| match answer {
            AdminResponse::Document(document) => document,
            other => panic!("{other:?}"),
        })
    }

    /// Number of a node's events of a kind.
    pub(crate) fn events(&self, at: usize, kind: &str) -> usize {
        let page = json(&self.node(at).events_json(&EventsQuery::all()));
        page["items"].as_array().unwrap().iter().filter(|event| event["kind"] == kind).count()
    }

    pub(crate) fn all_ready(&self, at: usize) -> bool {
        (1..=self.running.len() as u64).filter(|id| *id != at as u64).all(|id| {
            let node = self.node(at).node_json(id);
            node.is_some_and(|node| json(&node)["state"] == "Ready")
        })
    }
}
