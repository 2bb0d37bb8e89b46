//! A machine with its worker: what really runs.
//!
//! Unlike the workers of the seeded worlds, it draws no random numbers and knows when it will change next, so time can jump.

use std::collections::BTreeMap;

use zlayer_core::assignment::Assignment;
use zlayer_core::record::{Liveness, NodeId};
use zlayer_core::rollout::Preparation;
use zlayer_core::service::DiskVolume;
use zlayer_core::state::State;
use zlayer_scheduler::scheduling::{
    NodeReport, ReplicaCause, ReplicaState, ReplicaStatus, Successor,
};

use super::shape::{Quality, SERVICE, VOLUME};
use crate::Ms;

/// Time that a worker takes to start, stop or fetch something, or to report over a new connection.
pub(super) const WORK_MS: Ms = 1_000;
/// Time from the loss of a connection to the end of the lease. It is longer than a new leader waits for reports.
pub(super) const LEASE_MS: Ms = 20_000;
/// Time for which a restarting daemon is away.
pub(super) const RESTART_MS: Ms = 15_000;

/// A worker's connection to the leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Link {
    Up,
    /// It is connected, and has yet to get its assignments and to report.
    Connecting,
    Restarting,
    Silent,
    Lost,
}

/// What an operator has decided for a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) enum Admission {
    Open,
    Cordoned,
    /// It is drained with `--keep-serving`.
    KeptServing,
    Drained,
}

/// Where a process is in its life.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Life {
    /// It waits for its volume, or for the end of an earlier replica.
    Blocked,
    Starting,
    Healthy,
    Unhealthy,
    Crashing,
    Stopping,
    Ended,
}

/// A replica on its machine.
#[derive(Debug, Clone)]
pub(super) struct Process {
    pub(super) fence: u64,
    pub(super) slot: u32,
    pub(super) version: u64,
    pub(super) life: Life,
    /// The log assigns it, and has not told it to stop. Its worker may not know yet.
    pub(super) is_wanted: bool,
    /// The promises allow its stop.
    pub(super) may_stop: bool,
    pub(super) successor: Option<Successor>,
    restarts: u32,
    /// When it starts, exits or ends next.
    due: Ms,
    prepared_at: Ms,
    /// Time after the end of the lease at which its guard kills it.
    killed_after: Option<Ms>,
}

#[derive(Debug, Clone)]
pub(super) struct Machine {
    pub(super) node: NodeId,
    pub(super) admission: Admission,
    pub(super) link: Link,
    /// When the link changes by itself; if it is lost, when the lease ended.
    pub(super) link_due: Ms,
    pub(super) processes: Vec<Process>,
    /// Ids of the volumes, by slot.
    pub(super) disk: BTreeMap<u32, u64>,
    /// Its last report to this leader.
    pub(super) reported: Option<NodeReport>,
}

impl Machine {
    pub(super) fn new(node: NodeId) -> Self {
        Self {
            node,
            admission: Admission::Open,
            link: Link::Up,
            link_due: 0,
            processes: Vec::new(),
            disk: BTreeMap::new(),
            reported: None,
        }
    }

    pub(super) fn liveness(&self) -> Liveness {
        match self.link {
            Link::Up | Link::Connecting => Liveness::Ready,
            Link::Restarting | Link::Silent => Liveness::Suspect,
            Link::Lost => Liveness::Unreachable,
        }
    }

    pub(super) fn is_connected(&self) -> bool {
        self.liveness() == Liveness::Ready
    }

    pub(super) fn is_cut_off(&self) -> bool {
        matches!(self.link, Link::Silent | Link::Lost)
    }

    pub(super) fn has(&self, life: Life) -> bool {
        self.processes.iter().any(|process| process.life == life)
    }

    pub(super) fn has_fault(&self) -> bool {
        self.is_cut_off() || self.has(Life::Unhealthy)
    }

    /// Return the replicas that answer requests, and are not about to stop.
    pub(super) fn serving(&self) -> impl Iterator<Item = &Process> {
        let serves = |process: &&Process| process.life == Life::Healthy && process.is_wanted;
        self.processes.iter().filter(serves).filter(|_| !self.is_cut_off())
    }

    pub(super) fn change_all(&mut self, from: Life, to: Life) {
        for process in self.processes.iter_mut().filter(|process| process.life == from) {
            process.life = to;
        }
    }

    pub(super) fn connect(&mut self, now: Ms) {
        (self.link, self.link_due) = (Link::Connecting, now + WORK_MS);
    }

    pub(super) fn cut(&mut self, now: Ms) {
        (self.link, self.link_due) = (Link::Silent, now + LEASE_MS);
    }

    pub(super) fn heal(&mut self, now: Ms) {
        self.change_all(Life::Unhealthy, Life::Healthy);
        if self.is_cut_off() {
            self.connect(now);
        }
    }

    /// Return when something happens next without the leader.
    pub(super) fn next_change(&self, now: Ms) -> Option<Ms> {
        let times = self.processes.iter().flat_map(|process| {
            [process.due, process.prepared_at, self.killed_at(process).unwrap_or(0)]
        });
        times.chain([self.link_due]).filter(|at| *at > now).min()
    }

    fn killed_at(&self, process: &Process) -> Option<Ms> {
        process.killed_after.filter(|_| self.link == Link::Lost).map(|after| self.link_due + after)
    }

    /// Do what needs no connection.
    pub(super) fn pass_time(&mut self, now: Ms) {
        match self.link {
            _ if now < self.link_due => {}
            Link::Connecting | Link::Restarting => (self.link, self.reported) = (Link::Up, None),
            Link::Silent => self.link = Link::Lost,
            Link::Up | Link::Lost => {}
        }
        for index in 0..self.processes.len() {
            let process = &self.processes[index];
            if process.life == Life::Stopping && now >= process.due
                || self.killed_at(process).is_some_and(|at| now >= at)
            {
                self.processes[index].life = Life::Ended;
            }
        }
    }

    /// Carry out what is assigned; return the report if it is new.
    pub(super) fn work(&mut self, now: Ms, state: &State) -> Option<NodeReport> {
        let assigned = state.assignments(self.node);
        for process in self.processes.iter_mut().filter(|process| !process.is_wanted) {
            process.successor = None;
            if !matches!(process.life, Life::Stopping | Life::Ended) {
                process.life = if process.is_alive() { Life::Stopping } else { Life::Ended };
                process.due = now + WORK_MS;
            }
        }
        self.processes.retain(|process| process.is_wanted || process.is_alive());
        for item in assigned.iter().flat_map(|all| all.items()).filter(|item| !item.stopping) {
            self.run(now, state, item);
        }
        let volumes = self.disk.iter().map(|(&slot, &id)| {
            let (service, name) = (SERVICE.to_owned(), VOLUME.to_owned());
            DiskVolume { service, slot, name, id, superseded_at: None, is_staged: false }
        });
        let report = NodeReport {
            revision: assigned.map_or(0, |all| all.revision()),
            replicas: self.processes.iter().map(Process::status).collect(),
            volumes: volumes.collect(),
            ..NodeReport::default()
        };
        (self.reported.as_ref() != Some(&report)).then(|| self.reported.insert(report).clone())
    }

    fn run(&mut self, now: Ms, state: &State, item: &Assignment) {
        let Some(service) = state.service_by_id(item.service) else { return };
        let Ok(spec) = service.spec(item.version) else { return };
        let is_stray =
            |other: &Process| other.slot == item.slot && service.replica(other.fence).is_none();
        let may_start = !self.processes.iter().any(is_stray) && self.claim_volume(state, item.slot);
        let known = self.processes.iter().position(|process| process.fence == item.fence);
        let index = known.unwrap_or_else(|| {
            self.processes.push(Process::new(item, spec.fencing().map(|times| times.kill_ms)));
            self.processes.len() - 1
        });
        let process = &mut self.processes[index];
        match process.life {
            Life::Blocked if may_start => {
                let crashes = Quality::of(spec) == Quality::Crashing;
                process.life = if crashes { Life::Crashing } else { Life::Starting };
                process.due = now + WORK_MS;
            }
            Life::Starting if now >= process.due => process.life = Life::Healthy,
            Life::Crashing if now >= process.due => {
                process.restarts += 1;
                process.due = now + (WORK_MS << (process.restarts + 1).min(5));
            }
            _ => {}
        }
        if item.successor.is_some() && item.successor != process.successor.map(|next| next.version)
        {
            process.prepared_at = now + WORK_MS;
        }
        let state =
            if now >= process.prepared_at { Preparation::Ready } else { Preparation::UnderWay };
        process.successor = item.successor.map(|version| Successor { version, state });
    }

    /// Make a slot's volume if it is new; return whether a replica may start.
    fn claim_volume(&mut self, state: &State, slot: u32) -> bool {
        let Some(volumes) = state.volumes().of_slot(SERVICE, slot) else { return true };
        let Some(identity) = volumes.identities.get(VOLUME) else { return false };
        if !identity.made {
            self.disk.entry(slot).or_insert(identity.id);
        }
        identity.made && self.disk.get(&slot) == Some(&identity.id)
    }
}

impl Process {
    fn new(item: &Assignment, killed_after: Option<Ms>) -> Self {
        Self {
            fence: item.fence,
            slot: item.slot,
            version: item.version,
            life: Life::Blocked,
            is_wanted: true,
            may_stop: false,
            successor: None,
            restarts: 0,
            due: 0,
            prepared_at: 0,
            killed_after,
        }
    }

    pub(super) fn is_alive(&self) -> bool {
        !matches!(self.life, Life::Blocked | Life::Ended)
    }

    fn status(&self) -> ReplicaStatus {
        let (state, detail, cause) = match self.life {
            Life::Blocked | Life::Starting => (ReplicaState::Starting, "", None),
            Life::Healthy => (ReplicaState::Healthy, "", None),
            Life::Unhealthy => (ReplicaState::Unhealthy, "", None),
            Life::Crashing => (ReplicaState::Unhealthy, "exit code 1", Some(ReplicaCause::Version)),
            Life::Stopping => (ReplicaState::Stopping, "", None),
            Life::Ended => (ReplicaState::Ended, "the lease ended", Some(ReplicaCause::Node)),
        };
        let Self { fence, restarts, successor, .. } = *self;
        ReplicaStatus { fence, state, restarts, detail: detail.to_owned(), cause, successor }
    }
}
