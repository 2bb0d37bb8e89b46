//! Finished jobs, which only wait for their runs to expire. There may be tens of thousands, so no pass goes through them.

use std::collections::{BTreeMap, BTreeSet};

use crate::time::UnixMs;

/// When finished jobs have to be looked at again, in the cluster's time.
#[derive(Debug, Default)]
pub(super) struct RestingJobs {
    by_name: BTreeMap<String, UnixMs>,
    by_time: BTreeSet<(UnixMs, String)>,
}

impl RestingJobs {
    /// Set when a job is due; none if it is not, or does not rest any more.
    pub(super) fn set(&mut self, name: &str, at: Option<UnixMs>) {
        if let Some((name, before)) = self.by_name.remove_entry(name) {
            self.by_time.remove(&(before, name));
        }
        if let Some(at) = at {
            self.by_name.insert(name.to_owned(), at);
            self.by_time.insert((at, name.to_owned()));
        }
    }

    /// Return when the next job is due.
    pub(super) fn next(&self) -> Option<UnixMs> {
        self.by_time.first().map(|(at, _)| *at)
    }

    /// Take a job that is due at this time.
    pub(super) fn take_due(&mut self, time: UnixMs) -> Option<String> {
        self.next().filter(|at| *at <= time)?;
        let (_, name) = self.by_time.pop_first()?;
        self.by_name.remove(&name);
        Some(name)
    }
}
