//! Invariant: the leader's incremental indexes match the result of a full scan.
//!
//! A cached tally is invalidated by the same notification that schedules its service for
//! reconciliation. A stale tally therefore also reveals a change that is never reconciled.

use zlayer_core::time::MonoMs;
use zlayer_scheduler::verdict::{Tallies, Tally};

use super::invariant::{CheckResult, Context, Invariant};

#[derive(Default)]
pub(super) struct Indexes {
    /// The current leader's tallies. They are cleared while there is no leader.
    tallies: Tallies,
}

impl Invariant for Indexes {
    fn name(&self) -> &'static str {
        "indexes"
    }

    fn check_state(&mut self, context: &Context<'_>) -> CheckResult {
        let Some(planner) = context.planner else {
            self.tallies = Tallies::default();
            return Ok(());
        };
        let now = MonoMs(context.now);
        for service in context.state.services_after("").filter(|service| service.job.is_none()) {
            let (cached, is_counted) = self.tallies.get(planner, service, now);
            if !is_counted && cached != Tally::count(planner, service, now) {
                let counted = Tally::count(planner, service, now);
                return Err(format!("{} is kept as {cached:?}, but is {counted:?}", service.name));
            }
        }
        planner.check_indexes()
    }
}
