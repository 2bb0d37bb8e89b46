//! The state machine of one replica: its start, its restarts and its end.

use serde::{Deserialize, Serialize};

use super::backoff::Backoff;
use super::exit::{Exit, OutOfMemory, Reason, WaitStatus};
use super::health::{Due, Health, Verdict};
use super::lane::Lane;
use super::lease::Lease;
use super::listening::Listening;
use super::phase::{Action, Phase, ReplicaEvent};
use super::spec::Spec;
use super::start::{ABANDON_MS, PendingStart, SLOW_MS};
use super::task::TaskEnd;
use super::{Chance, Now};

/// Interval for repeating SIGKILL while a tree is not empty, in milliseconds.
const KILL_INTERVAL_MS: u64 = 100;

/// Shortest time between two checks of the processes that outlive the main one, in milliseconds.
const POLL_MIN_MS: u64 = 50;

/// Time until a start that failed because of the machine is tried again, in milliseconds.
const RETRY_MS: u64 = 1_000;

/// The state machine of one replica.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Replica {
    pub(crate) spec: Spec,
    pub(crate) phase: Phase,
    /// Set until the main process has started the program.
    #[serde(default)]
    start: Option<PendingStart>,
    pub(crate) health: Option<Health>,
    #[serde(default)]
    pub(crate) listening: Listening,
    /// Number of restarts.
    pub(crate) restarts: u64,
    /// When the present run, or the last one, was started.
    pub(crate) started: Now,
    /// The last run's end.
    pub(crate) exit: Option<Exit>,
    backoff: Backoff,
    /// Why the present run is being ended, when the guard ends it.
    pub(crate) cause: Option<Reason>,
    /// The wait status and OOM kills of the ending run's main process.
    status: Option<(WaitStatus, Option<OutOfMemory>)>,
    /// No restart follows.
    last_run: bool,
    /// An earlier guard started the replica, so only the name and the fence of its spec are known.
    #[serde(default)]
    pub(crate) is_survivor: bool,
    /// Its tasks, if it is a lane.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) lane: Option<Box<Lane>>,
}

impl Replica {
    /// A replica that is to be started: the caller carries out `Action::Spawn`. A lane waits for
    /// its tasks instead.
    pub(crate) fn new(now: Now, spec: Spec) -> Self {
        let lane = spec.tasks.as_ref().map(|_| Box::default());
        Self {
            spec,
            phase: if lane.is_some() { Phase::Idle } else { Phase::Starting },
            lane,
            start: None,
            health: None,
            listening: Listening::default(),
            restarts: 0,
            started: now,
            exit: None,
            backoff: Backoff { streak: 0 },
            cause: None,
            status: None,
            last_run: false,
            is_survivor: false,
        }
    }

    /// A replica of an earlier guard, whose processes were killed and have not ended.
    pub(crate) fn survivor(now: Now, spec: Spec) -> Self {
        Self {
            phase: Phase::Killing { pid: None, again_at: now.boot, since: now.boot },
            cause: Some(Reason::Machine { detail: "its guard has died".into() }),
            last_run: true,
            is_survivor: true,
            ..Self::new(now, spec)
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
        !matches!(self.phase, Phase::Ended | Phase::Backoff { .. } | Phase::Idle)
    }

    /// Whether the main process has exited, and the run ends once the remaining processes have.
    pub(crate) const fn awaits_empty_tree(&self) -> bool {
        matches!(self.phase, Phase::Finishing { .. } | Phase::Killing { pid: None, .. })
    }

    /// Whether this is a lane that is not stopping, and its task's main process has exited on its
    /// own.
    pub(crate) const fn has_task_exited(&self) -> bool {
        self.lane.is_some()
            && !self.last_run
            && self.cause.is_none()
            && matches!(self.status, Some((WaitStatus::Code(_), None)))
    }

    /// Whether the replica has ended permanently.
    pub(crate) const fn is_ended(&self) -> bool {
        matches!(self.phase, Phase::Ended)
    }

    /// When `ReplicaEvent::Tick` is next due.
    pub(crate) fn deadline(&self, lease: Lease) -> Option<u64> {
        let phase_deadline = match self.phase {
            Phase::Starting | Phase::Ended => None,
            Phase::Running { .. } if self.start.is_some() => self.timeout_at(),
            Phase::Running { .. } => {
                let probe_or_timeout =
                    self.health.as_ref().map(Health::deadline).or(self.timeout_at());
                probe_or_timeout.into_iter().chain(self.listening.check_at).min()
            }
            // Due immediately, but through the event loop, so that tasks that fail to start can't
            // starve other work.
            Phase::Idle => self.can_begin_task().then_some(0),
            Phase::Stopping { kill_at, .. } => Some(kill_at),
            Phase::Finishing { kill_at, again_at, .. } => Some(kill_at.min(again_at)),
            Phase::Killing { again_at, .. } => Some(again_at),
            Phase::Backoff { until } => Some(until),
        };
        [phase_deadline, self.start_due(), self.fence_at(lease), self.return_at(lease)]
            .into_iter()
            .flatten()
            .min()
    }

    /// When the pending start counts as slow, is killed, or is abandoned.
    fn start_due(&self) -> Option<u64> {
        let deadline = self.spec.start_deadline(self.started.boot);
        match (self.start.as_ref()?, &self.phase) {
            (PendingStart::Fresh, _) => Some(deadline.min(self.started.boot + SLOW_MS)),
            (_, Phase::Running { .. }) => Some(deadline),
            (_, Phase::Killing { since, .. }) => Some(since + ABANDON_MS),
            _ => None,
        }
    }

    pub(crate) const fn is_start_slow(&self) -> bool {
        matches!(self.start, Some(PendingStart::Slow(_)))
    }

    /// The machine fault that delays the pending start. The previous attempt's fault applies until
    /// this attempt gets further.
    pub(crate) fn start_fault(&self) -> Option<&String> {
        match (self.start.as_ref()?, self.exit.as_ref().map(|exit| &exit.reason)) {
            (PendingStart::Slow(detail), _) | (_, Some(Reason::Machine { detail })) => Some(detail),
            _ => None,
        }
    }

    /// Whether it is a lane with tasks that have not started.
    pub(crate) fn has_waiting(&self) -> bool {
        self.lane.as_deref().is_some_and(Lane::has_waiting)
    }

    /// Whether it is a lane whose next task needs nothing from the daemon.
    pub(crate) fn can_begin_task(&self) -> bool {
        self.lane.as_deref().is_some_and(Lane::can_begin)
    }

    /// When the waiting tasks are given back, unless the lease is renewed.
    fn return_at(&self, lease: Lease) -> Option<u64> {
        let after_ms = self.spec.tasks.as_ref()?.return_after_ms?;
        self.has_waiting().then(|| lease.fence_at(after_ms))
    }

    /// When the running task times out.
    fn timeout_at(&self) -> Option<u64> {
        Some(self.started.boot.saturating_add(self.spec.tasks.as_ref()?.timeout_ms?))
    }

    /// The next deadline that the lease sets for this replica: the start of its stop, or the end of
    /// its grace period.
    fn fence_at(&self, lease: Lease) -> Option<u64> {
        let stop_at = lease.fence_at(self.spec.fence_after_ms?);
        match self.phase {
            Phase::Running { .. } | Phase::Backoff { .. } | Phase::Idle => Some(stop_at),
            Phase::Stopping { .. } | Phase::Finishing { .. } => {
                Some(stop_at.saturating_add(self.spec.fence_grace_ms))
            }
            Phase::Starting | Phase::Killing { .. } | Phase::Ended => None,
        }
    }

    /// Handles an event, and appends the resulting actions to `out`.
    pub(crate) fn handle(
        &mut self,
        now: Now,
        lease: Lease,
        event: ReplicaEvent,
        chance: &mut Chance,
        out: &mut Vec<Action>,
    ) {
        match event {
            ReplicaEvent::Forked { pid } => {
                self.started = now;
                self.start = Some(PendingStart::Fresh);
                self.health = None;
                self.phase = Phase::Running { pid };
            }
            ReplicaEvent::Slow { detail } => {
                self.start = Some(PendingStart::Slow(detail));
                if matches!(self.phase, Phase::Stopping { .. }) {
                    self.kill(now, out);
                }
            }
            ReplicaEvent::Abandoned => self.end(now, chance),
            // The run is already being stopped.
            ReplicaEvent::Spawned { .. } if self.cause.is_some() => self.start = None,
            ReplicaEvent::Spawned { pid } => {
                if self.start.take() != Some(PendingStart::Fresh) {
                    self.started = now;
                }
                self.health = self.spec.health.as_ref().map(|spec| Health::new(now.boot, spec));
                if self.spec.listening.is_some() {
                    self.listening = Listening::begin(now.boot);
                }
                self.phase = Phase::Running { pid };
                self.tick(now, lease, out);
            }
            ReplicaEvent::NotSpawned { reason } => {
                self.started = now;
                // A port conflict needs a new placement: a restart here would fail again.
                self.last_run |= matches!(reason, Reason::PortTaken { .. });
                self.cause = Some(reason);
                self.status = None;
                self.end(now, chance);
            }
            ReplicaEvent::Exited { status, oom } => self.exited(now, status, oom, out),
            ReplicaEvent::Empty => {
                if self.awaits_empty_tree() {
                    self.end(now, chance);
                }
            }
            ReplicaEvent::Stop { timeout_ms } => self.stop(now, timeout_ms, out),
            // A task keeps running: a new attempt would lose its progress.
            ReplicaEvent::AddressLost { detail } => {
                if self.lane.is_none() && matches!(self.phase, Phase::Running { .. }) {
                    let timeout_ms = self.spec.stop.timeout_ms;
                    self.begin_stop(now, Reason::Machine { detail }, timeout_ms, out);
                }
            }
            ReplicaEvent::Probed(result) => self.probed(now, result, out),
            ReplicaEvent::NotProbed(reason) => {
                self.health.iter_mut().for_each(|health| health.not_probed(&reason));
            }
            ReplicaEvent::Listening(scopes) => {
                let started = self.started.boot;
                let ports = &self.spec.ports;
                self.listening = Listening::from_scopes(now.boot, started, ports, &scopes);
            }
            ReplicaEvent::Tick => self.tick(now, lease, out),
        }
    }

    /// Make this run the last one, so that the cluster tries another node.
    pub(crate) const fn give_up(&mut self) {
        self.last_run = true;
    }

    /// Applies new policies without restarting the program.
    pub(crate) fn amend(&mut self, now: Now, spec: Spec) {
        let health_changed = spec.health != self.spec.health;
        self.spec = spec;
        if health_changed && matches!(self.phase, Phase::Running { .. }) {
            self.health = self.spec.health.as_ref().map(|spec| Health::new(now.boot, spec));
        }
    }

    fn stop(&mut self, now: Now, timeout_ms: u64, out: &mut Vec<Action>) {
        self.last_run = true;
        match &mut self.phase {
            Phase::Running { .. } => {
                self.begin_stop(now, Reason::Stopped { killed: false }, timeout_ms, out);
            }
            // A second stop can shorten the first one's timeout, but never extend it.
            Phase::Stopping { kill_at, .. } | Phase::Finishing { kill_at, .. } => {
                *kill_at = (*kill_at).min(now.boot.saturating_add(timeout_ms));
                if timeout_ms == 0 {
                    self.kill(now, out);
                }
            }
            Phase::Backoff { .. } | Phase::Idle => self.phase = Phase::Ended,
            Phase::Starting | Phase::Killing { .. } | Phase::Ended => {}
        }
    }

    /// Ends a run by the stop policy, whatever the cause.
    fn begin_stop(&mut self, now: Now, cause: Reason, timeout_ms: u64, out: &mut Vec<Action>) {
        let Phase::Running { pid } = self.phase else { return };
        self.cause = Some(cause);
        self.phase = Phase::Stopping { pid, kill_at: now.boot.saturating_add(timeout_ms) };
        out.extend([Action::CancelProbe, Action::Signal]);
        // Kill a hung start immediately, so that it can never reach its program.
        if timeout_ms == 0 || self.is_start_slow() {
            self.kill(now, out);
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
        self.start.take_if(|start| *start == PendingStart::Fresh);
        let kill_at = match &mut self.phase {
            Phase::Running { .. } => now.boot.saturating_add(self.spec.stop.timeout_ms),
            Phase::Stopping { kill_at, .. } => *kill_at,
            Phase::Killing { pid, .. } => {
                *pid = None;
                return;
            }
            _ => return,
        };
        self.phase =
            Phase::Finishing { kill_at, again_at: now.boot + POLL_MIN_MS, since: now.boot };
        out.extend([Action::CancelProbe, Action::SignalRest]);
    }

    fn kill(&mut self, now: Now, out: &mut Vec<Action>) {
        if let Some(Reason::Stopped { killed }) = &mut self.cause {
            *killed = true;
        }
        self.phase = Phase::Killing {
            pid: self.pid(),
            again_at: now.boot + KILL_INTERVAL_MS,
            since: now.boot,
        };
        out.extend([Action::CancelProbe, Action::Kill]);
    }

    fn probed(&mut self, now: Now, result: Result<(), String>, out: &mut Vec<Action>) {
        let (Phase::Running { .. }, Some(health), Some(spec)) =
            (&self.phase, &mut self.health, &self.spec.health)
        else {
            return;
        };
        // Check the listeners before the replica is reported healthy: the probe may have reached it
        // over loopback.
        if result.is_ok()
            && health.verdict == Verdict::Starting
            && self.listening.check_at.is_some()
        {
            out.push(Action::FindListeners { since: now.boot });
        }
        if health.result(now.boot, spec, result) {
            let detail = health.detail.clone().unwrap_or_default();
            let detail = format!("{} failures in a row, the last: {detail}", health.failures);
            self.begin_stop(now, Reason::Probe { detail }, self.spec.stop.timeout_ms, out);
        }
    }

    /// Start the lane's next task, if one waits.
    fn begin_task(&mut self, out: &mut Vec<Action>) {
        if self.lane.as_deref_mut().is_some_and(Lane::begin) {
            self.phase = Phase::Starting;
            out.push(Action::Spawn);
        }
    }

    fn tick(&mut self, now: Now, lease: Lease, out: &mut Vec<Action>) {
        if self.return_at(lease).is_some_and(|at| now.boot >= at) {
            self.lane.as_deref_mut().into_iter().for_each(Lane::return_waiting);
        }
        if let Some(at) = self.fence_at(lease).filter(|&at| now.boot >= at) {
            return self.fence(now, lease, now.boot - at, out);
        }
        if self.start_due().is_some_and(|at| now.boot >= at) {
            return match (self.start.clone(), &self.phase) {
                (Some(PendingStart::Slow(detail)), Phase::Running { .. }) => {
                    self.give_up();
                    self.begin_stop(now, Reason::Machine { detail }, 0, out);
                }
                (Some(PendingStart::Slow(_)), _) => out.push(Action::AbandonStart),
                _ => out.push(Action::ExamineStart),
            };
        }
        match self.phase {
            Phase::Running { .. } => match self.timeout_at() {
                Some(at) if now.boot >= at => {
                    let cause = Reason::Timeout { after_ms: at - self.started.boot };
                    self.begin_stop(now, cause, self.spec.stop.timeout_ms, out);
                }
                _ if self.start.is_some() => {}
                _ => self.probe(now, out),
            },
            Phase::Idle => self.begin_task(out),
            Phase::Stopping { kill_at, .. } | Phase::Finishing { kill_at, .. }
                if now.boot >= kill_at =>
            {
                self.kill(now, out);
            }
            Phase::Finishing { kill_at, again_at, since } if now.boot >= again_at => {
                let wait = ((now.boot - since) / 4).clamp(POLL_MIN_MS, 10 * POLL_MIN_MS);
                self.phase = Phase::Finishing { kill_at, again_at: now.boot + wait, since };
                out.push(Action::SignalOrphans);
            }
            Phase::Killing { pid, again_at, since } if now.boot >= again_at => {
                // A process that survives SIGKILL is blocked in the kernel, so back off: more
                // signals would not help.
                let wait = (now.boot - since).clamp(KILL_INTERVAL_MS, 10 * KILL_INTERVAL_MS);
                self.phase = Phase::Killing { pid, again_at: now.boot + wait, since };
                out.push(Action::Kill);
            }
            Phase::Backoff { until } if now.boot >= until => {
                let last = self.exit.as_ref().map(|exit| &exit.reason);
                self.restarts += u64::from(!matches!(last, Some(Reason::Machine { .. })));
                self.phase = Phase::Starting;
                out.push(Action::Spawn);
            }
            _ => {}
        }
    }

    /// Stops or kills the replica, because the deadline of [`Self::fence_at`] passed `late_ms` ago.
    fn fence(&mut self, now: Now, lease: Lease, late_ms: u64, out: &mut Vec<Action>) {
        let cause = Reason::Fence { late_ms };
        self.last_run = true;
        match self.phase {
            Phase::Running { .. } => {
                self.begin_stop(now, cause, self.spec.stop.timeout_ms, out);
                if self.fence_at(lease).is_some_and(|at| now.boot >= at) {
                    self.kill(now, out);
                }
            }
            Phase::Backoff { .. } | Phase::Idle => {
                self.phase = Phase::Ended;
                if let Some(exit) = &mut self.exit {
                    exit.reason = cause;
                    // Clear the exit code, so that the daemon does not mistake a lane's last task
                    // for a stopped task.
                    exit.code = exit.code.filter(|_| self.lane.is_none());
                }
            }
            // A task that has exited, or has timed out, keeps that result.
            _ if self.lane.is_some() => self.kill(now, out),
            _ => {
                self.cause = Some(cause);
                self.kill(now, out);
            }
        }
    }

    fn probe(&mut self, now: Now, out: &mut Vec<Action>) {
        if self.listening.check_at.take_if(|at| now.boot >= *at).is_some() {
            out.push(Action::FindListeners { since: self.started.boot });
        }
        let (Some(health), Some(spec)) = (&mut self.health, &self.spec.health) else { return };
        match health.due(now.boot, spec) {
            Some(Due::Probe) => out.push(Action::Probe),
            Some(Due::TimedOut) => {
                out.push(Action::CancelProbe);
                self.probed(now, Err(format!("no answer within {} ms", spec.timeout_ms)), out);
            }
            Some(Due::StartExpired) => {
                let last = health
                    .detail
                    .clone()
                    .map_or_else(String::new, |text| format!(", the last: {text}"));
                let detail =
                    format!("not healthy within {} ms of its start{last}", spec.start_within_ms);
                health.start_expired();
                self.begin_stop(now, Reason::Probe { detail }, self.spec.stop.timeout_ms, out);
            }
            None => {}
        }
    }

    /// Ends a run that has no process left, and decides whether to restart.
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
        let delay = match &reason {
            _ if self.last_run => None,
            // The program is not at fault, so its restart policy does not apply.
            Reason::Machine { .. } => Some(RETRY_MS),
            _ if self.lane.is_none() && self.spec.restart.on.wants(&reason) => {
                self.backoff.next(&self.spec.restart, ran_ms, chance)
            }
            _ => None,
        };
        let exit = Exit { reason, code, signal, at_unix_ms: now.unix, ran_ms };
        if let Some(lane) = &mut self.lane
            && let Some(end) = TaskEnd::from_exit(&exit)
        {
            lane.finish(end, ran_ms);
        }
        self.exit = Some(exit);
        self.start = None;
        self.listening = Listening::default();
        self.phase = match delay {
            Some(delay) => Phase::Backoff { until: now.boot.saturating_add(delay) },
            None if self.lane.is_some() && !self.last_run => Phase::Idle,
            None => Phase::Ended,
        };
        if let Some(health) = &mut self.health {
            health.forget(now.boot);
        }
    }

    /// The health of a running replica; one without a probe counts as healthy. A replica is
    /// unhealthy while its required port listens only on loopback, but is not stopped for that: an
    /// entrypoint may listen there during its setup.
    pub(crate) fn verdict(&self) -> Option<Verdict> {
        let Phase::Running { .. } = self.phase else { return None };
        let required = self.spec.listening.as_ref().and_then(|policy| policy.required.as_ref());
        let is_loopback_only =
            required.is_some_and(|port| self.listening.on_loopback.contains_key(port));
        Some(match self.health.as_ref().map_or(Verdict::Healthy, |health| health.verdict) {
            _ if self.start.is_some() => Verdict::Starting,
            Verdict::Healthy if is_loopback_only => Verdict::Unhealthy,
            verdict => verdict,
        })
    }
}
