//! Invariants that hold after every entry, for tests and simulations.

use std::collections::{BTreeMap, BTreeSet};

use super::address_book::network_users;
use super::commands::api_tokens::API_TOKENS_MAX;
use super::commands::locks::LOCKS_MAX;
use super::commands::shared_volumes::index_sharers;
use super::commands::tokens::TOKENS_MAX;
use super::control_state::State;
use super::events::EVENTS_KEPT_MAX;
use super::key_index::{self, KEYS_MAX};
use super::limits::{NODES_MAX, VALUES_BYTES_MAX, VALUES_MAX};
use super::secret_references::SecretReferences;
use super::secret_totals::SecretTotals;
use super::shared_store::with_reserve;
use crate::feature_level::LevelRange;
use crate::record::{CERTIFICATES_KEPT, FIRST_WORKER_ID, TokenRole, ValueRecord};
use crate::usage::Ledger;

impl State {
    /// Check the whole state. O(state).
    ///
    /// # Panics
    /// If an invariant is broken, with its description.
    pub fn check_invariants(&self) {
        self.check_nodes();
        self.check_tokens();
        self.check_api_tokens();
        self.check_servers();
        self.check_keys();
        self.check_values();
        self.check_events();
        self.check_services();
        self.check_addresses();
        assert_eq!(self.secret_references, SecretReferences::from_services(self.services.values()));
        assert_eq!(
            self.secret_totals,
            SecretTotals::from_secrets(self.secrets(), &self.secret_references)
        );
        assert_eq!(self.sharers, index_sharers(self.services.values()), "users of shared volumes");
        let counted = Ledger::restored(Vec::new(), self.services.values(), self.now);
        assert!(
            self.ledger.held().eq(counted.held()),
            "the ledger has other amounts than the services"
        );
        self.check_feature_level();
    }

    fn check_addresses(&self) {
        assert_eq!(self.network_users, network_users(self.services.values()), "users of networks");
        let node_addresses = self.address_book.nodes.values().flatten().copied();
        let mut seen = BTreeSet::new();
        for number in
            self.network_users().flat_map(|user| user.host_numbers()).chain(node_addresses)
        {
            assert!(seen.insert(number), "private address {number} is given twice");
        }
    }

    fn check_feature_level(&self) {
        let level = self.feature_level;
        assert!(LevelRange::OWN.contains(level), "feature level {level}");
        assert!(self.servers().all(|server| server.levels.is_valid()), "a range that is none");
    }

    fn check_nodes(&self) {
        assert!(self.nodes.len() <= NODES_MAX, "nodes: {}", self.nodes.len());
        for (id, client) in self.clients.iter() {
            assert_eq!(*id, client.id, "a client is filed under another id");
            assert!(!self.nodes.contains_key(id), "{id} is a node and a client");
            assert!(self.allotted().contains(id), "{id} was never allotted");
        }
        for (&id, node) in self.nodes.iter() {
            assert_eq!(id, node.id, "a node is filed under another id");
            let is_peer = (1..FIRST_WORKER_ID).contains(&id);
            assert!(is_peer || self.allotted().contains(&id), "{id} was never allotted");
            assert!(!self.is_removed(id), "member {id} is removed");
            let kept = node.certificates.len();
            let kept_min = usize::from(!is_peer);
            assert!((kept_min..=CERTIFICATES_KEPT).contains(&kept), "{id} has {kept} certificates");
            assert!(node.enrolled_ms <= node.since_ms, "{id} changed before it enrolled");
            assert!(node.since_ms <= self.now, "{id} changes in the future");
        }
    }

    fn check_tokens(&self) {
        assert!(self.tokens.len() <= TOKENS_MAX, "tokens: {}", self.tokens.len());
        let mut ids = BTreeSet::new();
        for (jti, token) in &self.tokens {
            assert_eq!(jti, &token.jti, "a token is filed under another id");
            let uses = token.uses.len() as u64;
            assert!(uses <= u64::from(token.uses_max), "token {jti} was used {uses} times");
            for (key, &id) in &token.uses {
                if token.role == TokenRole::Server {
                    let server = self.servers.get(&id);
                    assert_eq!(server.map(|server| &server.token_jti), Some(jti), "{id}: {key}");
                    continue;
                }
                assert!(id < self.next_node_id, "token {jti} names {id}, which was never allotted");
                let is_first = ids.insert(id);
                if let Some(node) = self.identity(id).filter(|node| !node.readmitted) {
                    assert!(is_first, "node {id} used two tokens");
                    assert_eq!(&node.token_jti, jti, "{key} was redeemed with another token");
                }
            }
        }
        let workers = self.nodes.iter().filter(|(id, _)| **id >= FIRST_WORKER_ID);
        for (id, node) in workers {
            let dropped = !self.tokens.contains_key(&node.token_jti);
            assert!(dropped || ids.contains(id), "node {id} was not counted");
        }
    }

    fn check_api_tokens(&self) {
        assert!(self.api_tokens.len() <= API_TOKENS_MAX, "API tokens: {}", self.api_tokens.len());
        for (name, token) in &self.api_tokens {
            assert_eq!(name, &token.name, "an API token is filed under another name");
        }
    }

    fn check_servers(&self) {
        for (&id, server) in &self.servers {
            assert_eq!(id, server.id, "a server is filed under another id");
            assert!((1..FIRST_WORKER_ID).contains(&id), "{id} is no id of a server");
            assert!(
                !server.removed || server.certificate.is_none(),
                "{id} has gone, its key stays"
            );
        }
    }

    fn check_values(&self) {
        assert!(
            self.values.records.len() <= with_reserve(VALUES_MAX),
            "keys: {}",
            self.values.records.len()
        );
        let bytes: usize = self.values.records.keys().map(ValueRecord::size).sum();
        assert_eq!(bytes, self.values.bytes, "bytes of values");
        assert!(bytes <= with_reserve(VALUES_BYTES_MAX), "bytes of values: {bytes}");
        let expiring = self.values.records.keys().filter_map(ValueRecord::deadline_ms).count();
        assert_eq!(expiring, self.values.deadlines.len(), "keys that expire");
        for record in self.values.records.keys() {
            let revisions = (record.created_revision(), record.revision(), self.applied_index);
            assert!(revisions.0 <= revisions.1 && revisions.1 <= revisions.2, "{revisions:?}");
        }
        for binding in self.values.bindings() {
            assert!(
                self.is_binding_alive(binding),
                "a value is bound to {binding:?}, which has ended"
            );
        }
        assert!(self.locks.len() <= with_reserve(LOCKS_MAX), "locks: {}", self.locks.len());
        let mut fences = BTreeSet::new();
        for (name, lock) in &self.locks {
            assert_eq!(name, &lock.name, "a lock is filed under another name");
            assert!(lock.fence <= self.applied_index, "a fence of the future");
            for (fence, _) in lock.leases() {
                assert!(fences.insert(fence), "one fence for two holders or waiters");
            }
            assert!(lock.leases().is_sorted_by_key(|(fence, _)| fence), "waiters out of order");
        }
    }

    fn check_services(&self) {
        assert_eq!(self.services.len(), self.service_ids.len(), "names of services");
        let mut fences = BTreeSet::new();
        for (&id, service) in &self.services {
            assert_eq!(self.service_ids.get(&service.name), Some(&id), "{}", service.name);
            assert!(id < self.next_service_id, "service {id} was never given");
            assert_eq!(service.check_invariants(), Ok(()), "{}", service.name);
            for (_, replica) in service.replicas() {
                assert!(replica.fence <= self.last_fence, "a fence of the future");
                assert!(fences.insert(replica.fence), "one fence for two replicas");
                let node = replica.grant.node;
                assert!(self.nodes.contains_key(&node), "a replica on {node}, which is no member");
            }
        }
        let assigned = || self.assigned_nodes().filter_map(|node| self.assignments(node));
        for assignments in assigned() {
            assert!(assignments.fences().is_sorted_by(|a, b| a < b), "fences out of order");
            assert!(
                assignments.items().map(|item| &item.fence).eq(assignments.fences()),
                "the fences of a node"
            );
            assert_eq!(
                assignments.has_lanes(),
                assignments.items().any(|item| item.lane.is_some()),
                "its lanes"
            );
        }
        let assigned: BTreeSet<u64> =
            assigned().flat_map(|assigned| assigned.items().map(|item| item.fence)).collect();
        assert_eq!(assigned, fences, "assignments of nodes, and replicas of services");
    }

    fn check_keys(&self) {
        assert!(self.keys.len() <= KEYS_MAX, "keys: {}", self.keys.len());
        let mut held = BTreeMap::new();
        for node in self.identities() {
            let id = node.id;
            for certificate in &node.certificates {
                let key = key_index::parse(&certificate.key_hash);
                let Some(key) = key else { panic!("node {id} has a key that is none") };
                assert_eq!(held.insert(key, id), None, "one key is held twice, by {id} too");
                assert!(self.keys.is_held(&key, id), "a key of {id} is not in the index");
            }
        }
        for (&id, server) in &self.servers {
            let Some(certificate) = &server.certificate else { continue };
            let Some(key) = key_index::parse(&certificate.key_hash) else {
                panic!("no key of {id}")
            };
            assert_eq!(held.insert(key, id), None, "one key is held twice, by server {id} too");
            assert!(self.keys.is_held(&key, id), "the key of server {id} is not in the index");
        }
        let remembered = self.keys.remembered().count();
        assert_eq!(held.len() + remembered, self.keys.len(), "keys in the index that nobody has");
    }

    fn check_events(&self) {
        assert!(self.events.is_consistent(), "events are missing: {:?}", self.event_counts());
        let kept = self.events.kept();
        let revisions = kept.iter().map(|event| event.revision);
        assert!(revisions.is_sorted_by(|a, b| a < b), "events are out of order");
        for count in self.event_counts() {
            assert!(count.kept <= EVENTS_KEPT_MAX as u64, "events: {count:?}");
        }
        assert!(kept.is_sorted_by_key(|event| event.at_ms), "events go back in time");
    }
}
