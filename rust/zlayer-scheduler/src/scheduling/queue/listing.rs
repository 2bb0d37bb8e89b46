//! Lists the queue for users.

use std::collections::{BTreeMap, VecDeque};

use serde::Serialize;
use zlayer_core::project::Quota;
use zlayer_core::resources::Amounts;
use zlayer_core::usage::Account;

use super::line::Queued;
use super::round::Round;

/// An entry of the queue, with its position.
#[derive(Debug, Clone, Copy)]
pub struct Listed<'a> {
    /// The account that owns the entry.
    pub account: &'a Account,
    /// The run or service.
    pub queued: &'a Queued,
    /// The entry's position among those that wait for capacity, counted from 1.
    pub position: Option<usize>,
}

/// What a project holds, and what it waits for.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct ProjectTotals {
    /// Name of the project.
    pub project: String,
    /// Its share of a busy cluster, relative to other projects.
    pub weight: u32,
    /// The most that it may reserve.
    pub quota: Quota,
    /// What its replicas and tasks have reserved.
    pub held: Amounts,
    /// Resources of the work that could start now if there were more nodes. Work that the quota
    /// holds back does not count.
    pub unplaced: Amounts,
    /// Number of the tasks and replicas in `unplaced`.
    pub unplaced_count: u64,
    /// Runs and services that wait for room or for quota.
    pub waiting: u64,
}

impl<'a> Round<'a> {
    /// Return the first `limit` entries that `is_shown` selects, and the total number that it
    /// selects.
    ///
    /// Fully placed entries come first, then those that wait for capacity, then those that wait for
    /// something else.
    pub(in crate::scheduling) fn list(
        self,
        is_shown: &dyn Fn(&Account, &Queued) -> bool,
        limit: usize,
    ) -> (Vec<Listed<'a>>, usize) {
        let mut listed = Vec::new();
        let mut others = Vec::new();
        let mut total = 0;
        for (account, queued) in
            self.queue.entries().filter(|(account, queued)| is_shown(account, queued))
        {
            total += 1;
            if queued.missing == 0 {
                let group = if queued.held > 0 { &mut listed } else { &mut others };
                group.push(Listed { account, queued, position: None });
            }
        }
        let limit_here = limit.min(total - others.len());
        let mut position = 0;
        self.visit_waiting(&mut |account, queued| {
            position += 1;
            if is_shown(account, queued) {
                listed.push(Listed { account, queued, position: Some(position) });
            }
            listed.len() < limit_here
        });
        listed.append(&mut others);
        listed.truncate(limit);
        (listed, total)
    }

    /// Visit the entries that wait for capacity, until `visit` returns false. Within a priority,
    /// entries with a reservation come first, in the order of their turns. The others follow in the
    /// order in which they would get turns if all tasks took equally long.
    fn visit_waiting(self, visit: &mut dyn FnMut(&'a Account, &'a Queued) -> bool) -> Option<()> {
        let mut turns = self.turns();
        for level in self.queue.levels.values() {
            let mut reserved = BTreeMap::new();
            let mut lines = BTreeMap::new();
            for (account, line) in level {
                let owner = turns.owner(account);
                let mut rest = VecDeque::new();
                for queued in line.values() {
                    let claim = self.view.reservations.claims.get(&(queued.age.1, queued.run));
                    let claim = claim.filter(|claim| claim.has_reservation() && queued.missing > 0);
                    let charged = queued.held + claim.map_or(0, |_| queued.missing);
                    if charged > 0 && queued.run != 0 {
                        turns.charge(owner, &queued.demand, charged);
                    }
                    match claim {
                        Some(claim) => {
                            reserved.insert((claim.turn, &queued.name), (account, queued));
                        }
                        None if queued.missing > 0 => rest.push_back(queued),
                        None => {}
                    }
                }
                if let Some(first) = rest.front() {
                    turns.enter(owner, first.age, None);
                    lines.insert(owner, (account, rest));
                }
            }
            reserved.into_values().all(|(account, queued)| visit(account, queued)).then_some(())?;
            while let Some(owner) = turns.take() {
                let (account, rest) = lines.get_mut(&owner)?;
                let queued = rest.pop_front().filter(|queued| visit(account, queued))?;
                if queued.run != 0 {
                    turns.charge(owner, &queued.demand, queued.missing);
                }
                if let Some(next) = rest.front() {
                    turns.enter(owner, next.age, None);
                }
            }
        }
        Some(())
    }

    /// Return the totals of all projects, by name.
    pub(in crate::scheduling) fn totals(self) -> Vec<ProjectTotals> {
        let mut totals = BTreeMap::new();
        for record in self.state.projects() {
            let project = record.name.clone();
            let weight = record.weight;
            let quota = record.quota.clone();
            totals.insert(
                &record.name,
                ProjectTotals { project, weight, quota, ..Default::default() },
            );
        }
        for (account, held) in self.state.ledger().held() {
            totals.entry(&account.project).and_modify(|total| total.held.add(held));
        }
        let mut quotas = self.view.quotas.left.clone();
        for (account, line) in self.queue.levels.values().flatten() {
            let Some(total) = totals.get_mut(&account.project) else { continue };
            for Queued { demand, missing, needed, .. } in line.values() {
                total.waiting += u64::from(*missing > 0);
                let count = quotas.places(account.holder(), demand).min(*missing);
                if count >= *needed {
                    quotas.hold(account.holder(), demand, count);
                    total.unplaced.add(&Amounts::for_replicas(demand, count));
                    total.unplaced_count += u64::from(count);
                }
            }
        }
        totals.into_values().collect()
    }
}
