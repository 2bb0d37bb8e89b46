//! Model of the process that runs a replica of the service under test.

use zlayer_core::assignment::Assignment;
use zlayer_core::rollout::Preparation;
use zlayer_core::service::Spec;
use zlayer_scheduler::scheduling::{ReplicaCause, ReplicaState, ReplicaStatus, Successor};

use super::release::{Program, Release};
use super::shape::{HEALTHY_FOR_MS, HEALTHY_WITHIN_MS, START_WITHIN_MS};
use crate::Ms;

/// Time that a worker takes to start, stop or fetch something, or to report over a new connection.
pub(super) const WORK_MS: Ms = 1_000;
/// Time that a slow program takes to start.
const SLOW_START_MS: Ms = START_WITHIN_MS - 5_000;
/// Time for which a flaky program passes its health check.
const BRIEF_RUN_MS: Ms = HEALTHY_FOR_MS - 1_000;
/// Time that a program has to run after a crash loop before clients rely on it again.
const RECOVERY_MS: Ms = 15_000;
/// Number of restarts after which an observer can tell that a replica is in a crash loop.
const EVIDENT_RESTARTS: u8 = 2;

/// Phase in the lifecycle of a process.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Phase {
    /// Waiting for its worker, for its volume, or for an earlier replica to exit.
    Waiting,
    Starting,
    Healthy,
    /// Running, but failing its health check.
    Unhealthy,
    /// Passing its health check, but about to exit.
    UpBriefly,
    /// Has exited, and will be restarted.
    Exited,
    /// Passing its health check shortly after a crash loop.
    Recovering,
    Stopping,
    Ended,
}

/// What the cluster tells a worker to do with a process. The worker may not have received the order
/// yet.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Order {
    Run,
    Stop,
    /// The process is no longer assigned. The worker stops such a process too.
    Unassigned,
}

#[derive(Debug, Clone)]
#[allow(clippy::struct_excessive_bools)] // They are independent of each other.
pub(crate) struct Process {
    pub(super) fence: u64,
    pub(super) slot: u32,
    pub(super) version: u64,
    pub(super) release: Release,
    pub(super) phase: Phase,
    pub(super) order: Order,
    /// The promises allow this process to be stopped.
    pub(super) may_stop: bool,
    /// The process has been healthy at some time.
    pub(super) has_served: bool,
    /// The secret has changed since the process was assigned.
    pub(super) is_stale: bool,
    /// A fault makes the process exit shortly after each start.
    pub(super) is_damaged: bool,
    /// The process was started on a broken machine, and exits at once after each start.
    pub(super) lacks_file: bool,
    /// The first port of the process, if it has any.
    pub(super) port: Option<u16>,
    /// The version that the worker is preparing to replace this process.
    pub(super) successor: Option<Successor>,
    /// Restarts that the leader has seen since it last lost track of the worker, capped at
    /// `EVIDENT_RESTARTS`.
    pub(super) watched_restarts: u8,
    /// Time from the expiry of the lease until the guard kills the process.
    pub(super) killed_after: Option<Ms>,
    /// Behaviour since the last start. After a data migration, this can differ from
    /// `release.program`.
    program: Program,
    restarts: u32,
    /// Time of the next change of `phase`.
    due: Ms,
    prepared_at: Ms,
}

impl Process {
    pub(super) fn new(assignment: &Assignment, spec: &Spec) -> Self {
        let release = Release::from_spec(spec);
        Self {
            fence: assignment.fence,
            slot: assignment.slot,
            version: assignment.version,
            release,
            phase: Phase::Waiting,
            order: Order::Run,
            may_stop: false,
            has_served: false,
            is_stale: false,
            is_damaged: false,
            lacks_file: false,
            port: assignment.grant.ports.first().copied(),
            successor: None,
            watched_restarts: 0,
            killed_after: spec.fencing().map(|times| times.kill_ms),
            program: release.program,
            restarts: 0,
            due: 0,
            prepared_at: 0,
        }
    }

    pub(super) fn is_alive(&self) -> bool {
        !matches!(self.phase, Phase::Waiting | Phase::Ended)
    }

    pub(super) fn has_fault(&self) -> bool {
        self.order == Order::Run && (self.is_damaged || self.phase == Phase::Unhealthy)
    }

    /// Whether the process answers requests reliably, and is not about to be stopped.
    pub(super) fn serves(&self) -> bool {
        self.order == Order::Run && matches!(self.phase, Phase::Healthy | Phase::Recovering)
    }

    /// Whether the process serves, or is in a crash loop that is not evident yet.
    pub(super) fn seems_to_serve(&self) -> bool {
        self.serves()
            || self.order == Order::Run
                && self.phase == Phase::UpBriefly
                && self.watched_restarts < EVIDENT_RESTARTS
    }

    /// Whether the process has been restarted repeatedly, and has not recovered.
    pub(super) fn keeps_exiting(&self) -> bool {
        matches!(self.phase, Phase::UpBriefly | Phase::Exited | Phase::Recovering)
            && self.restarts >= EVIDENT_RESTARTS.into()
    }

    /// Return for how long the process has been in the phase `Healthy`; 0 in any other phase.
    pub(super) fn healthy_for_ms(&self, now: Ms) -> Ms {
        if self.phase == Phase::Healthy { now.saturating_sub(self.due) } else { 0 }
    }

    /// Return the deadlines of the process's timers. They may be in the past.
    pub(super) fn timers(&self) -> [Ms; 2] {
        [self.due, self.prepared_at]
    }

    /// Start the program. `data_format` is the newest build that has migrated the data.
    pub(super) fn start(&mut self, now: Ms, data_format: u64) {
        let is_obsolete =
            self.release.build < data_format && self.release.program != Program::Unfetchable;
        self.program = if is_obsolete { Program::Flaky } else { self.release.program };
        (self.phase, self.due) = match self.program {
            _ if self.lacks_file => (Phase::Exited, now + WORK_MS),
            Program::Crashing => (Phase::Exited, now + WORK_MS),
            Program::Unfetchable => (Phase::Starting, now),
            Program::Slow => (Phase::Starting, now + SLOW_START_MS),
            Program::Good | Program::Flaky | Program::Migrating => (Phase::Starting, now + WORK_MS),
        };
    }

    /// Enter the next phase if it is due.
    pub(super) fn advance(&mut self, now: Ms) {
        if now < self.due {
            return;
        }
        let is_flaky = self.is_damaged || self.program == Program::Flaky;
        match self.phase {
            Phase::Starting if self.program == Program::Unfetchable => {}
            Phase::Starting if is_flaky => self.enter(Phase::UpBriefly, now + BRIEF_RUN_MS),
            Phase::Starting | Phase::Recovering => {
                self.phase = Phase::Healthy;
                self.has_served = true;
                self.watched_restarts = 0;
            }
            Phase::UpBriefly => self.exit(now),
            Phase::Exited => {
                self.restarts += 1;
                self.watched_restarts = EVIDENT_RESTARTS.min(self.watched_restarts + 1);
                match self.program {
                    _ if self.lacks_file => self.exit(now),
                    Program::Crashing => self.exit(now),
                    _ if is_flaky => self.enter(Phase::UpBriefly, now + BRIEF_RUN_MS),
                    _ => self.enter(Phase::Recovering, now + RECOVERY_MS),
                }
            }
            Phase::Stopping => self.phase = Phase::Ended,
            Phase::Waiting | Phase::Healthy | Phase::Unhealthy | Phase::Ended => {}
        }
    }

    fn enter(&mut self, phase: Phase, until: Ms) {
        self.phase = phase;
        self.due = until;
    }

    /// Exit, and wait for a restart. The delay doubles each time.
    pub(super) fn exit(&mut self, now: Ms) {
        self.enter(Phase::Exited, now + (WORK_MS << self.restarts.min(5)));
    }

    pub(super) fn stop(&mut self, now: Ms) {
        self.successor = None;
        match self.phase {
            Phase::Stopping | Phase::Ended => {}
            Phase::Waiting => self.phase = Phase::Ended,
            _ => self.enter(Phase::Stopping, now + WORK_MS),
        }
    }

    /// Kill the process by a power loss. After the reboot, the worker starts it again if it is
    /// still assigned.
    pub(super) fn lose_power(&mut self) {
        self.phase = if self.order == Order::Run { Phase::Waiting } else { Phase::Ended };
        self.is_damaged = false;
        self.successor = None;
        self.restarts = 0;
    }

    /// End the process's faults.
    pub(super) fn heal(&mut self, now: Ms) {
        self.lacks_file = false;
        match (std::mem::take(&mut self.is_damaged), self.phase) {
            (_, Phase::Unhealthy) => self.phase = Phase::Healthy,
            (true, Phase::UpBriefly) => self.enter(Phase::Recovering, now + RECOVERY_MS),
            _ => {}
        }
    }

    /// Fetch the version that is to replace this process, if any. A worker reports a download that
    /// does not answer as failed after `update.healthy_within`.
    pub(super) fn prepare(&mut self, now: Ms, successor: Option<(u64, Program)>) {
        let (version, program) = successor.unzip();
        let (duration_ms, result) = match program {
            Some(Program::Unfetchable) => (HEALTHY_WITHIN_MS, Preparation::Failed),
            _ => (WORK_MS, Preparation::Ready),
        };
        if version.is_some() && version != self.successor.map(|successor| successor.version) {
            self.prepared_at = now + duration_ms;
        }
        let state = if now >= self.prepared_at { result } else { Preparation::UnderWay };
        self.successor = version.map(|version| Successor { version, state });
    }

    /// Return the status that the worker reports for this process.
    pub(super) fn status(&self) -> ReplicaStatus {
        let (state, detail, cause) = match self.phase {
            Phase::Starting if self.program == Program::Unfetchable => {
                (ReplicaState::Fetching, "no answer", Some(ReplicaCause::Node))
            }
            Phase::Waiting | Phase::Starting => (ReplicaState::Starting, "", None),
            Phase::Healthy | Phase::UpBriefly | Phase::Recovering => {
                (ReplicaState::Healthy, "", None)
            }
            Phase::Unhealthy => (ReplicaState::Unhealthy, "", None),
            Phase::Exited => (ReplicaState::Unhealthy, "exit code 1", Some(ReplicaCause::Version)),
            Phase::Stopping => (ReplicaState::Stopping, "", None),
            Phase::Ended => {
                (ReplicaState::Ended, "stopped by its worker", Some(ReplicaCause::Node))
            }
        };
        let Self { fence, restarts, successor, .. } = *self;
        ReplicaStatus { fence, state, restarts, detail: detail.to_owned(), cause, successor }
    }
}
