//! Changes to a service or job that are caused by its dependencies (`needs`).

use std::sync::Arc;

use crate::job::{JobRecord, JobVerb, NeededEnd, RunState};
use crate::rollout::Phase;
use crate::time::UnixMs;
use crate::workload::needs::{Address, NeedsState, NeedsStep};

use super::error::{ServiceError, invalid};
use super::note::VersionNote;
use super::record::ServiceRecord;
use super::verb::ServiceVerb;

impl ServiceRecord {
    /// Return the most recently declared version: the version that waits for its dependencies, or
    /// else the rollout's target.
    pub fn declared(&self) -> u64 {
        self.waiting.as_ref().map_or(self.rollout.target(), |waiting| waiting.version)
    }

    /// Return the version that a user's request (`verb`) affected. Call this after the request has
    /// been applied.
    pub fn version_after(&self, verb: &ServiceVerb) -> u64 {
        if matches!(verb, ServiceVerb::Apply { .. }) {
            self.declared()
        } else {
            self.rollout.target()
        }
    }

    /// Whether applying a declaration would change nothing and retry nothing. `after` is this
    /// service with the declaration applied.
    pub fn is_no_op_apply(&self, after: &Self) -> bool {
        let outline = |service: &Self| {
            (
                service.declared(),
                service.intent,
                service.wanted,
                service.job.as_ref().map(|job| job.last_run),
            )
        };
        let last = self.job.as_ref().and_then(|job| job.runs.get(&job.last_run));
        let has_failed = self.job_spec().is_some_and(|job| job.schedule.is_none())
            && last
                .is_some_and(|run| matches!(run.state(), RunState::Failed | RunState::Cancelled));
        let is_stuck = has_failed || self.waiting.is_some() || self.rollout.is_held();
        let is_same = outline(self) == outline(after) && self.source == after.source;
        is_same && !is_stuck && !after.withdraws_update()
    }

    /// Whether the latest apply withdraws a rolled-back update by declaring the running version's
    /// spec again. That is impossible if both versions have the same spec, as when the failed
    /// update only changed a secret's value.
    pub fn withdraws_update(&self) -> bool {
        self.rollout.phase == Phase::RolledBack
            && self.spec(self.declared()) == self.spec(self.rollout.target())
            && self.spec(self.declared()) != self.spec(self.rollout.to)
    }

    /// Whether the service's first version waits for its dependencies, so that there are no
    /// replicas yet.
    pub fn waits_to_begin(&self) -> bool {
        self.waiting.as_ref().is_some_and(|waiting| waiting.version == self.rollout.target())
    }

    /// Return the names that a version needs.
    pub fn needs_of(&self, version: u64) -> &[String] {
        self.versions.get(&version).map_or(&[], |record| &record.spec.needs)
    }

    /// Return the outcome that `version` requires of the needed job `name`; `None` if that job must
    /// succeed.
    pub fn needed_end(&self, version: u64, name: &str) -> Option<NeededEnd> {
        match *self.spec(version).ok()?.job.as_ref()?.needs_end.get(name)? {
            // `sbatch` stores `afternotok` as `failure`, which servers of every level accept.
            NeededEnd::Failure if self.script_name(version).is_some() => {
                Some(NeededEnd::OwnFailure)
            }
            end => Some(end),
        }
    }

    /// Return the tasks of a job that a version needs; none if it needs the whole run.
    pub fn needed_tasks(&self, version: u64, name: &str) -> Option<&[[u32; 2]]> {
        self.spec(version).ok()?.job.as_ref()?.needs_tasks.get(name).map(Vec::as_slice)
    }

    /// Whether any run waits for individual tasks of the job `name`.
    pub fn awaits_tasks_of(&self, name: &str) -> bool {
        let mut runs = self.job.iter().flat_map(JobRecord::unfinished);
        runs.any(|(_, run)| run.waits_for_needs() && self.needed_tasks(run.version, name).is_some())
    }

    /// Apply a dependency change that the leader has decided.
    ///
    /// # Errors
    /// [`ServiceError`]; the service may be changed in part, so work on a copy.
    pub fn follow_needs(
        &mut self,
        step: &NeedsStep,
        at_ms: UnixMs,
        by: &str,
    ) -> Result<(), ServiceError> {
        match step {
            NeedsStep::RunAgain => self.apply_job_verb(&JobVerb::Trigger, at_ms, by)?,
            NeedsStep::Revive(number) => self.revive(*number, at_ms)?,
            NeedsStep::Run(number, needs) => {
                let Some(run) = self.job.as_mut().and_then(|job| job.run_mut(*number)) else {
                    return invalid("step", format!("there is no run {number}"));
                };
                run.set_needs(needs.clone());
            }
            NeedsStep::Version(needs) => {
                let Some(waiting) = &mut self.waiting else {
                    return invalid("step", "no version waits for its needs");
                };
                waiting.needs = needs.clone();
                if needs.state == NeedsState::Met {
                    self.return_to(self.declared())?;
                }
            }
            NeedsStep::Address(name, address) => self.set_address(name, address),
            NeedsStep::Moved(name, address) => {
                self.change_inputs(|service| service.set_address(name, address));
            }
            NeedsStep::Restart(name) => {
                let paused = self.rollout.paused;
                self.carry_out(&ServiceVerb::Restart, at_ms, &self.target_owner())?;
                // A rollout that an operator paused must stay paused.
                self.rollout.paused = paused;
                if let Some(version) = self.versions.values_mut().next_back() {
                    let note: &mut VersionNote =
                        Arc::make_mut(version).note.get_or_insert_default();
                    note.message = format!("the address of {name} changed");
                }
            }
        }
        Ok(())
    }

    fn set_address(&mut self, name: &str, address: &Address) {
        let versions = &self.versions;
        self.addresses
            .retain(|name, _| versions.values().any(|version| version.spec.needs.contains(name)));
        self.addresses.insert(name.to_owned(), address.clone());
    }

    /// Return the owner of the version that is rolled out.
    pub fn target_owner(&self) -> String {
        self.versions.get(&self.rollout.target()).map_or_default(|version| version.by.clone())
    }
}
