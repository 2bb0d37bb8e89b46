//! What projects hold, and how much more their quotas allow.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::ledger::holdings;
use crate::advice::{Advice, AdviceVerb};
use crate::job::JobVerb;
use crate::placement::{Amounts, Bytes, Demand};
use crate::project::{DEFAULT, ProjectRecord, Quota, project_of};
use crate::service::{Kind, NewReplica, ServiceRecord, ServiceVerb};

/// The quota of each project that has one, and what counts against it. Methods take the qualified name of a service or job.
#[derive(Debug, Clone, Default)]
pub(crate) struct Allowances(BTreeMap<Arc<str>, (Arc<Quota>, Amounts)>);

/// One resource that a replica asks for, and that a quota limits.
struct Limit<'a> {
    resource: &'a str,
    wants: u64,
    held: u64,
    most: u64,
}

impl Limit<'_> {
    fn places(&self) -> u32 {
        u32::try_from(self.most.saturating_sub(self.held) / self.wants).unwrap_or(u32::MAX)
    }

    fn show(&self, amount: u64) -> String {
        match self.resource {
            "memory" => Bytes(amount).to_string(),
            _ => (amount as f64 / 1e3).to_string(),
        }
    }
}

impl Allowances {
    fn limits<'a>(&'a self, name: &str, demand: &'a Demand) -> impl Iterator<Item = Limit<'a>> {
        let limit = |resource, wants, held, most: Option<u64>| {
            most.filter(|_| wants > 0).map(|most| Limit { resource, wants, held, most })
        };
        self.0.get(project_of(name)).into_iter().flat_map(move |(quota, held)| {
            let devices = demand.devices.iter().filter_map(move |one| {
                let most = quota.devices.get(&one.kind).copied();
                limit(one.kind.as_str(), one.thousandths.into(), held.device(&one.kind), most)
            });
            let cpu = demand.cpu_millicores.into();
            devices
                .chain(limit("cpu", cpu, held.cpu_millicores, quota.cpu_millicores))
                .chain(limit("memory", demand.memory_bytes, held.memory_bytes, quota.memory_bytes))
        })
    }

    /// Return how many more replicas the quota allows; `u32::MAX` if it does not limit them.
    pub(crate) fn places(&self, name: &str, demand: &Demand) -> u32 {
        self.limits(name, demand).map(|limit| limit.places()).min().unwrap_or(u32::MAX)
    }

    pub(crate) fn hold(&mut self, name: &str, demand: &Demand, count: u32) {
        if let Some(held) = self.held(name) {
            held.add(&Amounts::of(demand, count));
        }
    }

    pub(crate) fn release(&mut self, name: &str, demand: &Demand, count: u32) {
        if let Some(held) = self.held(name) {
            held.subtract(&Amounts::of(demand, count));
        }
    }

    fn held(&mut self, name: &str) -> Option<&mut Amounts> {
        self.0.get_mut(project_of(name)).map(|(_, held)| held)
    }

    /// Whether the project holds more than its quota of something that this demand asks for.
    pub(crate) fn is_exceeded(&self, name: &str, demand: &Demand) -> bool {
        self.limits(name, demand).any(|limit| limit.held > limit.most)
    }

    /// Whether a project holds more than its quota, which was lowered.
    pub(crate) fn is_any_exceeded(&self) -> bool {
        self.0.values().any(|(quota, held)| {
            quota.cpu_millicores.is_some_and(|most| held.cpu_millicores > most)
                || quota.memory_bytes.is_some_and(|most| held.memory_bytes > most)
                || quota.devices.iter().any(|(kind, most)| held.device(kind) > *most)
        })
    }

    /// Say why this many replicas would not fit the quota even if the project held nothing.
    pub(crate) fn excess(&self, name: &str, demand: &Demand, count: u32) -> Option<String> {
        let limit = self.limits(name, demand).find(|one| one.most / one.wants < count.into())?;
        let (project, resource, most) = (project_of(name), limit.resource, limit.show(limit.most));
        let wants = limit.show(limit.wants.saturating_mul(count.into()));
        Some(format!(
            "it can never fit the quota of project {project}: {resource}: wants {wants}, quota {most}"
        ))
    }

    /// Say why the quota does not allow this many more replicas.
    pub(crate) fn lack(&self, name: &str, demand: &Demand, count: u32) -> Option<String> {
        let limit = self.limits(name, demand).find(|limit| limit.places() < count)?;
        let (project, resource) = (project_of(name), limit.resource);
        let amounts = [limit.wants.saturating_mul(count.into()), limit.held, limit.most];
        let [wants, held, most] = amounts.map(|amount| limit.show(amount));
        Some(self.excess(name, demand, count).unwrap_or(format!(
            "quota of project {project}: {resource}: wants {wants}, {held} of {most} in use"
        )))
    }
}

/// The leader's count of what projects hold.
#[derive(Debug, Clone, Default)]
pub struct Quotas {
    pub(crate) left: Allowances,
    /// What each service and job outside `default` holds, by qualified name.
    held: BTreeMap<String, Amounts>,
}

impl Quotas {
    /// Take over the quotas of all projects.
    pub(crate) fn set_projects<'a>(&mut self, projects: impl Iterator<Item = &'a ProjectRecord>) {
        let limited = projects.filter(|project| project.quota != Quota::default());
        let unused = |one: &ProjectRecord| (Arc::new(one.quota.clone()), Amounts::default());
        self.left.0 = limited.map(|one| (one.name.as_str().into(), unused(one))).collect();
        for (name, own) in &self.held {
            self.left.held(name).into_iter().for_each(|held| held.add(own));
        }
    }

    /// Note that a service holds its replicas and these starts.
    pub(crate) fn set<'a>(
        &mut self,
        service: &ServiceRecord,
        starts: impl IntoIterator<Item = &'a NewReplica>,
    ) {
        if project_of(&service.name) == DEFAULT {
            return;
        }
        self.forget(&service.name);
        let own = held_with(service, starts);
        self.left.held(&service.name).into_iter().for_each(|held| held.add(&own));
        if !own.is_empty() {
            self.held.insert(service.name.clone(), own);
        }
    }

    /// Note that a service holds nothing.
    pub(crate) fn forget(&mut self, name: &str) {
        if let (Some(own), Some(held)) = (self.held.remove(name), self.left.held(name)) {
            held.subtract(&own);
        }
    }

    /// Return the allowance of a service's project, if the service held its replicas and these starts.
    pub(crate) fn beside(&self, service: &ServiceRecord, starts: &[NewReplica]) -> Allowances {
        let own = self.left.0.get_key_value(project_of(&service.name));
        let own = own.map(|(project, (quota, held))| {
            let mut held = held.clone();
            self.held.get(&service.name).into_iter().for_each(|before| held.subtract(before));
            held.add(&held_with(service, starts));
            (Arc::clone(project), (Arc::clone(quota), held))
        });
        Allowances(own.into_iter().collect())
    }

    /// Say why a verb, which has made `service` of one that wanted `before` replicas, asks for what can never fit the quota.
    pub(crate) fn refusal(
        &self,
        service: &ServiceRecord,
        before: u32,
        verb: &ServiceVerb,
    ) -> Option<String> {
        let version = match verb {
            ServiceVerb::Job(JobVerb::Retry { run }) => {
                let job = service.job.as_ref()?;
                job.runs.get(&run.unwrap_or(job.last_run))?.version
            }
            ServiceVerb::Apply { .. } | ServiceVerb::Start | ServiceVerb::Job(JobVerb::Trigger) => {
                service.version_after(verb)
            }
            _ => Some(service.rollout.target()).filter(|_| service.wanted > before)?,
        };
        let spec = service.spec(version).ok()?;
        let count = match &spec.job {
            Some(job) => job.lanes_needed(),
            None if spec.kind == Kind::Service => service.wanted,
            None => 1,
        };
        let excess = self.left.excess(&service.name, &spec.place, count)?;
        let raise = Advice::new(AdviceVerb::ProjectQuota, project_of(&service.name));
        Some(format!("{excess}; ask for less, or have an admin raise it with {raise}"))
    }
}

fn held_with<'a>(
    service: &ServiceRecord,
    starts: impl IntoIterator<Item = &'a NewReplica>,
) -> Amounts {
    let mut sum = Amounts::default();
    holdings(service).for_each(|(_, held)| sum.add(&held));
    let specs = starts.into_iter().filter_map(|new| service.spec(new.version).ok());
    specs.for_each(|spec| sum.add(&Amounts::of(&spec.place, 1)));
    sum
}
