//! Checks of `needs` that span several services: unknown names, cycles, and the outputs that a run
//! inherits.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use crate::advice::{Advice, AdviceVerb};
use crate::command::Refusal;
use crate::events::record::EventKind;
use crate::names::qualified::{local_name, project_of, sibling};
use crate::service::{Intent, ServiceRecord};
use crate::state::control_state::State;
use crate::state::rules;
use crate::workload::needs::{Needs, NeedsStep};

impl State {
    /// Return the service or job that a name in `needs` refers to, unless it is being removed.
    pub fn needed(&self, dependent: &ServiceRecord, name: &str) -> Option<&ServiceRecord> {
        let needed = self.service(&sibling(&dependent.name, name)).map(Arc::as_ref);
        needed.filter(|service| service.intent != Intent::Remove)
    }

    /// Return the names of the services and scheduled jobs that need this one.
    pub fn dependents<'a>(&'a self, service: &'a ServiceRecord) -> impl Iterator<Item = &'a str> {
        let service_name = local_name(&service.name);
        self.services_in(project_of(&service.name), "")
            .filter(|other| other.intent != Intent::Remove)
            .filter(|other| other.job_spec().is_none_or(|job| job.schedule.is_some()))
            .filter(move |other| {
                other.needs_of(other.declared()).iter().any(|name| name == service_name)
            })
            .map(|other| local_name(&other.name))
    }

    /// Check the needs of a declaration. A dry run may refer to a service that an earlier file of
    /// the same command would create.
    ///
    /// # Errors
    /// [`Refusal::Invalid`] that names the cycle, or the unknown need.
    pub fn check_needs(&self, service: &ServiceRecord, is_dry: bool) -> Result<(), Refusal> {
        if let Some(cycle) = self.cycle(service, ServiceRecord::declared) {
            return Err(rules::invalid("needs", format!("a cycle: {cycle}; remove one of these")));
        }
        let mut names = service.needs_of(service.declared()).iter();
        names.find(|name| !is_dry && self.needed(service, name).is_none()).map_or(Ok(()), |name| {
            let reason = format!(
                "there is no service or job {name}: apply it first, or both with {}",
                Advice::new(AdviceVerb::Apply, &service.name)
            );
            Err(rules::invalid("needs", reason))
        })
    }

    /// Describe the shortest chain of needs that leads from a service back to it, using one version
    /// of each.
    pub fn cycle(
        &self,
        start: &ServiceRecord,
        version: fn(&ServiceRecord) -> u64,
    ) -> Option<String> {
        let start_name = local_name(&start.name);
        let mut needed_by: BTreeMap<&str, &str> = BTreeMap::new();
        let mut queue = VecDeque::from([start]);
        while !needed_by.contains_key(start_name) {
            let service = queue.pop_front()?;
            for name in service.needs_of(version(service)) {
                needed_by.entry(name).or_insert_with(|| {
                    queue.extend(self.needed(start, name));
                    local_name(&service.name)
                });
            }
        }
        let predecessor =
            |name: &&str| needed_by.get(*name).copied().filter(|name| *name != start_name);
        let mut chain: Vec<&str> =
            std::iter::successors(Some(start_name), predecessor).chain([start_name]).collect();
        chain.reverse();
        Some(chain.join(" needs "))
    }

    /// Give a run the outputs of the needed runs that have just succeeded. The outputs are then
    /// retained even if those runs are deleted.
    pub(super) fn take_over_outputs(
        &self,
        service: &mut ServiceRecord,
        number: u64,
        needs: &Needs,
    ) -> Result<(), Refusal> {
        let version =
            service.job.as_ref().and_then(|job| job.runs.get(&number)).map_or(0, |run| run.version);
        let ends = service.spec(version).ok().and_then(|spec| spec.job.as_ref());
        let ends = ends.map_or_default(|job| job.needs_end.clone());
        let Some(run) = service.job.as_mut().and_then(|job| job.run_mut(number)) else {
            return Ok(());
        };
        for (name, bound) in needs.bound.iter().filter(|(_, bound)| bound.is_met) {
            if !run.needed_outputs.contains_key(name) {
                let job =
                    self.service_by_id(bound.id).and_then(|needed_job| needed_job.job.as_ref());
                let needed = job.and_then(|job| job.runs.get(&bound.number));
                if needed.is_none() && !ends.contains_key(name) {
                    // The needed run was deleted between the leader's decision and this entry.
                    return Err(Refusal::ServiceBusy { name: service.name.clone() });
                }
                let history = needed.and_then(|needed| needed.history.as_ref());
                let outputs = history.map(|history| history.outputs.clone());
                run.needed_outputs.insert(name.clone(), Arc::new(outputs.unwrap_or_default()));
            }
        }
        Ok(())
    }

    pub(super) fn record_needs_events(&mut self, service: &ServiceRecord, steps: &[NeedsStep]) {
        let version = service.rollout.target();
        for step in steps {
            let detail = match (step, &service.waiting) {
                (NeedsStep::Version(_), Some(waiting)) => waiting.to_string(),
                (NeedsStep::Version(_), None) => format!("version {version}: its needs are met"),
                (NeedsStep::Restart(name), _) => {
                    format!("version {version}: the address of {name} changed")
                }
                (NeedsStep::Moved(name, _), _) if !service.stale.is_empty() => {
                    format!("the address of {name} changed")
                }
                _ => continue,
            };
            self.record_service_event(EventKind::RolloutChanged, &service.name, &detail);
        }
    }
}
