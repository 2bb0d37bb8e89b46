//! The health of a service, and when its rollout is done.

use zlayer_core::record::NodeId;
use zlayer_core::rollout::{Phase, Stage, Standing};
use zlayer_core::service::{
    FORMER_KEPT, Intent, Kind, Replacement, ReplacementReason, ReplicaRecord, ServiceRecord,
};
use zlayer_core::state::State;
use zlayer_core::time::MonoMs;
use zlayer_core::workload::needs::WaitingVersion;

use super::health::HealthState::{Degraded, Down, Failed, Stopped, Unknown, Updating};
use super::health::{HealthState, Verdict};
use crate::scheduling::{FleetState, Planner, ReplicaCause};

/// How long replicas must stay healthy before a rollout counts as done, in milliseconds. This does
/// not apply to updates. Most programs that can't start fail within this time.
const FIRST_RUN_MS: u64 = 2_000;

/// Time for which a replica has to be healthy after it was restarted, in milliseconds.
const RESTARTED_MS: u64 = 10_000;

/// A replica that a reason can name.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReplicaRef {
    /// Slot of the replica.
    pub slot: u32,
    /// Fence of the replica.
    pub fence: u64,
    /// Node of the replica.
    pub node: NodeId,
}

/// The facts about a service that determine its health.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ServiceFacts {
    /// Whether the service should run.
    pub intent: Intent,
    /// Phase of the rollout.
    pub phase: Phase,
    /// An operator has paused its rollout.
    pub paused: bool,
    /// The version that is being or has been rolled back.
    pub abandoned: Option<u64>,
    /// The version that waits for the services and jobs in its `needs`, and whether it is the
    /// service's first version.
    pub waiting: Option<(Box<WaitingVersion>, bool)>,
    /// Number of slots that an update may stop at a time.
    pub parallel: usize,
    /// Desired number of slots.
    pub wanted: usize,
    /// Wanted slots with a replica that is known to be healthy, and does not keep crashing.
    pub serving: usize,
    /// Slots beyond the wanted ones that serve: after scaling down, they stay until a wanted slot
    /// serves.
    pub surplus: usize,
    /// Wanted slots whose state is unknown: no replica is known to serve, and a replica's worker is
    /// out of contact.
    pub unsure: usize,
    /// Wanted slots that do not serve yet because their very first replica is starting, and has
    /// neither failed nor run out of time.
    pub fresh: usize,
    /// Wanted slots that do not serve because their replica has failed, or is on a lost node.
    pub broken: usize,
    /// Slots for which no node has room.
    pub pending: usize,
    /// The nodes would have no room for all slots even if they were empty; see
    /// [`ServiceFacts::check_fit`].
    pub never_fits: bool,
    /// A node that has an unrecorded copy of a volume which a replica uses, so the replica may have
    /// the wrong data.
    pub other_data_on: Option<NodeId>,
    /// Replicas that have not ended.
    pub running: usize,
    /// A replica that has failed, or keeps crashing.
    pub failing: Option<ReplicaRef>,
    /// A replica that serves between its crashes.
    pub crashing: Option<ReplicaRef>,
    /// Slots that have yet to be proven with a new address or secret.
    pub repairing: usize,
    /// Why a replica does not start with a new address or secret.
    pub repair_failure: Option<String>,
    /// A healthy replica whose tunnel or published port does not work.
    pub cut_off: Option<ReplicaRef>,
    /// A stop waits for a node in the service's private networks.
    pub waits_for_network: bool,
    /// A need or a dependant that did not restart in time, and has not caught up since.
    pub overdue: Option<String>,
    /// Description of a published port that has moved since the last apply.
    pub moved_port: Option<String>,
    /// The replica of one of the slots that are counted in `unsure`.
    pub unheard: Option<ReplicaRef>,
    /// Time until the rollout is done if nothing else happens, in milliseconds; `None` if it waits
    /// for an event.
    pub done_in_ms: Option<u64>,
}

/// The state of a replica, for deciding how its slot is counted. The best state comes first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Condition {
    Serving,
    Unsure,
    Failing,
    Lost,
    /// The replica is stopping, restarting, or late with its start.
    Absent,
    Starting,
}

impl ServiceFacts {
    /// Gather the facts of a service that is not a job.
    pub fn gather(planner: &Planner, service: &ServiceRecord, now: MonoMs) -> Self {
        let fleet = planner.fleet();
        let rollout = &service.rollout;
        let spec = service.spec(rollout.target()).ok();
        let memory = planner.memory(&service.name);
        let pending = memory.map_or(0, |memory| memory.pending);
        let is_counted = spec.is_some_and(|spec| spec.kind == Kind::Service);
        let wanted = fleet.replicas_wanted(service);
        let mut facts = Self {
            intent: service.intent,
            phase: rollout.phase,
            paused: rollout.paused,
            abandoned: rollout.goes_back.then_some(rollout.to),
            waiting: service.waiting.clone().map(|waiting| (waiting, service.waits_to_begin())),
            parallel: spec.map_or(1, |spec| spec.update.parallel.max(1) as usize),
            wanted,
            serving: 0,
            surplus: 0,
            unsure: 0,
            fresh: 0,
            broken: 0,
            pending,
            never_fits: false,
            other_data_on: fleet.conflicting_copy(service).map(|(node, _)| node),
            running: service.replicas().filter(|(_, replica)| !has_ended(fleet, replica)).count(),
            failing: None,
            crashing: None,
            repairing: fleet.slots_under_repair(service).len(),
            repair_failure: memory
                .and_then(|memory| memory.outcomes.repair_failure(service).cloned()),
            cut_off: cut_off(fleet, service),
            moved_port: moved_port(fleet, service),
            waits_for_network: memory.is_some_and(|memory| memory.network_wait().is_some()),
            overdue: memory.and_then(|memory| memory.overdue.first_name().cloned()),
            unheard: None,
            done_in_ms: None,
        };
        let start_ms = spec.map_or(0, |spec| spec.update.healthy_within_ms);
        facts.count_slots(fleet, service, is_counted, (now, start_ms));
        if memory.is_none() {
            // The planner has not tried to place this service yet.
            let filled = service.slots.range(..service.wanted).count();
            let empty = if is_counted { wanted - filled } else { usize::from(wanted == 0) };
            facts.unsure += empty;
            facts.fresh = facts.fresh.saturating_sub(empty);
        }
        let has_waits = memory.is_some_and(|memory| !memory.waits.is_empty());
        facts.done_in_ms = facts.time_until_done(fleet, service, has_waits, now);
        facts
    }

    /// Do not count a rollback against a service that was only rolled back with its application.
    /// The release already reports that failure.
    pub fn excuse_application_rollback(&mut self, state: &State, service: &ServiceRecord) {
        if self.phase == Phase::RolledBack
            && state.application_of(service).is_some_and(|app| app.has_rolled_back(service))
        {
            self.phase = Phase::Done;
            self.abandoned = None;
        }
    }

    /// Determine whether the service can ever fit. This may scan every node, and affects only the
    /// verdict's reason.
    pub fn check_fit(&mut self, fleet: &FleetState, service: &ServiceRecord) {
        let Ok(spec) = service.spec(service.rollout.target()) else { return };
        let needed = if spec.kind == Kind::Service { service.wanted } else { 1 };
        self.never_fits = self.pending > 0
            && !fleet.fleet.could_ever_hold(&fleet.view.demand(service, spec), needed);
    }

    /// Count each wanted slot by the best [`Condition`] among its replicas. `start_ms` is the time
    /// that a start may take.
    fn count_slots(
        &mut self,
        fleet: &FleetState,
        service: &ServiceRecord,
        is_counted: bool,
        (now, start_ms): (MonoMs, u64),
    ) {
        let Ok(spec) = service.spec(service.rollout.target()) else { return };
        let is_wanted = |slot: u32| fleet.wants_slot(service, spec, slot);
        let is_used = |slot: u32| {
            service.former.len() >= FORMER_KEPT
                || service.former.iter().any(|former| former.slot == slot)
        };
        if is_counted {
            let serves = |replica: &ReplicaRecord| {
                condition(fleet, replica, now, start_ms) == Condition::Serving
            };
            let beyond = service.slots.range(service.wanted..);
            self.surplus = beyond.filter(|(_, slot)| slot.replicas.iter().any(serves)).count();
        }
        let mut filled = 0;
        for (&slot, record) in service.slots.iter().filter(|(slot, _)| is_wanted(**slot)) {
            filled += 1;
            let mut best = Condition::Starting;
            let mut unheard = None;
            for replica in &record.replicas {
                let condition = condition(fleet, replica, now, start_ms);
                let named = ReplicaRef { slot, fence: replica.fence, node: replica.grant.node };
                match condition {
                    Condition::Failing => self.failing = self.failing.or(Some(named)),
                    Condition::Unsure => unheard = Some(named),
                    Condition::Serving if fleet.view.crashes.keeps_crashing(replica.fence, now) => {
                        self.crashing = self.crashing.or(Some(named));
                    }
                    _ => {}
                }
                best = best.min(condition);
            }
            let is_new = |replica| fleet.knows_history_of(replica);
            let is_first_start = || !is_used(slot) && record.replicas.iter().all(is_new);
            match best {
                Condition::Serving => self.serving += 1,
                Condition::Unsure => {
                    self.unsure += 1;
                    self.unheard = self.unheard.or(unheard);
                }
                Condition::Failing | Condition::Lost => self.broken += 1,
                Condition::Starting if is_first_start() => self.fresh += 1,
                Condition::Starting | Condition::Absent => {}
            }
        }
        // A large service is started over several log entries, so slots that have never had a
        // replica count as starting.
        if self.pending == 0 && service.former.len() < FORMER_KEPT {
            let is_emptied = |slot: &u32| is_wanted(*slot) && !service.slots.contains_key(slot);
            let emptied =
                service.former.iter().map(|former| former.slot).filter(is_emptied).count();
            self.fresh += self.wanted.saturating_sub(filled + emptied);
        }
    }

    /// A rollout is done when every wanted slot is ready in its version, and no replica is moving,
    /// stale or stopping. A stopped service is done when no replica is left; one that is being removed
    /// never is.
    fn time_until_done(
        &self,
        fleet: &FleetState,
        service: &ServiceRecord,
        has_waits: bool,
        now: MonoMs,
    ) -> Option<u64> {
        if self.intent != Intent::Run {
            return (self.intent == Intent::Stop && self.running == 0).then_some(0);
        }
        let may_return = |replacement: &Replacement| {
            replacement.reason == ReplacementReason::Move && replacement.step.has_turn()
        };
        if !matches!(self.phase, Phase::Done | Phase::RolledBack)
            || self.pending + self.repairing > 0
            || !service.is_per_node() && service.replacements.values().any(may_return)
        {
            return None;
        }
        let mut ready = 0;
        let mut left_ms = 0;
        let is_counted =
            service.spec(service.rollout.target()).is_ok_and(|spec| spec.kind == Kind::Service);
        for (number, slot) in &service.slots {
            let is_surplus = is_counted && *number >= service.wanted;
            let mut is_ready = false;
            for replica in slot.replicas.iter().filter(|replica| !is_lost(fleet, replica)) {
                let stage = fleet.view.replicas.get(&replica.fence).map(|observed| observed.stage);
                match stage.filter(|_| !has_ended(fleet, replica)) {
                    _ if replica.stopping || replica.leaving || is_surplus => return None,
                    Some(Stage::Stopping { .. }) => return None,
                    _ if replica.version != service.rollout.target() => {}
                    _ if fleet.standing(replica, now) == Standing::Unknown => {}
                    Some(Stage::Healthy { since }) => {
                        is_ready = true;
                        // Without a probe, a replica counts as healthy until it crashes.
                        let is_first = restarts(fleet, replica) == 0;
                        let needed = if is_first { FIRST_RUN_MS } else { RESTARTED_MS };
                        left_ms = left_ms.max(needed.saturating_sub(now.since(since)));
                    }
                    _ => {}
                }
            }
            ready += usize::from(is_ready);
        }
        // If the rollout waits for nothing, all replicas have already been healthy for
        // `update.healthy_for`, however short that is, so no time remains.
        (ready >= self.wanted).then_some(if has_waits { left_ms } else { 0 })
    }

    /// Judge the service. The reason has the replica counts; the caller may add details from a
    /// replica or a node.
    pub fn verdict(&self) -> Verdict {
        match self.intent {
            Intent::Remove => return Verdict::notice(Stopped, "it is being removed"),
            Intent::Stop if self.running > 0 => return Verdict::notice(Stopped, "it is stopping"),
            Intent::Stop => return Verdict::notice(Stopped, "it was stopped"),
            Intent::Run => {}
        }
        let waiting =
            self.waiting.as_ref().map(|(version, first)| (version.needs.failure(), *first));
        let (health, alarm) = match (self.health(), waiting) {
            (_, Some((Some(_), true))) => (Down, true),
            // As after a rollback, the previous version is fully serving.
            ((_, false), Some((Some(_), false))) => (Failed, false),
            ((_, false), Some((None, _))) | (_, Some((None, true))) => (Updating, false),
            (health_and_alarm, _) => health_and_alarm,
        };
        if health == HealthState::Ok {
            return Verdict::ok().with_detail(self.moved_port.clone());
        }
        let rollout = match (self.phase, self.abandoned) {
            (Phase::Held(reason), _) => Some(format!("the update is held, because {reason}")),
            (Phase::RolledBack, Some(to)) => Some(format!("version {to} was rolled back")),
            (Phase::RollingBack, Some(to)) => Some(format!("version {to} is being rolled back")),
            (Phase::Rolling, _) if self.paused => Some("the update is paused".to_owned()),
            _ => None,
        };
        let fit = self.never_fits.then(|| "it can never fit on the present nodes".to_owned());
        let waiting = self.waiting.as_ref().map(|(version, _)| version.to_string());
        let overdue = self.overdue.as_ref().map(|name| format!("{name} did not restart in time"));
        let repair = (self.repairing > 0).then(|| match &self.repair_failure {
            Some(failure) => format!("a restart for a new address or secret fails: {failure}"),
            None => "it restarts for a new address or secret".to_owned(),
        });
        let verdict = Verdict { alarm, ..Verdict::notice(health, self.figures()) };
        verdict
            .with_detail(rollout)
            .with_detail(repair)
            .with_detail(waiting)
            .with_detail(overdue)
            .with_detail(fit)
            .with_detail(self.moved_port.clone())
    }

    /// Return the health of a service that is to run, and whether it is an alarm.
    fn health(&self) -> (HealthState, bool) {
        let is_updating = matches!(self.phase, Phase::Rolling | Phase::RollingBack);
        let is_held = matches!(self.phase, Phase::Held(_));
        let missing = self.wanted.saturating_sub(self.serving + self.unsure);
        let lacks_room = self.pending > 0;
        let is_starting = missing <= self.fresh && !lacks_room && !is_held;
        let is_in_turn = (is_updating && !self.paused || self.repairing > 0)
            && self.broken == 0
            && missing <= self.fresh + self.parallel;
        if self.serving + self.unsure == 0 && (missing > 0 || lacks_room) && !is_starting {
            (if self.surplus > 0 { Degraded } else { Down }, true)
        } else if is_held {
            (Failed, true)
        } else if lacks_room
            || self.other_data_on.is_some()
            || self.cut_off.is_some()
            || self.overdue.is_some()
            || self.crashing.is_some()
            || self.repairing > 0 && self.repair_failure.is_some()
            || !is_starting && !is_in_turn
        {
            (Degraded, true)
        } else if self.unsure > 0 {
            (Unknown, true)
        } else if is_updating || missing + self.repairing > 0 || self.waits_for_network {
            (Updating, false)
        } else if self.phase == Phase::RolledBack {
            // The service is fully serving, and an operator may have requested the rollback.
            (Failed, false)
        } else {
            (HealthState::Ok, false)
        }
    }

    /// Return the number of slots that serve, wanted or not. Tables, reasons and metrics call these
    /// ready.
    pub fn all_serving(&self) -> usize {
        self.serving + self.surplus
    }

    fn figures(&self) -> String {
        let Self { wanted, unsure, surplus, .. } = *self;
        let parts = [
            Some(format!("{} of {wanted} ready", self.all_serving())),
            (surplus > 0).then(|| format!("{surplus} of them kept after scaling down")),
            (unsure > 0).then(|| format!("{unsure} unknown")),
        ];
        parts.into_iter().flatten().collect::<Vec<_>>().join(", ")
    }

    /// Return a short phrase that follows the service's name in an alarm.
    pub(super) fn headline(&self, health: HealthState) -> String {
        match health {
            Down => format!("is down ({})", self.figures()),
            Failed => "has a failed update that is held".to_owned(),
            Degraded if self.surplus > 0 => "relies on replicas kept after scaling down".to_owned(),
            Degraded if self.serving >= self.wanted && self.other_data_on.is_some() => {
                "runs beside found data of its volume".to_owned()
            }
            Degraded if self.serving >= self.wanted && self.cut_off.is_some() => {
                "has a fault in its network".to_owned()
            }
            Degraded if self.repair_failure.is_some() => {
                "does not start with a new address or secret".to_owned()
            }
            Degraded if self.serving >= self.wanted && self.crashing.is_some() => {
                "has a replica that keeps crashing".to_owned()
            }
            Degraded if self.serving >= self.wanted && self.overdue.is_some() => {
                "no longer waits for a need or a dependant to restart".to_owned()
            }
            Degraded if self.serving >= self.wanted => "has replicas without a node".to_owned(),
            Degraded => format!("has {} of {} replicas ready", self.serving, self.wanted),
            _ => "has replicas whose state is unknown".to_owned(),
        }
    }
}

fn moved_port(fleet: &FleetState, service: &ServiceRecord) -> Option<String> {
    let mut moves = (service.port_origins.iter())
        .filter_map(|(slot, origin)| service.describe_port_move(*slot, *origin, &fleet.names));
    let first = moves.next()?;
    let others = if moves.next().is_some() { ", among other moves" } else { "" };
    Some(format!("{first}{others} (apply the service again to clear this notice)"))
}

fn cut_off(fleet: &FleetState, service: &ServiceRecord) -> Option<ReplicaRef> {
    let mut replicas = service.uses_networks().then(|| service.replicas())?;
    let (slot, replica) = replicas.find(|(_, replica)| {
        let cause = fleet.statuses.get(&replica.fence).and_then(|status| status.cause);
        cause == Some(ReplicaCause::Network) && !replica.stopping && !is_lost(fleet, replica)
    })?;
    Some(ReplicaRef { slot, fence: replica.fence, node: replica.grant.node })
}

fn condition(fleet: &FleetState, replica: &ReplicaRecord, now: MonoMs, start_ms: u64) -> Condition {
    let observed = fleet.view.replicas.get(&replica.fence);
    let is_late = observed.is_some_and(|observed| now.since(observed.placed) > start_ms)
        && !fleet.view.preparing.contains(&replica.fence);
    match fleet.standing(replica, now) {
        _ if is_lost(fleet, replica) => return Condition::Lost,
        Standing::Trial | Standing::Proven => return Condition::Serving,
        Standing::Unknown => return Condition::Unsure,
        Standing::Down if replica.stopping => return Condition::Absent,
        Standing::Down => {}
    }
    match fleet.view.stage_of(replica, now) {
        // A healthy replica that does not serve is in a crash loop.
        Stage::Failed | Stage::Unhealthy { .. } | Stage::Healthy { .. } => Condition::Failing,
        Stage::Stopping { .. } => Condition::Absent,
        Stage::Starting
            if restarts(fleet, replica) > 0 || fleet.view.causes.contains_key(&replica.fence) =>
        {
            Condition::Failing
        }
        Stage::Starting if is_late || fleet.view.crashes.has_restarted(replica.fence) => {
            Condition::Absent
        }
        Stage::Starting => Condition::Starting,
    }
}

fn is_lost(fleet: &FleetState, replica: &ReplicaRecord) -> bool {
    fleet.view.not_ready.contains(&replica.grant.node)
}

fn has_ended(fleet: &FleetState, replica: &ReplicaRecord) -> bool {
    fleet.view.ended.contains(&replica.fence)
}

fn restarts(fleet: &FleetState, replica: &ReplicaRecord) -> u32 {
    fleet.statuses.get(&replica.fence).map_or(0, |status| status.restarts)
}
