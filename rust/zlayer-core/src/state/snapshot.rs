//! The snapshot format: all fields of the state that can't be derived from others.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

use super::address_book::{AddressBook, network_users};
use super::assignment_index::AssignmentIndex;
use super::commands::secrets::by_name;
use super::control_state::State;
use super::digest::Digest;
use super::events::{Dropped, EventLog};
use super::key_index::{self, KeyIndex, RememberedKey};
use super::legacy_rules::{self, LegacyRule};
use super::rules;
use super::value_expiry::ExpiryTime;
use super::value_store::ValueStore;
use crate::access::api_token::ApiTokenRecord;
use crate::application::ApplicationRecord;
use crate::desired::{ItemKey, Lineage, Superseded};
use crate::events::record::{EventClass, EventRecord};
use crate::feature_level::{FeatureLevel, LevelRange};
use crate::project::StoredProject;
use crate::record::ca_rotation::CaRotation;
use crate::record::secret::SecretRecord;
use crate::record::{
    FIRST_WORKER_ID, LockRecord, NodeId, NodeRecord, ServerRecord, TokenRecord, ValueRecord,
};
use crate::resources::ServiceId;
use crate::service::{DiskRecords, ServiceRecord, Volumes};
use crate::state::shared_map::SharedMap;
use crate::time::UnixMs;
use crate::usage::{Account, AccountRecord, Ledger};

/// Fields of a snapshot as they are read. Fields are only ever added, with a default, and written
/// only from the feature level that introduced them.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct StateSnapshot {
    cluster_id: String,
    applied_index: u64,
    #[serde(default)]
    extra_indexes: u64,
    now_ms: UnixMs,
    digest: Digest,
    next_node_id: NodeId,
    nodes: Vec<NodeRecord>,
    tokens: Vec<TokenRecord>,
    /// Keys that no record holds any more. The others are in the records.
    keys_remembered: Vec<RememberedKeyRecord>,
    last_revision: u64,
    events: Vec<EventRecord>,
    /// What was dropped of each class of events, in the order of [`EventClass::ALL`].
    #[serde(default)]
    events_dropped: Vec<Dropped>,
    #[serde(default)]
    servers: Vec<ServerRecord>,
    #[serde(default)]
    peers_removed: BTreeSet<NodeId>,
    #[serde(default)]
    values: Vec<ValueRecord>,
    #[serde(default)]
    expiry_time: ExpiryTime,
    #[serde(default)]
    locks: Vec<LockRecord>,
    #[serde(default = "first_level")]
    feature_level: FeatureLevel,
    #[serde(default)]
    feature_level_held: bool,
    #[serde(default)]
    has_only_new_host_paths: bool,
    #[serde(default)]
    services: Vec<ServiceRecord>,
    #[serde(default = "first_service_id")]
    next_service_id: ServiceId,
    #[serde(default)]
    last_fence: u64,
    /// For each node that has ever had an assignment, the log index of the last change to its
    /// assignments.
    #[serde(default)]
    assignment_revisions: Vec<(NodeId, u64)>,
    #[serde(default)]
    usage: Vec<(Account, AccountRecord)>,
    #[serde(default)]
    lineages: Vec<(ItemKey, Lineage)>,
    #[serde(default)]
    superseded: BTreeMap<String, Superseded>,
    #[serde(default)]
    clients: Vec<NodeRecord>,
    #[serde(default)]
    projects: Vec<StoredProject>,
    #[serde(default)]
    volumes: Volumes,
    #[serde(default)]
    disks: Arc<DiskRecords>,
    #[serde(default)]
    address_book: Arc<AddressBook>,
    #[serde(default)]
    api_tokens: Vec<ApiTokenRecord>,
    #[serde(default)]
    ca_rotation: Option<CaRotation>,
    #[serde(default)]
    ca_certificate: String,
    #[serde(default)]
    secrets: Vec<SecretRecord>,
    #[serde(default)]
    applications: Vec<Arc<ApplicationRecord>>,
}

fn first_service_id() -> ServiceId {
    1
}

/// The feature level of a snapshot that has no such field.
fn first_level() -> FeatureLevel {
    1
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct RememberedKeyRecord {
    key_hash: String,
    node_id: NodeId,
    until_ms: UnixMs,
}

/// Fields of a snapshot as they are written: the same, borrowed.
#[derive(Serialize)]
struct StateSnapshotRef<'a> {
    cluster_id: &'a str,
    applied_index: u64,
    #[serde(skip_serializing_if = "is_zero")]
    extra_indexes: u64,
    now_ms: UnixMs,
    digest: Digest,
    next_node_id: NodeId,
    nodes: Vec<&'a NodeRecord>,
    tokens: Vec<&'a TokenRecord>,
    keys_remembered: Vec<RememberedKeyRecord>,
    last_revision: u64,
    events: Vec<&'a EventRecord>,
    events_dropped: Vec<Dropped>,
    servers: Vec<&'a ServerRecord>,
    peers_removed: &'a BTreeSet<NodeId>,
    values: Vec<&'a ValueRecord>,
    #[serde(skip_serializing_if = "ExpiryTime::is_unset")]
    expiry_time: ExpiryTime,
    locks: Vec<&'a LockRecord>,
    feature_level: FeatureLevel,
    feature_level_held: bool,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    has_only_new_host_paths: bool,
    // Omitted while there are no services, so that the hash of a backup from before services
    // existed stays the same.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    services: Vec<&'a ServiceRecord>,
    #[serde(skip_serializing_if = "is_first_service_id")]
    next_service_id: ServiceId,
    #[serde(skip_serializing_if = "is_zero")]
    last_fence: u64,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    assignment_revisions: Vec<(NodeId, u64)>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    usage: Vec<(&'a Account, &'a AccountRecord)>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    lineages: Vec<(&'a ItemKey, &'a Lineage)>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    superseded: &'a BTreeMap<String, Superseded>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    clients: Vec<&'a NodeRecord>,
    #[serde(skip_serializing_if = "Volumes::is_empty")]
    volumes: Volumes,
    #[serde(skip_serializing_if = "DiskRecords::is_empty")]
    disks: &'a DiskRecords,
    #[serde(skip_serializing_if = "AddressBook::is_empty")]
    address_book: &'a AddressBook,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    projects: Vec<&'a StoredProject>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    api_tokens: Vec<&'a ApiTokenRecord>,
    #[serde(skip_serializing_if = "Option::is_none")]
    ca_rotation: Option<&'a CaRotation>,
    #[serde(skip_serializing_if = "str::is_empty")]
    ca_certificate: &'a str,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    secrets: Vec<&'a SecretRecord>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    applications: Vec<&'a Arc<ApplicationRecord>>,
}

/// Number of event classes in the first version. Drop counts of later classes are written only
/// once they are non-zero.
const FIRST_CLASSES: usize = 3;

#[expect(clippy::trivially_copy_pass_by_ref, reason = "as serde calls it")]
fn is_first_service_id(id: &ServiceId) -> bool {
    *id == first_service_id()
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "as serde calls it")]
fn is_zero(number: &u64) -> bool {
    *number == 0
}

fn written_classes(dropped: &[Dropped]) -> Vec<Dropped> {
    let mut dropped = dropped.to_vec();
    while dropped.len() > FIRST_CLASSES && dropped.last() == Some(&Dropped::default()) {
        dropped.pop();
    }
    dropped
}

/// Why a snapshot is refused.
#[derive(Debug, thiserror::Error)]
enum StateSnapshotError {
    /// The indexes used by batches exceed the applied index.
    #[error("extra_indexes is {0}, which is more than applied_index")]
    ExtraIndexes(u64),
    #[error("node {0} is listed twice, or its id was never issued")]
    Node(NodeId),
    #[error("token {0} is listed twice")]
    Token(String),
    #[error("key {0} of node {1} is not a valid key, or also belongs to another node")]
    Key(String, NodeId),
    #[error("server {0} is listed twice")]
    Server(NodeId),
    #[error("service {0} is listed twice, or has an id that was never issued: {1}")]
    Service(ServiceId, String),
    #[error("the events are out of order or incomplete, or do not end at revision {0}")]
    Events(u64),
    #[error(
        "it is at feature level {0}, but this version supports {own}: use a version that supports \
         that level",
        own = LevelRange::OWN
    )]
    FeatureLevel(FeatureLevel),
}

impl State {
    /// Return a copy that is only suitable for serialisation. It shares its records with this
    /// state.
    ///
    /// The copy omits the assignments, which a reader derives from the services. If it shared them
    /// too, this state would copy those of each node that changes while the snapshot is being
    /// saved.
    #[must_use]
    pub fn copy_to_save(&self) -> Self {
        let index = self.applied_index;
        let revisions = self.assignments.revisions();
        let assignments = AssignmentIndex::restored(index, revisions, &BTreeMap::new());
        Self { assignments, ..self.clone() }
    }
}

impl Serialize for State {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let remembered = |key: &RememberedKey| RememberedKeyRecord {
            key_hash: key_index::format(&key.key),
            node_id: key.node_id,
            until_ms: key.until,
        };
        StateSnapshotRef {
            cluster_id: &self.cluster_id,
            applied_index: self.applied_index,
            extra_indexes: self.extra_indexes,
            now_ms: self.now,
            digest: self.digest,
            next_node_id: self.next_node_id,
            nodes: self.nodes().collect(),
            tokens: self.tokens().collect(),
            keys_remembered: self.keys.remembered().map(remembered).collect(),
            last_revision: self.revision(),
            events: self.events.kept(),
            events_dropped: written_classes(&self.events.dropped()),
            servers: self.servers().collect(),
            peers_removed: &self.peers_removed,
            values: self.values.records.keys().collect(),
            expiry_time: self.values.time,
            locks: self.locks().collect(),
            feature_level: self.feature_level,
            feature_level_held: self.feature_level_held,
            has_only_new_host_paths: self.has_only_new_host_paths,
            services: self.services.values().map(AsRef::as_ref).collect(),
            next_service_id: self.next_service_id,
            last_fence: self.last_fence,
            assignment_revisions: self.assignments.revisions(),
            usage: self
                .ledger
                .records()
                .filter(|_| !self.follows(LegacyRule::UsageIsNotSaved))
                .collect(),
            lineages: self.lineages.iter().collect(),
            superseded: &self.superseded,
            clients: self.clients().collect(),
            projects: self.projects.values().map(AsRef::as_ref).collect(),
            volumes: self.volumes.clone(),
            disks: &self.disks,
            address_book: &self.address_book,
            api_tokens: self.api_tokens().collect(),
            ca_rotation: self.ca_rotation(),
            ca_certificate: &self.ca_certificate,
            secrets: self.secrets().collect(),
            applications: self.applications().collect(),
        }
        .serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for State {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        StateSnapshot::deserialize(deserializer)?.try_into().map_err(de::Error::custom)
    }
}

fn index_tokens(
    records: Vec<TokenRecord>,
) -> Result<BTreeMap<String, Arc<TokenRecord>>, StateSnapshotError> {
    let mut tokens = BTreeMap::new();
    for token in records {
        let jti = token.jti.clone();
        if tokens.insert(jti.clone(), Arc::new(token)).is_some() {
            return Err(StateSnapshotError::Token(rules::cut(&jti, 64).to_owned()));
        }
    }
    Ok(tokens)
}

impl TryFrom<StateSnapshot> for State {
    type Error = StateSnapshotError;

    fn try_from(snapshot: StateSnapshot) -> Result<Self, StateSnapshotError> {
        if !LevelRange::OWN.contains(snapshot.feature_level) {
            return Err(StateSnapshotError::FeatureLevel(snapshot.feature_level));
        }
        if snapshot.extra_indexes > snapshot.applied_index {
            return Err(StateSnapshotError::ExtraIndexes(snapshot.extra_indexes));
        }
        let keys = index_keys(&snapshot)?;
        let allotted = FIRST_WORKER_ID..snapshot.next_node_id;
        let mut clients = SharedMap::default();
        for client in snapshot.clients {
            let id = client.id;
            if !allotted.contains(&id) || clients.insert(id, Arc::new(client)).is_some() {
                return Err(StateSnapshotError::Node(id));
            }
        }
        let mut nodes = SharedMap::default();
        for node in snapshot.nodes {
            let id = node.id;
            let is_peer = (1..FIRST_WORKER_ID).contains(&id);
            let is_free = !clients.contains_key(&id) && (allotted.contains(&id) || is_peer);
            if !is_free || nodes.insert(id, Arc::new(node)).is_some() {
                return Err(StateSnapshotError::Node(id));
            }
        }
        let tokens = index_tokens(snapshot.tokens)?;
        let api_tokens = index_api_tokens(snapshot.api_tokens)?;
        let servers = index_servers(snapshot.servers)?;
        let locks: BTreeMap<_, _> =
            snapshot.locks.into_iter().map(|lock| (lock.name.clone(), Arc::new(lock))).collect();
        let (services, service_ids) = index_services(snapshot.services, snapshot.next_service_id)?;
        let assignments = AssignmentIndex::restored(
            snapshot.applied_index,
            snapshot.assignment_revisions,
            &services,
        );
        let last_revision = snapshot.last_revision;
        let written = if snapshot.events_dropped.is_empty() {
            legacy_rules::dropped_events(&snapshot.events)
        } else {
            snapshot.events_dropped
        };
        // Newer classes come last, so an older snapshot fills a prefix.
        let mut dropped = [Dropped::default(); EventClass::ALL.len()];
        for (to, from) in dropped.iter_mut().zip(written) {
            *to = from;
        }
        let events = EventLog::from_parts(snapshot.events, dropped, last_revision)
            .ok_or(StateSnapshotError::Events(last_revision))?;
        let mut state = Self {
            cluster_id: snapshot.cluster_id,
            applied_index: snapshot.applied_index,
            extra_indexes: snapshot.extra_indexes,
            now: snapshot.now_ms,
            digest: snapshot.digest,
            next_node_id: snapshot.next_node_id,
            nodes,
            clients,
            projects: snapshot.projects.into_iter().map(project_entry).collect(),
            projects_revision: snapshot.applied_index,
            tokens,
            api_tokens,
            secrets: by_name(snapshot.secrets),
            applications: applications_by_name(snapshot.applications),
            ca_rotation: snapshot.ca_rotation.map(Arc::new),
            ca_certificate: snapshot.ca_certificate,
            servers,
            peers_removed: snapshot.peers_removed,
            keys,
            values: ValueStore::restored(
                snapshot.values,
                snapshot.expiry_time,
                snapshot.applied_index,
            ),
            locks,
            locks_revision: snapshot.applied_index,
            feature_level: snapshot.feature_level,
            feature_level_held: snapshot.feature_level_held,
            has_only_new_host_paths: snapshot.has_only_new_host_paths,
            ledger: Ledger::restored(snapshot.usage, services.values(), snapshot.now_ms),
            secret_references: super::secret_references::SecretReferences::from_services(
                services.values(),
            ),
            secret_totals: super::secret_totals::SecretTotals::default(),
            sharers: super::commands::shared_volumes::index_sharers(services.values()),
            network_users: network_users(services.values()),
            address_book: snapshot.address_book,
            services,
            service_ids,
            next_service_id: snapshot.next_service_id,
            last_fence: snapshot.last_fence,
            assignments,
            volumes: snapshot.volumes,
            disks: snapshot.disks,
            lineages: snapshot.lineages.into_iter().collect(),
            superseded: snapshot.superseded,
            events,
        };
        state.count_secrets();
        Ok(state)
    }
}

fn project_entry(project: StoredProject) -> (String, Arc<StoredProject>) {
    (project.settings.name.clone(), Arc::new(project))
}

fn index_api_tokens(
    tokens: Vec<ApiTokenRecord>,
) -> Result<BTreeMap<String, Arc<ApiTokenRecord>>, StateSnapshotError> {
    let mut api_tokens = BTreeMap::new();
    for token in tokens {
        let name = token.name.clone();
        if api_tokens.insert(name.clone(), Arc::new(token)).is_some() {
            return Err(StateSnapshotError::Token(rules::cut(&name, 64).to_owned()));
        }
    }
    Ok(api_tokens)
}

fn applications_by_name(
    apps: Vec<Arc<ApplicationRecord>>,
) -> BTreeMap<String, Arc<ApplicationRecord>> {
    apps.into_iter().map(|app| (app.name.clone(), app)).collect()
}

/// Services by id, and their ids by name.
type Services = (BTreeMap<ServiceId, Arc<ServiceRecord>>, BTreeMap<String, ServiceId>);

fn index_services(
    records: Vec<ServiceRecord>,
    next_id: ServiceId,
) -> Result<Services, StateSnapshotError> {
    let mut services = BTreeMap::new();
    let mut ids = BTreeMap::new();
    for service in records {
        let id = service.id;
        let name = service.name.clone();
        let is_new = ids.insert(name.clone(), id).is_none();
        if id >= next_id || !is_new || services.insert(id, Arc::new(service)).is_some() {
            return Err(StateSnapshotError::Service(id, rules::cut(&name, 64).to_owned()));
        }
    }
    Ok((services, ids))
}

fn index_servers(
    records: Vec<ServerRecord>,
) -> Result<BTreeMap<NodeId, Arc<ServerRecord>>, StateSnapshotError> {
    let mut servers = BTreeMap::new();
    for server in records {
        let id = server.id;
        if servers.insert(id, Arc::new(server)).is_some() {
            return Err(StateSnapshotError::Server(id));
        }
    }
    Ok(servers)
}

fn index_keys(snapshot: &StateSnapshot) -> Result<KeyIndex, StateSnapshotError> {
    let mut index = KeyIndex::default();
    let mut count = 0;
    let key_error =
        |hash: &str, node| StateSnapshotError::Key(rules::cut(hash, 64).to_owned(), node);
    for node in snapshot.nodes.iter().chain(&snapshot.clients) {
        for certificate in &node.certificates {
            let key = key_index::parse(&certificate.key_hash)
                .ok_or_else(|| key_error(&certificate.key_hash, node.id))?;
            index.hold(key, node.id);
            count += 1;
            if index.len() != count {
                return Err(key_error(&certificate.key_hash, node.id));
            }
        }
    }
    for server in &snapshot.servers {
        let Some(certificate) = &server.certificate else { continue };
        let key = key_index::parse(&certificate.key_hash)
            .ok_or_else(|| key_error(&certificate.key_hash, server.id))?;
        index.hold(key, server.id);
        count += 1;
        if index.len() != count {
            return Err(key_error(&certificate.key_hash, server.id));
        }
    }
    for remembered in &snapshot.keys_remembered {
        let hash = &remembered.key_hash;
        let node_id = remembered.node_id;
        let key = key_index::parse(hash).ok_or_else(|| key_error(hash, node_id))?;
        index.release(key, node_id, remembered.until_ms);
        count += 1;
        if index.len() != count {
            return Err(key_error(hash, node_id));
        }
    }
    Ok(index)
}
