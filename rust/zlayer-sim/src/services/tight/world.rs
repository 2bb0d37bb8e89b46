//! The main loop of the tight simulation, which makes one change after another and checks the
//! invariants for each.

use std::collections::BTreeMap;
use std::fmt;

use zlayer_core::command::{Command, Outcome};
use zlayer_core::feature_level::MAX;
use zlayer_core::record::{Labels, Liveness, NodeId};
use zlayer_core::rollout::Phase;
use zlayer_core::service::{ReplicaRecord, ServiceRecord, ServiceVerb};
use zlayer_core::time::MonoMs;
#[cfg(feature = "planted-bugs")]
use zlayer_scheduler::reconcile::PlanBug;
use zlayer_scheduler::scheduling::{Draft, NodeReport, Planner, ServiceRequest};

use super::invariants;
use super::scenario::{Change, Fault, Scenario, ZONE};
use super::worker::Worker;
use crate::Ms;
use crate::journal::Journal;
use crate::rng::{SimRng, Stream};
use crate::services::failure::ServiceFailure;

/// Length of a step.
const TICK_MS: Ms = 200;
/// Number of changes in a world.
const CHANGES: u64 = 8;
/// Time within which a change has to complete.
const CHANGE_MS: Ms = 400_000;
/// Time from the start of a change in which leaders change. An election restarts the leader's
/// timers, the longest of which is ten times `update.healthy_within`.
const ELECTIONS_MS: Ms = 150_000;
const NAME: &str = "web";

/// A result whose error is the name of a violated invariant and a description.
type Checked = Result<(), (&'static str, String)>;

/// Statistics of a world in which every invariant held.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TightSummary {
    /// Updates and restarts.
    pub updates: u64,
    /// Nodes that were drained.
    pub drains: u64,
    /// Changes after which the spread was compared with a fresh placement.
    pub compared: u64,
}

/// A fleet with little spare capacity that runs one service.
pub struct TightWorld {
    seed: u64,
    #[cfg(feature = "planted-bugs")]
    bug: Option<PlanBug>,
    scenario: Scenario,
    now: Ms,
    journal: Journal,
    planner: Planner,
    /// Each worker, with the last report that the leader has received from it.
    workers: BTreeMap<NodeId, (Worker, Option<NodeReport>)>,
    fault: Fault,
    /// When the current change began.
    changed_at: Ms,
    rng: SimRng,
    /// Events since the current change began.
    facts: Vec<(Ms, String)>,
    summary: TightSummary,
}

impl TightWorld {
    /// Create the world for a seed.
    pub fn new(seed: u64) -> Self {
        let scenario = Scenario::draw(&mut SimRng::new(seed, Stream::Scenario));
        let mut journal = Journal::new();
        journal.apply(0, Command::RaiseFeatureLevel { to: MAX });
        let (jti, token) = journal.token(scenario.nodes as u32);
        journal.apply(0, token);
        let mut workers = BTreeMap::new();
        for key in 0..scenario.nodes {
            let Some(node_id) = journal.enrol(0, &jti, key) else { continue };
            let inventory = Some(scenario.inventory.clone());
            journal.apply(0, Command::NoteInventory { node_id, inventory });
            let set = Labels::from([(ZONE.to_owned(), format!("z{}", key % scenario.zones))]);
            journal.apply(0, Command::SetLabels { node_id, set, unset: Vec::new() });
            journal.set_liveness(0, node_id, Liveness::Ready);
            workers.insert(node_id, (Worker::default(), None));
        }
        Self {
            seed,
            #[cfg(feature = "planted-bugs")]
            bug: None,
            scenario,
            now: 0,
            journal,
            planner: Planner::default(),
            workers,
            fault: Fault::None,
            changed_at: 0,
            rng: SimRng::new(seed, Stream::Faults),
            facts: Vec::new(),
            summary: TightSummary::default(),
        }
    }

    /// Plant a bug.
    #[cfg(feature = "planted-bugs")]
    #[must_use]
    pub fn with_bug(self, bug: PlanBug) -> Self {
        Self { bug: Some(bug), ..self }
    }

    /// Run the world to its end.
    ///
    /// # Errors
    /// Returns the first violated invariant, with the events that led to it.
    pub fn run(mut self) -> Result<TightSummary, Box<ServiceFailure>> {
        let Err((invariant, message)) = self.make_changes() else { return Ok(self.summary) };
        let seed = self.seed;
        let at = self.now;
        let before = self.facts;
        Err(Box::new(ServiceFailure { world: "--tight", seed, invariant, at, message, before }))
    }

    fn make_changes(&mut self) -> Checked {
        self.step()?;
        self.declare()?;
        self.settle(None, false)?;
        // A drain moves only the replicas on its node, so it preserves an even spread but does not
        // create one.
        let mut is_even = true;
        for _ in 0..CHANGES {
            let change = self.draw_change();
            self.fault = Fault::draw(change, &mut self.rng);
            let fault = self.fault;
            let Scenario { replicas, spec, .. } = &self.scenario;
            let place = &spec.place;
            let parallel = spec.update.parallel;
            let fact = format!("{change:?}, {fault:?}: {replicas} by {parallel} of {place:?}");
            self.facts = vec![(self.now, fact)];
            // Let the leader learn of the fault before the change is made.
            self.step()?;
            let drained = self.begin(change)?;
            self.settle(drained, fault != Fault::Unhealthy)?;
            // The planner ranks a node last for a while after it has failed.
            let has_failed = self
                .planner
                .memory(NAME)
                .is_none_or(|memory| !memory.failures.avoided(MonoMs(self.now)).is_empty());
            is_even = (is_even || drained.is_none())
                && !has_failed
                && !matches!(fault, Fault::GuardDies | Fault::DiskFull);
            if let Some(service) = self.service().filter(|_| is_even) {
                invariants::spread(self.journal.state(), &self.scenario, service, drained)
                    .map_err(|message| ("spread", message))?;
                self.summary.compared += 1;
            }
            self.fault = Fault::None;
            if let Some(node) = drained {
                self.drain(node, false);
                self.settle(None, false)?;
                is_even = false;
            }
        }
        Ok(())
    }

    /// Draw a change. A node is drained only if the others have room.
    fn draw_change(&mut self) -> Change {
        let index = self.rng.below(self.scenario.nodes) as usize;
        let node = self.workers.keys().nth(index).copied().filter(|node| {
            let places =
                invariants::fresh_placement(self.journal.state(), &self.scenario, Some(*node));
            places.len() == self.scenario.replicas as usize
        });
        match node {
            Some(node) if self.rng.once_in(2) => Change::Drain(node),
            _ if self.rng.once_in(2) => Change::Restart,
            _ => Change::Update,
        }
    }

    /// Request a change; return the node that it drains, if any.
    fn begin(&mut self, change: Change) -> Result<Option<NodeId>, (&'static str, String)> {
        match change {
            Change::Update => self.declare()?,
            Change::Restart => self.send_request(ServiceVerb::Restart)?,
            Change::Drain(node) => {
                self.drain(node, true);
                self.summary.drains += 1;
                return Ok(Some(node));
            }
        }
        self.summary.updates += 1;
        Ok(None)
    }

    fn declare(&mut self) -> Checked {
        let mut spec = Box::new(self.scenario.spec.clone());
        spec.env.insert("NUMBER".to_owned(), self.now.to_string());
        self.send_request(ServiceVerb::Apply { replicas: Some(self.scenario.replicas), spec })
    }

    fn drain(&mut self, node_id: NodeId, draining: bool) {
        let command = Command::SetDraining {
            node_id,
            draining,
            force: false,
            keep_serving: false,
            reason: String::new(),
        };
        self.journal.apply(self.now, command);
    }

    fn send_request(&mut self, verb: ServiceVerb) -> Checked {
        let name = NAME.to_owned();
        let actor = String::new();
        let request = ServiceRequest {
            name,
            verb,
            actor,
            user: None,
            is_admin: false,
            force: false,
            dry_run: false,
            if_revision: None,
            submission: None,
        };
        let draft = self.planner.draft(self.journal.state(), &request, MonoMs(self.now));
        self.decide(draft.map_err(|error| ("progress", format!("not decided: {error:?}")))?)
    }

    /// Step until the change is complete: the invariant `progress`.
    fn settle(&mut self, drained: Option<NodeId>, must_serve: bool) -> Checked {
        self.changed_at = self.now;
        while self.now < self.changed_at + CHANGE_MS {
            self.step()?;
            let Some(service) = self.service() else { continue };
            invariants::blame(service).map_err(|message| ("blame", message))?;
            let serves = |replica: &ReplicaRecord| {
                let worker = self.workers.get(&replica.grant.node);
                worker.is_some_and(|(worker, _)| worker.serves(replica.fence))
            };
            let slots = service.slots.values();
            let serving = slots.filter(|slot| slot.replicas.iter().any(serves)).count();
            if must_serve {
                invariants::serving(&self.scenario, serving)
                    .map_err(|message| ("serving", message))?;
            }
            let wanted = self.scenario.replicas as usize;
            let stays =
                |replica: &ReplicaRecord| !replica.stopping && Some(replica.grant.node) != drained;
            if service.rollout.phase == Phase::Done
                && (serving == wanted || self.fault == Fault::Unhealthy)
                && service.replicas().count() == wanted
                && service.replicas().all(|(_, replica)| stays(replica))
            {
                return Ok(());
            }
        }
        let waits = self.planner.memory(NAME).map(|memory| &memory.waits);
        Err(("progress", format!("the change does not end; it waits for {waits:?}")))
    }

    fn step(&mut self) -> Checked {
        self.now += TICK_MS;
        if self.rng.once_in(300) && self.now < self.changed_at + ELECTIONS_MS {
            self.planner = Planner::default();
            self.workers.values_mut().for_each(|(_, last_report)| *last_report = None);
            self.facts.push((self.now, "another server leads".to_owned()));
        }
        #[cfg(feature = "planted-bugs")]
        self.planner.plant(self.bug);
        let state = self.journal.state();
        let now = MonoMs(self.now);
        let mut reports = Vec::new();
        for (node, (worker, last_report)) in &mut self.workers {
            let report = worker.step(self.now, *node, state, &mut self.fault, &mut self.rng);
            if last_report.as_ref() != Some(&report) {
                reports.push((*node, last_report.insert(report).clone()));
            }
        }
        self.planner.take_reports(state, now, &reports);
        self.planner.take_due(state, now).into_iter().try_for_each(|draft| self.decide(draft))
    }

    fn decide(&mut self, draft: Draft) -> Checked {
        let now = MonoMs(self.now);
        let Some(decision) = self.planner.decide(draft, now) else { return Ok(()) };
        let service = &decision.service;
        let change = &decision.change;
        let place =
            |fence: &u64| service.replica(*fence).map(|(slot, replica)| (slot, replica.grant.node));
        let start: Vec<_> = change.start.iter().map(|new| (new.slot, new.grant.node)).collect();
        let stop: Vec<_> = change.stop.iter().filter_map(place).collect();
        let ended: Vec<_> = change.give_up.iter().filter_map(place).collect();
        self.facts.push((self.now, format!("start {start:?}, stop {stop:?}, ended {ended:?}")));
        match self.journal.apply(self.now, decision.command.clone()) {
            Outcome::Written { .. } => {}
            outcome => return Err(("progress", format!("the log refuses: {outcome:?}"))),
        }
        self.planner.committed(&decision, self.journal.state(), now);
        Ok(())
    }

    fn service(&self) -> Option<&ServiceRecord> {
        self.journal.state().service(NAME).map(AsRef::as_ref)
    }
}

impl fmt::Display for TightSummary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { updates, drains, compared } = self;
        write!(f, "{updates} updates, {drains} drains, {compared} spreads compared")
    }
}
