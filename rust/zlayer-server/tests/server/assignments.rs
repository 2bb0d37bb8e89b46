//! The watch of assignments: for a worker that was away, and beside one that reads slowly.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use tonic::Streaming;
use zlayer_core::command::{Command, Outcome};
use zlayer_core::node::container_support::ContainerSupport;
use zlayer_core::record::{Inventory, NodeId, PortRange};
use zlayer_core::resources::Allocation;
use zlayer_core::service::{Disconnect, NewReplica, Run, ServiceStep, ServiceVerb, Spec};
use zlayer_wire::v1::watch_assignments_response::Kind;
use zlayer_wire::v1::{Assignment, WatchAssignmentsResponse};

use crate::cluster::Cluster;
use crate::pki::Leaf;
use crate::transports::over_both;
use crate::wire::{DATA, END_HEADERS, END_STREAM, HEADERS, Wire, call, frame};
use crate::worker::{Worker, soon};

over_both!(
    w14_a_worker_that_missed_a_thousand_revisions_gets_exactly_its_assignments,
    reports_on_replicas_that_have_ended_do_not_count_against_the_rate,
);

/// A server that has reached the feature level of services.
pub(crate) fn cluster_with_services() -> Cluster {
    let cluster = Cluster::start();
    cluster.wait("services", |cluster| cluster.metric("feature_level") >= 2);
    cluster
}

/// A service whose replicas are where the test puts them.
pub(crate) struct Service<'a> {
    cluster: &'a Cluster,
    revision: u64,
    /// Node and fence of the replica in each slot.
    slots: BTreeMap<u32, (NodeId, u64)>,
    last_fence: u64,
}

impl<'a> Service<'a> {
    /// Declare the service, with these nodes for its slots.
    pub(crate) fn declare(cluster: &'a Cluster, nodes: &[NodeId]) -> Self {
        for &node_id in BTreeSet::from_iter(nodes) {
            let inventory = Some(Inventory {
                gpu_model: String::new(),
                network: None,
                os: "linux".into(),
                arch: "x86_64".into(),
                cpu_millicores: 4_000,
                memory_bytes: 8 << 30,
                devices: Vec::new(),
                ports: PortRange { first: 20_000, last: 20_099 },
                attached: Vec::new(),
                containers: ContainerSupport::NoCrun,
                feature_level: None,
                address: String::new(),
                address_in_doubt: false,
            });
            assert_eq!(
                cluster.propose(Command::NoteInventory { node_id, inventory }),
                Outcome::Done
            );
        }
        let disconnect = Disconnect { replace: false, ..Disconnect::default() };
        let spec = Spec { disconnect, ..Spec::new(Run::Exec(vec!["web".into()])) };
        let replicas = Some(nodes.len() as u32);
        let verb = ServiceVerb::Apply { replicas, spec: Box::new(spec) };
        let mut service = Self { cluster, revision: 0, slots: BTreeMap::new(), last_fence: 0 };
        service.step(Some(verb), nodes.iter().copied().zip(0..).map(|(node, slot)| (slot, node)));
        service
    }

    /// Replace the replicas in these slots by new ones on these nodes, in one entry of the log.
    fn step(&mut self, verb: Option<ServiceVerb>, slots: impl IntoIterator<Item = (u32, NodeId)>) {
        let mut step = ServiceStep::default();
        for (slot, node) in slots {
            self.last_fence += 1;
            step.forget.extend(self.slots.insert(slot, (node, self.last_fence)).map(|old| old.1));
            let grant = Allocation { node, ports: Vec::new(), devices: Vec::new(), share: None };
            step.start.push(NewReplica { slot, version: 1, grant });
        }
        let change = Command::ChangeService {
            name: "web".into(),
            if_revision: self.revision,
            verb,
            step: Box::new(step),
        };
        match self.cluster.propose(change) {
            Outcome::Written { revision } => self.revision = revision,
            other => panic!("{other:?}"),
        }
    }

    /// Slots by fence of what a node has to run.
    fn on(&self, node: NodeId) -> BTreeMap<u64, u32> {
        let here = self.slots.iter().filter(|(_, (at, _))| *at == node);
        here.map(|(slot, (_, fence))| (*fence, *slot)).collect()
    }
}

/// What a worker knows of its assignments.
#[derive(Default)]
struct Known {
    revision: u64,
    /// Slots by fence.
    replicas: BTreeMap<u64, u32>,
}

impl Known {
    /// Take what a watch says next, in all its parts; return whether it was everything.
    async fn take(&mut self, watch: &mut Streaming<WatchAssignmentsResponse>) -> bool {
        let mut is_snapshot = false;
        loop {
            let next = soon("assignments", watch.message()).await.unwrap();
            let response = next.expect("the watch goes on");
            let set = match response.kind {
                Some(Kind::Snapshot(all)) => {
                    is_snapshot = true;
                    self.replicas.clear();
                    all.assignments
                }
                Some(Kind::Delta(delta)) => {
                    self.replicas.retain(|fence, _| !delta.removed.contains(fence));
                    delta.set
                }
                _ => continue,
            };
            let one = |Assignment { fence, slot, .. }| (fence, slot);
            self.replicas.extend(set.into_iter().map(one));
            if !response.more {
                self.revision = response.revision;
                return is_snapshot;
            }
        }
    }
}

async fn w14_a_worker_that_missed_a_thousand_revisions_gets_exactly_its_assignments() {
    const SLOTS: u32 = 20;
    let cluster = cluster_with_services();
    let ((often, often_leaf), (seldom, seldom_leaf)) = (cluster.enrol(), cluster.enrol());
    let nodes: Vec<_> = (0..SLOTS).map(|slot| [often, seldom][slot as usize % 2]).collect();
    let mut service = Service::declare(&cluster, &nodes);
    let mut workers = [often_leaf, seldom_leaf].map(|leaf| (leaf, Known::default()));
    for (leaf, known) in &mut workers {
        let worker = Worker::dial(&cluster, leaf).await.unwrap();
        assert!(known.take(&mut worker.watch(0).await.unwrap()).await);
        assert_eq!(known.replicas.len(), SLOTS as usize / 2);
    }
    for round in 0..1_000 {
        if round % 20 == 0 {
            // A slot goes to the other one.
            let slot = round / 20 % SLOTS;
            let node = if service.slots[&slot].0 == often { seldom } else { often };
            service.step(None, [(slot, node)]);
        } else {
            let here: Vec<_> = service.on(often).into_values().collect();
            service.step(None, [(here[round as usize % here.len()], often)]);
        }
    }
    for ((leaf, known), (node, is_snapshot)) in
        workers.iter_mut().zip([(often, true), (seldom, false)])
    {
        let worker = Worker::dial(&cluster, leaf).await.unwrap();
        let mut watch = worker.watch(known.revision).await.unwrap();
        assert_eq!(known.take(&mut watch).await, is_snapshot, "{node}");
        assert_eq!(known.replicas, service.on(node), "{node}");
    }
}

async fn reports_on_replicas_that_have_ended_do_not_count_against_the_rate() {
    let cluster = Cluster::limited(|limits| limits.beats_per_second_per_worker = 1);
    cluster.wait("services", |cluster| cluster.metric("feature_level") >= 2);
    let (node, leaf) = cluster.enrol();
    let (worker, mut session) = Worker::join(&cluster, &leaf).await;
    let mut service = Service::declare(&cluster, &[node]);
    let (mut watch, mut known) = (worker.watch(0).await.unwrap(), Known::default());
    known.take(&mut watch).await;
    // Far more than the burst of four.
    for _ in 0..50 {
        service.step(None, [(0, node)]);
        while known.replicas != service.on(node) {
            known.take(&mut watch).await;
        }
        assert!(session.beat().await.unwrap().may_report_at_once);
    }
    // The worker is told to slow down before it is cut off.
    let mut more = 0;
    while session.beat().await.unwrap().may_report_at_once {
        more += 1;
        assert!(more < 50, "there is no limit");
    }
}

/// A worker that watches its assignments.
struct Watcher {
    node: NodeId,
    known: Known,
    watch: Streaming<WatchAssignmentsResponse>,
    _worker: Worker,
}

impl Watcher {
    async fn start(cluster: &Cluster, node: NodeId, leaf: &Leaf) -> Self {
        let worker = Worker::dial(cluster, leaf).await.unwrap();
        let mut watch = worker.watch(0).await.unwrap();
        let mut known = Known::default();
        known.take(&mut watch).await;
        Self { node, known, watch, _worker: worker }
    }
}

/// Time until all workers have heard of a new replica each, in the middle of several rounds.
async fn time_to_start(service: &mut Service<'_>, workers: &mut [Watcher]) -> Duration {
    let mut times = Vec::new();
    for _ in 0..15 {
        // Of the slow one some, too.
        let slots = service.slots.iter().take(2 * workers.len());
        let slots: Vec<_> = slots.map(|(slot, (node, _))| (*slot, *node)).collect();
        let began = Instant::now();
        service.step(None, slots);
        for worker in &mut *workers {
            let wanted = service.on(worker.node);
            while worker.known.replicas != wanted {
                worker.known.take(&mut worker.watch).await;
            }
        }
        times.push(began.elapsed());
    }
    times.sort();
    times[times.len() / 2]
}

#[allow(clippy::print_stdout, reason = "it prints its figure")]
#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn w15_a_worker_that_reads_a_byte_a_second_delays_nobody() {
    let cluster = cluster_with_services();
    let (slow, slow_leaf) = cluster.enrol();
    let others: Vec<_> = (0..20).map(|_| cluster.enrol()).collect();
    // Ten bytes each at least: more than the 64 KiB that HTTP/2 lets the server send to who does not read.
    let nodes = others.iter().map(|(node, _)| *node).chain(std::iter::repeat_n(slow, 8_000));
    let mut service = Service::declare(&cluster, &nodes.collect::<Vec<_>>());
    let mut workers = Vec::new();
    for (node, leaf) in &others {
        workers.push(Watcher::start(&cluster, *node, leaf).await);
    }
    let without = time_to_start(&mut service, &mut workers).await;
    let mut wire = Wire::open(&cluster, &slow_leaf);
    wire.send(&frame(HEADERS, END_HEADERS, 1, &call("WatchAssignments"))).unwrap();
    wire.send(&frame(DATA, END_STREAM, 1, &[0; 5])).unwrap();
    wire.wait("the begin of a snapshot", |frame| frame.kind == DATA);
    let reader = wire.trickle();
    let with = time_to_start(&mut service, &mut workers).await;
    assert!(!reader.is_finished(), "the server closed the slow one's connection");
    println!("all others start within {without:?} without a slow reader, and {with:?} beside it");
    // The bound allows for a busy machine. A server that waits for the slow reader takes minutes.
    assert!(with < without * 2 + Duration::from_secs(2), "{with:?} instead of {without:?}");
}
