//! A timer queue of names, ordered by due time. There may be tens of thousands, so no pass scans
//! them all.

use std::collections::{BTreeMap, BTreeSet};

/// When services or jobs have to be reconciled again.
#[derive(Debug, Clone, Default)]
pub(super) struct Agenda<Time> {
    by_name: BTreeMap<String, Time>,
    by_time: BTreeSet<(Time, String)>,
}

impl<Time: Copy + Ord> Agenda<Time> {
    /// Set when a name is due; `None` removes it.
    pub(super) fn set(&mut self, name: &str, at: Option<Time>) {
        if let Some((name, before)) = self.by_name.remove_entry(name) {
            self.by_time.remove(&(before, name));
        }
        if let Some(at) = at {
            self.by_name.insert(name.to_owned(), at);
            self.by_time.insert((at, name.to_owned()));
        }
    }

    /// Return when a name is due.
    pub(super) fn get(&self, name: &str) -> Option<Time> {
        self.by_name.get(name).copied()
    }

    /// Return the earliest due time.
    pub(super) fn next(&self) -> Option<Time> {
        self.by_time.first().map(|(at, _)| *at)
    }

    /// Remove and return one name that is due by `time`.
    pub(super) fn take_due(&mut self, time: Time) -> Option<String> {
        self.next().filter(|at| *at <= time)?;
        let (_, name) = self.by_time.pop_first()?;
        self.by_name.remove(&name);
        Some(name)
    }
}
