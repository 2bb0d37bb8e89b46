//! Rules of routes: a host belongs to one project, and each of its paths to one service.

use std::collections::BTreeMap;

use crate::command::Refusal;
use crate::names::qualified::{local_name, project_of};
use crate::service::{Intent, Route, ServiceRecord, ServiceVerb};
use crate::state::control_state::State;
use crate::state::rules;

impl ServiceRecord {
    /// Return the route of each version that serves requests, or may start to without an operator's
    /// action.
    pub fn routes(&self) -> impl Iterator<Item = &Route> {
        let serves = self.job.is_none() && self.intent != Intent::Remove;
        let specs = serves.then(|| self.current_specs()).into_iter().flatten();
        specs.filter_map(|spec| spec.route.as_deref())
    }

    /// Return the service's route once its declared version has rolled out.
    pub fn declared_route(&self) -> Option<&Route> {
        self.spec(self.declared()).ok()?.route.as_deref().filter(|_| self.intent != Intent::Remove)
    }

    /// Whether this service declares a host and path that the replicas of `other` serve now.
    pub fn takes_route_of(&self, other: &Self) -> bool {
        let served = other.spec(other.rollout.target()).ok().and_then(|spec| spec.route.as_deref());
        self.name != other.name
            && self.wants_replicas()
            && !other.slots.is_empty()
            && self.declared_route().zip(served).is_some_and(|(declared, served)| {
                declared.path == served.path && declared.common_host(served).is_some()
            })
    }
}

/// Reject `declared` if it has the same host and path as `route`, which belongs to `other`.
pub(super) fn check_path(
    declared: &Route,
    route: &Route,
    other: &ServiceRecord,
) -> Result<(), Refusal> {
    route.common_host(declared).filter(|_| route.path == declared.path).map_or(Ok(()), |host| {
        let path = &route.path;
        let name = local_name(&other.name);
        Err(route_taken_error(&format!(
            "{host}{path} leads to service {name}: choose another host or path"
        )))
    })
}

fn route_taken_error(reason: &str) -> Refusal {
    rules::invalid("route.host", format!("{reason}, or remove that route"))
}

impl State {
    /// Reject a verb that would route another service's requests to this service.
    ///
    /// # Errors
    /// The refusal, which names the route.
    pub fn check_routes_of(
        &self,
        service: &ServiceRecord,
        verb: &ServiceVerb,
    ) -> Result<(), Refusal> {
        self.check_routes_among(service, verb, |_| true)
    }

    /// Like `check_routes_of`, but a conflict over a path counts only if `keeps_path` returns true
    /// for the other service.
    pub(super) fn check_routes_among(
        &self,
        service: &ServiceRecord,
        verb: &ServiceVerb,
        keeps_path: impl Fn(&ServiceRecord) -> bool,
    ) -> Result<(), Refusal> {
        let spec = match verb {
            ServiceVerb::Apply { spec, .. } => Some(&**spec),
            ServiceVerb::RollBack { .. } => service.spec(service.rollout.target()).ok(),
            _ => None,
        };
        let Some(declared) = spec.and_then(|spec| spec.route.as_ref()) else { return Ok(()) };
        if !declared.middlewares.is_empty() {
            self.check_all_know_middlewares()?;
        }
        for other in self.services.values().filter(|other| other.name != service.name) {
            for route in other.routes() {
                let Some(host) = route.common_host(declared) else { continue };
                let project = project_of(&other.name);
                if project != project_of(&service.name) {
                    let reason =
                        format!("{host} belongs to project {project}: choose another host");
                    return Err(route_taken_error(&reason));
                }
                if keeps_path(other) {
                    check_path(declared, route, other)?;
                }
            }
        }
        Ok(())
    }

    /// Refuse changes that expose a path: see [`State::exposed_paths`].
    ///
    /// # Errors
    /// The refusal, which names the first such path.
    pub fn check_exposed_paths(
        &self,
        changes: &BTreeMap<&str, Option<&Route>>,
    ) -> Result<(), Refusal> {
        self.exposed_paths(changes).first().map_or(Ok(()), |exposure| {
            let fix = "to keep the path closed, keep the route with `replicas: 0`; to open it, first apply the route with `replicas: 0` and without `middlewares`";
            Err(rules::invalid("route", format!("{exposure}: {fix}")))
        })
    }

    /// Describe the paths that lose middlewares because another route will take over their
    /// requests. `changes` maps the qualified name of each changed service to its new route.
    pub fn exposed_paths(&self, changes: &BTreeMap<&str, Option<&Route>>) -> Vec<String> {
        let mut exposures = Vec::new();
        for (&name, &new) in changes {
            let old = self.service(name).and_then(|existing| existing.declared_route());
            let Some(old) = old.filter(|old| !old.middlewares.is_empty() && Some(*old) != new)
            else {
                continue;
            };
            for host in &old.hosts {
                let fallback = self
                    .services_in(project_of(name), "")
                    .map(|other| (other.name.as_str(), other.declared_route()))
                    .filter(|(other, _)| !changes.contains_key(*other))
                    .chain(changes.iter().map(|(other, route)| (*other, *route)))
                    .filter_map(|(other, route)| Some((other, route?)))
                    .filter(|(_, route)| route.matches(host, &old.path))
                    .max_by_key(|(_, route)| route.path.len());
                let Some((fallback, route)) = fallback else { continue };
                let lost = old.middlewares.iter().filter(|middleware| !route.passes(middleware));
                let lost = lost.cloned().collect::<Vec<_>>().join(", ");
                // A user who edits the middlewares of the same route does so on purpose.
                if !lost.is_empty() && (fallback, &route.path) != (name, &old.path) {
                    let name = local_name(name);
                    let fallback = local_name(fallback);
                    let path = &old.path;
                    exposures.push(format!(
                        "without the route of {name}, requests for {host}{path} go to {fallback}, and no longer pass {lost}"
                    ));
                }
            }
        }
        exposures
    }
}
