//! Makes restarts follow `needs`.
//!
//! * After a secret has changed, a service waits for those of its needs that use the same secret.
//! * A replica that runs beside its successor stops only once its dependants have the new address.
//!
//! A need counts as ready from the moment it waits for its dependants, so that the two never wait
//! for each other. Both waits end after `update.healthy_within`, with an alarm.

use zlayer_core::names::qualified::local_name;
use zlayer_core::rollout::{Phase, RestartOrder, Wait, WaitFor};
use zlayer_core::service::{Intent, ReplicaRecord, ServiceRecord};
use zlayer_core::time::MonoMs;

use super::dependants::Dependants;
use super::memory::ServiceMemory;
use super::needs::NeedsEvaluator;

/// Return the needs and the dependants that a service has to wait for.
pub(super) fn restart_order(
    evaluator: &NeedsEvaluator<'_>,
    dependants: &Dependants,
    service: &ServiceRecord,
) -> RestartOrder {
    let state = evaluator.state;
    let mut order = RestartOrder::default();
    for name in service.needs_of(service.rollout.target()) {
        if state.needed(service, name).is_some_and(|need| awaits_secret(evaluator, service, need)) {
            order.needs.push(name.clone());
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
    // The members of a cycle would wait for each other.
    if order.first_name().is_some()
        && state.cycle(service, |record| record.rollout.target()).is_some()
    {
        return RestartOrder::default();
    }
    order
}

/// Whether a service rolls out a new value of a secret that `need` uses, but does not run with yet.
fn awaits_secret(
    evaluator: &NeedsEvaluator<'_>,
    service: &ServiceRecord,
    need: &ServiceRecord,
) -> bool {
    let (Phase::Rolling, Some(from)) = (service.rollout.phase, service.rollout.from) else {
        return false;
    };
    let Some(version) = service.versions.get(&service.rollout.to) else { return false };
    let has_taken_over = matches!(need.rollout.phase, Phase::Done | Phase::RolledBack)
        || evaluator.handing_over(need).is_some();
    let running = need.rollout.from.filter(|_| !has_taken_over).unwrap_or(need.rollout.target());
    let is_awaited = |(secret, value): (&String, &String)| {
        let is_other_value = |record: &ServiceRecord, version: u64| {
            let pinned =
                record.versions.get(&version).and_then(|record| record.secrets.get(secret));
            pinned.is_some_and(|pinned| pinned != value)
        };
        is_other_value(service, from) && is_other_value(need, running)
    };
    need.job.is_none() && need.intent == Intent::Run && version.secrets.iter().any(is_awaited)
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
    let rollout = &dependant.rollout;
    let target = rollout.target();
    let running = || dependant.replicas().filter(|(_, replica)| !replica.stopping);
    let is_user = dependant.needs_of(target).iter().any(|need| need == name);
    let known = dependant.addresses.get(name).filter(|_| is_user && running().next().is_some());
    let address_of = |replica: &&ReplicaRecord| evaluator.address_of(dependant, needed, replica);
    let addresses: Vec<_> = replicas.iter().map(address_of).collect();
    // In a common network, or with a fixed port on the same node, the address does not change.
    if known.is_none() || matches!(&addresses[..], [first, second] if first == second) {
        return Vec::new();
    }
    // A replica keeps the address that it was started with.
    let has_failed_restart =
        rollout.goes_back && dependant.spec(rollout.to) == dependant.spec(target);
    let is_behind = has_failed_restart || running().any(|(_, replica)| replica.version != target);
    let unknown = replicas.iter().zip(&addresses);
    let unknown = unknown.filter(|(_, address)| is_behind || address.as_ref() != known);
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
