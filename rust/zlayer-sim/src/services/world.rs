//! The main loop of the service simulation, which checks every invariant after each step.

use std::collections::{BTreeMap, VecDeque};

use zlayer_core::command::{Command, Outcome};
use zlayer_core::feature_level::MAX;
use zlayer_core::record::{Liveness, NodeId};
use zlayer_core::rollout::Phase;
use zlayer_core::time::MonoMs;
use zlayer_scheduler::scheduling::{Decision, Undecided};

use super::bug::ServiceBug;
use super::failure::{ServiceFailure, ServiceSummary};
use super::fault;
use super::host::{GRACE_MS, Host, LEASE_MS};
use super::invariants::verdicts::{VerdictBug, Verdicts};
use super::invariants::{self, CheckResult, Context, Invariant, convergence};
use super::jobs::specs::FINALE_MS;
use super::jobs::{JobBug, TaskFact, Workload};
use super::leader::{COMMIT_MS_MAX, Leader, Proposal};
use super::operator::{self, OperatorRequest};
use super::restores::Restores;
use super::specs::{self, Flaw, NAMES};
use crate::Ms;
use crate::journal::Journal;
use crate::rng::{SimRng, Stream};

/// Length of a step.
const TICK_MS: Ms = 100;
/// Number of machines in a world.
const HOSTS: u64 = 8;
/// Duration of the storm, in which faults are injected.
const STORM_MS: Ms = 15 * 60_000;
/// Final period, in which nothing may change.
const STILL_MS: Ms = 60_000;
/// Facts in the report of a failure, by default.
const FACTS_KEPT: usize = 60;

/// A fleet that runs services.
pub struct ServiceWorld {
    seed: u64,
    bug: Option<ServiceBug>,
    /// `None` in a world without jobs.
    jobs: Option<Workload>,
    now: Ms,
    journal: Journal,
    hosts: BTreeMap<NodeId, Host>,
    leader: Option<Leader>,
    /// Time at which the next leader is elected, while there is none.
    next_leader_at: Ms,
    requests: VecDeque<OperatorRequest>,
    restores: Restores,
    quiet_since: Option<Ms>,
    faults: SimRng,
    network: SimRng,
    operator_rng: SimRng,
    invariants: Vec<Box<dyn Invariant>>,
    facts: VecDeque<(Ms, String)>,
    facts_kept: usize,
    summary: ServiceSummary,
}

impl ServiceWorld {
    /// Create the world for a seed.
    pub fn new(seed: u64) -> Self {
        let mut journal = Journal::new();
        journal.apply(0, Command::RaiseFeatureLevel { to: MAX });
        let mut restores = Restores::new(SimRng::new(!seed, Stream::Faults));
        let hosts = (0..HOSTS).filter_map(|_| restores.enrol(0, &mut journal));
        let hosts = hosts.map(|host| (host.id, host)).collect();
        Self {
            seed,
            bug: None,
            jobs: None,
            now: 0,
            journal,
            hosts,
            leader: None,
            next_leader_at: 0,
            requests: VecDeque::new(),
            restores,
            quiet_since: None,
            faults: SimRng::new(seed, Stream::Faults),
            network: SimRng::new(seed, Stream::Network),
            operator_rng: SimRng::new(seed, Stream::Scenario),
            invariants: invariants::all(),
            facts: VecDeque::new(),
            facts_kept: FACTS_KEPT,
            summary: ServiceSummary::default(),
        }
    }

    /// Create the world for a seed, with jobs beside the services and an optional planted bug.
    pub fn with_jobs(seed: u64, bug: Option<JobBug>) -> Self {
        let jobs = Some(Workload::new(seed, bug));
        let invariants = invariants::with_jobs();
        Self { jobs, invariants, ..Self::new(seed) }
    }

    /// Plant a bug.
    #[must_use]
    pub fn with_bug(mut self, bug: ServiceBug) -> Self {
        // A worker that misreports also makes verdicts wrong, but the bug must be detected by the
        // invariant that it targets.
        self.invariants.retain(|invariant| invariant.name() != Verdicts::NAME);
        Self { bug: Some(bug), ..self }
    }

    /// Plant a bug in the verdicts.
    #[must_use]
    pub fn with_verdict_bug(mut self, bug: VerdictBug) -> Self {
        self.invariants.push(Box::new(Verdicts::with_bug(bug)));
        self
    }

    /// Set the number of recent facts in the report of a failure.
    #[must_use]
    pub fn with_report_facts(self, facts_kept: usize) -> Self {
        Self { facts_kept, ..self }
    }

    /// Time of the operator's last request.
    fn last_request_at(&self) -> Ms {
        STORM_MS + self.jobs.as_ref().map_or(0, |_| FINALE_MS)
    }

    /// Run the world to its end.
    ///
    /// # Errors
    /// Returns the first violated invariant, with the events that led to it.
    pub fn run(mut self) -> Result<ServiceSummary, Box<ServiceFailure>> {
        let end = self.last_request_at() + convergence::SETTLE_MS + STILL_MS;
        while self.now < end {
            self.now += TICK_MS;
            if let Err((invariant, message)) = self.step() {
                let before = self.facts.into();
                let seed = self.seed;
                let at = self.now;
                return Err(Box::new(ServiceFailure {
                    world: if self.jobs.is_some() { "--jobs" } else { "--services" },
                    seed,
                    invariant,
                    at,
                    message,
                    before,
                }));
            }
        }
        if let Some(jobs) = &mut self.jobs {
            jobs.summary.missed += self.restores.missed;
        }
        Ok(ServiceSummary { jobs: self.jobs.map(|jobs| jobs.summary), ..self.summary })
    }

    fn step(&mut self) -> Result<(), (&'static str, String)> {
        if self.now < STORM_MS {
            self.storm()?;
        } else if self.quiet_since.is_none() && self.calm() {
            self.quiet_since = Some(self.now);
        }
        self.request_jobs()?;
        self.lead();
        self.update_liveness();
        self.work()?;
        self.check_tasks()?;
        self.commit()?;
        // Check before the planner reads an invalid state and panics on it.
        self.check(|invariant, context| invariant.check_state(context))?;
        self.restore();
        self.plan();
        self.send_request();
        Ok(())
    }

    /// Occasionally lose all servers and restore a backup. Machines re-enrol in a new cluster
    /// before the storm ends.
    fn restore(&mut self) {
        let journal = &mut self.journal;
        let hosts = &mut self.hosts;
        let is_storm = self.now + TICK_MS < STORM_MS;
        let due = if is_storm { self.now } else { Ms::MAX };
        let enrolled = self.restores.enrol_again((self.now, due), journal, hosts);
        if is_storm
            && let Some(description) = self.restores.back_up_or_restore(self.now, journal, hosts)
        {
            self.leader = None;
            self.next_leader_at = self.now + self.faults.between(500, 4_000);
            self.summary.restores += 1;
            self.log(description.to_owned());
        }
        for (old, new) in enrolled {
            self.log(format!("node {old} enrols again as {new}"));
        }
    }

    fn log(&mut self, fact: String) {
        self.facts.push_back((self.now, fact));
        if self.facts.len() > self.facts_kept {
            self.facts.pop_front();
        }
    }

    fn check(
        &mut self,
        check: impl Fn(&mut dyn Invariant, &Context<'_>) -> CheckResult,
    ) -> Result<(), (&'static str, String)> {
        let context = Context {
            now: self.now,
            state: self.journal.state(),
            hosts: &self.hosts,
            planner: self.leader.as_ref().map(|leader| &leader.planner),
            proposals: self.leader.as_ref().map(|leader| &leader.proposals),
            quiet_since: self.quiet_since,
        };
        for invariant in &mut self.invariants {
            check(invariant.as_mut(), &context).map_err(|message| (invariant.name(), message))?;
        }
        Ok(())
    }

    /// Inject random faults and requests.
    fn storm(&mut self) -> Result<(), (&'static str, String)> {
        if self.faults.once_in(100) {
            let index = self.faults.below(self.hosts.len() as u64) as usize;
            if let Some(host) = self.hosts.values_mut().nth(index) {
                let id = host.id;
                let fault = fault::inject(host, self.now, self.bug, &mut self.faults);
                self.summary.faults += 1;
                self.log(format!("node {id}: {fault:?}"));
            }
        }
        if self.leader.is_some() && self.faults.once_in(600) {
            self.lose_leader()?;
        }
        if self.operator_rng.once_in(80) {
            let nodes: Vec<NodeId> = self.hosts.keys().copied().collect();
            let operator_request =
                operator::random_request(&mut self.operator_rng, self.now, &nodes);
            self.requests.push_back(operator_request);
        }
        Ok(())
    }

    /// Queue the requests about jobs. Fails if the last requests take so long that the world would
    /// end before convergence is checked.
    fn request_jobs(&mut self) -> Result<(), (&'static str, String)> {
        let is_late =
            self.quiet_since.is_none() && self.now > self.last_request_at() + STILL_MS / 2;
        let Some(jobs) = &mut self.jobs else { return Ok(()) };
        if is_late {
            return Err(("progress", format!("not carried out: {:?}", self.requests.front())));
        }
        self.requests.extend(jobs.requests(self.now.checked_sub(STORM_MS), self.journal.state()));
        Ok(())
    }

    /// End all faults, and declare every service again; return whether all requests have been
    /// carried out.
    fn calm(&mut self) -> bool {
        if self.now == STORM_MS {
            for host in self.hosts.values_mut() {
                host.starts_at = self.now;
                host.cut_until = self.now;
                host.is_slow = false;
            }
            self.requests.clear();
            for node_id in self.hosts.keys().copied() {
                let draining = Command::SetDraining {
                    node_id,
                    draining: false,
                    force: false,
                    keep_serving: false,
                    reason: String::new(),
                };
                let cordoned = Command::SetCordoned { node_id, cordoned: false };
                self.requests
                    .extend([OperatorRequest::Node(draining), OperatorRequest::Node(cordoned)]);
            }
            for name in NAMES {
                let replicas = specs::final_replicas(name, &mut self.operator_rng);
                let spec = specs::spec(name, self.now, Flaw::None, specs::SMALL);
                self.requests.push_back(operator::declare(name, spec, replicas));
            }
        }
        self.requests.is_empty() && (self.jobs.is_none() || self.now > self.last_request_at())
    }

    /// Kill the leader. Some of its proposals are still committed.
    fn lose_leader(&mut self) -> Result<(), (&'static str, String)> {
        let Some(leader) = self.leader.take() else { return Ok(()) };
        let survive = self.faults.below(leader.proposals.len() as u64 + 1) as usize;
        for proposal in leader.proposals.into_iter().take(survive) {
            self.apply(&proposal.decision)?;
        }
        self.next_leader_at = self.now + self.faults.between(500, 4_000);
        self.log("the leader is lost".to_owned());
        self.journal.recover().map_err(|message| ("replay", message))
    }

    fn lead(&mut self) {
        if self.leader.is_some() || self.now < self.next_leader_at {
            return;
        }
        let mut leader = Leader::default();
        #[cfg(feature = "planted-bugs")]
        if self.bug == Some(ServiceBug::BackupTrusted) {
            leader.planner.plant(Some(zlayer_scheduler::reconcile::PlanBug::BackupTrusted));
        }
        if self.bug != Some(ServiceBug::ReportsOfOldLeader) {
            for host in self.hosts.values().filter(|host| host.is_connected(self.now)) {
                let report = host.daemon.as_ref().and_then(|daemon| daemon.reported.clone());
                let at = self.now + self.network.between(100, 1_000);
                leader.reports.extend(report.map(|report| (host.id, (at, report))));
            }
        }
        if let Some(jobs) = &mut self.jobs {
            jobs.prepare(&mut leader.planner, self.now);
        }
        self.leader = Some(leader);
        self.summary.leaders += 1;
        self.log("another server leads".to_owned());
    }

    /// Renew the leases, and record changes of liveness.
    fn update_liveness(&mut self) {
        let grace = match self.bug {
            Some(ServiceBug::LossForetold) => 0,
            _ => LEASE_MS + GRACE_MS,
        };
        let mut changes = Vec::new();
        for host in self.hosts.values_mut() {
            if host.is_connected(self.now) {
                if host.contact + TICK_MS < self.now {
                    host.connected_since = self.now;
                    host.must_report = true;
                }
                host.contact = self.now;
            }
            let to = match host.contact {
                contact if contact == self.now => Liveness::Ready,
                contact if self.now > contact + grace => Liveness::Unreachable,
                _ => continue,
            };
            changes.push((host.id, to));
        }
        if self.leader.is_none() {
            return;
        }
        for (node_id, to) in changes {
            if self.journal.set_liveness(self.now, node_id, to) {
                self.log(format!("node {node_id} is {to:?}"));
            }
        }
    }

    /// Let guards and daemons do their work.
    fn work(&mut self) -> Result<(), (&'static str, String)> {
        let mut stopped = Vec::new();
        let mut facts = Vec::new();
        let lease_ms = match self.bug {
            Some(ServiceBug::LeaseOverstated) => 4 * LEASE_MS,
            _ => LEASE_MS,
        };
        for host in self.hosts.values_mut() {
            let was_down = host.daemon.is_none();
            host.guard.job_bug = self.jobs.as_ref().and_then(|jobs| jobs.bug);
            fault::restart(host, self.now, self.bug);
            host.guard.step(self.now, self.bug != Some(ServiceBug::LeaseIgnored));
            let is_connected = host.is_connected(self.now);
            let Some(daemon) = &mut host.daemon else { continue };
            if host.contact > 0 {
                host.guard.lease_until = host.contact + lease_ms;
            }
            if host.is_slow && !self.now.is_multiple_of(50 * TICK_MS) {
                continue;
            }
            let state = self.journal.state();
            if is_connected {
                let skips = self.bug == Some(ServiceBug::UpdateSkipped) && self.network.once_in(20);
                daemon.watch(state, host.id, skips);
            }
            let (actions, is_new) =
                daemon.step(self.now, state, &mut host.guard, self.bug, &mut self.network);
            stopped.extend(actions.stopped.iter().map(|fence| (host.id, *fence)));
            self.summary.started += actions.started.len() as u64;
            if !actions.started.is_empty() || !actions.stopped.is_empty() || was_down {
                facts.push(format!("node {}: {actions:?}", host.id));
            }
            host.must_report |= is_new;
            if is_connected
                && host.must_report
                && let (Some(leader), Some(report)) = (&mut self.leader, &daemon.reported)
            {
                let at = self.now + self.network.between(100, 500);
                leader.reports.insert(host.id, (at, report.clone()));
                host.must_report = false;
            }
        }
        for fact in facts {
            self.log(fact);
        }
        stopped.into_iter().try_for_each(|(node, fence)| {
            self.check(|invariant, context| invariant.check_stop(context, node, fence))
        })
    }

    /// Pass the tasks' events to the invariants.
    fn check_tasks(&mut self) -> Result<(), (&'static str, String)> {
        let Some(jobs) = &mut self.jobs else { return Ok(()) };
        let mut facts = Vec::new();
        for (node, host) in &mut self.hosts {
            facts.extend(host.guard.task_facts.drain(..).map(|fact| (*node, fact)));
        }
        let starts = facts.iter().filter(|(_, fact)| matches!(fact, TaskFact::Started { .. }));
        jobs.summary.tasks += starts.count() as u64;
        facts.into_iter().try_for_each(|(node, fact)| {
            self.check(|invariant, context| invariant.check_task(context, node, fact))
        })
    }

    /// Commit the decisions that are due.
    fn commit(&mut self) -> Result<(), (&'static str, String)> {
        loop {
            let Some(leader) = &mut self.leader else { return Ok(()) };
            if leader.proposals.front().is_none_or(|proposal| proposal.due > self.now) {
                return Ok(());
            }
            let Some(Proposal { decision, is_outcome_unknown, .. }) = leader.proposals.pop_front()
            else {
                return Ok(());
            };
            if is_outcome_unknown && self.network.once_in(2) {
                self.apply(&decision)?;
            }
            let is_written = self.apply(&decision)?;
            let Some(leader) = &mut self.leader else { return Ok(()) };
            let state = self.journal.state();
            let now = MonoMs(self.now);
            let assumes_refusal = self.bug == Some(ServiceBug::UnknownTakenForRefused);
            match is_written {
                _ if is_outcome_unknown && assumes_refusal => {}
                true => leader.planner.committed(&decision, state, now),
                false if self.bug == Some(ServiceBug::RefusalUnheard) => {}
                false if is_outcome_unknown => leader.planner.lost(&decision),
                false => leader.planner.undone(&decision),
            }
        }
    }

    /// Apply a decision; return whether the control state accepted it.
    fn apply(&mut self, decision: &Decision) -> Result<bool, (&'static str, String)> {
        let mut command = decision.command.clone();
        self.apply_bug(&mut command);
        if let Some(jobs) = &mut self.jobs {
            jobs.apply_bug(&mut command);
        }
        let name = &decision.service.name;
        let fact = match &command {
            Command::ChangeService { verb, step, .. } => {
                let verb = verb.as_ref().map_or(String::new(), |verb| format!("{verb}, "));
                let start: Vec<_> =
                    step.start.iter().map(|replica| (replica.slot, replica.grant.node)).collect();
                let phase = decision.change.rollout.phase;
                let rest =
                    step.job.as_ref().map_or_else(|| format!("{phase:?}"), Workload::describe);
                format!(
                    "{name}: {verb}forget {:?}, stop {:?}, start {start:?}, {rest}",
                    step.forget, step.stop
                )
            }
            _ => String::new(),
        };
        self.log(fact);
        // A decision based on another revision will be refused, so it needs no check.
        let stored = self.journal.state().service(&decision.service.name);
        if let Command::ChangeService { if_revision, step, .. } = &command
            && stored.map_or(0, |stored| stored.revision) == *if_revision
        {
            self.check(|invariant, context| {
                invariant.check_decision(context, &decision.service, step)
            })?;
        }
        let outcome = self.journal.apply(self.now, command);
        if let (Some(jobs), Some(change)) = (&mut self.jobs, &decision.change.job) {
            jobs.record_outcome(&change.step, &outcome).map_err(|message| ("replay", message))?;
        }
        let is_written = matches!(outcome, Outcome::Written { .. });
        if is_written {
            self.summary.decisions += 1;
            let has_failed = decision.change.rollout.phase == Phase::RolledBack
                && decision.service.rollout.phase != Phase::RolledBack;
            self.summary.rolled_back += u64::from(has_failed);
        } else {
            self.log(format!("{name}: {outcome:?}"));
        }
        Ok(is_written)
    }

    /// Corrupt a log entry according to the planted bug.
    fn apply_bug(&mut self, command: &mut Command) {
        let Command::ChangeService { name, step, .. } = command else { return };
        match self.bug {
            Some(ServiceBug::StopsForgotten) if self.faults.once_in(10) => step.stop.clear(),
            Some(ServiceBug::StopsOneMore) if self.faults.once_in(10) => {
                let stored = self.journal.state().service(name);
                let replicas = stored.iter().flat_map(|service| service.replicas());
                let running = replicas.filter(|(_, replica)| !replica.stopping);
                let extra = running
                    .map(|(_, replica)| replica.fence)
                    .find(|fence| !step.stop.contains(fence) && !step.forget.contains(fence));
                step.stop.extend(extra);
            }
            Some(ServiceBug::PortGrantedTwice) => {
                let ports = step.start.iter_mut().flat_map(|replica| &mut replica.grant.ports);
                ports.for_each(|port| *port = 20_000);
            }
            _ => {}
        }
    }

    /// Let the leader decide about everything that has changed.
    fn plan(&mut self) {
        let state = self.journal.state();
        let now = MonoMs(self.now);
        let Some(leader) = &mut self.leader else { return };
        let reports = leader.arrived(self.now);
        leader.planner.take_reports(state, now, &reports);
        for draft in leader.planner.take_due(state, now) {
            if let Some(decision) = leader.planner.decide(draft, now) {
                propose(leader, decision, self.now, self.bug, &mut self.network);
            }
        }
    }

    /// Send the oldest request to the leader, if there is a leader.
    fn send_request(&mut self) {
        let Some(leader) = &mut self.leader else { return };
        let Some(operator_request) = self.requests.pop_front() else { return };
        let state = self.journal.state();
        let now = MonoMs(self.now);
        match operator_request {
            OperatorRequest::Node(command) => {
                self.log(format!("asked for: {command:?}"));
                self.journal.apply(self.now, command);
                self.summary.requests += 1;
            }
            OperatorRequest::Service(request) => match leader.planner.draft(state, &request, now) {
                Ok(draft) => {
                    if let Some(decision) = leader.planner.decide(draft, now) {
                        propose(leader, decision, self.now, None, &mut self.network);
                    }
                    self.summary.requests += 1;
                }
                Err(Undecided::Busy) => self.requests.push_front(OperatorRequest::Service(request)),
                // A service that is being removed can be declared again once it is gone.
                Err(Undecided::Refused(_)) if self.now >= STORM_MS => {
                    self.requests.push_back(OperatorRequest::Service(request));
                }
                Err(Undecided::Refused(_)) => {}
            },
        }
    }
}

/// Propose a decision to the log. Occasionally the leader does not learn the outcome.
fn propose(
    leader: &mut Leader,
    decision: Decision,
    now: Ms,
    bug: Option<ServiceBug>,
    rng: &mut SimRng,
) {
    let due = now + rng.skewed(100, COMMIT_MS_MAX);
    let is_outcome_unknown = rng.once_in(30);
    if is_outcome_unknown && bug == Some(ServiceBug::UnknownTakenForRefused) {
        leader.planner.undone(&decision);
    }
    leader.propose(due, decision, is_outcome_unknown);
}
