//! Fair share: the next lane (a replica that runs a job's tasks) goes to the project with the
//! lowest recent dominant usage relative to its weight. Within that project, it goes to the owner
//! with the lowest dominant usage.
//!
//! Usage is counted in fractions of the fleet's capacity, and the dominant usage is the largest
//! fraction over all resources. Each lane that an owner gets is charged some time in advance. So
//! owners with similar usage divide the fleet, rather than take all of it in turns.

use std::collections::{BTreeMap, BTreeSet};

use zlayer_core::resources::{Amounts, Demand, ServiceId};
use zlayer_core::time::UnixMs;
use zlayer_core::usage::{Account, MEMORY_UNIT, ResourceTime};

/// A run's creation time, job id and number. It breaks ties between equal usages.
pub(crate) type Age = (UnixMs, ServiceId, u64);

/// Sort key of a project or owner: the bit pattern of its score (which sorts like the score
/// itself), the age of its waiting run, and its index.
type Rank = (u64, Age, usize);

/// The usage of a project or an owner. One unit is the use of the fleet's whole capacity for one
/// millisecond.
#[derive(Default)]
struct Score {
    /// The usage of each resource: each kind of device, then cpu, then memory.
    used: Vec<f64>,
    /// The usage that is charged in advance for the largest run that was skipped because it did not
    /// fit.
    passed_over: f64,
}

impl Score {
    fn add(&mut self, parts: impl Iterator<Item = f64>, factor: f64) {
        for (index, part) in parts.enumerate() {
            match self.used.get_mut(index) {
                Some(used) => *used += part * factor,
                None => self.used.push(part * factor),
            }
        }
    }

    /// Return the score minus a bonus. The bonus never brings it to zero, so an owner without any
    /// usage always comes first.
    fn minus_bonus(&self, bonus: f64) -> f64 {
        let score = dominant_share(self.used.iter().copied()) + self.passed_over;
        score - bonus.min(score / 2.0)
    }
}

#[derive(Default)]
struct Project {
    score: Score,
    weight: u32,
    waiting: BTreeSet<Rank>,
    rank: Option<Rank>,
}

#[derive(Default)]
struct Owner {
    score: Score,
    project: usize,
    bonus: f64,
}

/// Decides which owner gets the capacity for the next job replica.
#[derive(Default)]
pub(crate) struct Turns<'a> {
    capacity: Amounts,
    advance_ms: f64,
    project_ids: BTreeMap<&'a str, usize>,
    owner_ids: BTreeMap<&'a Account, usize>,
    projects: Vec<Project>,
    owners: Vec<Owner>,
    waiting: BTreeSet<Rank>,
}

impl<'a> Turns<'a> {
    /// Start without any usage. Each job replica that an owner gets is charged as `advance_ms` of
    /// run time.
    pub(crate) fn new(capacity: Amounts, advance_ms: u64) -> Self {
        Self { capacity, advance_ms: advance_ms as f64, ..Self::default() }
    }

    fn project(&mut self, name: &'a str) -> usize {
        *self.project_ids.entry(name).or_insert_with(|| {
            self.projects.push(Project { weight: 1, ..Project::default() });
            self.projects.len() - 1
        })
    }

    /// Return the handle that identifies an account in the other methods.
    pub(crate) fn owner(&mut self, account: &'a Account) -> usize {
        let project = self.project(&account.project);
        *self.owner_ids.entry(account).or_insert_with(|| {
            self.owners.push(Owner { project, ..Owner::default() });
            self.owners.len() - 1
        })
    }

    pub(crate) fn set_weight(&mut self, project: &'a str, weight: u32) {
        let project = self.project(project);
        self.projects[project].weight = weight.max(1);
    }

    /// Charge an account for its recent usage.
    pub(crate) fn add_usage(&mut self, account: &'a Account, ResourceTime(used): &ResourceTime) {
        let owner = self.owner(account);
        let owner = &mut self.owners[owner];
        let cpu = used.cpu_millicores;
        let memory = used.memory_bytes as f64 * MEMORY_UNIT as f64;
        for score in [&mut owner.score, &mut self.projects[owner.project].score] {
            score.add(parts(&self.capacity, cpu, memory, |kind| used.device(kind)), 1.0);
        }
    }

    /// Add `count` job replicas with this demand to an owner's usage, as if each ran for
    /// `advance_ms`. The owner must not be queued by [`Self::enter`] at this time, because its sort
    /// key would go stale.
    pub(crate) fn charge(&mut self, owner: usize, demand: &Demand, count: u32) {
        let project = self.owners[owner].project;
        for score in [&mut self.owners[owner].score, &mut self.projects[project].score] {
            score.add(capacity_shares(&self.capacity, demand), self.advance_ms * f64::from(count));
        }
        self.rank(project);
    }

    /// Charge an owner for a run that did not fit at its turn. Otherwise its smaller runs could
    /// keep its usage just high enough for that run never to come first.
    pub(crate) fn pass_over(&mut self, owner: usize, demand: &Demand, count: u32) {
        let part = dominant_share(capacity_shares(&self.capacity, demand)) * f64::from(count);
        let advance = part.min(1.0) * self.advance_ms;
        let owner = &mut self.owners[owner];
        if advance > owner.score.passed_over {
            owner.score.passed_over = advance;
            let project = owner.project;
            let score = &mut self.projects[project].score;
            score.passed_over = score.passed_over.max(advance);
            self.rank(project);
        }
    }

    /// Queue an owner for a turn. An owner that wants to keep a running replica, whose demand is
    /// `keeps`, gets a bonus, because handing capacity over to another owner takes time.
    pub(crate) fn enter(&mut self, id: usize, age: Age, keeps: Option<&Demand>) {
        let part =
            keeps.map_or(0.0, |demand| dominant_share(capacity_shares(&self.capacity, demand)));
        let owner = &mut self.owners[id];
        owner.bonus = part * self.advance_ms / 2.0;
        let project = owner.project;
        let score = owner.score.minus_bonus(owner.bonus);
        self.projects[project].waiting.insert((score.to_bits(), age, id));
        self.rank(project);
    }

    /// Remove and return the owner whose turn is next.
    pub(crate) fn take(&mut self) -> Option<usize> {
        let &(.., project) = self.waiting.first()?;
        let (.., owner) = self.projects[project].waiting.pop_first()?;
        self.rank(project);
        Some(owner)
    }

    /// Whether no owner is waiting.
    pub(crate) fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    fn rank(&mut self, id: usize) {
        let project = &mut self.projects[id];
        if let Some(before) = project.rank {
            self.waiting.remove(&before);
        }
        project.rank = project.waiting.first().map(|&(_, age, owner)| {
            let score =
                project.score.minus_bonus(self.owners[owner].bonus) / f64::from(project.weight);
            (score.to_bits(), age, id)
        });
        self.waiting.extend(project.rank);
    }
}

fn dominant_share(parts: impl Iterator<Item = f64>) -> f64 {
    parts.fold(0.0, f64::max)
}

/// Return each amount as a fraction of the fleet's capacity, for every resource that the fleet has.
fn parts(
    capacity: &Amounts,
    cpu: u64,
    memory: f64,
    device: impl Fn(&str) -> u64,
) -> impl Iterator<Item = f64> {
    let devices = capacity.devices.iter().map(move |(kind, total)| (device(kind) as f64, *total));
    let others = [(cpu as f64, capacity.cpu_millicores), (memory, capacity.memory_bytes)];
    devices
        .chain(others)
        .filter(|(_, total)| *total > 0)
        .map(|(amount, total)| amount / total as f64)
}

fn capacity_shares(capacity: &Amounts, demand: &Demand) -> impl Iterator<Item = f64> {
    let cpu = demand.cpu_millicores.into();
    let memory = demand.memory_bytes as f64;
    parts(capacity, cpu, memory, |kind| demand.device(kind).into())
}
