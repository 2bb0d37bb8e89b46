//! Invariant: the core's health verdicts on services, nodes and the cluster match the machines'
//! actual state, within [`DELAY_MS`].
//!
//! * A service with a slot that has no healthy process is not `ok`. A service that has served and
//!   now has no healthy process is an alarm.
//! * A node that is out of contact is an alarm. Either kind of alarm makes the cluster an alarm
//!   too.
//! * A service whose replicas are all healthy and in contact is neither `down` nor `unknown`, and a
//!   node in contact is no alarm.
//! * Once the cluster has reached its declared state, everything is `ok`.

use std::collections::{BTreeMap, BTreeSet};

use zlayer_core::record::{Liveness, NodeId};
use zlayer_core::resources::ServiceId;
use zlayer_core::rollout::Phase;
use zlayer_core::service::{Intent, Kind, ServiceRecord};
use zlayer_core::time::MonoMs;
use zlayer_scheduler::verdict::{
    ClusterFacts, HealthState, NodeFacts, ServiceFacts, Survey, Verdict,
};

use super::convergence::is_settled;
use super::invariant::{CheckResult, Context, Invariant};
use crate::Ms;
use crate::journal::EPOCH_MS;

/// Time by which a verdict may lag: twice a slow daemon's 5 s, a lease with its grace, and the
/// latency of a report.
const DELAY_MS: Ms = 20_000;

/// Interval between verdicts. The actual state is observed in every step.
const INTERVAL_MS: Ms = 1_000;

/// A deliberate bug in the facts on which verdicts are based.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum VerdictBug {
    /// During a rollout, every missing replica counts as starting.
    UpdateHidesOutage,
    /// Replicas that have failed, or are on lost nodes, count as serving.
    BrokenReplicasCount,
    /// A node counts as ready even if its lease has expired.
    LostNodeIgnored,
    /// The cluster's verdict leaves the services out.
    ServicesLeftOut,
    /// A slot that has once lost a replica stays unknown.
    DoubtNeverEnds,
}

impl VerdictBug {
    /// Every bug.
    pub const ALL: [Self; 5] = [
        Self::UpdateHidesOutage,
        Self::BrokenReplicasCount,
        Self::LostNodeIgnored,
        Self::ServicesLeftOut,
        Self::DoubtNeverEnds,
    ];
}

/// A condition that actually holds on the machines.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Truth {
    /// This wanted slot of the service has no healthy process. Each slot is timed separately,
    /// because one may fail just as another recovers.
    Short(ServiceId, u32),
    /// No slot of the service has a healthy process, although the service has served before.
    Outage(ServiceId),
    /// Every slot has a replica, and all replicas are healthy and in contact with one leader.
    Whole(ServiceId),
    /// The node is in contact, or is not.
    Connected(NodeId, bool),
}

#[derive(Default)]
pub(in crate::services) struct Verdicts {
    bug: Option<VerdictBug>,
    /// The conditions that hold, and the time since which each has held continuously.
    since: BTreeMap<Truth, Ms>,
    /// Slots that have had a healthy process since the last restore.
    served: BTreeSet<(ServiceId, u32)>,
    first_fence: u64,
}

impl Verdicts {
    pub(in crate::services) const NAME: &str = "verdicts";

    pub(in crate::services) fn with_bug(bug: VerdictBug) -> Self {
        Self { bug: Some(bug), ..Self::default() }
    }

    /// Record which conditions hold on the machines now.
    fn observe(&mut self, context: &Context<'_>) {
        if std::mem::replace(&mut self.first_fence, context.first_fence()) != self.first_fence {
            self.since.clear();
            self.served.clear();
        }
        let mut truths = Vec::new();
        let mut healthy = BTreeSet::new();
        for (id, host) in context.hosts {
            truths.push(Truth::Connected(*id, host.is_connected(context.now)));
            let processes =
                host.guard.processes.values().filter(|process| process.is_healthy(context.now));
            healthy.extend(processes.map(|process| (process.service, process.slot)));
        }
        for service in services(context).filter(|service| service.intent == Intent::Run) {
            let id = service.id;
            let slots = wanted_slots(context, service);
            // Surplus replicas serve until a wanted slot does.
            let surplus = service.slots.iter().filter(|(slot, record)| {
                (1..=**slot).contains(&service.wanted)
                    && record.replicas.iter().any(|replica| !replica.stopping)
            });
            let serving = slots
                .iter()
                .chain(surplus.map(|(slot, _)| slot))
                .filter(|slot| healthy.contains(&(id, **slot)))
                .count();
            let is_sound = |node: NodeId, fence: u64| {
                let host = context.hosts.get(&node).filter(|host| host.is_connected(context.now));
                let process = host.and_then(|host| host.guard.processes.get(&fence));
                process.is_some_and(|candidate| candidate.is_healthy(context.now))
            };
            let is_whole = context.planner.is_some()
                && !slots.is_empty()
                && slots.iter().all(|slot| service.slots.contains_key(slot))
                && service.replicas().all(|(_, replica)| {
                    !replica.stopping && is_sound(replica.grant.node, replica.fence)
                });
            let has_served = slots.iter().any(|slot| self.served.contains(&(id, *slot)));
            let short = slots.iter().filter(|slot| !healthy.contains(&(id, **slot)));
            truths.extend(short.map(|slot| Truth::Short(id, *slot)));
            truths.extend((serving == 0 && has_served).then_some(Truth::Outage(id)));
            truths.extend(is_whole.then_some(Truth::Whole(id)));
            let assigned = service
                .replicas()
                .filter(|(_, replica)| is_sound(replica.grant.node, replica.fence));
            self.served.extend(assigned.map(|(slot, _)| (id, slot)));
        }
        let since = |truth| (truth, self.since.get(&truth).copied().unwrap_or(context.now));
        self.since = truths.into_iter().map(since).collect();
    }

    /// Whether a condition has held for longer than a verdict may lag.
    fn has_persisted(&self, truth: Truth, now: Ms) -> bool {
        self.since.get(&truth).is_some_and(|since| now > since + DELAY_MS)
    }

    fn apply_bug(&self, service: &ServiceRecord, facts: &mut ServiceFacts) {
        match self.bug {
            Some(VerdictBug::UpdateHidesOutage) if facts.phase == Phase::Rolling => {
                facts.fresh = facts.wanted;
            }
            Some(VerdictBug::BrokenReplicasCount) => facts.serving += facts.broken,
            Some(VerdictBug::DoubtNeverEnds) => facts.unsure += service.former.len(),
            _ => {}
        }
    }
}

impl Invariant for Verdicts {
    fn name(&self) -> &'static str {
        Self::NAME
    }

    fn check_state(&mut self, context: &Context<'_>) -> CheckResult {
        self.observe(context);
        let now = context.now;
        // A server lets a new planner load the control state before it asks for a verdict.
        let planner = context.planner.filter(|planner| !planner.is_about_to_load());
        let Some(planner) = planner.filter(|_| now.is_multiple_of(INTERVAL_MS)) else {
            return Ok(());
        };
        let mut survey = Survey::new(&[]);
        let mut lost_item = None;
        let check = |name: &str, verdict: &Verdict, is_wrong: bool, truth: &str| {
            let is_stuck = is_settled(context) && verdict.health != HealthState::Ok;
            match (is_wrong, is_stuck) {
                (true, _) => Err(format!("{name} {truth}, and the verdict is {verdict:?}")),
                (_, true) => Err(format!("all is as declared, and {name} is {verdict:?}")),
                _ => Ok(()),
            }
        };
        for record in context.state.nodes() {
            let mut record = record.clone();
            if self.bug == Some(VerdictBug::LostNodeIgnored) {
                record.liveness = Liveness::Ready;
            }
            // This world has no sessions, so the verdict must come from the record alone.
            let facts = NodeFacts { connected: Some(true), ..NodeFacts::default() };
            let name = format!("node {}", record.id);
            let verdict = facts.verdict(&record);
            let has_been =
                |connected| self.has_persisted(Truth::Connected(record.id, connected), now);
            check(&name, &verdict, has_been(false) && !verdict.alarm, "is out of contact")?;
            check(&name, &verdict, has_been(true) && verdict.alarm, "is in contact")?;
            lost_item = lost_item.or(has_been(false).then_some(name));
            survey.node(&record, &facts);
        }
        for service in services(context) {
            let mut facts = ServiceFacts::gather(planner, service, MonoMs(now));
            self.apply_bug(service, &mut facts);
            let name = &service.name;
            let verdict = facts.verdict();
            let holds = |truth: fn(ServiceId) -> Truth| self.has_persisted(truth(service.id), now);
            let is_ok = matches!(verdict.health, HealthState::Ok | HealthState::Stopped);
            let is_gone = matches!(verdict.health, HealthState::Down | HealthState::Unknown);
            let lacks = |slot| self.has_persisted(Truth::Short(service.id, slot), now);
            let is_short = wanted_slots(context, service).into_iter().any(lacks);
            check(name, &verdict, is_short && is_ok, "lacks a healthy process")?;
            check(
                name,
                &verdict,
                holds(Truth::Outage) && !verdict.alarm,
                "has no healthy process",
            )?;
            check(name, &verdict, holds(Truth::Whole) && is_gone, "is healthy in all slots")?;
            lost_item = lost_item.or_else(|| holds(Truth::Outage).then(|| name.clone()));
            if self.bug != Some(VerdictBug::ServicesLeftOut) {
                survey.service(name, &facts);
            }
        }
        let verdict = survey.finish(&ClusterFacts::default()).verdict;
        let truth = format!("has lost {}", lost_item.as_deref().unwrap_or_default());
        check("the cluster", &verdict, lost_item.is_some() && !verdict.alarm, &truth)
    }
}

fn services<'a>(context: &Context<'a>) -> impl Iterator<Item = &'a ServiceRecord> + use<'a> {
    context.state.services_after("").map(AsRef::as_ref).filter(|service| service.job.is_none())
}

/// Return the slots that should serve. A `per_node` service drops a node that has been lost for
/// `disconnect.lost_after`.
fn wanted_slots(context: &Context<'_>, service: &ServiceRecord) -> Vec<u32> {
    let spec = service.spec(service.rollout.target()).ok();
    let Some(spec) = spec.filter(|spec| spec.kind == Kind::PerNode) else {
        return (0..service.wanted).collect();
    };
    let is_long_lost = |slot: &u32| {
        context.state.node((*slot).into()).is_some_and(|node| {
            node.liveness == Liveness::Unreachable
                && EPOCH_MS + context.now >= node.since_ms.0 + spec.disconnect.lost_after_ms
        })
    };
    service.slots.keys().copied().filter(|slot| !is_long_lost(slot)).collect()
}
