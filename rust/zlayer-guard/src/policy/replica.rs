//! The life of one replica: from start over restarts to its end.

use serde::{Deserialize, Serialize};

use super::backoff::Backoff;
use super::exit::{Exit, OutOfMemory, Reason, WaitStatus};
use super::health::{Due, Health, OnUnhealthy, Verdict};
use super::lease::Lease;
use super::spec::Spec;
use super::{Chance, Now};

/// How often a tree that is not empty yet is killed again, in milliseconds.
const KILL_AGAIN: u64 = 100;

/// Where a replica is in its life.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "phase", rename_all = "snake_case")]
pub(crate) enum Phase {
    /// It is to be started now.
    Starting,
    /// Its main process runs.
    Running { pid: i32 },
    /// It was asked to stop, and has until `kill_at`.
    Stopping { pid: i32, kill_at: u64 },
    /// Its processes are killed; it ends when none is left. `pid` is the main process until that was waited for.
    Killing { pid: Option<i32>, again_at: u64, since: u64 },
    /// It ended, and is started again at `until`.
    Backoff { until: u64 },
    /// It ended for good: its ports and devices are free.
    Ended,
}

/// What happened.
#[derive(Debug, Clone)]
pub(crate) enum ReplicaEvent {
    /// The start succeeded.
    Spawned { pid: i32 },
    /// The start failed.
    NotSpawned { reason: Reason },
    /// The main process ended.
    Exited { status: WaitStatus, oom: Option<OutOfMemory> },
    /// No process of the replica is left.
    Empty,
    /// A person or the cluster wants it stopped, within so many milliseconds.
    Stop { timeout_ms: u64 },
    /// A probe found this.
    Probed(Result<(), String>),
    /// Time went by.
    Tick,
}

/// What must be done.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Action {
    /// Start the program.
    Spawn,
    /// Send the stop signal.
    Signal,
    /// Kill every process of the replica.
    Kill,
    /// Start a probe.
    Probe,
    /// Give up the probe under way.
    CancelProbe,
}

/// One replica.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Replica {
    pub(crate) spec: Spec,
    pub(crate) phase: Phase,
    pub(crate) health: Option<Health>,
    /// How often it was started again.
    pub(crate) restarts: u64,
    /// When the present run, or the last one, was started.
    pub(crate) started: Now,
    /// The last run's end.
    pub(crate) exit: Option<Exit>,
    backoff: Backoff,
    /// Why the present run is being ended, when the guard ends it.
    cause: Option<Reason>,
    /// What the kernel said of the main process of the run that is ending.
    status: Option<(WaitStatus, Option<OutOfMemory>)>,
    /// No restart follows.
    last_run: bool,
}

impl Replica {
    /// A replica that is to be started: the caller carries out `Action::Spawn`.
    pub(crate) const fn new(now: Now, spec: Spec) -> Self {
        Self {
            spec,
            phase: Phase::Starting,
            health: None,
            restarts: 0,
            started: now,
            exit: None,
            backoff: Backoff { streak: 0 },
            cause: None,
            status: None,
            last_run: false,
        }
    }

    /// The main process, while there is one that was not waited for.
    pub(crate) const fn pid(&self) -> Option<i32> {
        match self.phase {
            Phase::Running { pid } | Phase::Stopping { pid, .. } => Some(pid),
            Phase::Killing { pid, .. } => pid,
            _ => None,
        }
    }

    /// Whether it may hold a process, a port or a device.
    pub(crate) const fn is_live(&self) -> bool {
        !matches!(self.phase, Phase::Ended | Phase::Backoff { .. })
    }

    /// Whether it ended for good.
    pub(crate) const fn is_ended(&self) -> bool {
        matches!(self.phase, Phase::Ended)
    }

    /// When `Event::Tick` has something to do.
    pub(crate) fn deadline(&self, lease: Lease) -> Option<u64> {
        let own = match self.phase {
            Phase::Starting | Phase::Ended => None,
            Phase::Running { .. } => self.health.as_ref().map(Health::deadline),
            Phase::Stopping { kill_at, .. } => Some(kill_at),
            Phase::Killing { again_at, .. } => Some(again_at),
            Phase::Backoff { until } => Some(until),
        };
        let fence = match self.phase {
            Phase::Running { .. } | Phase::Stopping { .. } | Phase::Backoff { .. } => {
                self.spec.fence_after_ms.map(|after| lease.fence_at(after))
            }
            _ => None,
        };
        own.into_iter().chain(fence).min()
    }

    /// Takes an event; what must be done is added to `out`.
    pub(crate) fn handle(
        &mut self,
        now: Now,
        lease: Lease,
        event: ReplicaEvent,
        chance: &mut Chance,
        out: &mut Vec<Action>,
    ) {
        match event {
            ReplicaEvent::Spawned { pid } => {
                self.started = now;
                self.health = self.spec.health.as_ref().map(|spec| Health::new(now.boot, spec));
                self.phase = Phase::Running { pid };
                self.tick(now, lease, out);
            }
            ReplicaEvent::NotSpawned { reason } => {
                self.started = now;
                // A taken port is the placement's matter: the same place would fail again.
                self.last_run |= matches!(reason, Reason::PortTaken { .. });
                self.cause = Some(reason);
                self.status = None;
                self.end(now, chance);
            }
            ReplicaEvent::Exited { status, oom } => self.exited(now, status, oom, out),
            ReplicaEvent::Empty => {
                if matches!(self.phase, Phase::Killing { pid: None, .. }) {
                    self.end(now, chance);
                }
            }
            ReplicaEvent::Stop { timeout_ms } => self.stop(now, timeout_ms, out),
            ReplicaEvent::Probed(result) => self.probed(now, result, out),
            ReplicaEvent::Tick => self.tick(now, lease, out),
        }
    }

    /// Takes new policies; the program stays as it is.
    pub(crate) fn amend(&mut self, now: Now, spec: Spec) {
        let health = spec.health != self.spec.health;
        self.spec = spec;
        if health && matches!(self.phase, Phase::Running { .. }) {
            self.health = self.spec.health.as_ref().map(|spec| Health::new(now.boot, spec));
        }
    }

    fn stop(&mut self, now: Now, timeout_ms: u64, out: &mut Vec<Action>) {
        self.last_run = true;
        let by = now.boot.saturating_add(timeout_ms);
        match self.phase {
            Phase::Running { pid } => {
                self.cause = Some(Reason::Stopped { killed: false });
                self.phase = Phase::Stopping { pid, kill_at: by };
                out.push(Action::CancelProbe);
                out.push(Action::Signal);
                if timeout_ms == 0 {
                    self.kill(now, Reason::Stopped { killed: true }, out);
                }
            }
            // A second stop can hurry the first, never stretch it.
            Phase::Stopping { pid, kill_at } => {
                self.phase = Phase::Stopping { pid, kill_at: kill_at.min(by) };
                if timeout_ms == 0 {
                    self.kill(now, Reason::Stopped { killed: true }, out);
                }
            }
            Phase::Backoff { .. } => self.phase = Phase::Ended,
            Phase::Starting | Phase::Killing { .. } | Phase::Ended => {}
        }
    }

    fn exited(
        &mut self,
        now: Now,
        status: WaitStatus,
        oom: Option<OutOfMemory>,
        out: &mut Vec<Action>,
    ) {
        self.status = Some((status, oom));
        match &mut self.phase {
            // The rest of the tree goes with its main process.
            Phase::Running { .. } | Phase::Stopping { .. } => {
                self.phase =
                    Phase::Killing { pid: None, again_at: now.boot + KILL_AGAIN, since: now.boot };
                out.push(Action::CancelProbe);
                out.push(Action::Kill);
            }
            Phase::Killing { pid, .. } => *pid = None,
            _ => {}
        }
    }

    fn kill(&mut self, now: Now, cause: Reason, out: &mut Vec<Action>) {
        self.cause = Some(cause);
        self.phase =
            Phase::Killing { pid: self.pid(), again_at: now.boot + KILL_AGAIN, since: now.boot };
        out.push(Action::CancelProbe);
        out.push(Action::Kill);
    }

    fn probed(&mut self, now: Now, result: Result<(), String>, out: &mut Vec<Action>) {
        let (Phase::Running { .. }, Some(health), Some(spec)) =
            (&self.phase, &mut self.health, &self.spec.health)
        else {
            return;
        };
        if health.result(now.boot, spec, result) && spec.on_unhealthy == OnUnhealthy::Restart {
            let detail = health.detail.clone().unwrap_or_default();
            let detail = format!("{} failures in a row, the last: {detail}", health.failures);
            self.kill(now, Reason::Probe { detail }, out);
        }
    }

    fn tick(&mut self, now: Now, lease: Lease, out: &mut Vec<Action>) {
        let fence_at = self.spec.fence_after_ms.map(|after| lease.fence_at(after));
        let fenced = fence_at.filter(|&at| now.boot >= at).map(|at| now.boot - at);
        match self.phase {
            Phase::Running { .. } | Phase::Stopping { .. } if fenced.is_some() => {
                self.last_run = true;
                self.kill(now, Reason::Fence { late_ms: fenced.unwrap_or_default() }, out);
            }
            Phase::Backoff { .. } if fenced.is_some() => {
                self.phase = Phase::Ended;
                if let Some(exit) = &mut self.exit {
                    exit.reason = Reason::Fence { late_ms: fenced.unwrap_or_default() };
                }
            }
            Phase::Running { .. } => self.probe(now, out),
            Phase::Stopping { kill_at, .. } if now.boot >= kill_at => {
                self.kill(now, Reason::Stopped { killed: true }, out);
            }
            Phase::Killing { pid, again_at, since } if now.boot >= again_at => {
                // A process that no kill ends at once waits in the kernel: asking ever more often would not help.
                let wait = (now.boot - since).clamp(KILL_AGAIN, 10 * KILL_AGAIN);
                self.phase = Phase::Killing { pid, again_at: now.boot + wait, since };
                out.push(Action::Kill);
            }
            Phase::Backoff { until } if now.boot >= until => {
                self.restarts += 1;
                self.phase = Phase::Starting;
                out.push(Action::Spawn);
            }
            _ => {}
        }
    }

    fn probe(&mut self, now: Now, out: &mut Vec<Action>) {
        let (Some(health), Some(spec)) = (&mut self.health, &self.spec.health) else { return };
        match health.due(now.boot, spec) {
            Some(Due::Probe) => out.push(Action::Probe),
            Some(Due::TimedOut) => {
                out.push(Action::CancelProbe);
                self.probed(now, Err(format!("no answer within {} ms", spec.timeout_ms)), out);
            }
            Some(Due::StartExpired) => {
                let report = spec.on_unhealthy == OnUnhealthy::Report;
                let last = health
                    .detail
                    .clone()
                    .map_or_else(String::new, |text| format!(", the last: {text}"));
                let detail =
                    format!("not healthy within {} ms of its start{last}", spec.start_within_ms);
                health.start_expired();
                if !report {
                    self.kill(now, Reason::Probe { detail }, out);
                }
            }
            None => {}
        }
    }

    /// The run is over and nothing of it is left.
    fn end(&mut self, now: Now, chance: &mut Chance) {
        let ran_ms = now.boot.saturating_sub(self.started.boot);
        let (status, oom) =
            self.status.take().map_or((None, None), |(status, oom)| (Some(status), oom));
        let (code, signal) = match status {
            Some(WaitStatus::Code(code)) => (Some(code), None),
            Some(WaitStatus::Signal(signal)) => (None, Some(signal)),
            None => (None, None),
        };
        let reason = match (self.cause.take(), oom, status) {
            (Some(cause), ..) => cause,
            (None, Some(oom), _) => Reason::Oom(oom),
            (None, None, Some(WaitStatus::Code(code))) => Reason::Code { code },
            (None, None, Some(WaitStatus::Signal(signal))) => Reason::Signal { signal },
            (None, None, None) => {
                Reason::Spawn { detail: "it was lost before it was waited for".into() }
            }
        };
        let again = !self.last_run && self.spec.restart.on.wants(&reason);
        self.exit = Some(Exit { reason, code, signal, at_unix_ms: now.unix, ran_ms });
        let delay =
            if again { self.backoff.next(&self.spec.restart, ran_ms, chance) } else { None };
        self.phase = delay.map_or(Phase::Ended, |delay| Phase::Backoff { until: now.boot + delay });
        if let Some(health) = &mut self.health {
            health.forget(now.boot);
        }
    }

    /// Whether it is known to answer its probe; a replica without one is healthy while it runs.
    pub(crate) fn verdict(&self) -> Option<Verdict> {
        match (&self.phase, &self.health) {
            (Phase::Running { .. }, Some(health)) => Some(health.verdict),
            (Phase::Running { .. }, None) => Some(Verdict::Healthy),
            _ => None,
        }
    }
}
