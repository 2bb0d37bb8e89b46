//! Commands for services. One entry changes one service, provided that the service is still at the
//! revision that the leader saw.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::stops::Stops;
use crate::assignment::{Assignment, NodeAssignments};
use crate::command::{Outcome, Refusal};
use crate::events::record::EventKind;
use crate::job::{JobRecord, REOPENED_LEVEL};
use crate::names::labels::{NAME_RULE, is_name};
use crate::names::qualified::local_name;
use crate::project::project_of;
use crate::record::{Inventory, Liveness, NodeId, NodeRecord};
use crate::resources::ServiceId;
use crate::rollout::Phase;
use crate::service::{
    Intent, Kind, REPAIRS_LEVEL, ReplicaRecord, ServiceError, ServiceRecord, ServiceStep,
    ServiceVerb, Spec, StopCause, VersionRecord, no_earlier_run,
};
use crate::state::control_state::{Applied, State};
use crate::state::legacy_rules::LegacyRule;
use crate::state::rules;
use crate::state::secret_references::referenced_secrets;
use crate::state::shared_store::SharedStore;
use crate::workload::needs::NeedsStep;

/// Maximum number of services. This is ten times as many as in the largest placement benchmark, not
/// counting benchmarks with single-replica services.
pub const SERVICES_MAX: usize = 100_000;

/// Maximum number of devices of a node, several times what one machine has.
const DEVICES_MAX: usize = 256;

/// Maximum number of services that one program runs itself.
const ATTACHED_MAX: usize = 256;

/// The fields of a log entry that changes a service.
pub(in crate::state) struct ServiceChange<'a> {
    pub(in crate::state) name: &'a str,
    pub(in crate::state) if_revision: u64,
    pub(in crate::state) verb: &'a Option<ServiceVerb>,
    pub(in crate::state) step: &'a ServiceStep,
    pub(in crate::state) actor: &'a str,
}

impl State {
    /// Return a service.
    pub fn service(&self, name: &str) -> Option<&Arc<ServiceRecord>> {
        self.services.get(self.service_ids.get(name)?)
    }

    /// Return the number of services and jobs.
    pub fn service_count(&self) -> usize {
        self.services.len()
    }

    /// Return a service by its id.
    pub fn service_by_id(&self, id: ServiceId) -> Option<&Arc<ServiceRecord>> {
        self.services.get(&id)
    }

    /// Return the services whose names come after `name`, in order of their names.
    pub fn services_after(&self, name: &str) -> impl Iterator<Item = &Arc<ServiceRecord>> {
        let after = (std::ops::Bound::Excluded(name.to_owned()), std::ops::Bound::Unbounded);
        self.service_ids.range(after).filter_map(|(_, id)| self.services.get(id))
    }

    /// Return the highest fence of all replicas so far.
    pub fn last_fence(&self) -> u64 {
        self.last_fence
    }

    /// Return a node's assignments; `None` if it has never had any.
    pub fn assignments(&self, node: NodeId) -> Option<&Arc<NodeAssignments>> {
        self.assignments.get(node)
    }

    /// Count the replicas that are assigned to a node. During a drain that keeps serving, also
    /// count those that may still return, and those elsewhere that still have the address of a
    /// replica that has left.
    pub fn replicas_left_on(&self, node: NodeId) -> usize {
        let assigned = self.assignments(node).map_or(0, |assigned| assigned.fences().len());
        let keeps_serving =
            |record: &&NodeRecord| record.drain.as_ref().is_some_and(|drain| drain.keep_serving);
        let Some(record) = self.node(node).filter(keeps_serving) else { return assigned };
        let host = record.address().unwrap_or_default();
        let is_elsewhere = |replica: &&ReplicaRecord| {
            replica.grant.node != node && self.has_lease(replica.grant.node)
        };
        let clients = self.services.values().flat_map(|service| service.stale_clients_of(host));
        assigned + self.unproven_moves_from(node) + clients.filter(is_elsewhere).count()
    }

    /// Whether a node has, or may get back, other replicas than those of `per_node` services.
    pub fn has_movable_work(&self, node: NodeId) -> bool {
        let mut items = self.assignments(node).into_iter().flat_map(|assigned| assigned.items());
        items.any(|item| self.services.get(&item.service).is_some_and(|other| !other.is_per_node()))
            || self.unproven_moves_from(node) > 0
    }

    fn unproven_moves_from(&self, node: NodeId) -> usize {
        self.services.values().map(|service| service.unproven_moves_from(node)).sum()
    }

    fn has_lease(&self, node: NodeId) -> bool {
        self.node(node)
            .is_some_and(|node| matches!(node.liveness, Liveness::Ready | Liveness::Suspect))
    }

    /// Return the nodes whose assignments changed after the entry at `index`; `None` if the history
    /// is too short, so the caller must check all of [`State::assigned_nodes`].
    pub fn assigned_after(&self, index: u64) -> Option<BTreeSet<NodeId>> {
        self.assignments.changed_after(index)
    }

    /// Return the index of the last entry that may have changed an assignment.
    pub fn assignments_revision(&self) -> u64 {
        self.assignments.last_change()
    }

    /// Return the nodes that ever had an assignment.
    pub fn assigned_nodes(&self) -> impl Iterator<Item = NodeId> {
        self.assignments.nodes()
    }

    /// Create the service that `verb` declares, without replicas.
    ///
    /// # Errors
    /// [`Refusal::ServiceNotFound`] if the verb needs an existing service, or the reason why the
    /// declaration is invalid.
    pub fn new_service(
        &self,
        name: &str,
        verb: Option<&ServiceVerb>,
        actor: &str,
    ) -> Result<ServiceRecord, Refusal> {
        let Some(ServiceVerb::Apply { replicas, spec }) = verb else {
            let name = name.to_owned();
            return Err(match verb {
                Some(ServiceVerb::Job(_)) => Refusal::JobNotFound { name },
                _ => Refusal::ServiceNotFound { name },
            });
        };
        self.existing_project(project_of(name))?;
        if spec.only().is_some() {
            return Err(refusal(name, no_earlier_run(name)));
        }
        let store =
            SharedStore { what: "services", limit: SERVICES_MAX, used: self.services.len() };
        store.admit(self.feature_level, 1, self.services_in(project_of(name), "").map(|_| 1))?;
        let wanted = replicas.unwrap_or(u32::from(spec.kind == Kind::Service && !spec.is_job()));
        let version = VersionRecord::new(Spec::clone(spec), self.now, actor);
        ServiceRecord::new(self.next_service_id, name, wanted, version)
            .and_then(|mut service| service.record_source(spec).map(|()| service))
            .map_err(|error| refusal(name, error))
    }

    pub(in crate::state) fn change_service(&mut self, change: &ServiceChange<'_>) -> Applied {
        let ServiceChange { name, if_revision, verb, step, actor } = *change;
        let existing = self.service(name).cloned();
        let revision = existing.as_ref().map_or(0, |service| service.revision);
        if revision != if_revision {
            return Err(Refusal::RevisionMismatch { key: local_name(name).to_owned(), revision });
        }
        let has_new_epoch = |(id, epoch): (&NodeId, &u64)| {
            self.nodes.get(id).is_none_or(|node| node.epoch != *epoch)
        };
        if step.lost.iter().any(has_new_epoch) {
            return Err(Refusal::ServiceBusy { name: name.to_owned() });
        }
        let mut service = match &existing {
            Some(existing) => {
                let mut service = ServiceRecord::clone(existing);
                if let Some(verb) = verb {
                    service
                        .carry_out(verb, self.now, actor)
                        .map_err(|error| refusal(name, error))?;
                    self.resume_release(existing, &mut service);
                }
                service
            }
            None => self.new_service(name, verb.as_ref(), actor)?,
        };
        verb.iter().try_for_each(|verb| self.check_secrets_of(&service, verb))?;
        for needs_step in &step.needs {
            service
                .follow_needs(needs_step, self.now, actor)
                .map_err(|error| refusal(name, error))?;
            if let NeedsStep::Run(number, needs) = needs_step {
                self.take_over_outputs(&mut service, *number, needs)?;
            }
        }
        if let Some(verb) = verb {
            self.check_routes_of(&service, verb)?;
            self.check_network_of(&service, verb)?;
        }
        if step.start.iter().any(|new| {
            self.is_away_from_volumes(&service, new)
                || self.is_away_from_shared_volume(&service, step, new)
        }) {
            return Err(Refusal::ServiceBusy { name: name.to_owned() });
        }
        let mut fence = self.last_fence;
        let started = service.take_step(step, &mut fence).map_err(|error| refusal(name, error))?;
        let nodes = step.start.iter().map(|replica| replica.grant.node);
        if let Some(node_id) = nodes.into_iter().find(|id| !self.nodes.contains_key(id)) {
            return Err(Refusal::NodeNotFound { node_id });
        }
        // All checks have passed. The code below changes the state, and must not fail.
        let released = self.pin_secrets(&mut service);
        if self.all_nodes_support(REPAIRS_LEVEL) {
            service.remember_undone_versions();
        }
        self.record_history(&mut service);
        if self.must_forget_causes(&service) {
            service.forget_causes();
        }
        self.drop_unsupported_fields(&mut service);
        self.last_fence = fence;
        self.allocate_addresses(&mut service);
        self.record_volumes(&service, step);
        self.record_shared_volumes(&service, step);
        self.record_volume_origins(&service, step);
        self.next_service_id = self.next_service_id.max(service.id + 1);
        service.revision = self.applied_index;
        self.digest.fold(&(name, verb, step, &started));
        self.update_assignments(existing.as_deref(), &service, step, &started);
        if verb.is_some() || !step.start.is_empty() || !step.forget.is_empty() {
            self.ledger.replace(existing.as_deref(), Some(&service), self.now);
        }
        self.record_service_change(existing.as_deref(), &service, verb.as_ref(), step);
        if let Some(before) = &existing {
            self.record_port_moves(before, &mut service);
        }
        if let Some(job) = &service.job {
            let before = existing.as_ref().and_then(|existing| existing.job.as_ref());
            self.record_run_events(name, before.unwrap_or(&JobRecord::default()), job);
            step.job.iter().for_each(|step| self.record_preemptions(&service, &step.preempted));
        }
        let is_gone = service.intent == Intent::Remove && service.slots.is_empty();
        self.notify_destinations(existing.as_deref(), (!is_gone).then_some(&service));
        if is_gone {
            self.update_references(existing.as_deref(), None);
            self.service_ids.remove(name);
            self.services.remove(&service.id);
            self.drop_secrets_of(&service);
            self.release_address(&service);
        } else {
            self.update_references(existing.as_deref(), Some(&service));
            self.service_ids.insert(name.to_owned(), service.id);
            self.services.insert(service.id, Arc::new(service));
        }
        self.drop_unused_values(&released);
        Ok(Outcome::Written { revision: self.applied_index })
    }

    /// Keep the versions that a rollback can return to.
    fn record_history(&self, service: &mut ServiceRecord) {
        let no_history = if service.is_returning_to_proven() {
            LegacyRule::NoHistoryDuringReturn
        } else {
            LegacyRule::NoVersionHistory
        };
        let has_history = service.job.is_none() && !self.follows(no_history);
        service.history = if has_history { service.proven_versions() } else { Vec::new() };
    }

    /// Drop the parts of a record that some server or node could not read.
    fn drop_unsupported_fields(&self, service: &mut ServiceRecord) {
        if !service.replacements.is_empty() && self.follows(LegacyRule::NoReplacements) {
            // In mode `static`, an older node has joined, which would reject a copy of the record.
            service.replacements.clear();
        }
        if let Some(job) = &mut service.job
            && job.reopened > 0
            && !self.all_nodes_support(REOPENED_LEVEL)
        {
            job.forget_reopenings();
        }
    }

    pub(super) fn update_assignments(
        &mut self,
        before: Option<&ServiceRecord>,
        after: &ServiceRecord,
        step: &ServiceStep,
        started: &[u64],
    ) {
        let index = self.applied_index;
        let removed = before.iter().flat_map(|service| service.replicas_among(&step.forget));
        self.assignments
            .remove(index, removed.map(|(_, replica)| (replica.grant.node, replica.fence)));
        let changed: BTreeSet<u64> = step.stop.iter().chain(started).copied().collect();
        let is_changed = |slot: u32, replica: &ReplicaRecord| {
            let lane_before = || before?.slots.get(&slot)?.replicas.last()?.lane.as_ref();
            changed.contains(&replica.fence)
                || replica.lane.is_some() && replica.lane.as_ref() != lane_before()
                || before.and_then(|old| old.successor_of(replica)) != after.successor_of(replica)
        };
        for (slot, replica) in after.replicas().filter(|(slot, replica)| is_changed(*slot, replica))
        {
            let item = Assignment::for_replica(after, slot, replica);
            self.assignments.set(index, replica.grant.node, item);
        }
    }

    fn record_service_change(
        &mut self,
        before: Option<&ServiceRecord>,
        service: &ServiceRecord,
        verb: Option<&ServiceVerb>,
        step: &ServiceStep,
    ) {
        let name = &service.name;
        if let Some(verb) = verb {
            let detail = format!("{verb}, version {}", service.version_after(verb));
            self.record_service_event(EventKind::ServiceChanged, name, &detail);
        }
        if service.job.is_none() {
            self.record_needs_events(service, &step.needs);
        }
        if !step.changes_no_replica() {
            let stops = Stops::from_step(step);
            self.record_replica_changes(before.unwrap_or(service), step.to_string(), stops);
        }
        // The runs of a job have events of their own.
        if service.job.is_some() {
            return;
        }
        let phase = service.rollout.phase;
        let is_new = before.is_none_or(|before| before.rollout.phase != phase);
        if is_new && phase != Phase::Rolling {
            let detail = format!("version {}: {phase}", service.rollout.target());
            self.record_service_event(EventKind::RolloutChanged, name, &detail);
        }
    }

    /// Return the name of a singleton on this node, if the node has a lease. Removing the node
    /// would let the singleton's successor run at the same time.
    pub(in crate::state) fn singleton_on(&self, node: NodeId) -> Option<&str> {
        let has_lease = self.has_lease(node);
        let mut services =
            self.assignments.get(node).filter(|_| has_lease)?.items().filter_map(|item| {
                let service = self.services.get(&item.service)?;
                service.spec(item.version).is_ok_and(|spec| spec.singleton).then_some(service)
            });
        services.next().map(|service| service.name.as_str())
    }

    /// Forget the replicas of a removed node. The operator who removes it is responsible for
    /// stopping them.
    pub(in crate::state) fn forget_replicas_of(&mut self, node: NodeId) {
        let Some(assigned) = self.assignments.get(node).cloned() else { return };
        let holds_causes = !self.follows(LegacyRule::NoStopCauses);
        for item in assigned.items() {
            let Some(service) = self.services.get_mut(&item.service) else { continue };
            // Removing a version's last replica may drop that version, and with it a reference to a
            // shared volume, a secret or a network.
            let has_references = !service.shared_keys().is_empty()
                || referenced_secrets(service).next().is_some()
                || service.uses_networks();
            let before = has_references.then(|| Arc::clone(service));
            let service = Arc::make_mut(service);
            self.ledger.replace(Some(service), None, self.now);
            if holds_causes {
                service.record_stop_cause(item.slot, item.fence, StopCause::NodeRemoved);
            }
            // The replica was assigned, so this cannot fail.
            let _ = service.ended(item.fence);
            self.ledger.replace(None, Some(service), self.now);
            service.revision = self.applied_index;
            self.digest.fold(&(item.service, item.fence));
            if let Some(before) = before {
                let after = self.services.get(&item.service).cloned();
                self.update_references(Some(before.as_ref()), after.as_deref());
            }
        }
        self.assignments.remove_node(node);
    }

    pub(in crate::state) fn note_inventory(
        &mut self,
        node_id: NodeId,
        inventory: Option<&Inventory>,
    ) -> Applied {
        inventory.map_or(Ok(()), check_inventory)?;
        let Some(node) = self.nodes.get_mut(&node_id) else {
            return Err(Refusal::NodeNotFound { node_id });
        };
        if node.inventory.as_ref() != inventory {
            Arc::make_mut(node).inventory = inventory.cloned();
            self.digest.fold(&(node_id, inventory));
            self.record_event(EventKind::InventoryChanged, Some(node_id), None, "");
        }
        Ok(Outcome::Done)
    }
}

pub(in crate::state) fn check_inventory(inventory: &Inventory) -> Result<(), Refusal> {
    rules::check_text("os", &inventory.os)?;
    rules::check_text("arch", &inventory.arch)?;
    if !inventory.address.is_empty() && inventory.address.parse::<core::net::IpAddr>().is_err() {
        return Err(rules::invalid("address", "an IP address"));
    }
    if !crate::names::labels::is_label_value(&inventory.gpu_model) {
        return Err(rules::invalid("gpu_model", crate::names::labels::VALUE_RULE));
    }
    if inventory.network.as_ref().is_some_and(|network| !network.has_valid_key()) {
        return Err(rules::invalid("network.key", "32 bytes in base64"));
    }
    if inventory.devices.len() > DEVICES_MAX {
        return Err(rules::invalid("devices", format!("at most {DEVICES_MAX}")));
    }
    for device in &inventory.devices {
        rules::check_text("devices.kind", &device.kind)?;
        rules::check_text("devices.id", &device.id)?;
    }
    if inventory.attached.len() > ATTACHED_MAX {
        return Err(rules::invalid("attached", format!("at most {ATTACHED_MAX}")));
    }
    if !inventory.attached.is_sorted() || !inventory.attached.iter().all(|name| is_name(name)) {
        return Err(rules::invalid("attached", format!("sorted names of services: {NAME_RULE}")));
    }
    Ok(())
}

/// Convert a service's error into a refusal.
pub fn refusal(name: &str, error: ServiceError) -> Refusal {
    match error {
        ServiceError::Invalid { field, why: reason } => Refusal::Invalid { field, why: reason },
        ServiceError::NoVersion { version, known } => {
            Refusal::VersionNotFound { name: name.to_owned(), version, known }
        }
        // The other errors can only come from the step, which the leader decided.
        error => Refusal::Invalid { field: "step".into(), why: error.to_string() },
    }
}
