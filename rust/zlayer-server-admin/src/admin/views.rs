//! Read-only views for the API, as JSON: the control state, and this server's own observations.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering;
use std::time::Duration;

use serde::Serialize;
use zlayer_core::access::scope::Scope;
use zlayer_core::record::{
    FIRST_WORKER_ID, Liveness, LockRecord, NodeId, NodeRecord, TokenRole, ValueRecord,
};
use zlayer_core::resources::{Affinity, Amounts};
use zlayer_core::service::Kind;
use zlayer_core::state::{ClassCount, EventsQuery, PAGE_BYTES, State, ValueListing};
use zlayer_core::time::MonoMs;
use zlayer_raft::{CommitStages, LogHealth, Role};
use zlayer_requests::NodesQuery;
use zlayer_requests::answers::claims::{RouteList, VolumeList};
use zlayer_requests::answers::coordination::{LocksPage, ValueDocument, ValuesPage};
use zlayer_requests::answers::nodes::DeviceUse;
use zlayer_requests::answers::nodes::{
    ClientView, ClientsPage, EventView, EventsPage, NodeState, NodeView, NodesPage, ObservedView,
    ResourcesView,
};
use zlayer_requests::answers::page::{Page, Stale};
use zlayer_requests::answers::status::GpuCounts;
use zlayer_requests::answers::status::{
    CommitTimes, LevelView, LogStatus, PeerView, ReadFrom, ServerLevels, StatusView, WorkerCounts,
};
use zlayer_scheduler::verdict::{self, Disk};
use zlayer_server_sessions::mode::Probed;
use zlayer_server_sessions::software::Software;

use super::state::Admin;

/// Default page size for nodes and clients.
const NODES_DEFAULT: usize = 1_000;

/// Return `Stale` on a follower, whose state may lack writes that the leader has acknowledged.
pub(super) fn consistency(admin: &Admin) -> Option<Stale> {
    (!admin.sessions.leases.engine.is_leader()).then_some(Stale::Stale)
}

/// The state that users see: a `Ready` node that is being drained is `Draining`.
pub fn node_state(record: &NodeRecord) -> NodeState {
    match record.liveness {
        Liveness::Ready if record.draining => NodeState::Draining,
        Liveness::Ready => NodeState::Ready,
        Liveness::Suspect => NodeState::Suspect,
        Liveness::Unreachable => NodeState::Unreachable,
        Liveness::Left => NodeState::Left,
    }
}

/// Whether a node has a lease. The last report of any other node says nothing about its present load.
pub(super) fn is_up(record: &NodeRecord) -> bool {
    matches!(record.liveness, Liveness::Ready | Liveness::Suspect)
}

fn matches_query(query: &NodesQuery, record: &NodeRecord) -> bool {
    let labels = record.all_labels();
    (query.states.is_empty() || query.states.iter().any(|state| state == node_state(record).name()))
        && query.labels.iter().all(|(key, value)| labels.get(key) == Some(value))
        && query.selector.matches(&labels)
}

/// This server's observations of a node: its connection, disk and stall. `replicas` is left at 0.
pub(super) fn observe(admin: &Admin, id: NodeId) -> verdict::NodeFacts {
    let engine = &admin.sessions.leases.engine;
    let reported = admin.sessions.registry.observed(id).resources;
    let reported = reported.filter(|resources| resources.disk_free_bytes > 0);
    let disk = reported
        .map(|usage| Disk { used_bytes: usage.disk_bytes, free_bytes: usage.disk_free_bytes });
    verdict::NodeFacts {
        connected: engine.is_leader().then(|| engine.view(id).is_some_and(|node| node.connected)),
        disk: disk.or_else(|| admin.common.disks.get(id)),
        stall: admin.services.planner.stall(id),
        replicas: 0,
    }
}

fn observed_view(admin: &Admin, now: MonoMs, record: &NodeRecord, replicas: usize) -> ObservedView {
    let id = record.id;
    let recorded_ttl_ms = record.ttl_ms;
    let facts = verdict::NodeFacts { replicas, ..observe(admin, id) };
    let lease = admin.sessions.leases.engine.view(id);
    let observed = admin.sessions.registry.observed(id);
    let relayed =
        || lease.and_then(|node| node.session).and_then(|id| admin.sessions.remote.address(id));
    let address = observed.address.or_else(relayed);
    ObservedView {
        connected: facts.connected,
        verdict: facts.verdict(record),
        address: address.map(|address| address.to_string()),
        ttl_ms: lease.map(|node| node.ttl_ms).filter(|ttl| *ttl != 0).unwrap_or(recorded_ttl_ms),
        next_beat_in_ms: lease.and_then(|node| node.next_beat).map(|time| time.since(now)),
        lease_remaining_ms: lease.and_then(|node| node.deadline).map(|time| time.since(now)),
        last_beat_ago_ms: lease.and_then(|node| node.last_beat).map(|time| now.since(time)),
        resources: observed.resources.filter(|_| is_up(record)).map(|resources| ResourcesView {
            cpu_millicores: resources.cpu_millicores,
            memory_bytes: resources.memory_bytes,
            disk_bytes: resources.disk_bytes,
        }),
    }
}

fn node_view(
    admin: &Admin,
    now: MonoMs,
    NodeFacts { record, replicas, usage }: NodeFacts,
) -> NodeView {
    let observed = observed_view(admin, now, &record, replicas);
    let source = || observed.address.as_ref()?.parse::<std::net::SocketAddr>().ok();
    let source = || source().map(|address| address.ip().to_canonical().to_string());
    let mut profile = record.profile.clone();
    if record.id < FIRST_WORKER_ID {
        Software { version: profile.version, commit: profile.commit } =
            admin.common.servers_software.get(record.id);
    }
    NodeView {
        ip: record.address().map(str::to_owned).or_else(source),
        labels: record.all_labels().into_owned(),
        id: record.id,
        role: if record.id < FIRST_WORKER_ID { TokenRole::Server } else { TokenRole::Worker },
        state: node_state(&record),
        reason: record.reason,
        detail: record.detail,
        since_ms: record.since_ms,
        enrolled_ms: record.enrolled_ms,
        draining: record.draining,
        drain: record.drain,
        cordoned: record.cordoned,
        replicas,
        pinned_services: usage.pinned_services,
        volumes_in_use: usage.volumes_in_use,
        devices_in_use: usage.devices_in_use,
        reserved: usage.reserved,
        reserved_by_services: usage.reserved_by_services,
        incarnation: record.incarnation.to_string(),
        certificate_not_after_ms: record
            .certificates
            .last()
            .map(|certificate| certificate.not_after_ms),
        observed,
        name: record.name,
        profile,
        inventory: record.inventory,
        grants: record.grants,
        token_jti: record.token_jti,
    }
}

/// The volumes within `scope`, as JSON.
pub fn volumes(admin: &Admin, scope: &Scope) -> Vec<u8> {
    admin.common.state.with_state(|state| bytes(&VolumeList::of(state, scope)))
}

/// The routes within `scope`, as JSON.
pub fn routes(admin: &Admin, scope: &Scope) -> Vec<u8> {
    admin.common.state.with_state(|state| bytes(&RouteList::of(state, scope)))
}

/// This server's observations of some nodes, by node id. Unknown ids are skipped.
pub(super) fn observed(admin: &Admin, ids: &[NodeId]) -> BTreeMap<String, ObservedView> {
    let members: Vec<(NodeRecord, usize)> = admin.common.state.with_state(|state| {
        let members = ids.iter().filter_map(|id| state.node(*id));
        members.map(|node| (node.clone(), state.replicas_left_on(node.id))).collect()
    });
    let now = admin.common.clock.now();
    members
        .into_iter()
        .map(|(node, replicas)| (node.id.to_string(), observed_view(admin, now, &node, replicas)))
        .collect()
}

/// A node's data from the control state. It is copied out, so that the state is not locked while
/// the view is built.
struct NodeFacts {
    record: NodeRecord,
    replicas: usize,
    usage: NodeUsage,
}

/// The facts that need a scan of all replicas of a node.
#[derive(Default)]
struct NodeUsage {
    pinned_services: Vec<String>,
    devices_in_use: Vec<DeviceUse>,
    volumes_in_use: Vec<String>,
    reserved: Amounts,
    reserved_by_services: Amounts,
}

fn node_facts(state: &State, scope: &Scope, record: &NodeRecord) -> NodeFacts {
    let items = state.assignments(record.id).into_iter().flat_map(|assigned| assigned.items());
    let pinned = items.filter(|item| !item.stopping).filter_map(|item| {
        let service = state.service_by_id(item.service)?;
        let spec = service.spec(service.rollout.target()).ok()?;
        (spec.kind == Kind::Service
            && spec.place.affinity == Affinity::Pin
            && !spec.has_named_volumes()
            && !spec.has_shared_volumes())
        .then_some(&service.name)
    });
    let pinned: BTreeSet<&String> = pinned.collect();
    let [reserved, reserved_by_services] = reserved_on(state, record.id);
    let usage = NodeUsage {
        pinned_services: holders(scope, pinned),
        devices_in_use: devices_in_use(state, scope, record),
        volumes_in_use: holders(scope, &state.volumes_holding(record.id)),
        reserved,
        reserved_by_services,
    };
    NodeFacts { record: record.clone(), replicas: state.replicas_left_on(record.id), usage }
}

/// Return the resources that are reserved on a node: in total, and by services alone.
fn reserved_on(state: &State, node: NodeId) -> [Amounts; 2] {
    let mut total = Amounts::default();
    let mut by_services = Amounts::default();
    for item in state.assignments(node).into_iter().flat_map(|assigned| assigned.items()) {
        if let Some(Ok(spec)) =
            state.service_by_id(item.service).map(|service| service.spec(item.version))
        {
            let sum = if spec.is_job() { &mut total } else { &mut by_services };
            sum.add(&Amounts::for_grant(&spec.place, &item.grant));
        }
    }
    total.add(&by_services);
    [total, by_services]
}

/// Return the display names of the services that use a node's resources. Services of another
/// project appear once, as that project's name.
fn holders<'a>(scope: &Scope, names: impl IntoIterator<Item = &'a String>) -> Vec<String> {
    let mut seen = BTreeSet::new();
    let all = names.into_iter().map(|name| scope.holder(name));
    all.filter(|name| seen.insert(name.clone())).collect()
}

fn devices_in_use(state: &State, scope: &Scope, node: &NodeRecord) -> Vec<DeviceUse> {
    let has_devices =
        node.inventory.as_ref().is_some_and(|inventory| !inventory.devices.is_empty());
    let items = state.assignments(node.id).filter(|_| has_devices).into_iter();
    let replicas = items.flat_map(|assigned| assigned.items());
    let replicas = replicas.filter(|item| !item.grant.devices.is_empty());
    let replicas =
        replicas.filter_map(|item| Some((&state.service_by_id(item.service)?.name, item)));
    let uses = replicas.flat_map(|(name, replica)| {
        replica.grant.devices.iter().map(|device| DeviceUse {
            kind: device.kind.clone(),
            id: device.id.clone(),
            thousandths: device.thousandths,
            holder: scope.holder(name),
        })
    });
    uses.collect()
}

/// Count the GPUs of the nodes that are up; `None` if there are no GPUs.
fn gpu_counts(state: &State, scope: &Scope) -> Option<GpuCounts> {
    let mut counts = GpuCounts::default();
    for node in state.nodes().filter(|node| is_up(node)) {
        let devices = node.inventory.iter().flat_map(|inventory| &inventory.devices);
        counts.total += devices.filter(|device| device.kind == "gpu").count();
        for used in devices_in_use(state, scope, node).into_iter().filter(|used| used.kind == "gpu")
        {
            *counts.held.entry(used.holder).or_default() += u64::from(used.thousandths);
        }
    }
    (counts.total > 0).then_some(counts)
}

/// Number of replicas that are assigned to a node.
pub fn replicas_on(state: &State, id: NodeId) -> usize {
    state.assignments(id).map_or(0, |assigned| assigned.fences().len())
}

/// The id of each node, with the number of its replicas.
pub(super) fn replica_counts(admin: &Admin) -> Vec<(NodeId, usize)> {
    let state = &admin.common.state;
    state.with_state(|state| {
        state.nodes().map(|node| (node.id, replicas_on(state, node.id))).collect()
    })
}

/// Serialise a view. That can't fail, because keys are strings and numbers are finite.
pub(super) fn bytes(document: &impl Serialize) -> Vec<u8> {
    serde_json::to_vec(document).unwrap_or_else(|_| b"null".to_vec())
}

/// A page of nodes.
pub fn nodes(admin: &Admin, scope: &Scope, query: &NodesQuery) -> Vec<u8> {
    let limit = if query.limit == 0 { NODES_DEFAULT } else { query.limit };
    // Records are cloned, so that the state's lock is not held while the rest is looked up.
    let (records, revision) = admin.common.state.with_state(|state| {
        let records: Vec<NodeFacts> = state
            .nodes_after(query.after_id)
            .filter(|record| matches_query(query, record))
            .take(limit)
            .map(|record| {
                if query.brief {
                    let replicas = state.replicas_left_on(record.id);
                    NodeFacts { record: record.clone(), replicas, usage: NodeUsage::default() }
                } else {
                    node_facts(state, scope, record)
                }
            })
            .collect();
        (records, state.revision())
    });
    let now = admin.common.clock.now();
    let items = records.into_iter().map(|record| node_view(admin, now, record)).collect();
    bytes(&NodesPage(Page { items, revision, consistency: consistency(admin) }))
}

/// One node; `None` if there is no such node.
pub fn node(admin: &Admin, scope: &Scope, id: NodeId) -> Option<Vec<u8>> {
    let record = admin
        .common
        .state
        .with_state(|state| state.node(id).map(|record| node_facts(state, scope, record)))?;
    Some(bytes(&node_view(admin, admin.common.clock.now(), record)))
}

/// The declaration of a version of a service; `None` if that version is no longer retained, or
/// belongs to a job.
///
/// Version 0 means the version that an `apply` is compared with, and also works for a job.
pub fn service_spec(admin: &Admin, name: &str, version: u64) -> Option<Vec<u8>> {
    let service = admin.common.state.with_state(|state| state.service(name).cloned())?;
    if version == 0 {
        return service.spec(service.declared()).ok().map(bytes);
    }
    service.spec(version).ok().filter(|_| service.job.is_none()).map(bytes)
}

/// A page of the clients with ids above `after`.
pub fn clients(admin: &Admin, after: NodeId, limit: usize) -> Vec<u8> {
    let limit = if limit == 0 { NODES_DEFAULT } else { limit };
    let view = |record: &NodeRecord| ClientView {
        id: record.id,
        name: record.name.clone(),
        enrolled_ms: record.enrolled_ms,
        grants: record.grants.clone(),
        profile: record.profile.clone(),
        token_jti: record.token_jti.clone(),
        certificate_not_after_ms: record
            .certificates
            .last()
            .map(|certificate| certificate.not_after_ms),
    };
    let (items, revision) = admin.common.state.with_state(|state| {
        let page = state.clients().filter(|client| client.id > after).take(limit).map(view);
        (page.collect(), state.revision())
    });
    bytes(&ClientsPage(Page { items, revision, consistency: consistency(admin) }))
}

/// A key's record; `None` if the key does not exist.
pub fn value(admin: &Admin, key: &str) -> Option<Vec<u8>> {
    let read = |state: &State| Some(ValueDocument::new(state.value(key)?, state.expiry_time()));
    admin.common.state.with_state(read).map(|document| bytes(&document))
}

/// The record of a lock that is held.
pub fn lock(admin: &Admin, name: &str) -> Option<Vec<u8>> {
    admin.common.state.with_state(|state| state.lock(name)?.view()).map(|lock| bytes(&lock))
}

/// A page of keys that begin with `prefix`, after `after`.
pub fn values(admin: &Admin, prefix: &str, after: &str, limit: usize) -> Vec<u8> {
    let listing =
        admin.common.state.with_state(|state| ValueListing::of_range(state, prefix, after, limit));
    let mut size = 0;
    let records = listing.remaining().take_while(|record| {
        size += record.size();
        size <= PAGE_BYTES
    });
    listed_values(admin, &listing, records)
}

/// A page with these records of a listing.
pub fn listed_values<'a>(
    admin: &Admin,
    listing: &ValueListing,
    records: impl Iterator<Item = &'a ValueRecord>,
) -> Vec<u8> {
    let items = records.map(|record| ValueDocument::new(record, listing.expiry_time())).collect();
    let revision = listing.revision();
    bytes(&ValuesPage(Page { items, revision, consistency: consistency(admin) }))
}

/// The locks that are held.
pub fn locks(admin: &Admin) -> Vec<u8> {
    let (items, revision) = admin.common.state.with_state(|state| {
        (state.locks().filter_map(LockRecord::view).collect::<Vec<_>>(), state.locks_revision())
    });
    bytes(&LocksPage(Page { items, revision, consistency: consistency(admin) }))
}

/// A page of events.
pub fn events(admin: &Admin, scope: &Scope, query: &EventsQuery) -> Vec<u8> {
    let project = scope.project().map(str::to_owned).or_else(|| query.project.clone());
    let query = EventsQuery { project, ..query.clone() };
    let page = admin.common.state.with_state(|state| state.events(&query));
    bytes(&EventsPage {
        items: page.events.into_iter().map(|event| EventView::of(event, scope)).collect(),
        revision: page.last_revision,
        first_kept: page.first_kept,
        consistency: consistency(admin),
    })
}

/// The state of this server, and of the cluster as it sees it.
pub fn status(admin: &Admin, scope: &Scope, version: &str, listen: &str) -> Vec<u8> {
    let counts = admin.sessions.leases.engine.counts();
    let health = cluster_health(admin);
    let other_leaders =
        admin.sessions.mode.probed(&admin.common).map(|probed| probed.other_leaders);
    let (mut workers, revision) = admin.common.state.with_state(|state| {
        let mut workers = WorkerCounts::default();
        for record in state.nodes() {
            *match node_state(record) {
                NodeState::Ready => &mut workers.ready,
                NodeState::Suspect => &mut workers.suspect,
                NodeState::Unreachable => &mut workers.unreachable,
                NodeState::Draining => &mut workers.draining,
                NodeState::Left => &mut workers.left,
            } += 1;
            workers.total += 1;
        }
        (workers, state.revision())
    });
    workers.connected = Some(counts.connected);
    bytes(&StatusView {
        cluster_id: admin.common.cluster_id.clone(),
        node_id: admin.common.node_id,
        version: version.to_owned(),
        role: health.role.into(),
        term: health.term,
        leader: health.leader,
        other_leaders: other_leaders.unwrap_or_default(),
        consistency: consistency(admin).map_or(ReadFrom::Leader, |_| ReadFrom::Stale),
        elections: health.elections,
        peers: peers(&health),
        uptime_ms: admin.common.clock.now().0,
        workers,
        gpus: admin.common.state.with_state(|state| gpu_counts(state, scope)),
        ttl_ms: Some(counts.ttl_ms),
        beats_per_second: Some(admin.sessions.leases.beats_per_second.load(Ordering::Relaxed)),
        max_heartbeats_per_second: admin.sessions.leases.max_heartbeats_per_second,
        revision,
        expiry_held: Some(counts.expiry_held),
        clock: admin.common.cluster_clock.time_view(),
        feature_level: admin.common.state.with_state(feature_level),
        log: LogStatus {
            last_index: health.last_index,
            log_index: health.log_index,
            commit_index: health.commit_index,
            commit_p50_us: health.commit_p50_us,
            commit_p99_us: health.commit_p99_us,
            commit_stages: commit_stages(&health.commit_stages),
            bytes: health.log_bytes,
            fsync_p50_us: health.fsync_p50_us,
            fsync_p99_us: health.fsync_p99_us,
        },
        listen: listen.to_owned(),
    })
}

/// Convert the cumulative durations of the commit stages to microseconds.
fn commit_stages(stages: &CommitStages) -> CommitTimes {
    let us = |time: Duration| u64::try_from(time.as_micros()).unwrap_or(u64::MAX);
    CommitTimes {
        commits: stages.commits,
        engine_us: us(stages.engine),
        log_us: us(stages.log),
        others_us: us(stages.others),
        apply_us: us(stages.apply),
        hand_over_us: us(stages.hand_over),
    }
}

/// The health of the log. In mode `static`, the leader and the peers come from the probes.
fn cluster_health(admin: &Admin) -> LogHealth {
    let mut health = admin.common.log.health();
    if let Some(Probed { leader, peers, .. }) = admin.sessions.mode.probed(&admin.common) {
        health.leader = Some(leader);
        if leader != admin.common.node_id && health.role == Role::Leader {
            health.role = Role::Follower;
        }
        health.peers = peers;
    }
    health
}

/// The active feature level, and the levels that each server announced.
fn feature_level(state: &State) -> LevelView {
    let servers = state.servers().filter(|server| !server.removed);
    let servers: Vec<_> = servers
        .map(|server| ServerLevels {
            id: server.id,
            min: server.levels.min,
            max: server.levels.max,
        })
        .collect();
    LevelView { level: state.feature_level(), held: state.is_feature_level_held(), servers }
}

fn peers(health: &LogHealth) -> Vec<PeerView> {
    let shown = health.peers.iter().map(|peer| PeerView {
        id: peer.id,
        raft_addr: peer.peer.raft_addr.clone(),
        api_addr: peer.peer.api_addr.clone(),
        voter: peer.is_voter,
        matched: peer.matched,
        lag: peer.lag,
        silent_ms: peer.silent_ms,
        refused: peer.refused.clone(),
    });
    shown.collect()
}

/// All metrics by name, including the given gauges of the worker port.
pub fn metrics(admin: &Admin, port_gauges: &[(&str, u64)]) -> Vec<u8> {
    let mut values = admin.sessions.metrics.read();
    let counts = admin.sessions.leases.engine.counts();
    let stats = admin.sessions.leases.engine.stats();
    let health = cluster_health(admin);
    // A leader that has just resumed after a stall does not count as the leader until a quorum has
    // responded to it.
    let leads = admin.sessions.leases.engine.is_leader()
        && admin.sessions.mode.may_lead(&admin.common)
        && health.role == Role::Leader;
    let (members, events, level) = admin.common.state.with_state(|state| {
        (state.node_count() as u64, state.event_counts(), state.feature_level())
    });
    let gauges: [(&str, u64); 38] = [
        ("members", members),
        ("nodes", counts.nodes),
        ("leases", counts.leases),
        ("connected_workers", counts.connected),
        ("transitions_in_flight", counts.in_flight),
        ("ttl_ms", counts.ttl_ms),
        ("expiry_held", u64::from(counts.expiry_held)),
        ("sessions_replaced_total", stats.sessions_replaced),
        ("suspects_total", stats.suspects),
        ("not_reconnected_total", stats.not_reconnected),
        ("expiries_total", stats.expiries),
        ("leaves_total", stats.leaves),
        ("expiry_shifts_total", stats.shifts),
        ("expiry_shift_ms_total", stats.shift_ms_total),
        ("tick_lag_ms_max", stats.tick_lag_ms_max),
        ("expiry_holds_total", stats.expiry_holds),
        ("refreshes_total", stats.refreshes),
        ("changes_folded_total", stats.changes_folded),
        ("beats_per_second", admin.sessions.leases.beats_per_second.load(Ordering::Relaxed)),
        ("watches", u64::from(admin.sessions.watches.load(Ordering::Relaxed))),
        ("relayed_sessions", admin.sessions.remote.count() as u64),
        ("feature_level", u64::from(level)),
        ("raft_leads", u64::from(leads)),
        ("raft_term", health.term),
        ("raft_leader", health.leader.unwrap_or(0)),
        ("raft_elections_total", health.elections),
        ("raft_peers", health.peers.len() as u64),
        ("raft_commit_index", health.commit_index),
        ("raft_proposals_waiting", health.proposals_waiting),
        ("raft_records_waiting", health.records_waiting),
        ("log_last_index", health.last_index),
        ("log_bytes", health.log_bytes),
        ("log_bytes_in_memory", health.bytes_kept),
        ("log_full", u64::from(health.is_full)),
        ("log_appended_total", health.appended),
        ("log_purges_failed_total", health.purges_failed),
        ("snapshots_total", health.snapshots),
        ("snapshots_failed_total", health.snapshots_failed),
    ];
    values.extend(gauges.iter().chain(port_gauges).map(|&(name, value)| (name.to_owned(), value)));
    for (name, times) in [("commit_us", health.commit), ("fsync_us", health.fsync)] {
        values.extend(
            times
                .cumulative_buckets()
                .map(|(bound, count)| (format!("{name}_up_to_{bound}"), count)),
        );
        values.insert(format!("{name}_count"), times.count);
        values.insert(format!("{name}_sum"), times.sum_us);
    }
    for ClassCount { class, kept, dropped } in events {
        values.insert(format!("events_kept_{}", class.name()), kept);
        values.insert(format!("events_dropped_total_{}", class.name()), dropped);
    }
    let (skew_ms, wrong) = admin.common.cluster_clock.skew();
    values.insert("clock_skew_ms_max".to_owned(), skew_ms);
    values.insert("clocks_wrong".to_owned(), wrong);
    bytes(&values)
}
