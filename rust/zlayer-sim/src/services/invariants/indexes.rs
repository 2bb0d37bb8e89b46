//! What the leader keeps up to date is what a scan of everything would find.
//!
//! A kept tally is dropped by the same notice that makes its service due. So a stale one also shows a change that no look follows.

use zlayer_core::time::MonoMs;
use zlayer_scheduler::verdict::{Tallies, Tally};

use super::invariant::{CheckResult, Context, Invariant};

#[derive(Default)]
pub(super) struct Indexes {
    /// Those of the present leader. Some time passes between two leaders.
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
            if !is_counted && kept != Tally::of(planner, service, now) {
                let counted = Tally::of(planner, service, now);
                return Err(format!("{} is kept as {cached:?}, but is {counted:?}", service.name));
            }
        }
        planner.check_indexes()
    }
}
