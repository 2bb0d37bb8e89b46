//! The liveness simulation: its state, its event queue, and the dispatch of due events.

mod build;
mod commit;
mod engine;
mod entities;
mod fault;
mod network;
mod serve;
mod server;
mod server_fault;
mod work;

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Instant;

use zlayer_core::record::{FIRST_WORKER_ID, NodeId};

pub(crate) use entities::SimEvent;
use entities::{ConnectionId, Host, Process, RngStreams, ToServer, ToWorker};

use crate::Ms;
use crate::connection::Connection;
use crate::event_queue::EventQueue;
use crate::fact::Fact;
use crate::invariants::Invariants;
use crate::journal::Journal;
use crate::report::{Failure, Summary, Violation};
use crate::scenario::FaultPlan;
use crate::settings::Settings;
use crate::trace::Trace;
use server::Server;

/// Default number of facts in the report of a failure.
const REPORT_FACTS: usize = 25;
/// Number of audits between two runs of the core's own consistency checks, whose cost grows with
/// the number of nodes.
const SELF_CHECK_S: u64 = 60;

/// A simulated cluster of one server and its workers.
pub struct World {
    settings: Settings,
    plan: FaultPlan,
    now: Ms,
    /// When fault injection ends.
    calm_at: Ms,
    calm: bool,
    queue: EventQueue<SimEvent>,
    rng: RngStreams,
    hosts: Vec<Host>,
    /// Hosts of each node, by node id minus the first id.
    hosts_by_node: Vec<Vec<u32>>,
    server: Server,
    journal: Journal,
    invariants: Invariants,
    trace: Trace,
    broken: Option<Violation>,
    summary: Summary,
    audits: u64,
    /// Bit set of the kinds of faults that were injected.
    fault_kinds: u32,
    report_facts: usize,
}

impl World {
    /// Set the number of facts in the report of a failure.
    #[must_use]
    pub fn with_report_facts(mut self, facts: usize) -> Self {
        self.report_facts = facts;
        self
    }

    /// Run the world to its end.
    ///
    /// # Errors
    /// Returns the first violation of an invariant or of the core's own checks.
    pub fn run(mut self) -> Result<Summary, Box<Failure>> {
        let started_at = Instant::now();
        // The core's own checks panic. Catching that is safe, because the world is only read
        // afterwards.
        let result = catch_unwind(AssertUnwindSafe(|| self.run_events()));
        if let Err(panic) = result {
            let text = panic.downcast_ref::<String>().cloned();
            let text = text.or_else(|| panic.downcast_ref::<&str>().map(|text| (*text).into()));
            self.report_violation("core", None, text.unwrap_or_else(|| "a panic".into()));
        }
        if let Some(violation) = self.broken {
            let limit = self.report_facts;
            let node_facts = violation.node.map(|node| self.trace.last(Some(node), limit));
            return Err(Box::new(Failure {
                settings: self.settings,
                node_facts: node_facts.unwrap_or_default(),
                all_facts: self.trace.last(None, limit / 2),
                violation,
            }));
        }
        let peaks = self.invariants.peaks();
        Ok(Summary {
            hash: self.trace.hash(),
            facts: self.trace.facts(),
            simulated_ms: self.now,
            took: started_at.elapsed(),
            paced_peak: peaks.paced,
            beats_peak: peaks.beats,
            plan_peak: peaks.planned,
            hellos_peak: peaks.hellos,
            entries: self.journal.entries(),
            kinds: self.fault_kinds.count_ones(),
            ..self.summary
        })
    }

    fn run_events(&mut self) {
        while self.broken.is_none()
            && let Some((at, event)) = self.queue.pop_until(self.settings.length_ms)
        {
            self.now = at;
            self.dispatch(event);
        }
        if self.broken.is_none() {
            self.now = self.settings.length_ms;
            self.self_check();
            self.record(Fact::Ended);
        }
    }

    fn dispatch(&mut self, event: SimEvent) {
        match event {
            SimEvent::Wake { worker } => self.wake(worker),
            SimEvent::AtWorker { id, down } => self.at_worker(id, down),
            SimEvent::AtServer { .. }
            | SimEvent::Accepted { .. }
            | SimEvent::GivenUp { .. }
            | SimEvent::Old { .. }
            | SimEvent::Tick { .. }
            | SimEvent::Durable { .. } => self.at_server(event),
            SimEvent::Resume => self.resume(),
            SimEvent::Boot => self.boot(),
            SimEvent::Unpause { worker } => self.unpause(worker),
            SimEvent::Vanish { worker } => self.vanish(worker),
            SimEvent::Reset { worker } => self.reset_all(worker),
            SimEvent::Start { worker } => self.start(worker),
            SimEvent::End { worker } => self.end_duplicate(worker),
            SimEvent::InjectFault(fault) => self.inject_fault(fault),
            SimEvent::Audit => self.audit(),
            SimEvent::Calm => {
                self.calm = true;
                self.record(Fact::Calm);
            }
        }
    }

    fn audit(&mut self) {
        self.record(Fact::Audit);
        self.queue.push(self.now + 1_000, SimEvent::Audit);
        self.audits += 1;
        // The checks would dominate the run time of large fleets.
        let every = SELF_CHECK_S * (1 + self.hosts.len() as u64 / 100);
        if self.audits.is_multiple_of(every) {
            self.self_check();
        }
    }

    fn self_check(&self) {
        if let Some(engine) = self.server.engine() {
            engine.check_invariants();
        }
        self.journal.state().check_invariants();
    }

    /// Record a fact in the trace and pass it to every invariant.
    fn record(&mut self, fact: Fact) {
        self.trace.record(self.now, fact);
        if let Some(violation) = self.invariants.observe(self.now, &fact) {
            self.broken.get_or_insert(violation);
        }
    }

    fn report_violation(&mut self, invariant: &'static str, node: Option<NodeId>, message: String) {
        let violation = Violation { invariant, at: self.now, node, message };
        self.broken.get_or_insert(violation);
    }

    fn host(&mut self, worker: u32) -> &mut Host {
        &mut self.hosts[worker as usize]
    }

    fn hosts_by_node(&self, node: NodeId) -> &[u32] {
        let index = (node - FIRST_WORKER_ID) as usize;
        self.hosts_by_node.get(index).map_or(&[], Vec::as_slice)
    }

    fn connection(&mut self, id: ConnectionId) -> Option<&mut Connection> {
        self.host(id.worker).connections.iter_mut().find(|connection| connection.link == id.link)
    }
}
