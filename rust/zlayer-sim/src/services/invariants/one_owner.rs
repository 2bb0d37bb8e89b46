//! Invariant: a singleton never has more than one process, even if its node is lost.

use std::collections::BTreeMap;

use super::invariant::{CheckResult, Context, Invariant};

pub(super) struct OneOwner;

impl Invariant for OneOwner {
    fn name(&self) -> &'static str {
        "one_owner"
    }

    fn check_state(&mut self, context: &Context<'_>) -> CheckResult {
        let mut owners = BTreeMap::new();
        for host in context.hosts.values() {
            for (fence, process) in &host.guard.processes {
                if !process.is_singleton || !process.is_alive() {
                    continue;
                }
                if let Some(other) = owners.insert(process.service, (host.id, *fence)) {
                    let here = (host.id, *fence);
                    return Err(format!("two processes (node, fence): {other:?} and {here:?}"));
                }
            }
        }
        Ok(())
    }
}
