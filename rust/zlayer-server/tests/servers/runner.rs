//! A worker that carries out its assignments in memory: a replica is a number in a set.

use std::collections::BTreeMap;

use serde_json::Value;
use zlayer_client::session::{Running, WorkerSession};
use zlayer_core::node::container_support::ContainerSupport;
use zlayer_core::record::{Inventory, NodeId, PortRange};
use zlayer_scheduler::scheduling::{NodeReport, ReplicaState, ReplicaStatus};

use crate::fleet::{Fleet, json};
use crate::pki::Leaf;

pub(crate) struct Runner {
    pub(crate) node: NodeId,
    pub(crate) leaf: Leaf,
    pub(crate) session: WorkerSession,
    /// The replicas by fence, with what they were started with.
    pub(crate) replicas: BTreeMap<u64, Value>,
    /// The worker's last report.
    reported: Option<NodeReport>,
    /// Replicas of this version never become healthy.
    pub(crate) fails: Option<u64>,
    pub(crate) draining: bool,
}

pub(crate) fn inventory() -> Inventory {
    Inventory {
        os: "linux".into(),
        arch: "x86_64".into(),
        cpu_millicores: 4_000,
        memory_bytes: 8 << 30,
        devices: Vec::new(),
        ports: PortRange { first: 20_000, last: 20_099 },
        attached: Vec::new(),
        containers: ContainerSupport::NoCrun,
        gpu_model: String::new(),
        network: None,
        feature_level: None,
        address: String::new(),
        address_in_doubt: false,
    }
}

impl Runner {
    /// Enrol a worker and start it with the server at `at` first.
    pub(crate) fn start(fleet: &mut Fleet, jti: &str, at: usize) -> Self {
        let (node, leaf) = fleet.enrol(jti);
        Self::with(fleet, node, leaf, at)
    }

    pub(crate) fn with(fleet: &Fleet, node: NodeId, leaf: Leaf, at: usize) -> Self {
        let servers = fleet.addresses_from(at);
        let session = fleet.worker_with(node, &leaf, servers, Some(inventory()));
        let (replicas, reported) = (BTreeMap::new(), None);
        Self { node, leaf, session, replicas, reported, fails: None, draining: false }
    }

    /// Do what is assigned, and report it.
    pub(crate) fn step(&mut self) {
        let running = Running { fences: self.replicas.keys().copied().collect() };
        let plan = json(&self.session.plan_json(&running));
        if plan.is_null() {
            return;
        }
        for fence in plan["stop"].as_array().unwrap() {
            self.replicas.remove(&fence.as_u64().unwrap());
        }
        for replica in plan["start"].as_array().unwrap() {
            self.replicas.insert(replica["fence"].as_u64().unwrap(), replica.clone());
        }
        let statuses = self.replicas.iter().map(|(fence, replica)| {
            let is_bad = self.fails.is_some() && replica["version"].as_u64() == self.fails;
            let state = if is_bad { ReplicaState::Starting } else { ReplicaState::Healthy };
            ReplicaStatus {
                fence: *fence,
                state,
                restarts: 0,
                detail: String::new(),
                cause: None,
                successor: None,
            }
        });
        let report = NodeReport {
            outcomes: Vec::new(),
            left: Vec::new(),
            revision: plan["revision"].as_u64().unwrap(),
            replicas: statuses.collect(),
            healthy: Vec::new(),
            draining: self.draining,
            ..NodeReport::default()
        };
        if self.reported.as_ref() != Some(&report) {
            self.session.set_replicas(&report);
            self.reported = Some(report);
        }
    }

    /// Fences of its replicas.
    pub(crate) fn fences(&self) -> Vec<u64> {
        self.replicas.keys().copied().collect()
    }
}
