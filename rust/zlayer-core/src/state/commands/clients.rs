//! Rules of clients, and of what nodes and clients have in common: their identity and their grants.

use std::sync::Arc;

use crate::access::grant::{Grant, allows};
use crate::command::{Outcome, Refusal};
use crate::events::record::EventKind;
use crate::record::{NodeId, NodeRecord, Reason};
use crate::state::control_state::{Applied, State};
use crate::state::{key_index, rules};

impl State {
    /// Return the clients, by id.
    pub fn clients(&self) -> impl Iterator<Item = &NodeRecord> {
        self.clients.values().map(AsRef::as_ref)
    }

    /// Return the record of a node or a client.
    pub fn identity(&self, id: NodeId) -> Option<&NodeRecord> {
        self.nodes.get(&id).or_else(|| self.clients.get(&id)).map(AsRef::as_ref)
    }

    /// Return whether this is the id of a client.
    pub fn is_client(&self, id: NodeId) -> bool {
        self.clients.contains_key(&id)
    }

    /// Check that a worker or a client has a grant.
    ///
    /// # Errors
    /// [`Refusal::NotGranted`], also if the identity does not exist.
    pub fn check_grant(&self, node_id: NodeId, needed: Grant) -> Result<(), Refusal> {
        if self.identity(node_id).is_some_and(|record| allows(&record.grants, &needed)) {
            return Ok(());
        }
        Err(Refusal::NotGranted { node_id, grant: needed })
    }

    /// Return the grants of a replica's own identity; none unless the replica is assigned to the node and has grants.
    pub fn replica_grants(&self, node_id: NodeId, fence: u64) -> Option<&[Grant]> {
        let (_, version) = self.assigned_version(node_id, fence)?;
        Some(version.spec.allow.as_slice()).filter(|grants| !grants.is_empty())
    }

    pub(in crate::state) fn identities(&self) -> impl Iterator<Item = &NodeRecord> {
        self.nodes().chain(self.clients())
    }

    pub(in crate::state) fn identities_mut(
        &mut self,
    ) -> impl Iterator<Item = &mut Arc<NodeRecord>> {
        self.nodes.values_mut().chain(self.clients.values_mut())
    }

    pub(in crate::state) fn remove_client(&mut self, id: NodeId) -> Outcome {
        self.record_event(EventKind::ClientRemoved, Some(id), Some(Reason::Removed), "");
        if let Some(client) = self.clients.remove(&id) {
            self.release_keys(&client);
        }
        Outcome::Done
    }

    /// Keep the keys of a removed node or client reserved until their certificates expire.
    pub(in crate::state) fn release_keys(&mut self, removed: &NodeRecord) {
        for certificate in &removed.certificates {
            if let Some(key) = key_index::parse(&certificate.key_hash) {
                self.keys.release(key, removed.id, certificate.not_after_ms);
            }
        }
    }

    pub(in crate::state) fn set_grants(
        &mut self,
        node_id: NodeId,
        add: &[Grant],
        remove: &[Grant],
    ) -> Applied {
        let Some(record) = self.identity(node_id) else {
            return Err(Refusal::NodeNotFound { node_id });
        };
        let mut grants = record.grants.clone();
        grants.retain(|grant| !remove.contains(grant));
        for grant in add {
            if !grants.contains(grant) {
                grants.push(grant.clone());
            }
        }
        rules::check_grants(&grants)?;
        if grants == record.grants {
            return Ok(Outcome::Done);
        }
        let added = add.iter().map(|grant| format!("+{grant}"));
        let removed = remove.iter().map(|grant| format!("-{grant}"));
        let detail = added.chain(removed).collect::<Vec<_>>().join(", ");
        self.digest.fold(&(node_id, &grants));
        let identities = if self.is_client(node_id) { &mut self.clients } else { &mut self.nodes };
        if let Some(record) = identities.get_mut(&node_id) {
            Arc::make_mut(record).grants = grants;
        }
        self.record_event(EventKind::GrantsChanged, Some(node_id), None, &detail);
        Ok(Outcome::Done)
    }
}
