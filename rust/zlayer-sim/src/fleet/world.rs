//! The main loop of the fleet simulation.

use std::collections::{BTreeMap, VecDeque};

use zlayer_core::command::{Command, Outcome};
use zlayer_core::feature_level;
use zlayer_core::liveness::Event;
use zlayer_core::record::{FIRST_WORKER_ID, Inventory, NodeId};
use zlayer_core::time::MonoMs;
use zlayer_scheduler::scheduling::{ServiceRequest, Undecided};

use super::leader::Leader;
use super::scenario::{Action, FleetSettings, STEP_MS};
use super::servers::{Log, Server};
use super::summary::{FleetFailure, FleetSummary, InvariantError};
use super::worker::{Worker, index};
use crate::Ms;
use crate::event_queue::EventQueue;
use crate::journal::Journal;
use crate::rng::{SimRng, Stream};

/// Minimum and maximum duration of an election: after a killed process, and after a lost host.
const ELECTION_MS: (Ms, Ms) = (100, 1_300);
// The next two constants match `zlayer-server`. A step sends one such batch of each kind.
/// Maximum number of transitions in one command.
const TRANSITIONS_MAX: usize = 1_000;
/// Maximum number of reports in one request to the leader.
const REPORTS_MAX: usize = 500;

/// A large fleet on several servers.
pub struct FleetWorld {
    pub(super) settings: FleetSettings,
    pub(super) now: Ms,
    pub(super) rng: SimRng,
    pub(super) servers: Vec<Server>,
    pub(super) leader: Option<Leader>,
    pub(super) workers: Vec<Worker>,
    /// The workers' timers for heartbeats and dials.
    pub(super) timers: EventQueue<NodeId>,
    /// Number of the version that was declared last, by service.
    pub(super) declared: BTreeMap<String, u64>,
    pub(super) summary: FleetSummary,
    log: Log,
    /// Time at which the next leader is elected, while there is none.
    election_at: Ms,
    /// Requests that are not committed yet. The operator retries a request that a lost leader did
    /// not answer.
    requests: VecDeque<Box<ServiceRequest>>,
}

impl FleetWorld {
    /// Enrol the workers and schedule their first dials.
    pub fn new(settings: FleetSettings) -> Self {
        let mut journal = Journal::new();
        journal.apply(0, Command::RaiseFeatureLevel { to: feature_level::MAX });
        let (jti, token) = journal.token(settings.workers);
        journal.apply(0, token);
        let machine =
            Inventory { cpu_millicores: 4_000, memory_bytes: 8 << 30, ..Inventory::default() };
        let mut nodes = Vec::new();
        for key in 0..u64::from(settings.workers) {
            let Some(node_id) = journal.enrol(0, &jti, key) else { break };
            journal.apply(0, Command::NoteInventory { node_id, inventory: Some(machine.clone()) });
            nodes.push(node_id);
        }
        let mut world = Self {
            settings,
            now: 0,
            rng: SimRng::new(settings.seed, Stream::Faults),
            servers: (0..settings.servers).map(|_| Server::new(journal.state().clone())).collect(),
            leader: None,
            workers: (0..settings.workers).map(|_| Worker::default()).collect(),
            timers: EventQueue::new(),
            declared: BTreeMap::new(),
            summary: FleetSummary::default(),
            log: Log::after(journal.state()),
            election_at: 0,
            requests: VecDeque::new(),
        };
        for node in nodes {
            let at = world.rng.between(0, settings.spread_ms());
            world.wake_at(node, at);
        }
        world
    }

    /// Run the world to its end.
    ///
    /// # Errors
    /// Returns the first violated invariant.
    pub fn run(mut self) -> Result<FleetSummary, FleetFailure> {
        let settings = self.settings;
        let result = self.run_actions();
        let at = self.now;
        let replicas = result.map_err(|(invariant, message)| FleetFailure {
            settings,
            invariant,
            at,
            message,
        })?;
        let entries = self.log.entries() as u64;
        Ok(FleetSummary { simulated_ms: at, replicas, entries, ..self.summary })
    }

    /// Run the scenario; return the number of replicas that run at the end.
    fn run_actions(&mut self) -> Result<u64, InvariantError> {
        for (at, action) in self.settings.actions() {
            while self.now < at {
                self.step()?;
            }
            self.perform(action);
        }
        self.replicate();
        self.check_end()
    }

    fn perform(&mut self, action: Action) {
        match action {
            Action::Declare(request) => self.requests.push_back(request),
            Action::PowerOff => {
                for _ in 0..self.settings.workers.div_ceil(1_000) {
                    let node = FIRST_WORKER_ID + self.rng.below(self.settings.workers.into());
                    self.power_off(node);
                }
            }
            Action::KillFollower => {
                if let Some(position) = self.random_follower() {
                    self.kill(position);
                }
            }
            // The leader's uncommitted decisions are lost.
            Action::KillLeader => {
                if let Some(leader) = self.leader.take() {
                    self.kill(leader.server);
                    self.election_at = self.now + self.rng.between(ELECTION_MS.0, ELECTION_MS.1);
                }
            }
            Action::Restart => self.servers.iter_mut().for_each(|server| server.is_up = true),
            Action::End => {}
        }
    }

    fn random_follower(&mut self) -> Option<usize> {
        let leader = self.leader.as_ref().map(|leader| leader.server);
        let follows = |position: &usize| self.servers[*position].is_up && Some(*position) != leader;
        let followers: Vec<usize> = (0..self.servers.len()).filter(follows).collect();
        followers.get(self.rng.below(followers.len() as u64) as usize).copied()
    }

    fn step(&mut self) -> Result<(), InvariantError> {
        self.now += STEP_MS;
        self.replicate();
        if self.leader.is_none()
            && self.now >= self.election_at
            && let Some(position) = self.random_follower()
        {
            self.elect(position)?;
        }
        self.wake_workers()?;
        let Some(mut leader) = self.leader.take() else { return Ok(()) };
        let applied = self.servers[leader.server].state.applied_index();
        self.record_liveness(&mut leader)?;
        self.commit_decisions(&mut leader)?;
        self.send_assignments(leader.server, applied);
        self.plan(&mut leader)?;
        self.leader = Some(leader);
        Ok(())
    }

    /// Let every running server apply what was committed.
    fn replicate(&mut self) {
        for position in 0..self.servers.len() {
            let server = &mut self.servers[position];
            server.handshakes = 0;
            if server.is_up {
                let applied = server.state.applied_index();
                server.catch_up(&self.log);
                self.send_assignments(position, applied);
            }
        }
    }

    /// Send a server's workers the assignments that have changed after the log index `after`.
    fn send_assignments(&mut self, position: usize, after: u64) {
        let server = &mut self.servers[position];
        if server.state.applied_index() == after {
            return;
        }
        for node in server.assigned_after(after) {
            if self.workers[index(node)].watch(&server.state, node) {
                server.unsent.insert(node);
            }
        }
    }

    /// Commit the transitions that the engine proposes.
    fn record_liveness(&mut self, leader: &mut Leader) -> Result<(), InvariantError> {
        let server = &mut self.servers[leader.server];
        leader.tick(self.now, &server.state);
        let count = leader.transitions.len().min(TRANSITIONS_MAX);
        if count == 0 {
            return Ok(());
        }
        let items: Vec<_> = leader.transitions.drain(..count).collect();
        let command = Command::transition_at(server.state.feature_level(), items.clone());
        let epochs = match self.log.commit(self.now, server, command) {
            Outcome::Transitioned { epochs } => epochs,
            _ => vec![None; count],
        };
        for (item, epoch) in items.iter().zip(epochs) {
            leader.handle(self.now, Event::Committed { node: item.node_id, epoch });
            if epoch.is_some() {
                self.check_recorded(item, leader.since)?;
            }
        }
        Ok(())
    }

    /// Commit the decisions of the last step.
    fn commit_decisions(&mut self, leader: &mut Leader) -> Result<(), InvariantError> {
        for decision in std::mem::take(&mut leader.decisions) {
            self.check_decided(&decision)?;
            let server = &mut self.servers[leader.server];
            let outcome = self.log.commit(self.now, server, decision.command.clone());
            if !matches!(outcome, Outcome::Written { .. }) {
                leader.planner.undone(&decision);
                continue;
            }
            leader.planner.committed(&decision, &server.state, MonoMs(self.now));
            if let Command::ChangeService { name, verb: Some(_), .. } = decision.command {
                self.requests.pop_front();
                *self.declared.entry(name).or_default() += 1;
            }
        }
        Ok(())
    }

    /// Pass the workers' reports to the planner, and let it decide on the oldest request and on
    /// every service that has changed.
    fn plan(&mut self, leader: &mut Leader) -> Result<(), InvariantError> {
        let mut reports = Vec::new();
        for server in &mut self.servers {
            let nodes = std::iter::from_fn(|| server.unsent.pop_first()).take(REPORTS_MAX);
            reports.extend(nodes.map(|node| (node, self.workers[index(node)].report())));
        }
        let state = &self.servers[leader.server].state;
        let now = MonoMs(self.now);
        leader.planner.take_reports(state, now, &reports);
        if let Some(request) = self.requests.front() {
            match leader.planner.draft(state, request, now) {
                Ok(draft) => leader.decisions.extend(leader.planner.decide(draft, now)),
                Err(Undecided::Busy) => {}
                Err(Undecided::Refused(refusal)) => {
                    return Err(("convergence", format!("{} is refused: {refusal}", request.name)));
                }
            }
        }
        for draft in leader.planner.take_due(state, now) {
            leader.decisions.extend(leader.planner.decide(draft, now));
        }
        Ok(())
    }
}
