//! Makes restarts follow `needs`.
//!
//! * A service restarts for a new address or secret after everything that it needs, directly or not.
//! * A replica that runs beside its successor stops only once its dependants have the new address.
//!
//! A need counts as ready from the moment it waits for its dependants, so that the two never wait
//! for each other. Both waits end after `update.healthy_within`, with an alarm.

use std::collections::BTreeSet;

use zlayer_core::names::qualified::local_name;
use zlayer_core::rollout::{Phase, RestartOrder, Wait, WaitFor};
use zlayer_core::service::{Intent, REPAIRS_LEVEL, ReplicaRecord, ServiceRecord};
use zlayer_core::time::MonoMs;
use zlayer_core::workload::needs::Address;

use super::dependants::Dependants;
use super::memory::ServiceMemory;
use super::needs::{NeedsEvaluator, names_in_use};

/// Return the needs and the dependants that a service has to wait for.
pub(super) fn restart_order(
    evaluator: &NeedsEvaluator<'_>,
    dependants: &Dependants,
    service: &ServiceRecord,
) -> RestartOrder {
    let state = evaluator.state;
    let mut order = RestartOrder::default();
    let mut visited = BTreeSet::new();
    let mut unvisited = if is_behind(evaluator, service) { vec![service] } else { Vec::new() };
    while let Some(user) = unvisited.pop() {
        let names = names_in_use(user).into_iter().chain(user.needs_of(user.declared()).to_vec());
        for name in names.filter(|name| visited.insert(name.clone())) {
            let Some(need) = state.needed(service, &name) else { continue };
            unvisited.push(need);
            if is_behind(evaluator, need) && evaluator.handing_over(need).is_none() {
                order.needs.push(name);
            }
        }
    }
    // Only the replica in slot 0 gives its address to dependants.
    let replicas = service.slots.get(&0).into_iter().flat_map(|slot| &slot.replicas);
    let replicas: Vec<&ReplicaRecord> = replicas.filter(|replica| !replica.stopping).collect();
    let has_alarm =
        evaluator.memory(service).is_some_and(|memory| memory.overdue.first_name().is_some());
    let names = dependants.with_address_of(&service.name);
    let names = names.take_while(|_| replicas.len() > 1 || has_alarm);
    for dependant in names.filter_map(|name| state.service(name)) {
        let fences = unknown_to(evaluator, dependant, service, &replicas).into_iter();
        order
            .dependants
            .extend(fences.map(|fence| (local_name(&dependant.name).to_owned(), fence)));
    }
    if order.first_name().is_some() && evaluator.is_in_cycle(service) {
        return RestartOrder::default();
    }
    order
}

/// Whether a service has yet to be proven with a new address or secret.
fn is_behind(evaluator: &NeedsEvaluator<'_>, service: &ServiceRecord) -> bool {
    let rollout = &service.rollout;
    // Below `REPAIRS_LEVEL`, a new value of a secret is rolled out as a version.
    let versions = rollout
        .former()
        .filter(|_| rollout.phase != Phase::Done)
        .and_then(|former| service.versions.get(&former).zip(service.versions.get(&rollout.to)));
    let rolls_out_secret = versions.is_some_and(|(old, new)| {
        old.secrets.iter().any(|(name, id)| new.secrets.get(name).is_some_and(|new| new != id))
    });
    service.intent == Intent::Run
        && (rolls_out_secret || !evaluator.fleet.slots_under_repair(service).is_empty())
}

/// Return the fences of those `replicas` of `needed` whose address some replica of `dependant`
/// lacks.
fn unknown_to(
    evaluator: &NeedsEvaluator<'_>,
    dependant: &ServiceRecord,
    needed: &ServiceRecord,
    replicas: &[&ReplicaRecord],
) -> Vec<u64> {
    let name = local_name(&needed.name);
    let address_of = |replica: &&ReplicaRecord| evaluator.address_of(dependant, needed, replica);
    let addresses: Vec<_> = replicas.iter().map(address_of).collect();
    // In a common network, or with a fixed port on the same node, the address does not change.
    if !dependant.addresses.contains_key(name) || matches!(&addresses[..], [a, b] if a == b) {
        return Vec::new();
    }
    let view = &evaluator.fleet.view;
    let has_repairs = evaluator.state.all_nodes_support(REPAIRS_LEVEL);
    let to = dependant.rollout.to;
    let target = dependant.rollout.target();
    let newest = if dependant.spec(to) == dependant.spec(target) { to } else { target };
    let users = dependant.replicas().map(|(_, user)| user).filter(|user| {
        // A `per_node` replica on a draining node is not replaced, and waits for `needed` itself.
        let is_leaving = dependant.is_per_node() && view.draining.contains(&user.grant.node);
        !user.stopping
            && !is_leaving
            && dependant.needs_of(user.version).iter().any(|need| need == name)
    });
    let has_address = |user: &ReplicaRecord, address: Option<&Address>| match dependant
        .stale
        .get(&user.fence)
    {
        Some(inputs) => inputs.addresses.get(name) == address,
        // Without repairs, only a replica of the newest version is known to have the address.
        None => dependant.addresses.get(name) == address && (has_repairs || user.version == newest),
    };
    let users: Vec<_> = users.collect();
    let unknown = replicas
        .iter()
        .zip(&addresses)
        .filter(|(_, address)| !users.iter().all(|user| has_address(user, address.as_ref())));
    unknown.map(|(replica, _)| replica.fence).collect()
}

impl ServiceMemory {
    /// Return the wait for a need or a dependant.
    fn order_wait(&self) -> Option<&Wait> {
        self.waits.iter().find(|wait| is_order_wait(wait))
    }

    /// Remove from `order` the services that have not restarted in time. They stay in
    /// [`Self::overdue`] until they have caught up.
    pub(super) fn skip_overdue(&mut self, order: &mut RestartOrder, now: MonoMs) {
        let is_late = self.order_wait().and_then(|wait| wait.deadline).is_some_and(|at| now > at);
        self.overdue = if is_late { std::mem::take(order) } else { order.split_off(&self.overdue) };
    }

    /// Give the new waits for needs and dependants their start and their deadline.
    pub(super) fn date_order_waits(&self, waits: &mut [Wait], limit_ms: u64, now: MonoMs) {
        let since = self.order_wait().map_or(now, |wait| wait.since);
        for wait in waits.iter_mut().filter(|wait| is_order_wait(wait)) {
            wait.since = since;
            wait.deadline = Some(since.plus(limit_ms));
        }
    }
}

fn is_order_wait(wait: &Wait) -> bool {
    matches!(wait.what, WaitFor::Need { .. } | WaitFor::Dependant { .. })
}
