//! Model of the cluster: a leader, its log, and workers that are always connected.

use std::collections::BTreeMap;

use zlayer_core::command::{Command, Outcome};
use zlayer_core::feature_level::MAX;
use zlayer_core::record::{Inventory, Liveness, NodeId};
use zlayer_core::service::{ServiceVerb, Spec};
use zlayer_core::time::MonoMs;
#[cfg(feature = "planted-bugs")]
use zlayer_scheduler::reconcile::PlanBug;
use zlayer_scheduler::scheduling::{Decision, NodeReport, Planner, ServiceRequest};

use super::worker::{Fault, Worker};
use crate::Ms;
use crate::journal::Journal;
use crate::rng::SimRng;

/// Length of a step.
const TICK_MS: Ms = 100;

/// A result whose error is the name of a violated invariant and a description.
pub(super) type Checked<T = ()> = Result<T, (&'static str, String)>;

pub(super) struct Cluster {
    pub(super) now: Ms,
    pub(super) journal: Journal,
    pub(super) planner: Planner,
    /// Each worker, with the last report that the leader has received from it.
    pub(super) workers: BTreeMap<NodeId, (Worker, Option<NodeReport>)>,
    pub(super) fault: Fault,
    pub(super) rng: SimRng,
    pub(super) facts: Vec<(Ms, String)>,
    /// Replicas that were placed so far.
    pub(super) starts: usize,
    #[cfg(feature = "planted-bugs")]
    pub(super) bug: Option<PlanBug>,
}

impl Cluster {
    pub(super) fn new(rng: SimRng) -> Self {
        let mut journal = Journal::new();
        journal.apply(0, Command::RaiseFeatureLevel { to: MAX });
        Self {
            now: 0,
            journal,
            planner: Planner::default(),
            workers: BTreeMap::new(),
            fault: Fault::default(),
            rng,
            facts: Vec::new(),
            starts: 0,
            #[cfg(feature = "planted-bugs")]
            bug: None,
        }
    }

    pub(super) fn add_node(&mut self, inventory: Inventory) {
        let (jti, token) = self.journal.token(1);
        self.journal.apply(0, token);
        let Some(node_id) = self.journal.enrol(0, &jti, self.workers.len() as u64) else { return };
        let inventory = Some(inventory);
        self.journal.apply(0, Command::NoteInventory { node_id, inventory });
        self.journal.set_liveness(0, node_id, Liveness::Ready);
        self.workers.insert(node_id, (Worker::default(), None));
    }

    /// Elect a new leader.
    pub(super) fn elect(&mut self) {
        self.planner = Planner::default();
        self.workers.values_mut().for_each(|(_, last_report)| *last_report = None);
        self.facts.push((self.now, "another server leads".to_owned()));
    }

    /// Decide on a declaration. The caller passes the decision to [`Cluster::commit`].
    pub(super) fn declare(
        &mut self,
        name: &str,
        spec: Spec,
        replicas: Option<u32>,
    ) -> Checked<Decision> {
        self.step()?;
        self.facts.push((self.now, format!("apply {name}: {replicas:?} of {:?}", spec.place)));
        let name = name.to_owned();
        let verb = ServiceVerb::Apply { replicas, spec: Box::new(spec) };
        let request = ServiceRequest {
            name,
            verb,
            actor: String::new(),
            user: None,
            is_admin: false,
            force: false,
            dry_run: false,
            if_revision: None,
            submission: None,
        };
        let draft = self.planner.draft(self.journal.state(), &request, MonoMs(self.now));
        let draft = draft.map_err(|error| ("progress", format!("not decided: {error:?}")))?;
        self.planner.decide(draft, MonoMs(self.now)).ok_or(("progress", "not decided".to_owned()))
    }

    pub(super) fn commit(&mut self, decision: &Decision) -> Checked {
        let Decision { service, change, .. } = decision;
        let start: Vec<_> =
            change.start.iter().map(|new| (new.slot, new.version, new.grant.node)).collect();
        let name = &service.name;
        let stop = &change.stop;
        let phase = change.rollout.phase;
        self.facts.push((self.now, format!("{name}: start {start:?}, stop {stop:?}, {phase}")));
        self.starts += start.len();
        match self.journal.apply(self.now, decision.command.clone()) {
            Outcome::Written { .. } => {}
            outcome => return Err(("progress", format!("the log refuses: {outcome:?}"))),
        }
        self.planner.committed(decision, self.journal.state(), MonoMs(self.now));
        Ok(())
    }

    pub(super) fn step(&mut self) -> Checked {
        self.now += TICK_MS;
        #[cfg(feature = "planted-bugs")]
        self.planner.plant(self.bug);
        let state = self.journal.state();
        let now = MonoMs(self.now);
        let mut reports = Vec::new();
        for (node, (worker, last_report)) in &mut self.workers {
            let report = worker.step(self.now, *node, state, &self.fault, &mut self.rng);
            if last_report.as_ref() != Some(&report) {
                reports.push((*node, last_report.insert(report).clone()));
            }
        }
        self.planner.take_reports(state, now, &reports);
        for draft in self.planner.take_due(state, now) {
            if let Some(decision) = self.planner.decide(draft, now) {
                self.commit(&decision)?;
            }
        }
        Ok(())
    }
}
