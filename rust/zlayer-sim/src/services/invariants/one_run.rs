//! Invariant: on each machine, a slot's replica from before a restore has exited before its next
//! replica starts.

use super::invariant::{CheckResult, Context, Invariant};

pub(super) struct OneRun;

impl Invariant for OneRun {
    fn name(&self) -> &'static str {
        "one_run"
    }

    fn check_state(&mut self, context: &Context<'_>) -> CheckResult {
        let first_new = context.first_fence();
        for host in context.hosts.values() {
            let processes = &host.guard.processes;
            for (old, old_process) in
                processes.range(..first_new).filter(|(_, process)| process.is_alive())
            {
                let next = processes.range(first_new..).find(|(_, process)| {
                    process.is_alive()
                        && (process.service, process.slot)
                            == (old_process.service, old_process.slot)
                });
                if let Some((new, _)) = next {
                    return Err(format!("node {} runs {new} beside {old} in one slot", host.id));
                }
            }
        }
        Ok(())
    }
}
