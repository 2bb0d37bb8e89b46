//! The `State` type: its records, and the methods that read them.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Bound, Range};
use std::sync::Arc;

use super::address_book::AddressBook;
use super::assignment_index::AssignmentIndex;
use super::digest::Digest;
use super::events::{ClassCount, EventLog, EventsPage, EventsQuery};
use super::key_index::KeyIndex;
use super::secret_references::SecretReferences;
use super::secret_totals::SecretTotals;
use super::value_store::ValueStore;
use crate::access::api_token::ApiTokenRecord;
use crate::application::ApplicationRecord;
use crate::command::{Outcome, Refusal};
use crate::desired::{ItemKey, Lineage, Superseded};
use crate::events::record::EventClass;
use crate::feature_level::{self, FeatureLevel};
use crate::project::StoredProject;
use crate::record::ca_rotation::CaRotation;
use crate::record::secret::SecretRecord;
use crate::record::{FIRST_WORKER_ID, LockRecord, NodeId, NodeRecord, ServerRecord, TokenRecord};
use crate::resources::ServiceId;
use crate::service::{DiskRecords, ServiceRecord, Volumes};
use crate::state::shared_map::SharedMap;
use crate::time::UnixMs;
use crate::usage::Ledger;

/// Result of applying a command: its outcome, or a refusal, which has changed nothing.
pub(super) type Applied = Result<Outcome, Refusal>;

/// The control state. A clone shares the records, and also the maps of nodes and values, so its
/// cost hardly depends on their number.
///
/// Serialises to a snapshot, in any format that names fields.
#[derive(Debug, Clone)]
pub struct State {
    pub(super) cluster_id: String,
    /// Index of the command applied last. Revisions and fences are taken from it.
    pub(super) applied_index: u64,
    /// Offset of `applied_index` from the log index. A batch is one log entry, but uses one index
    /// per write.
    pub(super) extra_indexes: u64,
    /// Newest timestamp, clamped to be non-decreasing; only `CorrectClock` sets it back.
    pub(super) now: UnixMs,
    pub(super) digest: Digest,
    pub(super) next_node_id: NodeId,
    pub(super) nodes: SharedMap<NodeId, Arc<NodeRecord>>,
    /// Clients: identities without a lease, with the fields that they share with nodes. Clients and
    /// nodes share one sequence of ids.
    pub(super) clients: SharedMap<NodeId, Arc<NodeRecord>>,
    pub(super) tokens: BTreeMap<String, Arc<TokenRecord>>,
    /// Projects by name, without `default`.
    pub(super) projects: BTreeMap<String, Arc<StoredProject>>,
    pub(super) projects_revision: u64,
    /// API tokens by name.
    pub(super) api_tokens: BTreeMap<String, Arc<ApiTokenRecord>>,
    /// Secrets by name.
    pub(super) secrets: BTreeMap<String, Arc<SecretRecord>>,
    pub(super) secret_references: SecretReferences,
    pub(super) secret_totals: SecretTotals,
    /// The CA rotation in progress.
    pub(super) ca_rotation: Option<Arc<CaRotation>>,
    /// PEM certificate of the CA that was in use when the last rotation ended; empty if there was
    /// no rotation.
    pub(super) ca_certificate: String,
    /// The active feature level.
    pub(super) feature_level: FeatureLevel,
    /// Whether an operator holds the feature level.
    pub(super) feature_level_held: bool,
    /// Whether the cluster reached feature level 9 before its first service, so that no replica
    /// has written to a path of the host under a borrowed host name.
    pub(super) has_only_new_host_paths: bool,
    pub(super) servers: BTreeMap<NodeId, Arc<ServerRecord>>,
    /// Ids of removed nodes that were servers. These ids are below the range allotted to workers.
    pub(super) peers_removed: BTreeSet<NodeId>,
    pub(super) keys: KeyIndex,
    pub(super) values: ValueStore,
    pub(super) locks: BTreeMap<String, Arc<LockRecord>>,
    pub(super) locks_revision: u64,
    pub(super) services: BTreeMap<ServiceId, Arc<ServiceRecord>>,
    /// Ids of the services by name.
    pub(super) service_ids: BTreeMap<String, ServiceId>,
    pub(super) next_service_id: ServiceId,
    /// Applications by qualified name.
    pub(super) applications: BTreeMap<String, Arc<ApplicationRecord>>,
    /// Highest fence of any replica so far.
    pub(super) last_fence: u64,
    pub(super) assignments: AssignmentIndex,
    pub(super) volumes: Volumes,
    pub(super) disks: Arc<DiskRecords>,
    /// For each shared volume's key, the services and jobs that have a version which uses it.
    /// Derived from the services.
    pub(super) sharers: BTreeMap<String, BTreeSet<String>>,
    pub(super) address_book: Arc<AddressBook>,
    /// The services and jobs that keep a version which uses private networks. Derived from the services.
    pub(super) network_users: BTreeSet<ServiceId>,
    pub(super) ledger: Ledger,
    /// The change history of each item of desired state, in mode `static`.
    pub(super) lineages: BTreeMap<ItemKey, Lineage>,
    /// The declaration that lost a conflict, by service name, kept until the service is changed
    /// again.
    pub(super) superseded: BTreeMap<String, Superseded>,
    pub(super) events: EventLog,
}

impl State {
    /// Make an empty state, before the first entry.
    pub fn new(cluster_id: String) -> Self {
        let mut digest = Digest::default();
        digest.fold(&cluster_id);
        Self {
            cluster_id,
            applied_index: 0,
            extra_indexes: 0,
            now: UnixMs::default(),
            digest,
            next_node_id: FIRST_WORKER_ID,
            nodes: SharedMap::default(),
            clients: SharedMap::default(),
            tokens: BTreeMap::new(),
            projects: BTreeMap::new(),
            projects_revision: 0,
            api_tokens: BTreeMap::new(),
            secrets: BTreeMap::new(),
            secret_references: SecretReferences::default(),
            secret_totals: SecretTotals::default(),
            ca_rotation: None,
            ca_certificate: String::new(),
            feature_level: feature_level::MIN,
            feature_level_held: false,
            has_only_new_host_paths: false,
            servers: BTreeMap::new(),
            peers_removed: BTreeSet::new(),
            keys: KeyIndex::default(),
            values: ValueStore::default(),
            locks: BTreeMap::new(),
            locks_revision: 0,
            services: BTreeMap::new(),
            service_ids: BTreeMap::new(),
            next_service_id: 1,
            applications: BTreeMap::new(),
            last_fence: 0,
            assignments: AssignmentIndex::default(),
            volumes: Volumes::default(),
            disks: Arc::default(),
            sharers: BTreeMap::new(),
            address_book: Arc::default(),
            network_users: BTreeSet::new(),
            ledger: Ledger::default(),
            lineages: BTreeMap::new(),
            superseded: BTreeMap::new(),
            events: EventLog::default(),
        }
    }

    /// Return the id of the cluster.
    pub fn cluster_id(&self) -> &str {
        &self.cluster_id
    }

    /// Return the resource usage of each project and owner.
    pub fn ledger(&self) -> &Ledger {
        &self.ledger
    }

    /// Return a node's record, if it is a member.
    pub fn node(&self, id: NodeId) -> Option<&NodeRecord> {
        self.nodes.get(&id).map(AsRef::as_ref)
    }

    /// Return the nodes, by id.
    pub fn nodes(&self) -> impl Iterator<Item = &NodeRecord> {
        self.nodes.values().map(AsRef::as_ref)
    }

    /// Return the nodes with an id above `id`, by id.
    pub fn nodes_after(&self, id: NodeId) -> impl Iterator<Item = &NodeRecord> {
        self.nodes.range_from(Bound::Excluded(&id)).map(|(_, node)| node.as_ref())
    }

    /// Return the number of nodes.
    pub fn node_count(&self) -> usize {
        self.nodes.len()
    }

    /// Return all ids that were allotted so far, of workers, of clients, and of removed ones.
    pub fn allotted(&self) -> Range<NodeId> {
        FIRST_WORKER_ID..self.next_node_id
    }

    /// Return whether `id` was allotted and its node or client has been removed. Ids are never
    /// reused, so only the nodes of servers need a list of removals.
    pub fn is_removed(&self, id: NodeId) -> bool {
        self.peers_removed.contains(&id)
            || self.allotted().contains(&id) && self.identity(id).is_none()
    }

    /// Return a token's record.
    pub fn token(&self, jti: &str) -> Option<&TokenRecord> {
        self.tokens.get(jti).map(AsRef::as_ref)
    }

    /// Return the tokens, by id.
    pub fn tokens(&self) -> impl Iterator<Item = &TokenRecord> {
        self.tokens.values().map(AsRef::as_ref)
    }

    /// Return at most `max` events with a revision above `revision`, oldest first, of all classes. Where older ones were
    /// dropped, some are missing below [`EventsPage::first_kept`].
    pub fn events_after(&self, revision: u64, max: usize) -> EventsPage {
        self.events(&EventsQuery { after: revision, limit: max, ..EventsQuery::default() })
    }

    /// Return the events that match a query, oldest first.
    pub fn events(&self, query: &EventsQuery) -> EventsPage {
        self.events.read(query)
    }

    /// Compact the events in memory; nothing else changes. After much other memory was freed, each
    /// scattered event would keep a heap page resident.
    pub fn repack_events(&mut self) {
        self.events.repack();
    }

    /// Return the numbers of retained and dropped events of each class.
    pub fn event_counts(&self) -> [ClassCount; EventClass::ALL.len()] {
        self.events.counts()
    }

    /// Return the revision of the newest event, 0 before the first.
    pub fn revision(&self) -> u64 {
        self.events.last_revision()
    }

    /// Return the position in the log of the entry applied last, 0 before the first.
    pub fn entry_index(&self) -> u64 {
        self.applied_index - self.extra_indexes
    }

    /// Return the index of the command applied last, on the scale of revisions and fences. It is [`State::entry_index`] until
    /// an entry holds several commands.
    pub fn applied_index(&self) -> u64 {
        self.applied_index
    }

    /// Return the newest timestamp of an entry, clamped to be non-decreasing between two
    /// corrections of the clock.
    pub fn stamp(&self) -> UnixMs {
        self.now
    }

    /// Return the rolling hash of all applied entries. It covers each entry's index, timestamp and
    /// outcome, and every record and event that the entry changed. The hash is not cryptographic;
    /// it detects that servers have diverged.
    pub fn hash(&self) -> u64 {
        self.digest.value()
    }
}
