//! Commands that replicate desired state between nodes in mode `static`.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::stops::Stops;
use crate::assignment::Assignment;
use crate::command::{Command, Outcome};
use crate::desired::{DesiredItem, DesiredState, ItemKey, Lineage, Superseded};
use crate::events::record::EventKind;
use crate::job::JobRecord;
use crate::record::NodeId;
use crate::service::{ServiceRecord, shared_key};
use crate::state::control_state::{Applied, State};
use crate::state::digest::Digest;
use crate::state::rules;

/// Number of fences (unique replica numbers) that a leader can assign in one command, more than a
/// service has replicas. Each leader draws from its own block of this size, so two leaders in a
/// network partition never assign the same fence.
const FENCES_OF_LEADER: u64 = 1 << 17;

/// Number of fences in one round of blocks, which has one block for each possible leader id. Each
/// command that assigns fences starts a new round.
const FENCES_OF_ROUND: u64 = FENCES_OF_LEADER << 10;

impl State {
    /// Apply a command that a leader has decided, and advance the lineage of each item that it
    /// changes.
    pub(in crate::state) fn apply_by_leader(
        &mut self,
        (leader, is_backed): (NodeId, bool),
        command: &Command,
        actor: &str,
    ) -> Applied {
        rules::check_server_id(leader)?;
        if matches!(command, Command::ByLeader { .. }) {
            return Err(rules::invalid("command", "has a leader already"));
        }
        let before = self.last_fence;
        self.last_fence =
            (before / FENCES_OF_ROUND + 1) * FENCES_OF_ROUND + leader * FENCES_OF_LEADER;
        let first = self.last_fence;
        let outcome = self.apply_command(command, actor);
        if self.last_fence == first {
            self.last_fence = before;
        }
        let outcome = outcome?;
        for key in other_changed_keys(command) {
            self.lineages.entry(key).or_default().advance(leader, is_backed);
        }
        if let Outcome::SecretWritten { restarted, .. }
        | Outcome::SecretsWritten { restarted, .. } = &outcome
        {
            for name in restarted {
                let lineage = self.lineages.entry(ItemKey::Service(name.clone())).or_default();
                lineage.advance(leader, is_backed);
            }
        }
        if let Some(key) = key_of(command) {
            if let Command::ChangeService { name, verb: Some(_), .. } = command {
                self.superseded.remove(name);
            }
            let is_revoked =
                matches!(&key, ItemKey::ApiToken(name) if !self.api_tokens.contains_key(name));
            let lineage = self.lineages.entry(key).or_default();
            lineage.advance(leader, is_backed);
            if is_revoked {
                // A rotation in another network partition must not bring the token back.
                lineage.make_decisive(leader);
            }
            self.digest.fold(&leader);
        }
        Ok(outcome)
    }

    /// Merge the state that other nodes have decided, where it is newer than the local state.
    pub(in crate::state) fn adopt(&mut self, items: &[DesiredState]) -> Outcome {
        for DesiredState { item, lineage, superseded } in items {
            let key = item.key();
            let local = self.lineages.get(&key).cloned().unwrap_or_default();
            if local.covers(lineage) {
                continue;
            }
            let has_diverged = !lineage.covers(&local);
            let remote_wins = !has_diverged || lineage.last() > local.last();
            if let ItemKey::Service(name) = &key
                && (superseded.is_some() || !has_diverged)
            {
                self.adopt_superseded(name, superseded.as_ref());
            }
            if has_diverged {
                self.record_conflict(&key, &local, lineage);
                self.keep_superseded(
                    item,
                    if remote_wins { local.last().1 } else { lineage.last().1 },
                    remote_wins,
                );
            }
            if remote_wins {
                self.adopt_item(item);
            }
            if let DesiredItem::Service { record: Some(record), .. } = item {
                self.last_fence = self.last_fence.max(record.highest_fence);
            }
            self.digest.fold(&(item, lineage));
            self.lineages.entry(key).or_default().merge(lineage);
        }
        Outcome::Done
    }

    fn adopt_item(&mut self, item: &DesiredItem) {
        match item {
            DesiredItem::Service { name, record, volumes } => {
                self.set_volumes(name, volumes.clone());
                let removed = self.service(name).filter(|_| record.is_none()).cloned();
                self.replace_service(name, record.as_deref());
                if let Some(removed) = removed {
                    self.drop_secrets_of(&removed);
                }
            }
            DesiredItem::ApiToken { name, record } => self.adopt_api_token(name, record.as_deref()),
            DesiredItem::Secret { name, record } => self.adopt_secret(name, record.as_deref()),
            DesiredItem::Node { id, cordoned, drain } => {
                // A node that is not in the configuration here has no record.
                let _ = self.set_cordoned(*id, *cordoned);
                match drain {
                    Some(drain) => self.set_drain(*id, drain.clone()),
                    None => drop(self.undrain(*id)),
                }
            }
        }
    }

    /// Replace a service by another node's copy, but keep the local id and revision.
    fn replace_service(&mut self, name: &str, record: Option<&ServiceRecord>) {
        let index = self.applied_index;
        let before = self.service(name).cloned();
        let id = before.as_ref().map_or(self.next_service_id, |existing| existing.id);
        let after = record.map(|copy| ServiceRecord { id, revision: index, ..copy.clone() });
        let old = assigned(before.as_deref());
        let new = assigned(after.as_ref());
        let removed = old.iter().filter(|(fence, _)| !new.contains_key(fence));
        self.assignments.remove(index, removed.map(|(fence, (node, _))| (*node, *fence)));
        for (fence, (node, item)) in new {
            if old.get(&fence).is_none_or(|(_, existing)| *existing != item) {
                self.assignments.set(index, node, item);
            }
        }
        self.ledger.replace(before.as_deref(), after.as_ref(), self.now);
        self.update_references(before.as_deref(), after.as_ref());
        // A job's record is copied after each batch of task outcomes, so a copy alone is not worth
        // an event.
        let is_job = after.as_ref().is_some_and(|service| service.job.is_some());
        if let Some(job) = after.as_ref().and_then(|service| service.job.as_ref()) {
            let existing = before.as_ref().and_then(|existing| existing.job.as_ref());
            self.record_run_events(name, existing.unwrap_or(&JobRecord::default()), job);
        }
        if let Some(service) = after {
            self.next_service_id = self.next_service_id.max(id + 1);
            self.service_ids.insert(name.to_owned(), id);
            self.services.insert(id, Arc::new(service));
        } else {
            self.service_ids.remove(name);
            self.services.remove(&id);
        }
        let summary = "as the leader has it";
        if let Some((existing, copy)) =
            before.as_deref().zip(record).filter(|(existing, _)| existing.job.is_some() == is_job)
        {
            self.record_replica_changes(
                existing,
                summary.to_owned(),
                Stops::between(existing, copy),
            );
        } else if !is_job {
            self.record_service_event(EventKind::ReplicasChanged, name, summary);
        }
    }

    /// Record that network partitions each have their own leader.
    pub(in crate::state) fn note_leaders(&mut self, leaders: &[NodeId]) -> Outcome {
        let ids = leaders.iter().map(ToString::to_string).collect::<Vec<_>>().join(" and ");
        let detail = format!("the network is cut: nodes {ids} lead apart");
        self.record_event(EventKind::SplitBrain, None, None, &detail);
        Outcome::Done
    }

    fn record_conflict(&mut self, key: &ItemKey, local: &Lineage, remote: &Lineage) {
        let ((local, local_leader), (remote, remote_leader)) = (local.last(), remote.last());
        let winner = if (remote, remote_leader) > (local, local_leader) {
            remote_leader
        } else {
            local_leader
        };
        let detail = format!(
            "nodes {local_leader} and {remote_leader} led apart and both changed it; what node {winner} decided is kept"
        );
        match key {
            ItemKey::Service(name) => {
                self.record_service_event(EventKind::Conflict, name, &detail);
            }
            ItemKey::Node(id) => self.record_event(EventKind::Conflict, Some(*id), None, &detail),
            ItemKey::Secret(name) => {
                let detail = format!("secret {name}: {detail}");
                self.record_event_naming_secret(EventKind::Conflict, "", &detail);
            }
            ItemKey::ApiToken(name) => {
                let detail = format!("API token {name}: {detail}");
                self.record_event(EventKind::Conflict, None, None, &detail);
            }
        }
    }

    /// Retain the declaration that lost a conflict: the local one if `remote_wins`, otherwise the
    /// remote one.
    fn keep_superseded(&mut self, other: &DesiredItem, leader: NodeId, remote_wins: bool) {
        let DesiredItem::Service { name, record: other, .. } = other else { return };
        let local = self.service(name).map(AsRef::as_ref);
        let (kept, lost) =
            if remote_wins { (other.as_deref(), local) } else { (local, other.as_deref()) };
        let lost = Superseded::from_record(lost, leader, self.now);
        let kept = Superseded::from_record(kept, leader, self.now);
        // If both sides declared the same, their records differ only in replica placement, and
        // nothing that the user declared is lost.
        if lost != kept {
            self.superseded.insert(name.clone(), lost);
        }
    }

    /// Adopt another node's record of the declaration that lost a conflict. `None` means that the
    /// service has been changed since.
    fn adopt_superseded(&mut self, name: &str, lost: Option<&Superseded>) {
        let Some(lost) = lost else {
            self.superseded.remove(name);
            return;
        };
        let existing = self.superseded.insert(name.to_owned(), lost.clone());
        if !existing.is_some_and(|existing| existing.is_same(lost)) {
            let detail = format!(
                "two nodes led apart and both changed it; what node {} decided is not kept",
                lost.leader
            );
            self.record_service_event(EventKind::Conflict, name, &detail);
        }
    }

    /// Return the service's declaration that lost a conflict after a network partition, if any.
    pub fn superseded(&self, service: &str) -> Option<&Superseded> {
        self.superseded.get(service)
    }

    /// Return a hash of all lineages. Nodes with equal hashes have the same desired state.
    pub fn desired_digest(&self) -> u64 {
        let mut digest = Digest::default();
        digest.fold(&self.lineages.iter().collect::<Vec<_>>());
        digest.value()
    }

    /// Return the lineages of all desired state.
    pub fn lineages(&self) -> &BTreeMap<ItemKey, Lineage> {
        &self.lineages
    }

    /// Return the desired state that is missing from a node with these lineages.
    pub fn desired_state_missing_from<'a>(
        &'a self,
        existing: &'a BTreeMap<ItemKey, Lineage>,
    ) -> impl Iterator<Item = DesiredState> + 'a {
        let is_new = |(key, lineage): &(&ItemKey, &Lineage)| {
            existing.get(*key).is_none_or(|existing| !existing.covers(lineage))
        };
        self.lineages.iter().filter(is_new).filter_map(|(key, _)| self.desired_item(key))
    }

    /// Return a hash of what a node has to run, which is the same on all nodes with the same
    /// desired state.
    pub fn assignments_hash(&self, node: NodeId) -> u64 {
        let mut digest = Digest::default();
        for item in self.assignments(node).iter().flat_map(|assigned| assigned.items()) {
            digest.fold(&(item.fence, item.stopping));
        }
        digest.value()
    }

    /// Translate a revision of a node's assignments into a value that other nodes understand;
    /// revisions are positions in each node's own log. Returns 0 if the revision is not the newest.
    pub fn shared_revision(&self, node: NodeId, revision: u64) -> u64 {
        let newest = self.assignments(node).map(|assigned| assigned.revision());
        if newest == Some(revision) { self.assignments_hash(node) } else { 0 }
    }

    /// Translate a [`State::shared_revision`] back into the local revision of a node's assignments.
    /// Returns 0 if the revision is not the newest.
    pub fn own_revision(&self, node: NodeId, shared: u64) -> u64 {
        let newest = self.assignments(node).map_or(0, |assigned| assigned.revision());
        if shared == self.assignments_hash(node) { newest } else { 0 }
    }

    /// Return the desired state of one item; `None` if it was never changed, or the node is gone.
    pub fn desired_item(&self, key: &ItemKey) -> Option<DesiredState> {
        let lineage = self.lineages.get(key)?.clone();
        let item = match key {
            ItemKey::Service(name) => DesiredItem::Service {
                name: name.clone(),
                record: self.service(name).map(|service| Box::new(ServiceRecord::clone(service))),
                volumes: self.volumes.of_service(name),
            },
            ItemKey::Secret(name) => DesiredItem::Secret {
                name: name.clone(),
                record: self.secret(name).cloned().map(Box::new),
            },
            ItemKey::ApiToken(name) => DesiredItem::ApiToken {
                name: name.clone(),
                record: self.api_tokens.get(name).map(|token| Box::new(token.as_ref().clone())),
            },
            ItemKey::Node(id) => {
                let node = self.node(*id)?;
                DesiredItem::Node { id: *id, cordoned: node.cordoned, drain: node.drain.clone() }
            }
        };
        let superseded = match key {
            ItemKey::Service(name) => self.superseded(name).cloned(),
            ItemKey::Node(_) | ItemKey::ApiToken(_) | ItemKey::Secret(_) => None,
        };
        Some(DesiredState { item, lineage, superseded })
    }
}

/// Return the item whose desired state a command changes; `None` for any other command.
pub fn key_of(command: &Command) -> Option<ItemKey> {
    match command {
        Command::ChangeService { name, .. }
        | Command::RemoveVolume { service: name, .. }
        | Command::ChangeVolumes { service: name, .. } => Some(ItemKey::Service(name.clone())),
        Command::SetCordoned { node_id, .. } | Command::SetDraining { node_id, .. } => {
            Some(ItemKey::Node(*node_id))
        }
        Command::PutSecret { name, .. } | Command::RemoveSecret { name } => {
            Some(ItemKey::Secret(name.clone()))
        }
        Command::PutSecrets { values } => values.keys().next().cloned().map(ItemKey::Secret),
        Command::SwitchVolumes { slots, .. } => {
            slots.first().map(|first| ItemKey::Service(first.service.clone()))
        }
        Command::CreateApiToken { name, .. }
        | Command::RotateApiToken { name, .. }
        | Command::RevokeApiToken { name } => Some(ItemKey::ApiToken(name.clone())),
        Command::By { command, .. } | Command::ByLeader { command, .. } => key_of(command),
        // In mode `static`, these commands are either local to the node that receives them or
        // rejected.
        Command::CreateToken { .. }
        | Command::RevokeToken { .. }
        | Command::Redeem { .. }
        | Command::RenewCertificate { .. }
        | Command::NoteCertificate { .. }
        | Command::Transition { .. }
        | Command::RemoveNode { .. }
        | Command::HoldExpiry { .. }
        | Command::NoteLeaders { .. }
        | Command::RedeemServer { .. }
        | Command::NoteServer { .. }
        | Command::NameServer { .. }
        | Command::NoteSoftware { .. }
        | Command::NoteWorkerAddress { .. }
        | Command::RemoveServer { .. }
        | Command::JoinPeer { .. }
        | Command::DeclareNodes { .. }
        | Command::Adopt { .. }
        | Command::Put { .. }
        | Command::Delete { .. }
        | Command::Transact { .. }
        | Command::DeletePrefix { .. }
        | Command::IfHeld { .. }
        | Command::UpdateValues { .. }
        | Command::ExpireValues { .. }
        | Command::Batch { .. }
        | Command::AcquireLock { .. }
        | Command::AcquireInMode { .. }
        | Command::ReleaseLocks { .. }
        | Command::CorrectClock { .. }
        | Command::RaiseFeatureLevel { .. }
        | Command::HoldFeatureLevel { .. }
        | Command::SetLabels { .. }
        | Command::SetName { .. }
        | Command::SetGrants { .. }
        | Command::PutProject { .. }
        | Command::RemoveProject { .. }
        | Command::NoteUpload { .. }
        | Command::NoteDisks { .. }
        | Command::NoteAccess { .. }
        | Command::NoteIncident { .. }
        | Command::ClaimNode { .. }
        | Command::RefuseMachine { .. }
        | Command::ChooseMachine { .. }
        | Command::Readmit { .. }
        | Command::NoteServerSecret { .. }
        | Command::StartCaRotation { .. }
        | Command::AdvanceCaRotation { .. }
        | Command::CancelCaRotation {}
        | Command::NoteServerCa { .. }
        | Command::ConfirmCertificates { .. }
        | Command::NoteInventory { .. }
        | Command::ChangeApplication { .. } => None,
    }
}

/// Return the items that a command changes in addition to the one from [`key_of`].
pub fn other_changed_keys(command: &Command) -> Vec<ItemKey> {
    match command {
        Command::ChangeService { name, step, .. } => {
            let shared = step.volumes.iter().filter(|note| note.shared);
            shared.map(|note| ItemKey::Service(shared_key(name, &note.name))).collect()
        }
        Command::PutSecrets { values } => {
            values.keys().skip(1).cloned().map(ItemKey::Secret).collect()
        }
        Command::SwitchVolumes { slots, .. } => {
            slots.iter().skip(1).map(|slot| ItemKey::Service(slot.service.clone())).collect()
        }
        Command::By { command, .. } | Command::ByLeader { command, .. } => {
            other_changed_keys(command)
        }
        _ => Vec::new(),
    }
}

/// Return the node and the assignment of each replica of a service, by fence.
fn assigned(service: Option<&ServiceRecord>) -> BTreeMap<u64, (NodeId, Assignment)> {
    let Some(service) = service else { return BTreeMap::new() };
    let replicas = service.replicas();
    let item = |(slot, replica)| Assignment::for_replica(service, slot, replica);
    replicas.map(|each| (each.1.fence, (each.1.grant.node, item(each)))).collect()
}
