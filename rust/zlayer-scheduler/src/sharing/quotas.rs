//! Tracks the resources that each project and owner holds against its quota.

use std::collections::BTreeMap;

use zlayer_core::advice::Advice;
use zlayer_core::job::{JobVerb, NewLane};
use zlayer_core::project::{DEFAULT, ProjectRecord, project_of};
use zlayer_core::resources::{Amounts, Demand, ServiceId};
use zlayer_core::service::{Kind, NewReplica, ServiceRecord, ServiceVerb};
use zlayer_core::usage::{Account, Holder, holdings};

use super::allowances::Allowances;
use crate::placement::Fleet;

/// The resources of one service or job, by owner.
type Held = BTreeMap<Account, Amounts>;

/// The resources that each project and owner holds against its quota.
#[derive(Debug, Clone, Default)]
pub struct Quotas {
    pub(crate) left: Allowances,
    /// What each service and job outside `default` holds, by qualified name.
    held: BTreeMap<String, Held>,
    /// What services outside `default` have reserved for their updates.
    reserved: BTreeMap<ServiceId, Held>,
}

impl Quotas {
    /// Load the quotas of all projects.
    pub(crate) fn set_projects<'a>(&mut self, projects: impl Iterator<Item = &'a ProjectRecord>) {
        self.left = Allowances::unused(projects);
        for usage in self.held.values().chain(self.reserved.values()) {
            count(&mut self.left, usage, Amounts::add);
        }
    }

    /// Set a service's usage to its replicas plus these starts. For a job, `lanes` says which run
    /// each start belongs to.
    pub(crate) fn set<'a>(
        &mut self,
        service: &ServiceRecord,
        starts: impl IntoIterator<Item = &'a NewReplica>,
        lanes: &[NewLane],
    ) {
        if project_of(&service.name) == DEFAULT {
            return;
        }
        self.forget(&service.name);
        let usage = held_with(service, starts, lanes);
        count(&mut self.left, &usage, Amounts::add);
        if !usage.is_empty() {
            self.held.insert(service.name.clone(), usage);
        }
    }

    /// Remove a service's usage.
    pub(crate) fn forget(&mut self, name: &str) {
        if let Some(usage) = self.held.remove(name) {
            count(&mut self.left, &usage, Amounts::subtract);
        }
    }

    /// Reserve quota for a replica of this version, if there is enough.
    pub(crate) fn reserve(&mut self, service: &ServiceRecord, version: u64, demand: &Demand) {
        let holder = Holder::charged_for(service, version, 0);
        if holder.project != DEFAULT && self.left.places(holder, demand) > 0 {
            self.left.hold(holder, demand, 1);
            let reserved = self.reserved.entry(service.id).or_default();
            reserved
                .entry(Account::charged_for(service, version, 0))
                .or_default()
                .add(&Amounts::for_replicas(demand, 1));
        }
    }

    /// Free all quota that a service has reserved.
    pub(crate) fn unreserve(&mut self, service: ServiceId) {
        if let Some(reserved) = self.reserved.remove(&service) {
            count(&mut self.left, &reserved, Amounts::subtract);
        }
    }

    /// Return the remaining quota of a service's project, assuming that the service holds its
    /// current replicas plus `starts`.
    pub(crate) fn beside(
        &self,
        service: &ServiceRecord,
        starts: &[NewReplica],
        lanes: &[NewLane],
    ) -> Allowances {
        let Some(mut left) = self.left.only(project_of(&service.name)) else {
            return Allowances::default();
        };
        if let Some(before) = self.held.get(&service.name) {
            count(&mut left, before, Amounts::subtract);
        }
        count(&mut left, &held_with(service, starts, lanes), Amounts::add);
        left
    }

    /// Explain why a request can never fit the quota, if that is so. `service` is the result of the
    /// request, and `before` is its previous replica count.
    pub(crate) fn refusal(
        &self,
        service: &ServiceRecord,
        before: u32,
        verb: &ServiceVerb,
        fleet: &Fleet,
    ) -> Option<String> {
        let version = match verb {
            ServiceVerb::Job(JobVerb::Retry { run }) => {
                let job = service.job.as_ref()?;
                job.runs.get(&run.unwrap_or(job.last_run))?.version
            }
            ServiceVerb::Apply { .. } | ServiceVerb::Start | ServiceVerb::Job(JobVerb::Trigger) => {
                service.version_after(verb)
            }
            _ => (service.wanted > before).then_some(service.rollout.target())?,
        };
        let spec = service.spec(version).ok()?;
        let count = match &spec.job {
            Some(job) => job.lanes_needed(),
            None if spec.kind == Kind::Service => service.wanted,
            None => 1,
        };
        let holder = Holder::charged_for(service, version, 0);
        let demand = self.left.cheapest(holder, &spec.place, count, fleet);
        let (excess, raise) = self.left.excess(holder, &demand, count)?;
        let raise = Advice::new(raise, holder.project);
        Some(format!("{excess}; ask for less, or have an admin raise it with {raise}"))
    }
}

fn count(left: &mut Allowances, usage: &Held, operation: fn(&mut Amounts, &Amounts)) {
    for (account, amounts) in usage {
        left.change(account.holder(), |held| operation(held, amounts));
    }
}

fn held_with<'a>(
    service: &ServiceRecord,
    starts: impl IntoIterator<Item = &'a NewReplica>,
    lanes: &[NewLane],
) -> Held {
    let runs = lanes.iter().map(|lane| lane.run).chain(std::iter::repeat(0));
    let new = starts.into_iter().zip(runs).filter_map(|(new, run)| {
        let amounts = Amounts::for_grant(&service.spec(new.version).ok()?.place, &new.grant);
        (!amounts.is_empty()).then(|| (Account::charged_for(service, new.version, run), amounts))
    });
    let mut held = Held::new();
    for (account, amounts) in holdings(service).chain(new) {
        held.entry(account).or_default().add(&amounts);
    }
    held
}
