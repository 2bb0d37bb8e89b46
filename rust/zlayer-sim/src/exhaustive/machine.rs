//! Model of a machine and its worker.
//!
//! Unlike the workers of the other simulations, this model uses no randomness and knows the time of
//! its next change, so the clock can skip ahead. Programs start and exit only while the worker is
//! running, so a report is accurate when it is sent.

use std::collections::BTreeMap;

use zlayer_core::job::{TaskEnd, TaskOutcome, TaskRange};
use zlayer_core::project::local_name;
use zlayer_core::record::{Liveness, NodeId};
use zlayer_core::service::DiskVolume;
use zlayer_core::state::State;
use zlayer_core::workload::needs::Address;
use zlayer_scheduler::scheduling::{NodeReport, ReplicaState, ReplicaStatus};

use super::network::Hub;
use super::process::{Order, Phase, Process, WORK_MS};
use super::release::{LARGE_GIB, Release};
use super::shape::{CLIENT, DEPENDANT, MIGRATION, SERVICE, VOLUME};
use super::step::Rival;
use crate::Ms;

/// Time from the loss of a connection until the lease expires. This is longer than a new leader
/// waits for reports.
const LEASE_MS: Ms = 20_000;
/// Downtime of a restarting daemon.
const RESTART_MS: Ms = 15_000;
/// Time until a stall is reported.
const STALL_MS: Ms = 30_000;
/// Time that a worker waits, when it shuts down, for the cluster to move its replicas.
const SHUTDOWN_MS: Ms = 10_000;

/// State of a machine's worker.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Worker {
    Up,
    /// Connected, but has not yet received its assignments or sent a report.
    Connecting,
    /// Has announced a restart, and has left its replicas running.
    Restarting,
    /// Hung, but the stall has not been detected yet.
    Stalling,
    /// Hung, and has reported the stall.
    Stalled,
    /// Waiting for its replicas to be moved.
    ShuttingDown,
    /// Has stopped the remaining replicas, and sends a final report.
    Exiting,
    /// Has shut down.
    Left,
    /// Disconnected, with a lease that is still valid.
    Silent,
    /// Disconnected, with an expired lease.
    Lost,
}

/// Whether an operator has cordoned or drained a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Admission {
    Open,
    Cordoned,
    /// Drained, with the default settings.
    DrainedKeepServing,
    /// Drained with `--allow-downtime`.
    Drained,
}

impl Admission {
    pub(super) fn is_drain(self) -> bool {
        matches!(self, Self::DrainedKeepServing | Self::Drained)
    }
}

/// A replica of the service that needs the service under test.
#[derive(Debug, Clone)]
pub(super) struct Dependant {
    /// The address that the replica was started with.
    pub(super) address: Option<Address>,
    /// The secret has changed since the replica was started.
    pub(super) is_stale: bool,
    pub(super) is_unhealthy: bool,
}

impl Dependant {
    /// Whether this replica has the address of a process on a machine.
    pub(super) fn reaches(&self, machine: &Machine, process: &Process) -> bool {
        self.address.as_ref().is_some_and(|address| {
            address.host == machine.address
                && address.ports.values().next() == process.port.as_ref()
        })
    }
}

#[derive(Debug, Clone)]
#[allow(clippy::struct_excessive_bools)] // They are independent of each other.
pub(crate) struct Machine {
    pub(super) node: NodeId,
    /// IP address of the machine.
    pub(super) address: String,
    pub(super) admission: Admission,
    pub(super) worker: Worker,
    /// Time at which the state in `worker` times out. For a lost worker, the time at which its
    /// lease expired.
    worker_due: Ms,
    /// The replicas of the service under test that are assigned to this machine, or still run on
    /// it.
    pub(super) processes: Vec<Process>,
    /// The rivals' replicas and tasks that are assigned to this machine, by fence. They start and
    /// stop instantly, and never fail.
    pub(super) rivals: BTreeMap<u64, Rival>,
    /// The dependant's replicas, by fence. They too start and stop instantly.
    pub(super) dependants: BTreeMap<u64, Dependant>,
    /// The migration's tasks without a recorded outcome, by fence. They succeed instantly.
    migrations: BTreeMap<u64, Vec<TaskRange>>,
    /// Every replica of the dependant that starts here is unhealthy.
    pub(super) breaks_dependants: bool,
    /// The machine has the label that a selective service asks for.
    pub(super) has_label: bool,
    /// Every replica that starts here keeps exiting.
    pub(super) is_broken: bool,
    pub(super) hub: Hub,
    /// Ids of the volumes, by slot.
    pub(super) disk: BTreeMap<u32, u64>,
    /// A replica has had a fault here, so the planner prefers other machines for a while.
    pub(super) has_failed: bool,
    last_report: NodeReport,
    /// The leader has received `last_report` over the current connection.
    pub(super) has_reported: bool,
}

impl Machine {
    pub(super) fn new(node: NodeId, address: String) -> Self {
        Self {
            node,
            address,
            admission: Admission::Open,
            worker: Worker::Up,
            worker_due: 0,
            processes: Vec::new(),
            rivals: BTreeMap::new(),
            dependants: BTreeMap::new(),
            migrations: BTreeMap::new(),
            breaks_dependants: false,
            has_label: true,
            is_broken: false,
            hub: Hub::default(),
            disk: BTreeMap::new(),
            has_failed: false,
            last_report: NodeReport::default(),
            has_reported: false,
        }
    }

    pub(super) fn liveness(&self) -> Liveness {
        match self.worker {
            Worker::Restarting | Worker::Silent => Liveness::Suspect,
            Worker::Lost => Liveness::Unreachable,
            Worker::Left => Liveness::Left,
            _ => Liveness::Ready,
        }
    }

    pub(super) fn takes_new_slots(&self) -> bool {
        self.admission == Admission::Open && self.has_label
    }

    /// Whether the worker is applying its assignments, or is about to.
    pub(super) fn is_working(&self) -> bool {
        matches!(self.worker, Worker::Up | Worker::Connecting)
    }

    /// Whether the worker gets its assignments and its network map, and acts on them.
    pub(super) fn follows_leader(&self) -> bool {
        self.worker == Worker::Up || self.is_shutting_down()
    }

    /// Whether the cluster knows that it has no current information about this machine.
    pub(super) fn is_out_of_contact(&self) -> bool {
        matches!(self.worker, Worker::Silent | Worker::Lost | Worker::Stalled)
    }

    pub(super) fn is_shutting_down(&self) -> bool {
        matches!(self.worker, Worker::ShuttingDown | Worker::Exiting)
    }

    /// Whether the worker has a fault that lasts until it is healed.
    pub(super) fn is_out_of_order(&self) -> bool {
        !self.is_working() && self.worker != Worker::Restarting
    }

    pub(super) fn has_fault(&self) -> bool {
        self.is_out_of_order()
            || self.is_broken
            || self.breaks_dependants
            || self.hub.is_blocked
            || self.processes.iter().any(Process::has_fault)
    }

    /// Whether the machine has a replica in the private network, given that there is one.
    pub(super) fn is_in_network(&self) -> bool {
        self.hub.client.is_some() || self.assigned().next().is_some()
    }

    /// Whether private traffic passes between this machine and another, or the same one.
    pub(super) fn connects_to(&self, other: &Self) -> bool {
        self.node == other.node || self.hub.connects_to(&other.hub)
    }

    pub(super) fn has_process_in(&self, phase: Phase) -> bool {
        self.processes.iter().any(|process| process.phase == phase)
    }

    /// Return the processes that clients can reliably reach.
    pub(super) fn reachable(&self) -> impl Iterator<Item = &Process> {
        self.processes.iter().filter(|_| !self.is_out_of_contact())
    }

    /// Return the replicas that are assigned to this machine, including those that are told to
    /// stop.
    pub(super) fn assigned(&self) -> impl Iterator<Item = &Process> {
        self.processes.iter().filter(|process| process.order != Order::Unassigned)
    }

    /// Return the memory that is assigned to the service under test, GiB.
    pub(super) fn service_gib(&self) -> u64 {
        self.assigned().map(|process| process.release.memory_gib).sum()
    }

    /// Return the memory that is assigned to all workloads, GiB.
    pub(super) fn used_gib(&self) -> u64 {
        self.service_gib() + LARGE_GIB * self.rivals.len() as u64
    }

    /// Put the worker into a state, and start the timer if that state is transient.
    pub(super) fn enter(&mut self, worker: Worker, now: Ms) {
        let duration_ms = match worker {
            Worker::Connecting | Worker::Exiting => WORK_MS,
            Worker::Restarting => RESTART_MS,
            Worker::Stalling => STALL_MS,
            Worker::ShuttingDown => SHUTDOWN_MS,
            Worker::Silent => LEASE_MS,
            Worker::Up | Worker::Stalled | Worker::Left | Worker::Lost => 0,
        };
        self.worker = worker;
        self.worker_due = now + duration_ms;
        match worker {
            Worker::Up => self.has_reported = false,
            Worker::Exiting => {
                self.processes.iter_mut().for_each(|process| process.phase = Phase::Ended);
            }
            Worker::Left => self.lose_power(),
            _ => {}
        }
    }

    pub(super) fn lose_power(&mut self) {
        self.processes.iter_mut().for_each(Process::lose_power);
        self.hub.is_off = true;
    }

    /// Return the report with which the worker announces a restart.
    pub(super) fn restart_notice(&self) -> NodeReport {
        NodeReport { restarting: true, ..self.last_report.clone() }
    }

    /// End the machine's faults. A shutdown in progress is cut short by a reboot.
    pub(super) fn heal(&mut self, now: Ms) {
        if self.is_shutting_down() {
            self.processes.iter_mut().for_each(Process::lose_power);
        }
        self.processes.iter_mut().for_each(|process| process.heal(now));
        self.is_broken = false;
        self.breaks_dependants = false;
        self.dependants.values_mut().for_each(|dependant| dependant.is_unhealthy = false);
        self.hub.is_blocked = false;
        self.hub.is_off = false;
        if self.is_out_of_order() {
            self.enter(Worker::Connecting, now);
        }
    }

    /// Return the time of the next change that does not depend on the leader.
    pub(super) fn next_change(&self, now: Ms) -> Option<Ms> {
        let timers = self.processes.iter().flat_map(Process::timers);
        let kills = self.processes.iter().filter_map(|process| self.killed_at(process));
        timers.chain(kills).chain([self.worker_due]).filter(|at| *at > now).min()
    }

    fn killed_at(&self, process: &Process) -> Option<Ms> {
        let after = process.killed_after.filter(|_| self.worker == Worker::Lost)?;
        Some(self.worker_due + after)
    }

    /// Fire the timers that need no connection to the leader.
    pub(super) fn pass_time(&mut self, now: Ms) {
        match self.worker {
            _ if now < self.worker_due => {}
            Worker::Connecting | Worker::Restarting => self.enter(Worker::Up, now),
            Worker::Stalling => self.enter(Worker::Stalled, now),
            Worker::ShuttingDown => self.enter(Worker::Exiting, now),
            Worker::Exiting => self.enter(Worker::Left, now),
            Worker::Silent => self.enter(Worker::Lost, now),
            Worker::Up | Worker::Stalled | Worker::Left | Worker::Lost => {}
        }
        for index in 0..self.processes.len() {
            let is_killed = self.killed_at(&self.processes[index]).is_some_and(|at| now >= at);
            let process = &mut self.processes[index];
            if is_killed && process.is_alive() {
                process.phase = Phase::Ended;
            } else if process.phase == Phase::Stopping {
                process.advance(now);
            }
        }
    }

    /// Read the machine's assignments from the state; the worker may act on them only later. Return
    /// the indexes in `processes` of the replicas that are no longer told to run.
    pub(super) fn read_assignments(&mut self, state: &State) -> Vec<usize> {
        let Some(assignments) = state.assignments(self.node) else { return Vec::new() };
        let mut stopped = Vec::new();
        for (position, process) in self.processes.iter_mut().enumerate() {
            let order = match assignments.get(process.fence) {
                Some(assignment) if assignment.stopping => Order::Stop,
                Some(_) => Order::Run,
                None => Order::Unassigned,
            };
            if std::mem::replace(&mut process.order, order) == Order::Run && order != Order::Run {
                stopped.push(position);
            }
        }
        self.rivals.clear();
        self.migrations.clear();
        let mut dependants = std::mem::take(&mut self.dependants);
        self.hub.client = None;
        for assignment in assignments.items().filter(|assignment| !assignment.stopping) {
            let Some(service) = state.service_by_id(assignment.service) else { continue };
            if service.name == CLIENT {
                self.hub.client = Some(assignment.fence);
            } else if service.name == DEPENDANT {
                let dependant = dependants.remove(&assignment.fence).unwrap_or_else(|| Dependant {
                    address: service.addresses.get(local_name(SERVICE)).cloned(),
                    is_stale: false,
                    is_unhealthy: self.breaks_dependants,
                });
                self.dependants.insert(assignment.fence, dependant);
            } else if service.name == MIGRATION {
                let tasks = assignment.lane.iter().flat_map(|lane| &lane.tasks);
                self.migrations.insert(assignment.fence, tasks.copied().collect());
            } else if service.name != SERVICE {
                let rival = if assignment.lane.is_some() { Rival::Job } else { Rival::Service };
                self.rivals.insert(assignment.fence, rival);
            } else if self.processes.iter().all(|process| process.fence != assignment.fence) {
                let spec = service.spec(assignment.version).ok();
                self.processes.extend(spec.map(|spec| Process::new(assignment, spec)));
            }
        }
        stopped
    }

    /// Run the worker once, and return its report if the leader does not have it yet. `data_format`
    /// is the newest build that has migrated the data.
    pub(super) fn work(&mut self, now: Ms, state: &State, data_format: u64) -> Option<NodeReport> {
        let report = match self.worker {
            _ if self.follows_leader() => {
                self.apply_assignments(now, state, data_format);
                self.report(state)
            }
            Worker::Stalling => self.last_report.clone(),
            Worker::Stalled => NodeReport { guard_silent: true, ..self.last_report.clone() },
            _ => return None,
        };
        if !std::mem::replace(&mut self.has_reported, true) {
            self.processes.iter_mut().for_each(|process| process.watched_restarts = 0);
        } else if report == self.last_report {
            return None;
        }
        self.last_report = report.clone();
        Some(report)
    }

    fn apply_assignments(&mut self, now: Ms, state: &State, data_format: u64) {
        for process in self.processes.iter_mut().filter(|process| process.order != Order::Run) {
            process.stop(now);
        }
        self.processes.retain(|process| process.order == Order::Run || process.is_alive());
        for index in 0..self.processes.len() {
            let Process { fence, slot, order, phase, .. } = self.processes[index];
            if order != Order::Run {
                continue;
            }
            let may_start = phase == Phase::Waiting && self.may_start(state, slot);
            let process = &mut self.processes[index];
            if may_start {
                process.lacks_file = self.is_broken;
                process.start(now, data_format);
            }
            process.advance(now);
            let assignment =
                state.assignments(self.node).and_then(|assignments| assignments.get(fence));
            let successor = assignment.and_then(|assignment| {
                let spec = state.service(SERVICE)?.spec(assignment.successor?).ok()?;
                Some((assignment.successor?, Release::from_spec(spec).program))
            });
            process.prepare(now, successor);
        }
    }

    /// Whether a slot's replica can start now. Creates the slot's volume if it is new.
    fn may_start(&mut self, state: &State, slot: u32) -> bool {
        let is_stray = |other: &Process| other.slot == slot && other.order == Order::Unassigned;
        if self.worker == Worker::Exiting || self.processes.iter().any(is_stray) {
            return false;
        }
        let Some(volumes) = state.volumes().of_slot(SERVICE, slot) else { return true };
        let Some(identity) = volumes.identities.get(VOLUME) else { return false };
        if !identity.made {
            self.disk.entry(slot).or_insert(identity.id);
        }
        identity.made && self.disk.get(&slot) == Some(&identity.id)
    }

    fn report(&self, state: &State) -> NodeReport {
        let volumes = self.disk.iter().map(|(&slot, &id)| {
            let service = SERVICE.to_owned();
            let name = VOLUME.to_owned();
            DiskVolume { service, slot, name, id, superseded_at: None, is_staged: false }
        });
        let others = self.rivals.keys().chain(self.dependants.keys()).chain(&self.hub.client);
        let others =
            others.chain(self.migrations.keys()).filter(|_| self.worker != Worker::Exiting);
        let others = others.map(|fence| match self.dependants.get(fence) {
            Some(Dependant { is_unhealthy: true, .. }) => {
                ReplicaStatus { state: ReplicaState::Unhealthy, ..ReplicaStatus::healthy(*fence) }
            }
            _ => ReplicaStatus::healthy(*fence),
        });
        let outcomes = self.migrations.iter().flat_map(|(&fence, tasks)| {
            tasks.iter().map(move |&TaskRange { seq, first, count, .. }| {
                TaskOutcome::new(fence, seq, first, count, TaskEnd::Succeeded)
            })
        });
        NodeReport {
            revision: state.assignments(self.node).map_or(0, |assignments| assignments.revision()),
            replicas: self.processes.iter().map(Process::status).chain(others).collect(),
            outcomes: outcomes.collect(),
            volumes: volumes.collect(),
            network: self.hub.report(),
            draining: self.is_shutting_down(),
            ..NodeReport::default()
        }
    }
}
