//! Model of a shared cluster: a leader whose decisions take a step or two to commit, its log, and
//! its workers.

use std::collections::BTreeMap;

use zlayer_core::command::{Command, Outcome};
use zlayer_core::feature_level::MAX;
use zlayer_core::job::JobSpec;
use zlayer_core::project::{ProjectRecord, Quota};
use zlayer_core::record::{Inventory, Liveness, NodeId};
use zlayer_core::service::{Run, ServiceVerb, Spec};
use zlayer_core::time::{MonoMs, UnixMs};
#[cfg(feature = "planted-bugs")]
use zlayer_scheduler::reconcile::PlanBug;
use zlayer_scheduler::scheduling::{Decision, Planner, ServiceRequest, Undecided};

use super::invariants::{Checked, Truth};
use super::worker::Worker;
use crate::Ms;
use crate::journal::{EPOCH_MS, Journal};
use crate::rng::SimRng;
use crate::services::host::inventory;

/// Length of a step.
pub(super) const TICK_MS: Ms = 100;

pub(super) struct Cluster {
    pub(super) now: Ms,
    pub(super) journal: Journal,
    planner: Planner,
    proposed: Vec<Decision>,
    pub(super) workers: BTreeMap<NodeId, Worker>,
    pub(super) truth: Truth,
    /// The leader changes once in this many steps; 0 for never.
    pub(super) elections: u64,
    /// When the leader last changed.
    pub(super) elected_at: Ms,
    pub(super) rng: SimRng,
    pub(super) facts: Vec<(Ms, String)>,
    #[cfg(feature = "planted-bugs")]
    pub(super) bug: Option<PlanBug>,
}

/// Build the spec of a job whose tasks each use `cores` for up to `longest_ms`.
pub(super) fn job(cores: u64, longest_ms: Ms, job: JobSpec) -> Spec {
    let mut spec = Spec { job: Some(Box::new(job)), ..Spec::new(Run::Exec(vec!["work".into()])) };
    spec.place.cpu_millicores = cores as u32 * 1_000;
    spec.env.insert("LONGEST_MS".into(), longest_ms.to_string());
    spec
}

impl Cluster {
    pub(super) fn new(rng: SimRng) -> Self {
        let mut journal = Journal::new();
        journal.apply(0, Command::RaiseFeatureLevel { to: MAX });
        Self {
            now: 0,
            journal,
            planner: Planner::default(),
            proposed: Vec::new(),
            workers: BTreeMap::new(),
            truth: Truth::default(),
            elections: 600,
            elected_at: 0,
            rng,
            facts: Vec::new(),
            #[cfg(feature = "planted-bugs")]
            bug: None,
        }
    }

    pub(super) fn add_nodes(&mut self, count: u64, cores: u64) {
        self.add_machines(
            count,
            &Inventory { cpu_millicores: cores as u32 * 1_000, ..inventory() },
        );
        self.facts.push((0, format!("{count} nodes with {cores} cores")));
    }

    pub(super) fn add_machines(&mut self, count: u64, machine: &Inventory) {
        let (jti, token) = self.journal.token(count as u32);
        self.journal.apply(0, token);
        for key in 0..count {
            let Some(node_id) = self.journal.enrol(0, &jti, key) else { continue };
            let inventory = Some(machine.clone());
            self.journal.apply(0, Command::NoteInventory { node_id, inventory });
            self.journal.set_liveness(0, node_id, Liveness::Ready);
            self.workers.insert(node_id, Worker::default());
        }
    }

    /// Switch a random machine off for good.
    pub(super) fn lose_node(&mut self) {
        let index = self.rng.below(self.workers.len() as u64) as usize;
        let Some(node) = self.workers.keys().nth(index).copied() else { return };
        self.workers.remove(&node);
        self.journal.set_liveness(self.now, node, Liveness::Unreachable);
        self.facts.push((self.now, format!("node {node} is lost")));
        self.truth.disturb(self.now);
    }

    /// Return when the leader expects the first run of a job to start.
    pub(super) fn expected_start(&self, name: &str) -> Option<Ms> {
        let job = self.journal.state().service(name)?;
        Some(self.planner.expected_start(job, 1)?.0 - EPOCH_MS)
    }

    /// Move the clock forward, so that the next step ends just after `time`.
    pub(super) fn skip_to(&mut self, time: Ms) {
        self.now = self.now.max(time - time % TICK_MS);
    }

    pub(super) fn add_project(&mut self, name: &str, weight: u64, cores: Option<u64>) {
        let quota = Quota { cpu_millicores: cores.map(|cores| cores * 1_000), ..Quota::default() };
        let project =
            Box::new(ProjectRecord { weight: weight as u32, quota, ..ProjectRecord::new(name) });
        self.journal.apply(0, Command::PutProject { project, if_revision: None });
        self.facts.push((0, format!("project {name}: weight {weight}, quota {cores:?}")));
    }

    /// Apply a declaration. Its entry is proposed, but not yet committed, when this returns.
    pub(super) fn submit(&mut self, owner: &str, name: &str, spec: Spec) -> Checked {
        let tasks = spec.job.as_ref().map(|job| {
            let JobSpec { count, gang, priority, preemptible, timeout_ms, .. } = **job;
            format!(", {count} tasks, gang {gang}, priority {priority}, preemptible {preemptible}, limit {timeout_ms:?}")
        });
        let cpu = spec.place.cpu_millicores;
        let tasks = tasks.unwrap_or_default();
        self.facts.push((self.now, format!("{owner} applies {name}: cpu {cpu}{tasks}")));
        let request = ServiceRequest {
            name: name.to_owned(),
            verb: ServiceVerb::Apply { replicas: None, spec: Box::new(spec) },
            actor: owner.to_owned(),
            user: None,
            is_admin: false,
            force: false,
            dry_run: false,
            if_revision: None,
            submission: None,
        };
        let draft = loop {
            match self.planner.draft(self.journal.state(), &request, MonoMs(self.now)) {
                Ok(draft) => break draft,
                Err(Undecided::Busy) => _ = self.step()?,
                Err(Undecided::Refused(refusal)) => return Err(("progress", refusal.to_string())),
            }
        };
        self.proposed.extend(self.planner.decide(draft, MonoMs(self.now)));
        self.truth.disturb(self.now);
        Ok(())
    }

    fn commit(&mut self) -> Checked {
        for decision in std::mem::take(&mut self.proposed) {
            let Decision { service, change, command, .. } = &decision;
            let nodes: Vec<_> = change.start.iter().map(|new| new.grant.node).collect();
            if !nodes.is_empty() || !change.stop.is_empty() {
                let name = &service.name;
                let stop = &change.stop;
                self.facts.push((self.now, format!("{name}: start on {nodes:?}, stop {stop:?}")));
            }
            let outcome = self.journal.apply(self.now, command.clone());
            if !matches!(outcome, Outcome::Written { .. }) {
                return Err(("progress", format!("the log refuses: {outcome:?}")));
            }
            self.planner.committed(&decision, self.journal.state(), MonoMs(self.now));
        }
        Ok(())
    }

    /// Elect a new leader, which has only the log. Some of the old leader's own decisions are lost.
    fn elect(&mut self) -> Checked {
        self.proposed.retain(|decision| {
            matches!(decision.command, Command::By { .. }) || self.rng.once_in(2)
        });
        self.commit()?;
        self.planner = Planner::default();
        self.elected_at = self.now;
        self.workers.values_mut().for_each(|worker| worker.last_report = None);
        self.facts.push((self.now, "a new leader".to_owned()));
        self.truth.disturb(self.now);
        self.journal.recover().map_err(|message| ("replay", message))
    }

    /// Take a step; return the number of its decisions.
    pub(super) fn step(&mut self) -> Checked<usize> {
        self.now += TICK_MS;
        if self.rng.once_in(self.elections) {
            self.elect()?;
        } else if self.now.is_multiple_of(2 * TICK_MS) || self.rng.once_in(2) {
            self.commit()?;
        }
        #[cfg(feature = "planted-bugs")]
        self.planner.plant(self.bug);
        let state = self.journal.state();
        let now = MonoMs(self.now);
        let before = self.proposed.len();
        let mut reports = Vec::new();
        let mut facts = Vec::new();
        for (node, worker) in &mut self.workers {
            let mut interrupted = Vec::new();
            let report = worker.step((state, *node, self.now), &mut facts, &mut interrupted);
            reports.extend(report.map(|report| (*node, report)));
            for fence in interrupted {
                self.truth.check_interruption(state, self.now, &worker.processes[&fence])?;
            }
        }
        let processes = self.workers.values().flat_map(|worker| worker.processes.values());
        self.truth.check_state(state, self.now, processes, &facts)?;
        self.planner.set_time(now, UnixMs(EPOCH_MS + self.now));
        self.planner.take_reports(state, now, &reports);
        for draft in self.planner.take_due(state, now) {
            self.proposed.extend(self.planner.decide(draft, now));
        }
        Ok(self.proposed.len() - before)
    }

    /// Step for up to `ms`, until the condition holds; return whether it does.
    pub(super) fn run_until(&mut self, ms: Ms, holds: impl Fn(&Self) -> bool) -> Checked<bool> {
        let end = self.now + ms;
        while self.now < end && !holds(self) {
            self.step()?;
        }
        Ok(holds(self))
    }

    pub(super) fn run_for(&mut self, ms: Ms) -> Checked {
        self.run_until(ms, |_| false).map(drop)
    }
}
