//! A leader, its log and its machines, and the passing of time.

use std::fmt::Write;
use std::sync::Arc;

use zlayer_core::command::{Command, Entry, Outcome};
use zlayer_core::record::{FIRST_WORKER_ID, NodeId};
use zlayer_core::service::ServiceRecord;
use zlayer_core::state::State;
use zlayer_core::time::{MonoMs, UnixMs};
use zlayer_scheduler::scheduling::{Decision, Planner};

use super::breach::{Breach, Checked};
use super::copy::{SLOT, VolumeCopy};
use super::machine::{Life, Link, Machine};
use super::shape::{HEALTHY_WITHIN_MS, SERVICE, Shape};
use super::step::machine_name;
use super::stops::{Facts, Past};
use super::{fingerprint, rest};
use crate::Ms;
use crate::journal::{EPOCH_MS, transition};

/// Longest jump in time. The planner renews some deadlines with each look, so it must look well before they pass.
const JUMP_MS: Ms = 12_000;
/// Time without a change after which the cluster is at rest.
const QUIET_MS: Ms = HEALTHY_WITHIN_MS + 5_000;
/// Further time that it gets before a promise about its rest counts as broken: a node on which replicas failed is avoided for minutes.
const PATIENCE_MS: Ms = 400_000;
/// Most entries at one instant.
const ENTRIES_MAX: u32 = 30;

#[derive(Clone)]
pub(super) struct World {
    pub(super) shape: Shape,
    pub(super) now: Ms,
    pub(super) state: State,
    /// The service as `state` has it.
    pub(super) service: Arc<ServiceRecord>,
    pub(super) planner: Planner,
    pub(super) machines: Vec<Machine>,
    pub(super) copy: Option<VolumeCopy>,
    pub(super) past: Past,
    /// Nothing will change without a further step.
    pub(super) is_at_rest: bool,
    /// The leader took over since the last rest, so it does not know how the present change began.
    pub(super) is_leader_new: bool,
    /// The last step was `resume`.
    pub(super) was_resumed: bool,
    /// What has happened, if it is recorded.
    pub(super) trace: Option<String>,
}

impl World {
    pub(super) fn facts(&self) -> Facts<'_> {
        Facts { shape: self.shape, service: &self.service, machines: &self.machines }
    }

    pub(super) fn fingerprint(&self) -> u64 {
        let is_held = self.state.volumes().of_slot(SERVICE, SLOT).map(|own| own.hold.is_some());
        let further = (&self.past, self.is_at_rest, self.is_leader_new, self.was_resumed, is_held);
        fingerprint::of_cluster(self.facts(), &self.planner, self.copy, further)
    }

    /// Add a line to the trace, if there is one.
    pub(super) fn note(&mut self, line: impl FnOnce(&Self) -> String) {
        if let Some(mut trace) = self.trace.take() {
            let _ = writeln!(trace, "{:8.1} s  {}", self.now as f64 / 1e3, line(self));
            self.trace = Some(trace);
        }
    }

    /// Let time pass until something changes, or the cluster is at rest.
    pub(super) fn wait(&mut self) -> Checked {
        let (before, end) = (self.fingerprint(), self.now + QUIET_MS);
        while let Some(next) = self.next_instant().filter(|_| self.now < end) {
            self.now = next;
            self.react()?;
            if self.fingerprint() != before {
                self.is_at_rest = false;
                self.rest_if_idle();
                return Ok(());
            }
        }
        self.rest_until(end);
        Ok(())
    }

    pub(super) fn rest_if_idle(&mut self) {
        if self.next_instant().is_none() {
            self.rest_until(self.now + QUIET_MS);
        }
    }

    fn rest_until(&mut self, end: Ms) {
        (self.now, self.is_at_rest, self.is_leader_new) = (self.now.max(end), true, false);
    }

    /// Return the next time at which anything may happen.
    fn next_instant(&self) -> Option<Ms> {
        let waits = self.planner.memory(SERVICE).into_iter().flat_map(|memory| &memory.waits);
        let deadlines = waits.filter_map(|wait| wait.deadline).filter(|at| at.0 >= self.now);
        let deadline = deadlines.min().map_or(Ms::MAX, |at| at.0 + 1);
        let look = self.planner.next_reconcile_at().map(|look| look.0.max(deadline));
        let changes = self.machines.iter().filter_map(|machine| machine.next_change(self.now));
        let next = changes.chain(look).chain(self.copy.map(|copy| copy.due)).min()?;
        Some(next.min(self.now + JUMP_MS))
    }

    /// Check the promises about a cluster at rest.
    pub(super) fn check_rest(&self) -> Checked {
        let check = |world: &Self| rest::check(world.facts(), &world.past, world.was_resumed);
        if check(self).is_ok() {
            return Ok(());
        }
        let mut later = self.clone();
        while later.now < self.now + PATIENCE_MS && check(&later).is_err() {
            later.wait()?;
        }
        check(&later)
    }

    /// Let the workers and the leader answer each other until neither has more to do at this instant.
    pub(super) fn react(&mut self) -> Checked {
        let now = MonoMs(self.now);
        self.planner.set_time(now, UnixMs(EPOCH_MS + self.now));
        for index in 0..self.machines.len() {
            let machine = &mut self.machines[index];
            machine.pass_time(self.now);
            if let Some(command) = transition(&self.state, machine.node, machine.liveness()) {
                self.apply(command)?;
            }
        }
        if let Some(copy) = self.copy.take_if(|copy| now.0 >= copy.due) {
            for change in copy.finish(&self.state, &mut self.machines) {
                self.note(|_| format!("    volume: {change:?}"));
                self.apply(copy.command(change))?;
            }
        }
        for _ in 0..ENTRIES_MAX {
            let mut reports = Vec::new();
            for machine in self.machines.iter_mut().filter(|machine| machine.link == Link::Up) {
                Facts::check_return(machine)?;
                reports.extend(machine.work(now.0, &self.state).map(|new| (machine.node, new)));
            }
            self.observe()?;
            self.planner.take_reports(&self.state, now, &reports);
            let draft = self.planner.take_due(&self.state, now).pop();
            match draft.and_then(|draft| self.planner.decide(draft, now)) {
                Some(decision) => self.commit(&decision)?,
                None => return Ok(()),
            }
        }
        Err(Breach("the leader writes entries without end".to_owned()))
    }

    /// Append a command to the log.
    pub(super) fn apply(&mut self, command: Command) -> Checked {
        let (target, replicas) = (self.service.rollout.target(), self.facts().replicas());
        let entry = Entry { stamp_ms: UnixMs(EPOCH_MS + self.now), command };
        if let Outcome::Refused { refusal } =
            self.state.apply(self.state.applied_index() + 1, &entry)
        {
            return Err(Breach(format!("the log refuses an entry: {refusal:?}")));
        }
        if let Some(service) = self.state.service(SERVICE) {
            self.service = Arc::clone(service);
        }
        if self.service.rollout.target() != target {
            self.past.replicas_before = replicas;
        } else if self.facts().is_settled() {
            self.past.replicas_before = self.facts().replicas();
        }
        let is_rollback = self.service.rollout.goes_back && !self.facts().is_settled();
        self.past.had_more = is_rollback
            && (self.past.had_more
                || replicas.max(self.facts().replicas()) > self.shape.parallel());
        Ok(())
    }

    /// Append a decision to the log, and check its stops.
    pub(super) fn commit(&mut self, decision: &Decision) -> Checked {
        self.note(|_| describe_entry(decision));
        self.apply(decision.command.clone())?;
        self.planner.committed(decision, &self.state, MonoMs(self.now));
        let mut stopped = Vec::new();
        for (index, machine) in self.machines.iter_mut().enumerate() {
            for (position, process) in machine.processes.iter_mut().enumerate() {
                let is_wanted =
                    self.service.replica(process.fence).is_some_and(|(_, own)| !own.stopping);
                if std::mem::replace(&mut process.is_wanted, is_wanted) && !is_wanted {
                    process.may_stop |= process.life != Life::Healthy;
                    stopped.extend((machine.link != Link::Lost).then_some((index, position)));
                }
            }
        }
        self.forget_gaps();
        for (index, position) in stopped {
            let machine = &self.machines[index];
            let gap = self.facts().check_stop(&self.past, machine, &machine.processes[position])?;
            let gap = gap.filter(|_| !machine.is_cut_off());
            let process = &mut self.machines[index].processes[position];
            process.may_stop = true;
            self.past.gaps.extend(gap.map(|gap| (process.slot, gap)));
        }
        let target = self.service.rollout.target();
        if self.facts().replicas() == 0
            && self.facts().is_settled()
            && !self.past.have_run.contains(&target)
        {
            self.past.untried = Some(target);
        }
        self.facts().check_success(&self.past)
    }

    fn forget_gaps(&mut self) {
        let facts = Facts { shape: self.shape, service: &self.service, machines: &self.machines };
        let is_copied = self.copy.is_some();
        let is_back = |slot| {
            facts.serving().any(|process| process.slot == slot && !(process.may_stop && is_copied))
        };
        self.past.gaps.retain(|slot, _| !is_back(*slot) && !facts.is_surplus(*slot));
    }

    /// Take note of what runs now.
    fn observe(&mut self) -> Checked {
        self.forget_gaps();
        let serving = self.machines.iter().flat_map(Machine::serving);
        self.past.have_run.extend(serving.map(|process| process.version));
        for index in 0..self.machines.len() {
            for position in 0..self.machines[index].processes.len() {
                let machine = &self.machines[index];
                let process = &machine.processes[position];
                if !process.is_wanted && !process.may_stop {
                    let is_replaced = self.facts().is_replaced(&self.past, machine, process);
                    self.machines[index].processes[position].may_stop = is_replaced;
                }
            }
        }
        self.facts().check_exclusive()
    }

    /// Describe the machines, and what the leader waits for.
    pub(super) fn describe(&self) -> String {
        let mut line = " ".to_owned();
        for Machine { node, link, admission, processes, .. } in &self.machines {
            let _ = write!(line, " {}[{link:?} {admission:?}", name_of(*node));
            for process in processes {
                let (fence, slot, version) = (process.fence, process.slot, process.version);
                let _ = write!(line, ", #{fence} slot {slot} v{version} {:?}", process.life);
            }
            line.push(']');
        }
        for wait in self.planner.memory(SERVICE).iter().flat_map(|memory| &memory.waits) {
            let _ = write!(line, " waits: {:?}", wait.what);
        }
        line
    }
}

fn name_of(node: NodeId) -> char {
    machine_name((node - FIRST_WORKER_ID) as u8)
}

fn describe_entry(Decision { change, .. }: &Decision) -> String {
    let mut line = format!("    entry: v{} {}", change.rollout.target(), change.rollout.phase);
    for (verb, fences) in
        [("forget", &change.give_up), ("stop", &change.stop), ("move", &change.leave)]
    {
        for fence in fences {
            let cause = change.causes.get(fence).map(|cause| format!(" ({cause:?})"));
            let _ = write!(line, "; {verb} #{fence}{}", cause.unwrap_or_default());
        }
    }
    for new in &change.start {
        let _ = write!(
            line,
            "; start slot {} v{} on {}",
            new.slot,
            new.version,
            name_of(new.grant.node)
        );
    }
    line
}
