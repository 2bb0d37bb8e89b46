//! How much more the quotas of projects and of their owners allow.

use std::collections::BTreeMap;
use std::sync::Arc;

use zlayer_core::advice::AdviceVerb;
use zlayer_core::project::{ProjectRecord, Quota};
use zlayer_core::resources::{Amounts, Bytes, Demand};
use zlayer_core::usage::Holder;

static NOTHING: Amounts = Amounts { cpu_millicores: 0, memory_bytes: 0, devices: BTreeMap::new() };

/// The quotas of each project that has any, and what counts against them.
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
    is_owners: bool,
    resource: &'a str,
    wants: u64,
    held: u64,
    most: u64,
}

impl<'a> Limit<'a> {
    fn all(
        quota: &'a Quota,
        held: &'a Amounts,
        demand: &'a Demand,
        is_owners: bool,
    ) -> impl Iterator<Item = Self> {
        let limit = move |resource, wants, held, most: Option<u64>| {
            most.filter(|_| wants > 0).map(|most| Limit { is_owners, resource, wants, held, most })
        };
        let devices = demand.devices.iter().filter_map(move |one| {
            let most = quota.devices.get(&one.kind).copied();
            limit(one.kind.as_str(), one.thousandths.into(), held.device(&one.kind), most)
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
    /// Return the quotas of these projects, with nothing held.
    pub(super) fn unused<'a>(projects: impl Iterator<Item = &'a ProjectRecord>) -> Self {
        let none = Quota::default();
        let limited = projects.filter(|one| one.quota != none || one.owner_quota != none);
        let unused = |one: &ProjectRecord| Allowance {
            quota: Arc::new(one.quota.clone()),
            owner_quota: (one.owner_quota != none).then(|| Arc::new(one.owner_quota.clone())),
            held: Amounts::default(),
            by_owner: BTreeMap::new(),
        };
        Self(limited.map(|one| (one.name.as_str().into(), unused(one))).collect())
    }

    /// Return the allowance of one project alone; none if it has no quota.
    pub(super) fn only(&self, project: &str) -> Option<Self> {
        let (name, own) = self.0.get_key_value(project)?;
        Some(Self([(Arc::clone(name), own.clone())].into()))
    }

    /// Return the owner's limits, then the project's.
    fn limits<'a>(
        &'a self,
        holder: Holder<'a>,
        demand: &'a Demand,
    ) -> impl Iterator<Item = Limit<'a>> {
        self.0.get(holder.project).into_iter().flat_map(move |own| {
            let held = own.by_owner.get(holder.owner).unwrap_or(&NOTHING);
            let of_owner =
                own.owner_quota.iter().flat_map(move |quota| Limit::all(quota, held, demand, true));
            of_owner.chain(Limit::all(&own.quota, &own.held, demand, false))
        })
    }

    /// Return how many more replicas the quotas allow; `u32::MAX` if they do not limit them.
    pub(crate) fn places(&self, holder: Holder<'_>, demand: &Demand) -> u32 {
        self.limits(holder, demand).map(|limit| limit.places()).min().unwrap_or(u32::MAX)
    }

    /// Whether the owner's own quota has no room for one more replica, so that the end of a colleague's would not help.
    pub(crate) fn is_owner_full(&self, holder: Holder<'_>, demand: &Demand) -> bool {
        self.limits(holder, demand).any(|limit| limit.is_owners && limit.places() == 0)
    }

    pub(crate) fn hold(&mut self, holder: Holder<'_>, demand: &Demand, count: u32) {
        self.change(holder, |held| held.add(&Amounts::of(demand, count)));
    }

    pub(crate) fn release(&mut self, holder: Holder<'_>, demand: &Demand, count: u32) {
        self.change(holder, |held| held.subtract(&Amounts::of(demand, count)));
    }

    /// Change what a project holds, and what an owner in it holds.
    pub(super) fn change(&mut self, holder: Holder<'_>, change: impl Fn(&mut Amounts)) {
        let Some(own) = self.0.get_mut(holder.project) else { return };
        change(&mut own.held);
        if own.owner_quota.is_some() {
            let held = own.by_owner.entry(holder.owner.to_owned()).or_default();
            change(held);
            if held.is_empty() {
                own.by_owner.remove(holder.owner);
            }
        }
    }

    /// Whether the project or the owner holds more than its quota of something that this demand asks for.
    pub(crate) fn is_exceeded(&self, holder: Holder<'_>, demand: &Demand) -> bool {
        self.limits(holder, demand).any(|limit| limit.held > limit.most)
    }

    /// Whether a project or an owner holds more than its quota, which was lowered.
    pub(crate) fn is_any_exceeded(&self) -> bool {
        let exceeds = |held: &Amounts, quota: &Quota| {
            quota.cpu_millicores.is_some_and(|most| held.cpu_millicores > most)
                || quota.memory_bytes.is_some_and(|most| held.memory_bytes > most)
                || quota.devices.iter().any(|(kind, most)| held.device(kind) > *most)
        };
        self.0.values().any(|own| {
            let by_owner = |quota: &Quota| own.by_owner.values().any(|held| exceeds(held, quota));
            exceeds(&own.held, &own.quota) || own.owner_quota.as_deref().is_some_and(by_owner)
        })
    }

    /// Say why this many replicas would not fit a quota even if nothing were held, and which command raises that quota.
    pub(super) fn excess(
        &self,
        holder: Holder<'_>,
        demand: &Demand,
        count: u32,
    ) -> Option<(String, AdviceVerb)> {
        let limit = self.limits(holder, demand).find(|one| one.most / one.wants < count.into())?;
        let (project, resource, most) = (holder.project, limit.resource, limit.show(limit.most));
        let wants = limit.show(limit.wants.saturating_mul(count.into()));
        let (whose, raise) = if limit.is_owners {
            ("each owner in ", AdviceVerb::ProjectOwnerQuota)
        } else {
            ("", AdviceVerb::ProjectQuota)
        };
        let why = format!(
            "it can never fit the quota of {whose}project {project}: {resource}: wants {wants}, quota {most}"
        );
        Some((why, raise))
    }

    /// Say why the quotas do not allow this many more replicas.
    pub(crate) fn lack(&self, holder: Holder<'_>, demand: &Demand, count: u32) -> Option<String> {
        let limit = self.limits(holder, demand).find(|limit| limit.places() < count)?;
        if let Some((why, _)) = self.excess(holder, demand, count) {
            return Some(why);
        }
        let (Holder { project, owner }, resource) = (holder, limit.resource);
        let whose = if limit.is_owners { format!("owner {owner} in ") } else { String::new() };
        let amounts = [limit.wants.saturating_mul(count.into()), limit.held, limit.most];
        let [wants, held, most] = amounts.map(|amount| limit.show(amount));
        Some(format!(
            "quota of {whose}project {project}: {resource}: wants {wants}, {held} of {most} in use"
        ))
    }
}
