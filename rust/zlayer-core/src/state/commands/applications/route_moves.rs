//! Routes that a release moves from one service to another.
//!
//! Both services have the route for a while, like two versions of one service. The old owner keeps
//! its version until the new owner has rolled out, as if it depended on the new owner.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::command::Refusal;
use crate::names::qualified::{local_name, sibling};
use crate::service::{ServiceRecord, ServiceVerb};
use crate::state::commands::routes::check_path;
use crate::state::control_state::State;
use crate::state::legacy_rules::LegacyRule;
use crate::workload::needs::{Bound, Needs, WaitingVersion};

impl State {
    /// Check the route of one service of a release. Conflicts over paths are checked for the
    /// release as a whole.
    ///
    /// # Errors
    /// The refusal, which names the route.
    pub fn check_routes_of_released_service(
        &self,
        service: &ServiceRecord,
        verb: &ServiceVerb,
    ) -> Result<(), Refusal> {
        self.check_routes_among(service, verb, |_| self.follows(LegacyRule::RoutesDoNotMove))
    }

    /// Reject a release after which two services would have the same path. Make each service that
    /// gives up a path wait for the path's new owner.
    pub(super) fn move_routes(
        &self,
        released: &mut [ServiceRecord],
        prune: &[String],
    ) -> Result<(), Refusal> {
        if self.follows(LegacyRule::RoutesDoNotMove) {
            return Ok(());
        }
        for service in &*released {
            self.check_final_path(service, released, prune)?;
        }
        for index in 0..released.len() {
            let Some(existing) = self.service(&released[index].name) else { continue };
            let new_owners = released.iter().filter(|other| {
                other.takes_route_of(existing) && !self.waits_for(other, &existing.name, released)
            });
            let new_owners = new_owners.map(|owner| {
                let bound = Bound { id: owner.id, number: owner.declared(), is_met: false };
                (local_name(&owner.name).to_owned(), bound)
            });
            let new_owners = new_owners.collect();
            defer_until_route_moves(&mut released[index], existing, new_owners);
        }
        Ok(())
    }

    fn check_final_path(
        &self,
        service: &ServiceRecord,
        released: &[ServiceRecord],
        prune: &[String],
    ) -> Result<(), Refusal> {
        let Some(declared) = service.declared_route() else { return Ok(()) };
        for other in released.iter().filter(|other| other.name != service.name) {
            other.declared_route().map_or(Ok(()), |route| check_path(declared, route, other))?;
        }
        let stays = |other: &ServiceRecord| {
            released.iter().all(|part| part.name != other.name)
                && prune.iter().all(|name| name != local_name(&other.name))
        };
        for other in self.services.values() {
            let checked = other.routes().try_for_each(|route| check_path(declared, route, other));
            if checked.is_err() && stays(other) {
                return checked;
            }
        }
        Ok(())
    }

    /// Whether a service of a release waits for the one with this name, directly or through others.
    fn waits_for(&self, service: &ServiceRecord, name: &str, released: &[ServiceRecord]) -> bool {
        let mut stack = vec![service];
        let mut seen = BTreeSet::new();
        while let Some(next) = stack.pop() {
            let bound = next.waiting.iter().flat_map(|waiting| waiting.needs.bound.keys());
            for need in next.needs_of(next.declared()).iter().chain(bound) {
                let need = sibling(name, need);
                let part = released.iter().find(|part| part.name == need);
                let needed = part.or_else(|| self.service(&need).map(Arc::as_ref));
                if seen.insert(need) {
                    stack.extend(needed);
                }
            }
        }
        seen.contains(name)
    }
}

/// Keep a service at its version in `existing` until the new owners of its route have rolled out.
fn defer_until_route_moves(
    service: &mut ServiceRecord,
    existing: &ServiceRecord,
    new_owners: Vec<(String, Bound)>,
) {
    if new_owners.is_empty() {
        return;
    }
    if service.waiting.is_none() {
        let version = service.declared();
        service.waiting = Some(Box::new(WaitingVersion { version, needs: Needs::default() }));
        service.rollout = existing.rollout.clone();
        // Starting the new rollout may have dropped the versions of the existing rollout, so put
        // them back.
        for number in existing.rollout.from.into_iter().chain([existing.rollout.to]) {
            service
                .versions
                .extend(existing.versions.get(&number).map(|kept| (number, Arc::clone(kept))));
        }
    }
    if let Some(waiting) = &mut service.waiting {
        waiting.needs.bound.extend(new_owners);
    }
}
