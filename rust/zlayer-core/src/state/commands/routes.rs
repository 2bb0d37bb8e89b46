//! Rules of routes: a host belongs to one project, and each of its paths to one service.

use crate::command::Refusal;
use crate::qualified_name::{local_name, project_of};
use crate::record::NodeRecord;
use crate::service::{Intent, MIDDLEWARES_LEVEL, Route, ServiceRecord, ServiceVerb};
use crate::state::control_state::State;
use crate::state::rules;

impl ServiceRecord {
    /// Return the route of each version that serves requests, or may come to do so without an operator.
    pub fn routes(&self) -> impl Iterator<Item = &Route> {
        let serves = self.job.is_none() && self.intent != Intent::Remove;
        let specs = serves.then(|| self.current_specs()).into_iter().flatten();
        specs.filter_map(|spec| spec.route.as_deref())
    }
}

impl State {
    /// Refuse a verb that would give a service the requests of another one.
    pub(crate) fn check_routes_of(
        &self,
        service: &ServiceRecord,
        verb: &ServiceVerb,
    ) -> Result<(), Refusal> {
        let spec = match verb {
            ServiceVerb::Apply { spec, .. } => Some(&**spec),
            ServiceVerb::RollBack { .. } => service.spec(service.rollout.target()).ok(),
            _ => None,
        };
        let Some(own) = spec.and_then(|spec| spec.route.as_ref()) else { return Ok(()) };
        if !own.middlewares.is_empty() {
            self.check_all_know_middlewares()?;
        }
        for other in self.services.values().filter(|other| other.name != service.name) {
            for Route { hosts, path, .. } in other.routes() {
                let Some(host) = hosts.iter().find(|host| own.hosts.contains(host)) else {
                    continue;
                };
                let (project, name) = (project_of(&other.name), local_name(&other.name));
                let why = if project != project_of(&service.name) {
                    format!("{host} belongs to project {project}: choose another host")
                } else if *path == own.path {
                    format!("{host}{path} leads to service {name}: choose another host or path")
                } else {
                    continue;
                };
                return Err(rules::invalid("route.host", format!("{why}, or remove that route")));
            }
        }
        Ok(())
    }

    /// In mode `static` each node has its own level. An older one would keep the route as it was, without its middlewares.
    fn check_all_know_middlewares(&self) -> Result<(), Refusal> {
        let is_older = |node: &&NodeRecord| {
            node.inventory.as_ref().is_some_and(|one| one.feature_level < Some(MIDDLEWARES_LEVEL))
        };
        if !self.lineages().is_empty()
            && let Some(node) = self.nodes().find(is_older)
        {
            let why = format!(
                "node {} runs an earlier release, and would serve the route without them: upgrade it first",
                node.name
            );
            return Err(rules::invalid("route.middlewares", why));
        }
        Ok(())
    }
}
