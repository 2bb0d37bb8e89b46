//! Computes how many more replicas the quotas of projects and owners allow.

use std::collections::BTreeMap;
use std::sync::Arc;

use zlayer_core::advice::AdviceVerb;
use zlayer_core::project::{ProjectRecord, Quota};
use zlayer_core::resources::{Amounts, Bytes, Demand};
use zlayer_core::usage::Holder;

static NOTHING: Amounts = Amounts { cpu_millicores: 0, memory_bytes: 0, devices: BTreeMap::new() };

/// The quotas and current usage of each project that has a quota.
#[derive(Debug, Clone, Default)]
pub(crate) struct Allowances(BTreeMap<Arc<str>, Allowance>);

#[derive(Debug, Clone)]
struct Allowance {
    quota: Arc<Quota>,
    owner_quota: Option<Arc<Quota>>,
    held: Amounts,
    /// What each owner holds; counted only if owners have a quota.
    by_owner: BTreeMap<String, Amounts>,
}

/// One resource that a replica asks for, and that a quota limits.
struct Limit<'a> {
    /// The quota is that of an owner, not of the whole project.
    is_per_owner: bool,
    resource: &'a str,
    wants: u64,
    held: u64,
    max: u64,
}

impl<'a> Limit<'a> {
    fn all(
        quota: &'a Quota,
        held: &'a Amounts,
        demand: &'a Demand,
        is_per_owner: bool,
    ) -> impl Iterator<Item = Self> {
        let limit = move |resource, wants, held, max: Option<u64>| {
            max.filter(|_| wants > 0).map(|max| Limit { is_per_owner, resource, wants, held, max })
        };
        let devices = demand.devices.iter().filter_map(move |device| {
            let max = quota.devices.get(&device.kind).copied();
            limit(device.kind.as_str(), device.thousandths.into(), held.device(&device.kind), max)
        });
        let cpu = demand.cpu_millicores.into();
        devices.chain(limit("cpu", cpu, held.cpu_millicores, quota.cpu_millicores)).chain(limit(
            "memory",
            demand.memory_bytes,
            held.memory_bytes,
            quota.memory_bytes,
        ))
    }

    fn places(&self) -> u32 {
        u32::try_from(self.max.saturating_sub(self.held) / self.wants).unwrap_or(u32::MAX)
    }

    fn show(&self, amount: u64) -> String {
        match self.resource {
            "memory" => Bytes(amount).to_string(),
            _ => (amount as f64 / 1e3).to_string(),
        }
    }
}

impl Allowances {
    /// Return the quotas of these projects, with nothing held.
    pub(super) fn unused<'a>(projects: impl Iterator<Item = &'a ProjectRecord>) -> Self {
        let no_quota = Quota::default();
        let limited =
            projects.filter(|project| project.quota != no_quota || project.owner_quota != no_quota);
        let unused = |project: &ProjectRecord| Allowance {
            quota: Arc::new(project.quota.clone()),
            owner_quota: (project.owner_quota != no_quota)
                .then(|| Arc::new(project.owner_quota.clone())),
            held: Amounts::default(),
            by_owner: BTreeMap::new(),
        };
        Self(limited.map(|project| (project.name.as_str().into(), unused(project))).collect())
    }

    /// Return the allowance of one project alone; none if it has no quota.
    pub(super) fn only(&self, project: &str) -> Option<Self> {
        let (name, allowance) = self.0.get_key_value(project)?;
        Some(Self([(Arc::clone(name), allowance.clone())].into()))
    }

    /// Return the owner's limits, then the project's.
    fn limits<'a>(
        &'a self,
        holder: Holder<'a>,
        demand: &'a Demand,
    ) -> impl Iterator<Item = Limit<'a>> {
        self.0.get(holder.project).into_iter().flat_map(move |allowance| {
            let held = allowance.by_owner.get(holder.owner).unwrap_or(&NOTHING);
            let owner_limits = allowance
                .owner_quota
                .iter()
                .flat_map(move |quota| Limit::all(quota, held, demand, true));
            owner_limits.chain(Limit::all(&allowance.quota, &allowance.held, demand, false))
        })
    }

    /// Return how many more replicas the quotas allow; `u32::MAX` if they do not limit them.
    pub(crate) fn places(&self, holder: Holder<'_>, demand: &Demand) -> u32 {
        self.limits(holder, demand).map(|limit| limit.places()).min().unwrap_or(u32::MAX)
    }

    /// Return how many replicas the quotas would allow if nothing else were held.
    pub(super) fn places_if_unused(&self, holder: Holder<'_>, demand: &Demand) -> u64 {
        self.limits(holder, demand).map(|limit| limit.max / limit.wants).min().unwrap_or(u64::MAX)
    }

    pub(super) fn has_quota(&self, project: &str) -> bool {
        self.0.contains_key(project)
    }

    /// Whether the owner's own quota is exhausted, so that another owner's replica exiting would
    /// not help.
    pub(crate) fn is_owner_full(&self, holder: Holder<'_>, demand: &Demand) -> bool {
        self.limits(holder, demand).any(|limit| limit.is_per_owner && limit.places() == 0)
    }

    pub(crate) fn hold(&mut self, holder: Holder<'_>, demand: &Demand, count: u32) {
        self.change(holder, |held| held.add(&Amounts::for_replicas(demand, count)));
    }

    pub(crate) fn release(&mut self, holder: Holder<'_>, demand: &Demand, count: u32) {
        self.change(holder, |held| held.subtract(&Amounts::for_replicas(demand, count)));
    }

    /// Change what a project holds, and what an owner in it holds.
    pub(super) fn change(&mut self, holder: Holder<'_>, change: impl Fn(&mut Amounts)) {
        let Some(allowance) = self.0.get_mut(holder.project) else { return };
        change(&mut allowance.held);
        if allowance.owner_quota.is_some() {
            let held = allowance.by_owner.entry(holder.owner.to_owned()).or_default();
            change(held);
            if held.is_empty() {
                allowance.by_owner.remove(holder.owner);
            }
        }
    }

    /// Whether the project or the owner exceeds its quota for a resource that this demand uses.
    pub(crate) fn is_exceeded(&self, holder: Holder<'_>, demand: &Demand) -> bool {
        self.limits(holder, demand).any(|limit| limit.held > limit.max)
    }

    /// Whether any project or owner exceeds its quota, as happens when a quota is lowered.
    pub(crate) fn is_any_exceeded(&self) -> bool {
        let exceeds = |held: &Amounts, quota: &Quota| {
            quota.cpu_millicores.is_some_and(|max| held.cpu_millicores > max)
                || quota.memory_bytes.is_some_and(|max| held.memory_bytes > max)
                || quota.devices.iter().any(|(kind, max)| held.device(kind) > *max)
        };
        self.0.values().any(|allowance| {
            let by_owner =
                |quota: &Quota| allowance.by_owner.values().any(|held| exceeds(held, quota));
            exceeds(&allowance.held, &allowance.quota)
                || allowance.owner_quota.as_deref().is_some_and(by_owner)
        })
    }

    /// Explain why this many replicas would exceed a quota even with no other usage, and return the
    /// command that raises that quota.
    pub(super) fn excess(
        &self,
        holder: Holder<'_>,
        demand: &Demand,
        count: u32,
    ) -> Option<(String, AdviceVerb)> {
        let limit =
            self.limits(holder, demand).find(|limit| limit.max / limit.wants < count.into())?;
        let project = holder.project;
        let resource = limit.resource;
        let max = limit.show(limit.max);
        let wants = limit.show(limit.wants.saturating_mul(count.into()));
        let (whose, raise) = if limit.is_per_owner {
            ("each owner in ", AdviceVerb::ProjectOwnerQuota)
        } else {
            ("", AdviceVerb::ProjectQuota)
        };
        let reason = format!(
            "it can never fit the quota of {whose}project {project}: {resource}: wants {wants}, quota {max}"
        );
        Some((reason, raise))
    }

    /// Explain why the quotas do not allow this many more replicas, if they don't.
    pub(crate) fn quota_shortage(
        &self,
        holder: Holder<'_>,
        demand: &Demand,
        count: u32,
    ) -> Option<String> {
        let limit = self.limits(holder, demand).find(|limit| limit.places() < count)?;
        if let Some((reason, _)) = self.excess(holder, demand, count) {
            return Some(reason);
        }
        let Holder { project, owner } = holder;
        let resource = limit.resource;
        let whose = if limit.is_per_owner { format!("owner {owner} in ") } else { String::new() };
        let amounts = [limit.wants.saturating_mul(count.into()), limit.held, limit.max];
        let [wants, held, max] = amounts.map(|amount| limit.show(amount));
        Some(format!(
            "quota of {whose}project {project}: {resource}: wants {wants}, {held} of {max} in use"
        ))
    }
}
