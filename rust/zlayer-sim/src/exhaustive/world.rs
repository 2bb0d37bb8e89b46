//! The simulated cluster: a leader, its machines, an operator and a clock.

use std::fmt::Write;

use zlayer_core::command::Command;
use zlayer_core::project::local_name;
use zlayer_core::record::{FIRST_WORKER_ID, NodeId};
use zlayer_scheduler::scheduling::Decision;

use super::breach::{Breach, Checked, require};
use super::copy::VolumeCopy;
use super::leader::Leader;
use super::machine::{Machine, Worker};
use super::process::{Order, Phase};
use super::promises::{self, Observations, Requests, Scene};
use super::release::Program;
use super::shape::{HEALTHY_FOR_MS, START_WITHIN_MS, Setting, Shape};
use super::status::{Declared, Status};
use super::step::machine_name;
use crate::Ms;
use crate::journal::transition;

/// Longest jump of the clock. The planner renews some deadlines whenever it runs, so it must run
/// well before they pass.
const JUMP_MS: Ms = 12_000;
/// Time without a new state after which the cluster is at rest.
const QUIET_MS: Ms = START_WITHIN_MS + JUMP_MS;
/// Extra time in which a cluster at rest may still fulfil a promise, because the planner avoids a
/// node for minutes after replicas have failed on it.
const PATIENCE_MS: Ms = 11 * START_WITHIN_MS;
/// Maximum number of rounds of reports and decisions at one instant.
const ROUNDS_MAX: u32 = 30;

#[derive(Clone)]
pub(super) struct World {
    pub(super) shape: Shape,
    pub(super) now: Ms,
    pub(super) leader: Leader,
    pub(super) machines: Vec<Machine>,
    pub(super) copy: Option<VolumeCopy>,
    /// The newest build that has migrated the data.
    pub(super) data_format: u64,
    pub(super) declared: Declared,
    pub(super) status: Status,
    pub(super) requests: Requests,
    pub(super) observations: Observations,
    /// No new state will occur without a further step. A replica may still be in a crash loop.
    pub(super) is_at_rest: bool,
    /// The leader was elected after the cluster was last at rest, so it does not know how the
    /// current change started.
    pub(super) is_leader_new: bool,
    /// The entry that is being appended is an operator's request.
    pub(super) is_requesting: bool,
    /// The fingerprints of the states since the last step.
    pub(super) recent_states: Vec<u64>,
    /// Log of the events so far, if tracing is on.
    pub(super) trace: Option<String>,
}

impl World {
    /// Return the view of the cluster that the promises are checked against.
    pub(super) fn scene(&self) -> Scene<'_> {
        Scene {
            shape: self.shape,
            machines: &self.machines,
            data_format: self.data_format,
            declared: self.declared,
            requests: &self.requests,
        }
    }

    /// Let time pass until the cluster is in a state that is new since the last step, or is at
    /// rest.
    pub(super) fn wait(&mut self) -> Checked {
        let start = self.now;
        self.is_at_rest = false;
        if self.recent_states.is_empty() {
            self.recent_states.push(self.fingerprint());
        }
        while self.now < start + QUIET_MS {
            // The planner runs soon after a change, and then at growing intervals.
            let planner_due = if self.leader.has_timer() {
                self.now + (self.now - start).clamp(HEALTHY_FOR_MS, JUMP_MS)
            } else {
                start + QUIET_MS
            };
            let changes = self.machines.iter().filter_map(|machine| machine.next_change(self.now));
            self.now = changes.chain(self.copy.map(|copy| copy.due)).fold(planner_due, Ms::min);
            self.react()?;
            let state = self.fingerprint();
            if !self.recent_states.contains(&state) {
                self.recent_states.push(state);
                return Ok(());
            }
        }
        self.is_at_rest = true;
        self.is_leader_new = false;
        if self.scene().is_as_declared() {
            self.requests.has_scaled_down = false;
            self.requests.has_rebalanced &= !self.scene().is_calm();
        }
        self.requests.is_paused_midway |=
            self.declared.is_paused && self.scene().is_calm() && self.scene().has_slot_to_update();
        Ok(())
    }

    /// Check the promises about a cluster at rest.
    pub(super) fn check_rest(&self) -> Checked {
        let check = |world: &Self| {
            let mut nodes = world.machines.iter().map(|machine| machine.node);
            let is_silent = nodes.any(|node| world.leader.waits_silently_for(node, world.now));
            require(!is_silent, "a drain waits for an empty node, and no alarm says why")?;
            promises::check_rest(world.scene(), &world.observations, world.status)
        };
        if check(self).is_ok() {
            return Ok(());
        }
        let mut later = self.clone();
        while later.now < self.now + PATIENCE_MS && check(&later).is_err() {
            later.wait()?;
        }
        check(&later)
    }

    /// Exchange reports and decisions between the workers and the leader until neither has more to
    /// do at this instant.
    pub(super) fn react(&mut self) -> Checked {
        let now = self.now;
        for index in 0..self.machines.len() {
            let machine = &mut self.machines[index];
            machine.pass_time(now);
            if let Some(command) = transition(&self.leader.state, machine.node, machine.liveness())
            {
                self.append(command)?;
            }
        }
        if let Some(copy) = self.copy.take_if(|copy| now >= copy.due) {
            self.requests.is_copying = false;
            for change in copy.finish(&self.leader, &mut self.machines) {
                self.log(|_| format!("    volume: {change:?}"));
                self.append(copy.command(change))?;
            }
        }
        for _ in 0..ROUNDS_MAX {
            self.follow_maps()?;
            let mut reports = Vec::new();
            for machine in &mut self.machines {
                if machine.worker == Worker::Up {
                    promises::check_returning_node_keeps_replicas(machine)?;
                }
                let report = machine.work(now, &self.leader.state, self.data_format);
                reports.extend(report.map(|report| (machine.node, report)));
            }
            self.observe()?;
            self.leader.take_reports(now, &reports)?;
            let decisions = self.leader.decide_due(now);
            if decisions.is_empty() {
                self.status = self.leader.status(now)?;
                if self.shape.has(Setting::Networked) {
                    promises::check_endpoints(self.scene(), &self.leader.endpoints()?)?;
                }
                return promises::check_status(self.scene(), &self.observations, self.status);
            }
            decisions.iter().try_for_each(|decision| self.commit(decision))?;
        }
        Err(Breach("the leader writes entries without end".to_owned()))
    }

    /// Let the workers load their network maps, and find out which of their peers answer.
    fn follow_maps(&mut self) -> Checked {
        if !self.shape.has(Setting::Networked) {
            return Ok(());
        }
        for machine in self.machines.iter_mut().filter(|machine| machine.follows_leader()) {
            machine.hub.map = self.leader.network_map(machine.node)?;
        }
        for index in 0..self.machines.len() {
            let machine = &self.machines[index];
            let answers = |peer: &Machine| {
                let has_tunnel = peer.is_in_network() || peer.hub.map.peers.contains(&machine.node);
                has_tunnel && machine.connects_to(peer)
            };
            let peers =
                self.machines.iter().filter(|peer| machine.hub.map.peers.contains(&peer.node));
            let silent = peers.filter(|peer| !answers(peer)).map(|peer| peer.node).collect();
            self.machines[index].hub.silent_peers = silent;
        }
        Ok(())
    }

    /// Append a command to the log, and check what that changes for the machines.
    pub(super) fn append(&mut self, command: Command) -> Checked {
        self.leader.append(self.now, command)?;
        self.sync_with_log()
    }

    /// Like `append`, for a decision of the planner.
    pub(super) fn commit(&mut self, decision: &Decision) -> Checked {
        self.log(|_| describe_entry(decision));
        self.leader.commit(self.now, decision)?;
        self.sync_with_log()
    }

    fn sync_with_log(&mut self) -> Checked {
        let declared = self.leader.declared()?;
        if declared.version != self.declared.version {
            let is_justified = self.is_requesting || self.scene().may_fail();
            require(is_justified, "the cluster abandons a version that works")?;
            self.observations.replicas_before_change = self.scene().replicas();
        }
        self.declared = declared;
        let mut stopped = Vec::new();
        let newest_dependant = self.newest_dependant();
        for (index, machine) in self.machines.iter_mut().enumerate() {
            let mut rivals_before = machine.rivals.clone();
            rivals_before.retain(|fence, rival| !self.leader.is_idle_lane(rival.name(), *fence));
            let positions = machine.read_assignments(&self.leader.state);
            stopped.extend(positions.into_iter().map(|position| (index, position)));
            promises::check_capacity(machine, &rivals_before, &self.requests)?;
        }
        if self.newest_dependant() > newest_dependant {
            promises::check_dependant_is_repaired_last(self.scene())?;
        }
        for (slot, cut_off) in std::mem::take(&mut self.observations.cut_off_at_stop) {
            if !promises::check_successor_is_reached(self.scene(), slot, &cut_off)? {
                self.observations.cut_off_at_stop.insert(slot, cut_off);
            }
        }
        for (index, position) in stopped {
            let machine = &self.machines[index];
            let process = &machine.processes[position];
            self.observations.record_stop(machine, process);
            if process.phase == Phase::Healthy && !process.may_stop {
                // The stop of a replica on a lost machine is checked when that machine returns.
                if machine.worker == Worker::Lost {
                    continue;
                }
                promises::check_dependants_have_followed(self.scene(), machine, process, self.now)?;
                let gap = promises::check_stop(self.scene(), &self.observations, machine, process)?;
                if let Some(gap) = gap {
                    let cut_off = promises::forbidden_destinations(self.scene(), machine);
                    self.observations.cut_off_at_stop.insert(process.slot, cut_off);
                    self.observations.open_gap(process.slot, machine.node, gap);
                }
            } else {
                let accepts_gap = self.scene().drain_accepts_gap(machine);
                self.observations.record_stop_of_faulty(machine, process, accepts_gap);
            }
            self.machines[index].processes[position].may_stop = true;
        }
        Ok(())
    }

    /// Return the highest fence of the dependant's replicas.
    fn newest_dependant(&self) -> Option<u64> {
        self.machines.iter().flat_map(|machine| machine.dependants.keys()).copied().max()
    }

    /// Record what runs now.
    fn observe(&mut self) -> Checked {
        for process in self.machines.iter().flat_map(|machine| &machine.processes) {
            if process.phase == Phase::Healthy && process.release.program == Program::Migrating {
                self.data_format = self.data_format.max(process.release.build);
            }
        }
        let mut observations = std::mem::take(&mut self.observations);
        observations.update(self.scene());
        self.observations = observations;
        for index in 0..self.machines.len() {
            for position in 0..self.machines[index].processes.len() {
                let machine = &self.machines[index];
                let process = &machine.processes[position];
                if process.order != Order::Run && !process.may_stop {
                    let is_replaced = promises::is_replaced(self.scene(), machine, process);
                    self.machines[index].processes[position].may_stop = is_replaced;
                }
            }
        }
        promises::check_exclusive(self.scene())
    }

    /// Add a line to the trace, if tracing is on.
    pub(super) fn log(&mut self, line: impl FnOnce(&Self) -> String) {
        if let Some(mut trace) = self.trace.take() {
            let _ = writeln!(trace, "{:8.1} s  {}", self.now as f64 / 1e3, line(self));
            self.trace = Some(trace);
        }
    }

    /// Describe the machines and the status in one line.
    pub(super) fn describe(&self) -> String {
        let mut line = " ".to_owned();
        for Machine { node, worker, admission, processes, rivals, .. } in &self.machines {
            let _ = write!(line, " {}[{worker:?} {admission:?}", node_name(*node));
            for process in processes {
                let fence = process.fence;
                let slot = process.slot;
                let version = process.version;
                let _ = write!(line, ", #{fence} slot {slot} v{version} {:?}", process.phase);
                line += if process.is_stale { " stale" } else { "" };
            }
            for (fence, rival) in rivals {
                let _ = write!(line, ", #{fence} {}", rival.name());
            }
            line.push(']');
        }
        let version = self.declared.version;
        let Status { health, ready, .. } = self.status;
        let _ = write!(line, " status: v{version} {health:?}, {ready} ready");
        line
    }
}

fn node_name(node: NodeId) -> char {
    machine_name((node - FIRST_WORKER_ID) as u8)
}

fn describe_entry(Decision { change, service, .. }: &Decision) -> String {
    let mut line = format!("    entry: {} v{}", local_name(&service.name), change.rollout.target());
    for (verb, fences) in
        [("forget", &change.give_up), ("stop", &change.stop), ("move", &change.leave)]
    {
        for fence in fences {
            let cause = change.causes.get(fence).map(|cause| format!(" ({cause:?})"));
            let _ = write!(line, "; {verb} #{fence}{}", cause.unwrap_or_default());
        }
    }
    let network = &change.network;
    for (verb, fences) in [("withdraw", &network.withdraw), ("reinstate", &network.reinstate)] {
        for fence in fences {
            let _ = write!(line, "; {verb} #{fence}");
        }
    }
    for (verb, nodes) in
        [("test", &network.add_destinations), ("end test of", &network.drop_destinations)]
    {
        for node in nodes {
            let _ = write!(line, "; {verb} {}", node_name(*node));
        }
    }
    for start in &change.start {
        let machine = node_name(start.grant.node);
        let _ = write!(line, "; start slot {} v{} on {machine}", start.slot, start.version);
    }
    line
}
