//! The pending tasks of a run: those that are not assigned to a replica and have no final outcome.

use serde::{Deserialize, Serialize};

use super::index_set::IndexSet;
use crate::time::UnixMs;

/// Limit on the ranges in `Pending::waiting`. At the limit, no new task starts until some waiting
/// tasks are retried. This bounds the record of a run in which every other task fails.
const WAITING_MAX: usize = 2_000;

/// Consecutive tasks in the same attempt.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Tasks {
    /// Index of the first task.
    pub first: u32,
    /// Number of tasks; at least 1.
    pub count: u32,
    /// Number of the attempt, from 1.
    pub attempt: u32,
}

impl Tasks {
    /// Return the index of the last task.
    pub fn last(self) -> u32 {
        self.first + self.count - 1
    }

    /// Whether the range contains this task.
    pub fn contains(self, index: u32) -> bool {
        (self.first..=self.last()).contains(&index)
    }

    /// Remove up to `max` tasks from the front, and return them. The count may fall to 0.
    #[must_use]
    pub fn take(&mut self, max: u32) -> Self {
        let taken = Self { count: self.count.min(max), ..*self };
        self.first += taken.count;
        self.count -= taken.count;
        taken
    }
}

/// The tasks of a run that wait to be assigned to a replica.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Pending {
    /// Tasks that were never assigned to a replica. They are the last tasks of the run.
    fresh: Option<Tasks>,
    /// All other pending tasks, sorted by index, each range with the end of its back-off. They came
    /// back from a replica, or were split off from `fresh` when a later task was cancelled.
    waiting: Vec<(Tasks, UnixMs)>,
}

impl Pending {
    /// Create the pending tasks of a new run.
    pub fn new(count: u32) -> Self {
        let fresh = (count > 0).then_some(Tasks { first: 0, count, attempt: 1 });
        Self { fresh, waiting: Vec::new() }
    }

    /// Return all pending tasks, in no particular order.
    pub fn all(&self) -> impl Iterator<Item = Tasks> {
        self.waiting.iter().map(|(tasks, _)| *tasks).chain(self.fresh)
    }

    /// Return the tasks that may be assigned at this time, by index.
    pub fn ready_tasks(&self, now: UnixMs) -> impl Iterator<Item = Tasks> {
        let retries = self.waiting.iter().filter(move |(_, not_before)| *not_before <= now);
        let fresh = self.fresh.filter(|_| self.waiting.len() < WAITING_MAX);
        retries.map(|(tasks, _)| *tasks).chain(fresh)
    }

    /// Return the number of tasks that may be assigned at this time.
    pub fn ready(&self, now: UnixMs) -> u32 {
        self.ready_tasks(now).map(|tasks| tasks.count).sum()
    }

    /// Return the next time at which a back-off ends.
    pub fn next_ready(&self, after: UnixMs) -> Option<UnixMs> {
        self.waiting.iter().map(|(_, not_before)| *not_before).filter(|time| *time > after).min()
    }

    /// Take up to `max` consecutive tasks that are ready, the lowest indexes first.
    pub fn take(&mut self, max: u32, now: UnixMs) -> Option<Tasks> {
        let retry_index = self.waiting.iter().position(|(_, not_before)| *not_before <= now);
        let from = match retry_index {
            Some(retry_index) => &mut self.waiting[retry_index].0,
            None => self.fresh.as_mut()?,
        };
        let taken = from.take(max);
        match retry_index {
            _ if from.count > 0 => {}
            Some(retry_index) => drop(self.waiting.remove(retry_index)),
            None => self.fresh = None,
        }
        (taken.count > 0).then_some(taken)
    }

    /// Take exactly these consecutive tasks. Returns `None` unless they all wait in one range, or
    /// are the next fresh tasks.
    pub fn take_exactly(&mut self, first: u32, count: u32) -> Option<Tasks> {
        let end = first.checked_add(count).filter(|_| count > 0)?;
        if let Some(mut fresh) =
            self.fresh.take_if(|tasks| tasks.first == first && tasks.count >= count)
        {
            let taken = fresh.take(count);
            self.fresh = Some(fresh).filter(|rest| rest.count > 0);
            return Some(taken);
        }
        let index = self.waiting.partition_point(|(tasks, _)| tasks.last() < first);
        let (mut rest, not_before) =
            *self.waiting.get(index).filter(|(tasks, _)| end - 1 <= tasks.last())?;
        let before = rest.take(first.checked_sub(rest.first)?);
        let taken = rest.take(count);
        let remaining = [before, rest].into_iter().filter(|tasks| tasks.count > 0);
        self.waiting.splice(index..=index, remaining.map(|tasks| (tasks, not_before)));
        Some(taken)
    }

    /// Remove the pending tasks that are in `chosen`, and return them.
    pub(super) fn remove(&mut self, chosen: &IndexSet) -> Vec<Tasks> {
        let mut removed = Vec::new();
        let mut kept = Vec::new();
        let waiting = self.waiting.iter().map(|&(tasks, not_before)| (tasks, not_before, false));
        let fresh = self.fresh.take().map(|tasks| (tasks, UnixMs(0), true));
        for (mut rest, not_before, is_fresh) in waiting.chain(fresh) {
            for (first, last) in chosen.within(rest.first, rest.last()) {
                kept.push((rest.take(first - rest.first), not_before));
                removed.push(rest.take(last - first + 1));
            }
            if is_fresh && rest.count > 0 {
                self.fresh = Some(rest);
            } else {
                kept.push((rest, not_before));
            }
        }
        kept.retain(|(tasks, _)| tasks.count > 0);
        self.waiting = kept;
        removed
    }

    /// Return tasks to the queue, to be assigned again no earlier than `not_before`.
    pub fn put_back(&mut self, tasks: Tasks, not_before: UnixMs) {
        let index = self.waiting.partition_point(|(other, _)| other.first < tasks.first);
        self.waiting.insert(index, (tasks, not_before));
        self.join_with_next(index);
        if let Some(before) = index.checked_sub(1) {
            self.join_with_next(before);
        }
    }

    fn join_with_next(&mut self, index: usize) {
        if let [(tasks, time), (next, next_time), ..] = &mut self.waiting[index..]
            && (tasks.last() + 1, tasks.attempt, *time) == (next.first, next.attempt, *next_time)
        {
            tasks.count += next.count;
            self.waiting.remove(index + 1);
        }
    }

    /// Make all pending tasks ready immediately, with this attempt number.
    pub fn renew(&mut self, attempt: u32) {
        self.fresh = self.fresh.map(|tasks| Tasks { attempt, ..tasks });
        for (tasks, _) in std::mem::take(&mut self.waiting) {
            self.put_back(Tasks { attempt, ..tasks }, UnixMs(0));
        }
    }
}
