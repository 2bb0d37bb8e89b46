//! Reverts a service to the declaration that it had before an application's release.

use crate::job::JobVerb;
use crate::names::qualified::local_name;
use crate::rollout::Phase;
use crate::time::UnixMs;

use super::error::{ServiceError, invalid};
use super::record::{Intent, ServiceRecord, VersionRecord};
use super::spec::Spec;
use super::verb::ServiceVerb;

impl Spec {
    /// Whether the spec declares a job without a schedule, for which a new declaration also starts
    /// a new run.
    pub fn runs_once(&self) -> bool {
        self.is_job() && self.job.as_ref().is_none_or(|job| job.schedule.is_none())
    }
}

impl ServiceRecord {
    /// Return the declaration that a failed update would go back to, or else the one that is rolled
    /// out.
    pub(crate) fn proven_spec(&self) -> Result<&Spec, ServiceError> {
        let former = self.rollout.former().filter(|_| self.rollout.phase != Phase::Done);
        self.spec(former.unwrap_or(self.rollout.target()))
    }

    /// Roll an earlier declaration out again, even if no retained version has it. The rollout does
    /// not wait for its dependencies, because the newest run of a needed job may be the one that
    /// failed. A job gets no new run.
    ///
    /// # Errors
    /// [`ServiceError`]; the service may be changed in part, so work on a copy.
    pub(crate) fn return_to_spec(
        &mut self,
        spec: &Spec,
        replicas: Option<u32>,
        at_ms: UnixMs,
        by: &str,
    ) -> Result<(), ServiceError> {
        if self.job.is_some() || self.waits_to_begin() || self.intent == Intent::Remove {
            let last_run = self.job.as_ref().map_or(0, |job| job.last_run);
            let verb = ServiceVerb::Apply { replicas, spec: Box::new(spec.clone()) };
            self.carry_out(&verb, at_ms, by)?;
            return self.cancel_unstarted(last_run + 1, at_ms);
        }
        let target = self.spec(self.rollout.target())?;
        if target.kind != spec.kind {
            let reason =
                format!("{} is of another kind now; remove it first", local_name(&self.name));
            return invalid("kind", reason);
        }
        if target == spec {
            self.waiting = None;
        } else if self.proven_spec()? == spec {
            // Reverse the rollout, so that the replicas that still run the wanted version are kept.
            self.waiting = None;
            self.rollout.roll_back();
        } else {
            let kept = self.versions.iter().rev().find(|(_, version)| version.spec == *spec);
            let number = kept.map_or(self.newest() + 1, |(number, _)| *number);
            let new = || VersionRecord::new(spec.clone(), at_ms, by).into();
            self.versions.entry(number).or_insert_with(new);
            self.return_to(number)?;
            self.forget_versions();
        }
        // Do not call `scale`: it would check the count against the newest version, which is the
        // version being abandoned.
        let wanted = replicas.unwrap_or(self.wanted);
        self.wanted = if spec.singleton { wanted.min(1) } else { wanted };
        Ok(())
    }

    /// Cancel the runs from this number on that have not started any task.
    pub(crate) fn cancel_unstarted(
        &mut self,
        first: u64,
        at_ms: UnixMs,
    ) -> Result<(), ServiceError> {
        let runs = self.job.iter().flat_map(|job| job.runs.range(first..));
        let unstarted = runs.filter(|(_, run)| run.started_ms.is_none() && run.ended_ms.is_none());
        let numbers: Vec<u64> = unstarted.map(|(number, _)| *number).collect();
        let mut cancels = numbers.into_iter().map(|number| JobVerb::Cancel { run: Some(number) });
        cancels.try_for_each(|verb| self.apply_job_verb(&verb, at_ms, ""))
    }
}
