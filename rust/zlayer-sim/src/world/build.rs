//! Construction of a world from its settings.

use zlayer_core::command::Command;
use zlayer_core::liveness::{Event, LivenessLimits};
use zlayer_core::record::{FIRST_WORKER_ID, NodeId};

use super::server::Server;
use super::{Host, Process, REPORT_FACTS, RngStreams, SimEvent, World};
use crate::Ms;
use crate::event_queue::EventQueue;
use crate::fact::Fact;
use crate::invariants::{Invariants, Rules};
use crate::journal::{Journal, Waiter};
use crate::planted_bug::PlantedBug;
use crate::report::Summary;
use crate::rng::{SimRng, Stream};
use crate::scenario::FaultPlan;
use crate::settings::Settings;
use crate::trace::Trace;
use crate::worker::{Worker, WorkerBugs};

/// Dials per second while the fleet starts, about the rate of a mass reconnect.
const STARTS_PER_SECOND: u64 = 400;

impl World {
    /// Create a world at time 0, with a running server and enrolled workers that are about to
    /// start.
    pub fn new(settings: Settings) -> Self {
        let rules = Rules {
            config: settings.ttl_config(),
            limits: LivenessLimits::default(),
            scenario: settings.scenario,
        };
        let rng = |stream| SimRng::new(settings.seed, stream);
        let mut world = Self {
            plan: FaultPlan::new(settings.scenario, settings.seed, settings.workers),
            now: 0,
            calm_at: 0,
            calm: false,
            queue: EventQueue::new(),
            rng: RngStreams {
                faults: rng(Stream::Faults),
                network: rng(Stream::Network),
                server: rng(Stream::Server),
                workers: rng(Stream::Workers),
            },
            hosts: Vec::new(),
            hosts_by_node: Vec::new(),
            server: Server::new(),
            journal: Journal::new(),
            invariants: Invariants::new(rules),
            trace: Trace::new(),
            broken: None,
            summary: Summary::default(),
            audits: 0,
            fault_kinds: 0,
            report_facts: REPORT_FACTS,
            settings,
        };
        world.journal.loses_entries = world.settings.bug == Some(PlantedBug::CommitLost);
        world.boot();
        world.enrol_fleet();
        world.plan_faults();
        world.queue.push(1_000, SimEvent::Audit);
        world
    }

    pub(super) fn rules(&self) -> Rules {
        self.invariants.rules().clone()
    }

    fn enrol_fleet(&mut self) {
        let workers = self.settings.workers;
        let (jti, command) = self.journal.token(workers);
        self.journal.apply(0, command);
        for key in 0..u64::from(workers) {
            if let Some(node) = self.journal.enrol(0, &jti, key) {
                self.on_enrolled(node);
            }
        }
    }

    /// Add the host of a newly enrolled node, and schedule the start of its worker.
    pub(super) fn on_enrolled(&mut self, node: NodeId) {
        self.record(Fact::Enrolled { node });
        if let Some(record) = self.journal.state().node(node) {
            let event = Event::Enrolled { node, liveness: record.liveness, epoch: record.epoch };
            self.feed_engine([event]);
        }
        let worker = self.add_host(node, false);
        let fleet_ms = u64::from(self.settings.workers) * 1_000 / STARTS_PER_SECOND;
        let after_ms = self.rng.workers.below(fleet_ms.max(1_000));
        self.queue.push(self.now + after_ms, SimEvent::Start { worker });
    }

    pub(super) fn add_host(&mut self, node: NodeId, is_duplicate: bool) -> u32 {
        let worker = self.hosts.len() as u32;
        self.hosts.push(Host {
            node,
            process: Process::Off,
            session: Worker::new(self.now, 0, 0, WorkerBugs::default()),
            connections: Vec::new(),
            cut_until: 0,
            wake_at: None,
            inbox: Vec::new(),
            stops_after_report: None,
            is_duplicate,
            is_over: false,
        });
        let index = (node - FIRST_WORKER_ID) as usize;
        if index >= self.hosts_by_node.len() {
            self.hosts_by_node.resize_with(index + 1, Vec::new);
        }
        self.hosts_by_node[index].push(worker);
        worker
    }

    /// Enrol one more worker through the log.
    pub(super) fn enrol_one(&mut self) {
        let (jti, command) = self.journal.token(1);
        self.propose(command, Waiter::Nobody);
        // Avoid the keys of the initial fleet, which count from 0.
        let key = (1 << 40) + self.journal.entries() * 64 + self.journal.pending() as u64;
        self.propose(Journal::redeem(&jti, key), Waiter::Nobody);
    }

    pub(super) fn remove_one(&mut self, node: NodeId) {
        self.propose(Command::RemoveNode { node_id: node, force: false }, Waiter::Nobody);
    }

    fn plan_faults(&mut self) {
        self.calm_at = self.settings.length_ms.saturating_sub(self.calm_ms());
        self.queue.push(self.calm_at, SimEvent::Calm);
        // Faults begin once the fleet has started.
        let from = u64::from(self.settings.workers) * 1_000 / STARTS_PER_SECOND + 10_000;
        let span = self.calm_at.saturating_sub(from);
        for (fault, mean) in self.plan.gaps.clone() {
            // Each kind happens at least once, however rare it is.
            let at = from + self.rng.faults.below(mean.min(span / 2));
            self.queue.push(at, SimEvent::InjectFault(fault));
        }
    }

    /// Return the time that a world needs to converge after its last fault: a failover window and
    /// its spread, the expiry hold, two leases, and a worker's longest backoff.
    fn calm_ms(&self) -> Ms {
        let Rules { config, limits, .. } = self.rules();
        let workers = u64::from(self.settings.workers) * 2;
        let ttl_ms = config.ttl_ms(workers);
        config.failover_window_ms(
            u64::from(config.max_ttl_secs.min(2 * ttl_ms as u32 / 1_000)) * 1_000,
        ) + limits.reconnect_spread_ms(workers, ttl_ms)
            + limits.expiry_hold.hold_ms
            + 2 * (ttl_ms + config.grace_ms())
            + 90_000
    }
}
