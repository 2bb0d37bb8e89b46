//! Rules of identity: redeeming a token, renewing a certificate, binding keys to nodes.

use std::sync::Arc;

use crate::command::{Outcome, Refusal};
use crate::events::record::EventKind;
use crate::names::labels::{NAME_RULE, is_name};
use crate::record::{
    CERTIFICATES_KEPT, CertificateRecord, FIRST_WORKER_ID, Labels, Liveness, NodeId, NodeRecord,
    Profile, Reason, TokenRole,
};
use crate::state::control_state::{Applied, State};
use crate::state::key_index::{self, KEYS_MAX, KeyHash};
use crate::state::limits::NODES_MAX;
use crate::state::rules;
use crate::state::shared_map::SharedMap;

/// Shortest time between two events about copies of one node's identity, milliseconds. A rejected
/// worker retries for as long as its certificate is valid.
const COPIED_EVENT_MS: u64 = 3_600_000;

/// The fields of [`crate::command::Command::Redeem`].
pub(in crate::state) struct RedeemRequest<'a> {
    pub(in crate::state) jti: &'a str,
    pub(in crate::state) name: &'a str,
    pub(in crate::state) labels: &'a Labels,
    pub(in crate::state) profile: &'a Profile,
    pub(in crate::state) certificate: &'a CertificateRecord,
}

/// Return a mutable reference to the record of a node or a client.
fn identity_mut<'a>(
    nodes: &'a mut SharedMap<NodeId, Arc<NodeRecord>>,
    clients: &'a mut SharedMap<NodeId, Arc<NodeRecord>>,
    id: NodeId,
) -> Option<&'a mut Arc<NodeRecord>> {
    nodes.get_mut(&id).or_else(|| clients.get_mut(&id))
}

impl State {
    /// Redeem a join token: count a use, and add a node or a client according to the token's role.
    /// If the token has already admitted this key, return the same node.
    ///
    /// Details of a refusal are given only for a valid token: for all others it is `TokenInvalid`.
    pub(in crate::state) fn redeem(&mut self, request: &RedeemRequest<'_>) -> Applied {
        let token = self.valid_token(request.jti, &[TokenRole::Worker, TokenRole::Client])?;
        let key = rules::check_certificate(request.certificate)?;
        rules::check_name(request.name)?;
        rules::check_profile(request.profile)?;
        let labels = rules::admit_labels(&token.labels, &token.labels_allowed, request.labels)?;
        if let Some(&node_id) = token.uses.get(&request.certificate.key_hash) {
            return self.redeem_again(node_id, key, request.certificate);
        }
        if token.uses.len() as u64 >= u64::from(token.uses_max) {
            let uses_max = token.uses_max;
            return Err(Refusal::TokenUsedUp { jti: token.jti.clone(), uses_max });
        }
        if self.keys.owner(&key, self.now).is_some() {
            return Err(Refusal::KeyInUse);
        }
        if self.nodes.len() + self.clients.len() >= NODES_MAX {
            return Err(Refusal::LimitReached { what: "nodes".into(), limit: NODES_MAX as u64 });
        }
        self.check_key_limit()?;
        Ok(self.enrol(key, labels, request))
    }

    fn enrol(&mut self, key: KeyHash, labels: Labels, request: &RedeemRequest<'_>) -> Outcome {
        let id = self.next_node_id;
        self.next_node_id += 1;
        let token = self.tokens.get(request.jti);
        let is_client = token.is_some_and(|token| token.role == TokenRole::Client);
        let grants = token.map_or_default(|token| token.grants.clone());
        let role = if is_client { "client" } else { "worker" };
        let name =
            if request.name.is_empty() { format!("{role}-{id}") } else { request.name.to_owned() };
        let node = NodeRecord {
            id,
            name: name.clone(),
            liveness: Liveness::Suspect,
            reason: Reason::Enrolled,
            detail: String::new(),
            closed_by_peer: false,
            since_ms: self.now,
            enrolled_ms: self.now,
            draining: false,
            drain: None,
            cordoned: false,
            labels: labels.clone(),
            profile: request.profile.clone(),
            token_jti: request.jti.to_owned(),
            certificates: vec![request.certificate.clone()],
            epoch: 0,
            incarnation: 0,
            ttl_ms: 0,
            copied_ms: None,
            inventory: None,
            grants,
            machine: None,
            other_machine: None,
            fence_at_start: None,
            readmitted: false,
        };
        if let Some(token) = self.tokens.get_mut(request.jti) {
            // This updates the record in place, unless a snapshot shares it. A copy would cost
            // O(uses).
            Arc::make_mut(token).uses.insert(request.certificate.key_hash.clone(), id);
        }
        self.keys.hold(key, id);
        self.digest.fold(&node);
        let (identities, kind) = if is_client {
            (&mut self.clients, EventKind::ClientEnrolled)
        } else {
            (&mut self.nodes, EventKind::Enrolled)
        };
        identities.insert(id, Arc::new(node));
        self.record_renewal(id);
        self.record_event(kind, Some(id), Some(Reason::Enrolled), "");
        Outcome::Redeemed { node_id: id, name, labels, first: true }
    }

    /// Handle a retry after a lost response. The certificate is new, because signing is not
    /// repeatable. A key whose certificate has been renewed is no longer the node's current key, so
    /// a caller that uses it has an old copy.
    fn redeem_again(
        &mut self,
        node_id: NodeId,
        key: KeyHash,
        certificate: &CertificateRecord,
    ) -> Applied {
        let Some(node) = self.identity(node_id) else { return Err(Refusal::KeyInUse) };
        let newest = node.certificates.last();
        if newest.is_some_and(|newest| newest.key_hash != certificate.key_hash) {
            return Err(Refusal::KeyInUse);
        }
        let name = node.name.clone();
        let labels = node.labels.clone();
        self.check_key_available(node_id, &key)?;
        self.record_certificate(node_id, key, certificate);
        Ok(Outcome::Redeemed { node_id, name, labels, first: false })
    }

    /// Record the successor of a certificate. The first key that requests a renewal becomes the
    /// successor, and may retry after a lost response. A second key proves that the identity was
    /// copied.
    pub(in crate::state) fn renew_certificate(
        &mut self,
        node_id: NodeId,
        old_key_hash: &str,
        certificate: &CertificateRecord,
    ) -> Applied {
        let key = rules::check_certificate(certificate)?;
        let Some(node) = identity_mut(&mut self.nodes, &mut self.clients, node_id) else {
            return Err(Refusal::NodeNotFound { node_id });
        };
        let Some(old) =
            node.certificates.iter().position(|recorded| recorded.key_hash == old_key_hash)
        else {
            let old_key = key_index::parse(old_key_hash);
            let was_held = old_key.and_then(|key| self.keys.owner(&key, self.now)) == Some(node_id);
            // The old key belonged to this node, but is no longer in its record. A record drops
            // only certificates that were renewed, so this second renewal comes from a copy.
            return if was_held {
                Ok(self.record_copied_identity(node_id))
            } else {
                Err(Refusal::KeyUnknown { node_id })
            };
        };
        match node.certificates.get(old + 1) {
            None => {
                self.check_key_available(node_id, &key)?;
                self.record_certificate(node_id, key, certificate);
                Ok(Outcome::Done)
            }
            Some(successor) if successor.key_hash == certificate.key_hash => {
                let node = Arc::make_mut(node);
                node.certificates[old + 1] = certificate.clone();
                self.digest.fold(&*node);
                self.record_renewal(node_id);
                Ok(Outcome::Done)
            }
            Some(_) => Ok(self.record_copied_identity(node_id)),
        }
    }

    /// Renew a certificate in exchange for one use of a token. The node keeps its labels and
    /// grants.
    pub(in crate::state) fn readmit(
        &mut self,
        jti: &str,
        node_id: NodeId,
        old_key_hash: &str,
        certificate: &CertificateRecord,
    ) -> Applied {
        let role = if self.is_client(node_id) { TokenRole::Client } else { TokenRole::Worker };
        let token = self.valid_token(jti, &[role])?;
        let is_repeated = token.uses.get(&certificate.key_hash) == Some(&node_id);
        if !is_repeated && token.uses.contains_key(&certificate.key_hash) {
            return Err(Refusal::KeyInUse);
        }
        if !is_repeated && token.uses.len() as u64 >= u64::from(token.uses_max) {
            let uses_max = token.uses_max;
            return Err(Refusal::TokenUsedUp { jti: token.jti.clone(), uses_max });
        }
        let outcome = self.renew_certificate(node_id, old_key_hash, certificate)?;
        if outcome == Outcome::Done
            && let Some(token) = self.tokens.get_mut(jti)
            && let Some(node) = identity_mut(&mut self.nodes, &mut self.clients, node_id)
        {
            Arc::make_mut(token).uses.insert(certificate.key_hash.clone(), node_id);
            Arc::make_mut(node).readmitted = true;
            self.digest.fold(&(node_id, jti));
        }
        Ok(outcome)
    }

    /// Record a certificate that this cluster issued but that is missing after a restore. Every
    /// certificate is recorded before it is signed, and its key is remembered while it is valid. So
    /// an unknown certificate that expires later than all others was issued after the backup.
    pub(in crate::state) fn note_certificate(
        &mut self,
        node_id: NodeId,
        certificate: &CertificateRecord,
    ) -> Applied {
        let key = rules::check_certificate(certificate)?;
        let Some(node) = self.identity(node_id) else {
            return Err(Refusal::NodeNotFound { node_id });
        };
        if node.certificates.contains(certificate) {
            return Ok(Outcome::Done);
        }
        let expires_earlier =
            |recorded: &CertificateRecord| recorded.not_after_ms < certificate.not_after_ms;
        if self.keys.owner(&key, self.now).is_some()
            || !node.certificates.iter().all(expires_earlier)
        {
            return Err(Refusal::KeyUnknown { node_id });
        }
        self.check_key_limit()?;
        self.record_certificate(node_id, key, certificate);
        Ok(Outcome::Done)
    }

    /// Record that the node's identity was copied, unless that was recorded within the hour.
    fn record_copied_identity(&mut self, node_id: NodeId) -> Outcome {
        let now = self.now;
        if let Some(node) = identity_mut(&mut self.nodes, &mut self.clients, node_id)
            && node.copied_ms.is_none_or(|at| now.0 >= at.0.saturating_add(COPIED_EVENT_MS))
        {
            let node = Arc::make_mut(node);
            node.copied_ms = Some(now);
            self.digest.fold(&*node);
            let detail = "a certificate was to be renewed a second time, with another key";
            self.record_event(EventKind::IdentityCopied, Some(node_id), None, detail);
        }
        Outcome::IdentityCopied
    }

    /// Change the name of a worker or a client. The name of a server's node comes from its
    /// configuration.
    pub(in crate::state) fn set_name(&mut self, node_id: NodeId, name: &str) -> Applied {
        if !is_name(name) {
            return Err(rules::invalid("name", NAME_RULE));
        }
        let Some(node) = identity_mut(&mut self.nodes, &mut self.clients, node_id) else {
            return Err(Refusal::NodeNotFound { node_id });
        };
        if node_id < FIRST_WORKER_ID {
            let reason = format!("{node_id} is a server: its name is in its configuration");
            return Err(rules::invalid("node_id", reason));
        }
        if node.name != name {
            let before = std::mem::replace(&mut Arc::make_mut(node).name, name.to_owned());
            self.digest.fold(&(node_id, name));
            let detail = format!("{before} is {name} now");
            // Anyone who may list the nodes sees `Renamed` events, and must not learn the names of
            // clients.
            let is_client = self.is_client(node_id);
            let kind = if is_client { EventKind::ClientRenamed } else { EventKind::Renamed };
            self.record_event(kind, Some(node_id), None, &detail);
        }
        Ok(Outcome::Done)
    }

    /// Reject a key that belongs to another node. A node may reuse its own keys.
    fn check_key_available(&self, node_id: NodeId, key: &KeyHash) -> Result<(), Refusal> {
        match self.keys.owner(key, self.now) {
            Some(owner) if owner == node_id => Ok(()),
            Some(_) => Err(Refusal::KeyInUse),
            None => self.check_key_limit(),
        }
    }

    pub(in crate::state) fn check_key_limit(&self) -> Result<(), Refusal> {
        if self.keys.len() < KEYS_MAX {
            return Ok(());
        }
        Err(Refusal::LimitReached { what: "keys".into(), limit: KEYS_MAX as u64 })
    }

    /// Record a certificate as the node's newest, in place of an older one of the same key.
    fn record_certificate(
        &mut self,
        node_id: NodeId,
        key: KeyHash,
        certificate: &CertificateRecord,
    ) {
        let Some(node) = identity_mut(&mut self.nodes, &mut self.clients, node_id) else { return };
        let node = Arc::make_mut(node);
        node.certificates.retain(|recorded| recorded.key_hash != certificate.key_hash);
        node.certificates.push(certificate.clone());
        self.keys.hold(key, node_id);
        let surplus = node.certificates.len().saturating_sub(CERTIFICATES_KEPT);
        for dropped in node.certificates.drain(..surplus) {
            if let Some(key) = key_index::parse(&dropped.key_hash) {
                self.keys.release(key, node_id, dropped.not_after_ms);
            }
        }
        self.digest.fold(&*node);
        self.record_renewal(node_id);
    }
}
