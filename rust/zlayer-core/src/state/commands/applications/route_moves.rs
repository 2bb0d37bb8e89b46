//! Routes that a release moves from one service to another.
//!
//! Both services have the route for a while, like two versions of one service. The old owner keeps
//! its version until the new owner has rolled out, as if it depended on the new owner.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::command::Refusal;
use crate::level_range::FeatureLevel;
use crate::names::qualified::{local_name, sibling};
use crate::service::{ServiceRecord, ServiceVerb};
use crate::state::commands::routes::check_path;
use crate::state::control_state::State;
use crate::workload::needs::{Bound, Needs, WaitingVersion};

/// Level from which a release may move a route.
const ROUTE_MOVES_LEVEL: FeatureLevel = 7;

impl State {
    /// Check the route of one service of a release. Conflicts over paths are checked for the
    /// release as a whole.
    ///
    /// # Errors
    /// The refusal, which names the route.
    pub fn check_routes_of_part(
        &self,
        service: &ServiceRecord,
        verb: &ServiceVerb,
    ) -> Result<(), Refusal> {
        self.check_routes_among(service, verb, |_| self.feature_level < ROUTE_MOVES_LEVEL)
    }

    /// Reject a release after which two services would have the same path. Make each service that
    /// gives up a path wait for the path's new owner.
    pub(super) fn move_routes(
        &self,
        released: &mut [ServiceRecord],
        prune: &[String],
    ) -> Result<(), Refusal> {
        if self.feature_level < ROUTE_MOVES_LEVEL {
            return Ok(());
        }
        for service in &*released {
            self.check_final_path(service, released, prune)?;
        }
        for at in 0..released.len() {
            let Some(known) = self.service(&released[at].name) else { continue };
            let takers = released.iter().filter(|other| {
                other.takes_route_of(known) && !self.waits_for(other, &known.name, released)
            });
            let takers = takers.map(|taker| {
                let bound = Bound { id: taker.id, number: taker.declared(), is_met: false };
                (local_name(&taker.name).to_owned(), bound)
            });
            let takers = takers.collect();
            hold_back(&mut released[at], known, takers);
        }
        Ok(())
    }

    fn check_final_path(
        &self,
        service: &ServiceRecord,
        released: &[ServiceRecord],
        prune: &[String],
    ) -> Result<(), Refusal> {
        let Some(own) = service.declared_route() else { return Ok(()) };
        for other in released.iter().filter(|other| other.name != service.name) {
            other.declared_route().map_or(Ok(()), |route| check_path(own, route, other))?;
        }
        let stays = |other: &ServiceRecord| {
            released.iter().all(|part| part.name != other.name)
                && prune.iter().all(|name| name != local_name(&other.name))
        };
        for other in self.services.values() {
            let checked = other.routes().try_for_each(|route| check_path(own, route, other));
            if checked.is_err() && stays(other) {
                return checked;
            }
        }
        Ok(())
    }

    /// Whether a service of a release waits for the one with this name, directly or through others.
    fn waits_for(&self, service: &ServiceRecord, name: &str, released: &[ServiceRecord]) -> bool {
        let (mut open, mut seen) = (vec![service], BTreeSet::new());
        while let Some(next) = open.pop() {
            let bound = next.waiting.iter().flat_map(|waiting| waiting.needs.bound.keys());
            for need in next.needs_of(next.declared()).iter().chain(bound) {
                let need = sibling(name, need);
                let part = released.iter().find(|part| part.name == need);
                let needed = part.or_else(|| self.service(&need).map(Arc::as_ref));
                if seen.insert(need) {
                    open.extend(needed);
                }
            }
        }
        seen.contains(name)
    }
}

/// Keep a service at its version in `existing` until the new owners of its route have rolled out.
fn hold_back(service: &mut ServiceRecord, known: &ServiceRecord, takers: Vec<(String, Bound)>) {
    if takers.is_empty() {
        return;
    }
    if service.waiting.is_none() {
        let version = service.declared();
        service.waiting = Some(Box::new(WaitingVersion { version, needs: Needs::default() }));
        service.rollout = known.rollout.clone();
        // Starting the new rollout may have evicted these versions.
        for number in known.rollout.from.into_iter().chain([known.rollout.to]) {
            service
                .versions
                .extend(known.versions.get(&number).map(|kept| (number, Arc::clone(kept))));
        }
    }
    if let Some(waiting) = &mut service.waiting {
        waiting.needs.bound.extend(takers);
    }
}
