//! A line: the queue entries of one account at one priority. Entries with the same demand are
//! grouped, so that a pass can skip them together.

use std::collections::btree_map::Range;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound::{Excluded, Unbounded};
use std::sync::Arc;

use zlayer_core::record::NodeId;
use zlayer_core::resources::Demand;
use zlayer_core::usage::Account;

use super::tenure::Tenure;
use crate::sharing::Age;

/// Maximum number of groups per line, enough for the steps of a large workflow. Entries with
/// further demands are visited one by one.
const GROUPS_MAX: usize = 64;

/// Number of different time limits in a group that backfill considers, beginning with the shortest.
const TENURES_MAX: usize = 64;

/// Sort key of a queue entry. Two new jobs may have the same id until they are committed, so the
/// name is part of the key.
pub(super) type Key = (Age, Arc<str>);

/// The entries of a line that have not been visited yet.
pub(super) type Rest<'a> = Range<'a, Key, Queued>;

/// A run that has not ended, or a service that holds resources or waits for room.
#[derive(Debug, Clone)]
pub struct Queued {
    /// Qualified name of the job or service.
    pub name: Arc<str>,
    /// Number of the run; 0 for a service.
    pub run: u64,
    /// Resources of one task or replica.
    pub demand: Demand,
    /// Number of replicas that this run or service has.
    pub held: u32,
    /// Number of further replicas that this run or service wants, but has no capacity for.
    pub missing: u32,
    /// Minimum number of replicas that must fit at once for this run or service to start.
    pub(super) needed: u32,
    pub(super) tenure: Tenure,
    pub(super) age: Age,
    pub(super) account: Account,
    pub(super) is_gang: bool,
    /// Whether capacity can be reserved for this entry.
    pub(super) has_turn: bool,
    /// Nodes on which this service's new replicas will take over their predecessors' resources. No
    /// capacity is reserved for those replicas.
    pub(super) awaited_homes: Vec<NodeId>,
}

impl Queued {
    /// Whether this run or service waits for its first replica.
    pub(super) fn is_unstarted(&self) -> bool {
        self.held == 0 && self.missing > 0
    }
}

/// Queue entries that have the same demand, and wait for their first replica.
#[derive(Debug, Clone)]
struct Group {
    demand: Demand,
    needed: u32,
    keys: BTreeSet<Key>,
    /// The same keys, by how long the entries' tasks can keep their resources.
    by_tenure: BTreeMap<Tenure, BTreeSet<Key>>,
}

impl Group {
    fn insert(&mut self, key: &Key, tenure: Tenure) {
        self.keys.insert(key.clone());
        self.by_tenure.entry(tenure).or_default().insert(key.clone());
    }

    fn remove(&mut self, key: &Key, tenure: Tenure) {
        if self.keys.remove(key)
            && let Some(alike) = self.by_tenure.get_mut(&tenure)
            && alike.remove(key)
            && alike.is_empty()
        {
            self.by_tenure.remove(&tenure);
        }
    }
}

/// One account's entries at one priority, oldest first.
#[derive(Debug, Clone, Default)]
pub(super) struct Line {
    entries: BTreeMap<Key, Queued>,
    /// Each entry for which capacity can be reserved (`has_turn`) is in one of these groups, or in
    /// `ungrouped`.
    groups: Vec<Group>,
    ungrouped: BTreeSet<Key>,
}

impl Line {
    /// Add an entry under a key that the line does not have.
    pub(super) fn insert(&mut self, key: Key, queued: Queued) {
        if queued.has_turn {
            match self.group_for(&queued) {
                Some(group) => group.insert(&key, queued.tenure),
                None => _ = self.ungrouped.insert(key.clone()),
            }
        }
        self.entries.insert(key, queued);
    }

    fn group_for(&mut self, queued: &Queued) -> Option<&mut Group> {
        let is_alike =
            |group: &Group| group.needed == queued.needed && group.demand == queued.demand;
        let index = self.groups.iter().position(is_alike).unwrap_or(self.groups.len());
        if index == GROUPS_MAX || !queued.is_unstarted() {
            return None;
        }
        if index == self.groups.len() {
            self.groups.push(Group {
                demand: queued.demand.clone(),
                needed: queued.needed,
                keys: BTreeSet::new(),
                by_tenure: BTreeMap::new(),
            });
        }
        self.groups.get_mut(index)
    }

    pub(super) fn remove(&mut self, key: &Key) -> Option<Queued> {
        let queued = self.entries.remove(key)?;
        if !self.ungrouped.remove(key) {
            self.groups.retain_mut(|group| {
                group.remove(key, queued.tenure);
                !group.keys.is_empty()
            });
        }
        Some(queued)
    }

    pub(super) fn get(&self, key: &Key) -> Option<&Queued> {
        self.entries.get(key)
    }

    /// Return the waiting entries that backfill tries first. Of grouped entries with the same
    /// demand and tenure, that is only the oldest; [`Line::next_alike`] finds the others.
    pub(super) fn backfill_candidates(&self) -> BTreeSet<&Key> {
        let alike = self.groups.iter().flat_map(|group| group.by_tenure.values().take(TENURES_MAX));
        let is_waiting = |key: &&Key| self.get(key).is_some_and(|queued| queued.missing > 0);
        alike.filter_map(BTreeSet::first).chain(self.ungrouped.iter().filter(is_waiting)).collect()
    }

    /// Return the entry that follows this one in its group and has the same tenure.
    pub(super) fn next_alike(&self, key: &Key) -> Option<&Key> {
        let group = self.groups.iter().find(|group| group.keys.contains(key))?;
        let alike = group.by_tenure.get(&self.get(key)?.tenure)?;
        alike.range::<Key, _>((Excluded(key), Unbounded)).next()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    pub(super) fn values(&self) -> impl Iterator<Item = &Queued> {
        self.entries.values()
    }

    pub(super) fn whole(&self) -> Rest<'_> {
        self.entries.range::<Key, _>(..)
    }

    /// Return about how many entries can be visited for the cost of [`Line::skip`].
    pub(super) fn skip_cost(&self) -> usize {
        2 * self.groups.len()
    }

    /// Skip ahead from `after`, past entries that can reserve no capacity and past groups for which
    /// `is_hopeless` is true. Return the remaining entries, and one skipped entry of each group.
    pub(super) fn skip(
        &self,
        after: &Key,
        is_hopeless: impl Fn(&Queued) -> bool,
    ) -> (Rest<'_>, Vec<&Queued>) {
        let first_of = |keys: &BTreeSet<Key>| {
            self.entries.get_key_value(keys.range::<Key, _>((Excluded(after), Unbounded)).next()?)
        };
        let firsts = self.groups.iter().filter_map(|group| first_of(&group.keys));
        let (hopeless, others): (Vec<_>, Vec<_>) =
            firsts.partition(|(_, queued)| is_hopeless(queued));
        let next = others.into_iter().chain(first_of(&self.ungrouped)).map(|(key, _)| key).min();
        let skipped = hopeless.into_iter().filter(|(key, _)| next.is_none_or(|next| *key < next));
        let rest = next.map_or_default(|next| self.entries.range::<Key, _>(next..));
        (rest, skipped.map(|(_, queued)| queued).collect())
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use proptest::prelude::*;

    use super::*;
    use zlayer_core::time::UnixMs;

    fn key(number: u64) -> Key {
        ((UnixMs(number), number, 1), "job".into())
    }

    fn add(line: &mut Line, number: u64, cpu_millicores: u32, held: u32, has_turn: bool) {
        let (age, name) = key(number);
        let demand = Demand { cpu_millicores, ..Demand::default() };
        let account = Account { project: String::new(), owner: String::new() };
        let run = 1;
        let missing = 1;
        let needed = 1;
        let is_gang = false;
        let queued = Queued {
            name,
            run,
            demand,
            held,
            missing,
            needed,
            tenure: Tenure::UNLIMITED,
            age,
            account,
            is_gang,
            has_turn,
            awaited_homes: Vec::new(),
        };
        line.insert(key(number), queued);
    }

    #[test]
    fn skipping_visits_one_entry_per_demand() {
        let mut line = Line::default();
        let visits = Cell::new(0);
        for number in 1..=2_000 {
            add(&mut line, number, number as u32 % 3, 0, number % 5 > 0);
        }
        let (rest, skipped) = line.skip(&key(0), |_| {
            visits.set(visits.get() + 1);
            true
        });
        assert_eq!((rest.count(), skipped.len(), visits.get()), (0, 3, 3));
    }

    proptest! {
        #[test]
        fn only_hopeless_entries_are_skipped_and_each_of_their_demands_is_named(
            steps in prop::collection::vec((0..150_u64, 0..90_u32, 0..20_u32), 0..300),
            after in 0..150_u64,
        ) {
            let mut line = Line::default();
            for (number, cpu, kind) in steps {
                line.remove(&key(number));
                if kind > 0 {
                    add(&mut line, number, cpu, u32::from(kind == 1), kind != 2);
                }
            }
            let cpu = |queued: &Queued| queued.demand.cpu_millicores;
            let (rest, named) = line.skip(&key(after), |queued| cpu(queued) > 3);
            let mut skipped: Vec<_> = line.values().filter(|queued| queued.age.1 > after).collect();
            skipped.truncate(skipped.len() - rest.count());
            skipped.retain(|queued| queued.has_turn);
            prop_assert!(skipped.iter().all(|queued| queued.held == 0 && cpu(queued) > 3));
            let demands = |all: Vec<&Queued>| all.into_iter().map(cpu).collect::<BTreeSet<_>>();
            prop_assert_eq!(demands(named), demands(skipped));
        }
    }
}
