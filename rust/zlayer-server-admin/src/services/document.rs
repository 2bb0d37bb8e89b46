//! Builds the responses that describe services.

use std::collections::{BTreeMap, BTreeSet};

use zlayer_core::advice::Explanation;
use zlayer_core::names::qualified::local_name;
use zlayer_core::record::NodeId;
use zlayer_core::rollout::{HoldReason, OnFailure, Order, Phase, Stage, Standing, WaitFor};
use zlayer_core::service::{Intent, Kind, ReplicaRecord, ServiceRecord, ServiceVerb, Spec};
use zlayer_core::time::MonoMs;
use zlayer_requests::answers::names::Qualified;
use zlayer_requests::answers::services::{
    FormerView, ReplicaDetails, ServiceChanged, ServiceDetails, ServiceOverview, ServiceView,
    ShownPhase, ShownState, VersionView, WaitingView, WrittenView,
};
use zlayer_scheduler::placement::{Avoid, Miss};
use zlayer_scheduler::reconcile::Change;
use zlayer_scheduler::scheduling::{Decision, FleetState, ReplicaState, ServiceMemory, Wanted};
use zlayer_scheduler::verdict::{Tally, Verdict, ready_slots};

use super::reasons;
use super::table::{Item, ReplicaSummary, ServiceItems, ServiceSummary};

/// Maximum number of replicas whose written files a service's details list.
const WRITTEN_MAX: usize = 100;

/// Describe a change or a dry run. The caller sets the service's new revision.
pub(super) fn change(
    fleet: &FleetState,
    decision: &Decision,
    verb: &ServiceVerb,
) -> ServiceChanged {
    let Decision { service, change, is_new, .. } = decision;
    let version = service.version_after(verb);
    let spec = service.spec(version).ok();
    let placement = placement_request(service, &change.pending, &fleet.view.avoid);
    let lacking = placement.filter(|_| !change.pending.is_empty());
    let reasons = lacking.map_or_default(|placement| reasons::counts(fleet, &placement));
    let updates = !matches!(verb, ServiceVerb::Stop | ServiceVerb::Start | ServiceVerb::Remove);
    let mut notes = spec.filter(|_| updates).map_or_default(|spec| notes(fleet, decision, spec));
    let shortage = lacking.and_then(|placement| fleet.shortage(&placement));
    notes.extend(shortage.map(|shortage| format!("waiting for room: {shortage}")));
    notes.extend(service.waiting.as_ref().map(ToString::to_string));
    ServiceChanged {
        name: Qualified(service.name.clone()),
        revision: service.revision,
        version,
        wanted: wanted(service, change),
        is_new: *is_new,
        up_to_date: false,
        start: change.starts().count(),
        stop: change.stop.len(),
        r#move: change.leave.len(),
        pending: change.pending.len(),
        reasons,
        notes,
        partial: Vec::new(),
        run: None,
        cancelled: Vec::new(),
        revived: Vec::new(),
    }
}

/// Number of wanted replicas after a change. For a `per_node` service, that is its number of slots.
fn wanted(service: &ServiceRecord, change: &Change) -> usize {
    if is_counted(service) {
        return service.wanted as usize;
    }
    let new = change.starts().map(|replica| replica.slot).chain(change.pending.iter().copied());
    service.slots.keys().copied().chain(new).collect::<BTreeSet<u32>>().len()
}

/// Whether the service has a declared replica count, unlike a `per_node` service.
fn is_counted(service: &ServiceRecord) -> bool {
    service.spec(service.rollout.target()).is_ok_and(|spec| spec.kind == Kind::Service)
}

/// Notes on where the cluster deviates from the declaration.
fn notes(fleet: &FleetState, decision: &Decision, spec: &Spec) -> Vec<String> {
    let mut notes = Vec::new();
    match spec.order() {
        (Order::StopFirst, Some(reason)) => {
            notes.push(format!("order: stop_first, because {reason}"));
        }
        (Order::StopFirst, None) => {}
        (Order::StartFirst, _) => notes.extend(stop_first_note(fleet, decision, spec)),
    }
    if stays_when_lost(spec) && spec.disconnect.replace {
        notes.push(format!("it stays on a node that is lost: {SINGLETON_NOTE}"));
    }
    notes
}

/// Return a note that old replicas stop first, if a node has no capacity for a successor beside its
/// old replica.
fn stop_first_note(fleet: &FleetState, decision: &Decision, spec: &Spec) -> Option<String> {
    let Decision { service, change, .. } = decision;
    let started: BTreeSet<u32> = change.starts().map(|replica| replica.slot).collect();
    let is_next = |(slot, replica): &(u32, &ReplicaRecord)| {
        let is_kept = !is_counted(service) || *slot < service.wanted;
        let is_old = replica.version != service.rollout.target() && !replica.stopping;
        is_old && is_kept && !started.contains(slot)
    };
    let old: Vec<(u32, &ReplicaRecord)> = service.replicas().filter(is_next).collect();
    if old.is_empty() || service.intent != Intent::Run {
        return None;
    }
    let placement = Wanted { service, spec, slots: &[], run: None, avoid: &fleet.view.avoid };
    let full = fleet.misses(&placement).into_iter().filter(|miss| miss.reason.is_lack_of_room());
    let mut full: BTreeMap<NodeId, Miss> = full.map(|miss| (miss.node, miss)).collect();
    let stopped: BTreeSet<u64> = change.stop.iter().copied().collect();
    let tight = old.iter().filter(|(_, replica)| full.contains_key(&replica.grant.node));
    let (slot, replica) = tight.min_by_key(|(_, replica)| !stopped.contains(&replica.fence))?;
    let is_certain = stopped.contains(&replica.fence);
    // No replica is stopped for a version that would not fit even then.
    if !is_certain && change.start.is_empty() {
        return None;
    }
    let scope = if is_certain { "" } else { " where no other node is as good" };
    let name = local_name(&service.name);
    let node = fleet.names.display_name(replica.grant.node);
    let obstacle = fleet.obstacles(&placement, vec![full.remove(&replica.grant.node)?]).pop()?;
    Some(format!(
        "order: stop_first{scope}, because there is no room for a new replica beside {name}.{slot} on node {node}: {}",
        obstacle.text
    ))
}

/// The verdict on a service, and the counts that it follows from.
pub(super) type Judged = (Verdict, Tally);

/// Build the summary of a service.
pub(super) fn summary(
    fleet: &FleetState,
    service: &ServiceRecord,
    memory: &ServiceMemory,
    (verdict, Tally { facts, ready, moving }): Judged,
    now: MonoMs,
) -> ServiceOverview {
    let version = service.rollout.target();
    let spec = service.spec(version).ok();
    let waiting = service.waiting.as_ref().map(|waiting| WaitingView {
        version: waiting.version,
        failed: waiting.needs.failure().is_some(),
        text: waiting.to_string(),
        awaited: waiting.needs.awaited(),
    });
    let message = message(fleet, service, memory, now)
        .map(|explanation| explanation.text)
        .or_else(|| Some(waiting.as_ref()?.text.clone()));
    ServiceOverview {
        name: Qualified(service.name.clone()),
        kind: spec.map_or_default(|spec| spec.kind),
        intent: service.intent,
        wanted: fleet.replicas_wanted(service),
        ready,
        serving: facts.all_serving(),
        running: facts.running,
        pending: memory.pending,
        moving,
        repairing: fleet.has_repairs.then_some(facts.repairing),
        repair_failure: facts.repair_failure.clone().filter(|_| facts.repairing > 0),
        version,
        phase: phase(service.rollout.phase),
        paused: service.rollout.paused,
        rollback_to: service.rollback().version(),
        waiting,
        revision: service.revision,
        message,
        verdict,
        abandoned_version: service.rollout.goes_back.then_some(service.rollout.to),
        done_in_ms: facts.done_in_ms,
    }
}

/// A service and its replicas for the feed, without the fields that change merely as time passes.
pub(super) fn items(
    fleet: &FleetState,
    service: &ServiceRecord,
    nodes: &BTreeMap<NodeId, String>,
) -> ServiceItems {
    let summary = Item::Service(ServiceSummary {
        version: service.rollout.target(),
        wanted: fleet.replicas_wanted(service) as u64,
        ready: ready_slots(fleet, service) as u64,
        phase: phase(service.rollout.phase).name().to_owned(),
    });
    let endpoints = fleet.reachability.endpoints(service, &fleet.view);
    let replicas = service.replicas().map(|(slot, record)| {
        let node_name = nodes.get(&record.grant.node).map_or("", String::as_str);
        let is_endpoint = endpoints.contains(&record.fence);
        let replica = replica(fleet, service, slot, record, node_name, is_endpoint);
        (record.fence, Item::Replica(replica))
    });
    replicas.chain([(0, summary)]).collect()
}

/// Explain why a service is not in its declared state.
pub(super) fn message(
    fleet: &FleetState,
    service: &ServiceRecord,
    memory: &ServiceMemory,
    now: MonoMs,
) -> Option<Explanation> {
    let avoid = memory.failures.avoided(now);
    let placement =
        placement_request(service, &memory.pending_slots, &avoid).filter(|_| memory.pending > 0);
    let shortage = placement.and_then(|placement| fleet.shortage(&placement));
    // Omit a wait that the shortage or the failure explains better.
    let awaited = memory.waits.first().filter(|wait| match wait.what {
        WaitFor::Place { .. } => wait.deadline.is_some() || shortage.is_none(),
        WaitFor::Health { .. } => !service.rollout.keeps_trying() || memory.last_failure.is_none(),
        _ => true,
    });
    let awaited = awaited.map(|wait| match wait.what {
        WaitFor::Decision(reason) => reason.to_string().into(),
        _ => wait.explain(&service.name, &fleet.names, now),
    });
    let shortage = shortage.map(|shortage| shortage.explanation.after("waiting for room: "));
    let failure = match service.rollout.phase {
        // Slots may be pending because their replicas failed on the available nodes.
        Phase::Rolling | Phase::Done => memory.last_failure.clone().filter(|_| {
            let is_excluded = |avoid: &Avoid| avoid.retry_in_ms > 0;
            memory.pending > 0 && avoid.values().any(is_excluded)
        }),
        Phase::RollingBack | Phase::RolledBack | Phase::Held(_) => memory.last_failure.clone(),
    };
    let may_stay = !fleet.view.lost.is_empty()
        && service.versions.values().any(|version| stays_when_lost(&version.spec));
    let stays = service.replicas().take_while(|_| may_stay).find(|(_, replica)| {
        let spec = service.spec(replica.version);
        fleet.view.lost.contains_key(&replica.grant.node) && spec.is_ok_and(stays_when_lost)
    });
    let stays = stays.map(|(slot, replica)| {
        let name = local_name(&service.name);
        let node = fleet.names.display_name(replica.grant.node);
        format!("{name}.{slot} may still run on node {node}, which is lost: {SINGLETON_NOTE}")
    });
    let others = [failure, hold_note(service), stays].map(|text| text.map(Explanation::from));
    let volumes = fleet.volume_trouble(service);
    Explanation::joined([volumes, awaited, shortage].into_iter().chain(others))
}

/// Explain why an update is held, if the service's `update` settings do not make that obvious.
pub(super) fn hold_note(service: &ServiceRecord) -> Option<String> {
    let policy = service.spec(service.rollout.target()).ok()?.update.on_failure;
    let note = match service.rollout.phase {
        _ if service.rollout.keeps_trying() => {
            "the replica is still being restarted, and the update continues once it is healthy"
        }
        Phase::Held(HoldReason::Policy) if policy == OnFailure::Rollback => {
            "the version works on other nodes, but this replica can't move"
        }
        _ => return None,
    };
    Some(note.to_owned())
}

/// Why a singleton does not move.
const SINGLETON_NOTE: &str = "a singleton moves only with disconnect.stop_on_worker_after";

fn stays_when_lost(spec: &Spec) -> bool {
    spec.singleton && spec.disconnect.stop_on_worker_after_ms.is_none()
}

fn phase(phase: Phase) -> ShownPhase {
    match phase {
        Phase::Rolling => ShownPhase::Rolling,
        Phase::Done => ShownPhase::Done,
        Phase::RollingBack => ShownPhase::RollingBack,
        Phase::RolledBack => ShownPhase::RolledBack,
        Phase::Held(_) => ShownPhase::Held,
    }
}

/// One service with its replicas, and the reasons why no more are placed. The caller adds
/// `changes_waiting` and `superseded`.
pub(super) fn service(
    fleet: &FleetState,
    service: &ServiceRecord,
    memory: &ServiceMemory,
    judged: Judged,
    with_reasons: bool,
    names: &BTreeMap<NodeId, String>,
    now: MonoMs,
) -> Option<ServiceView> {
    let spec = service.spec(service.rollout.target()).ok()?;
    let avoid = memory.failures.avoided(now);
    let placement = placement_request(service, &memory.pending_slots, &avoid)?;
    let name_of = |id: NodeId| names.get(&id).map_or("", String::as_str);
    let proven = service.proven_versions();
    let versions = service.versions.iter().map(|(version, record)| VersionView {
        version: *version,
        at_ms: record.at_ms,
        by: record.by.clone(),
        note: record.note.clone(),
        proven: record.has_worked || proven.contains(version),
    });
    let endpoints = fleet.reachability.endpoints(service, &fleet.view);
    let replicas = service.replicas().map(|(slot, record)| {
        let is_endpoint = endpoints.contains(&record.fence);
        let node_name = name_of(record.grant.node);
        ReplicaDetails {
            name: Qualified(format!("{}.{slot}", service.name)),
            fence: record.fence,
            summary: ReplicaSummary {
                state: current_state(fleet, record, now).name().to_owned(),
                ..replica(fleet, service, slot, record, node_name, is_endpoint)
            },
            trial: fleet.trial(service, slot, record, now),
            since_ms_ago: since(fleet, record).map(|since| now.since(since)),
        }
    });
    let former = service.former.iter().map(|former| FormerView {
        name: Qualified(format!("{}.{}", service.name, former.slot)),
        slot: former.slot,
        fence: former.fence,
        version: former.version,
        node_id: former.node,
        node_name: name_of(former.node).to_owned(),
        stop_cause: former.stop_cause,
    });
    let written = fleet.written_by(&service.name).map(|(node_id, written)| WrittenView {
        slot: written.slot,
        fence: written.fence,
        node_id,
        node_name: fleet.names.display_name(node_id),
        files: written.files,
        names: written.names.clone(),
        databases: written.databases.clone(),
        folder: written.folder.clone(),
    });
    let waits = memory.waits.iter().map(|wait| wait.describe(&service.name, &fleet.names, now));
    let details = ServiceDetails {
        summary: summary(fleet, service, memory, judged, now),
        versions: versions.collect(),
        replicas: replicas.collect(),
        former: former.collect(),
        written: written.take(WRITTEN_MAX).collect(),
        waits: waits.collect(),
        rebalance_failure: memory.outcomes.rebalance_failure(service),
        changes_waiting: 0,
        reasons: if with_reasons || memory.pending > 0 {
            reasons::counts(fleet, &placement)
        } else {
            Vec::new()
        },
        nodes: if with_reasons { reasons::by_node(fleet, &placement) } else { Vec::new() },
    };
    Some(ServiceView { details, spec: spec.clone(), superseded: None })
}

/// When a replica entered its present stage.
fn since(fleet: &FleetState, record: &ReplicaRecord) -> Option<MonoMs> {
    fleet.view.replicas.get(&record.fence).map(|observed| match observed.stage {
        Stage::Healthy { since } | Stage::Unhealthy { since } | Stage::Stopping { since } => since,
        Stage::Starting | Stage::Failed => observed.placed,
    })
}

pub(super) fn replica(
    fleet: &FleetState,
    service: &ServiceRecord,
    slot: u32,
    record: &ReplicaRecord,
    node_name: &str,
    is_endpoint: bool,
) -> ReplicaSummary {
    let status = fleet.statuses.get(&record.fence);
    ReplicaSummary {
        slot,
        version: record.version,
        node_id: record.grant.node,
        node_name: node_name.to_owned(),
        state: reported_state(fleet, record).name().to_owned(),
        restarts: status.map_or(0, |status| status.restarts),
        detail: detail(fleet, record),
        ports: ports(service, record),
        address: fleet.reachability.address_of(record),
        is_endpoint,
        stop_cause: record.stop_cause,
    }
}

/// The worker's detail on a replica. For a healthy replica with ports, also a warning if its
/// address may be unreachable.
fn detail(fleet: &FleetState, replica: &ReplicaRecord) -> String {
    let reported = fleet.statuses.get(&replica.fence).map(|status| status.detail.clone());
    let serves =
        !replica.grant.ports.is_empty() && reported_state(fleet, replica) == ShownState::Healthy;
    let warning = serves.then(|| fleet.reachability.warning(replica.grant.node)).flatten();
    reported
        .into_iter()
        .filter(|reported| !reported.is_empty())
        .chain(warning)
        .collect::<Vec<_>>()
        .join("; ")
}

/// Number of each port of a replica, by name.
fn ports(service: &ServiceRecord, replica: &ReplicaRecord) -> BTreeMap<String, u16> {
    let spec = service.spec(replica.version);
    spec.map_or_default(|spec| spec.ports_by_name(&replica.grant.ports))
}

/// Return [`reported_state`], but `healthy` only for a replica that serves now. Watches get the
/// reported state, which time does not change.
fn current_state(fleet: &FleetState, replica: &ReplicaRecord, now: MonoMs) -> ShownState {
    match (reported_state(fleet, replica), fleet.standing(replica, now)) {
        (ShownState::Healthy, Standing::Unknown) => ShownState::Unknown,
        (ShownState::Healthy, Standing::Down) => ShownState::Unhealthy,
        (reported, _) => reported,
    }
}

/// The state of a replica as users see it: `unknown` on a node without a lease.
pub(super) fn reported_state(fleet: &FleetState, replica: &ReplicaRecord) -> ShownState {
    if fleet.view.not_ready.contains(&replica.grant.node) {
        return ShownState::Unknown;
    }
    if replica.stopping {
        return ShownState::Stopping;
    }
    if fleet.view.ended.contains(&replica.fence) {
        return ShownState::Failed;
    }
    match fleet.view.replicas.get(&replica.fence).map(|observed| observed.stage) {
        Some(Stage::Healthy { .. }) => ShownState::Healthy,
        Some(Stage::Unhealthy { .. }) => ShownState::Unhealthy,
        Some(Stage::Failed) => ShownState::Failed,
        Some(Stage::Stopping { .. }) => ShownState::Stopping,
        Some(Stage::Starting) | None => {
            match fleet.statuses.get(&replica.fence).map(|status| status.state) {
                Some(ReplicaState::Fetching) => ShownState::Fetching,
                Some(ReplicaState::Installing) => ShownState::Installing,
                _ => ShownState::Starting,
            }
        }
    }
}

/// The placement request for these slots of a service.
pub(super) fn placement_request<'a>(
    service: &'a ServiceRecord,
    slots: &'a [u32],
    avoid: &'a BTreeMap<NodeId, Avoid>,
) -> Option<Wanted<'a>> {
    let spec = service.spec(service.rollout.target()).ok()?;
    Some(Wanted { service, spec, slots, run: None, avoid })
}
