//! The changes that an operator makes to a service: its declaration, versions and number of
//! replicas.

use std::collections::BTreeMap;

use crate::job::JobVerb;
use crate::names::labels::NAME_RULE;
use crate::names::qualified::is_qualified;
use crate::names::qualified::local_name;
use crate::resources::ServiceId;
use crate::rollout::{Phase, Rollout};
use crate::time::UnixMs;
use crate::workload::needs::{Needs, WaitingVersion};

use super::error::{ServiceError, invalid};
use super::note::VersionNote;
use super::record::{Intent, REPLICAS_MAX, ServiceRecord, VersionRecord};
use super::spec::{Kind, Run, Spec};
use super::verb::ServiceVerb;

impl VersionRecord {
    /// Validate the spec and, for an attached service, record the name that a node's program must
    /// have registered.
    fn validated(mut self, service: &str) -> Result<Self, ServiceError> {
        self.spec.fill_job_defaults();
        self.spec.check()?;
        self.note.as_deref().map_or(Ok(()), VersionNote::check)?;
        self.spec.place.attached = match self.spec.run {
            Run::Attached => service.to_owned(),
            Run::Exec(_) | Run::Python(_) => String::new(),
        };
        Ok(self)
    }
}

impl ServiceRecord {
    /// Create a service with its first version.
    ///
    /// # Errors
    /// [`ServiceError::Invalid`] that names the field.
    pub fn new(
        id: ServiceId,
        name: &str,
        wanted: u32,
        version: VersionRecord,
    ) -> Result<Self, ServiceError> {
        if !is_qualified(name) {
            return invalid("name", NAME_RULE);
        }
        let version = version.validated(name)?;
        let at_ms = version.at_ms;
        let by = version.by.clone();
        let mut service = Self {
            id,
            name: name.to_owned(),
            revision: 0,
            intent: Intent::Run,
            wanted: 0,
            versions: BTreeMap::from([(1, version.into())]),
            rollout: Rollout::new(None, 1),
            history: Vec::new(),
            waiting: None,
            addresses: BTreeMap::new(),
            slots: BTreeMap::new(),
            highest_fence: 0,
            former: Vec::new(),
            job: None,
            source: String::new(),
            host_number: None,
            port_origins: BTreeMap::new(),
            withdrawn: BTreeMap::new(),
            destinations: BTreeMap::new(),
            replacements: BTreeMap::new(),
            stale: BTreeMap::new(),
        };
        service.wait_for_needs(1);
        service.scale(wanted)?;
        service.skip_rollout_of_job();
        service.follow_declaration(None, at_ms, &by)?;
        Ok(service)
    }

    /// Apply a user's request to an existing service. The resulting replica changes are a
    /// [`super::ServiceStep`].
    ///
    /// # Errors
    /// [`ServiceError`]; the service may be changed in part, so work on a copy.
    pub fn carry_out(
        &mut self,
        verb: &ServiceVerb,
        at_ms: UnixMs,
        by: &str,
    ) -> Result<(), ServiceError> {
        let is_removal = matches!(
            verb,
            ServiceVerb::Remove | ServiceVerb::Job(JobVerb::Remove | JobVerb::Kill { .. })
        );
        if self.intent == Intent::Remove && !is_removal {
            let reason =
                format!("{} is being removed; try again once it is gone", local_name(&self.name));
            return invalid("name", reason);
        }
        match verb {
            ServiceVerb::Apply { replicas, spec } => {
                let earlier =
                    spec.only().map(|only| self.run_to_carry_over(spec, only)).transpose()?;
                let version = VersionRecord::new(Spec::clone(spec), at_ms, by);
                self.intent = Intent::Run;
                self.record_source(spec)?;
                self.port_origins.clear();
                let before = self.rollout.target();
                let former = self.job_spec().cloned();
                let reuses_name = self.is_kept_only_for_results(at_ms);
                if reuses_name
                    && self.spec(before) == Ok(&version.clone().validated(&self.name)?.spec)
                {
                    // Add a version although the spec is unchanged. The new version number tells
                    // workers that this run shares no directory with the old run that is kept for
                    // its results.
                    let number = self.add_version(version.validated(&self.name)?);
                    self.roll_out(number);
                } else {
                    self.update(version)?;
                }
                if self.rollout.target() != before {
                    self.follow_declaration(former.as_ref(), at_ms, by)?;
                }
                if let Some((only, (number, run))) = spec.only().zip(earlier) {
                    self.run_only(only, (number, &run), at_ms, by)?;
                }
                return self.scale(replicas.unwrap_or(self.wanted));
            }
            ServiceVerb::Scale { replicas } => return self.scale(*replicas),
            ServiceVerb::ScaleBy { by } => {
                let Some(wanted) = self.wanted.checked_add_signed(*by) else {
                    let reason =
                        format!("can't scale by {by}: the replica count is {}", self.wanted);
                    return invalid("by", reason);
                };
                return self.scale(wanted);
            }
            ServiceVerb::Restart => {
                let target = self.rollout.target();
                let version =
                    VersionRecord::new(self.spec_for_restart(self.spec(target)?), at_ms, by);
                let note = self.versions.get(&target).and_then(|record| record.note.clone());
                let number = self.add_version(VersionRecord { note, ..version });
                if let Some(first) =
                    self.waiting.as_mut().filter(|waiting| waiting.version == target)
                {
                    first.version = number;
                }
                self.roll_out(number);
            }
            ServiceVerb::Stop => self.intent = Intent::Stop,
            ServiceVerb::Start => self.intent = Intent::Run,
            ServiceVerb::Pause => self.rollout.pause(),
            ServiceVerb::Resume => self.rollout.resume(),
            ServiceVerb::RollBack { to: Some(to) } => return self.return_to(*to),
            ServiceVerb::RollBack { to: None } if self.declared() != self.rollout.target() => {
                self.waiting = None;
            }
            ServiceVerb::RollBack { to: None } => {
                if !self.rollout.roll_back() {
                    return invalid("to", "there is no earlier version to roll back to");
                }
            }
            // The accompanying step says which replicas move.
            ServiceVerb::Rebalance { .. } => {}
            ServiceVerb::Remove => self.intent = Intent::Remove,
            ServiceVerb::Job(verb) => return self.apply_job_verb(verb, at_ms, by),
        }
        Ok(())
    }

    /// Roll out a new version, and return its number. A declaration that equals the rollout's
    /// target changes nothing.
    ///
    /// # Errors
    /// [`ServiceError::Invalid`] that names the field.
    pub fn update(&mut self, version: VersionRecord) -> Result<u64, ServiceError> {
        let version = version.validated(&self.name)?;
        let target = self.rollout.target();
        let declared = self.declared();
        if self.waiting.is_some() && self.spec(declared) == Ok(&version.spec) {
            // The waiting version now waits for the newest runs of its dependencies.
            self.wait_for_needs(declared);
            // A version without dependencies can only have been waiting for another service to take
            // over its route, so roll it out now.
            if self.waiting.is_none() {
                self.roll_out(declared);
            }
            return Ok(declared);
        }
        if let Some(current) = self.versions.get(&target) {
            if current.spec == version.spec {
                self.waiting = None;
                return Ok(target);
            }
            if current.spec.kind != version.spec.kind {
                let reason = "can't change for an existing service or job; remove it first";
                return invalid("kind", reason);
            }
        }
        let is_first = self.waits_to_begin();
        let number = self.add_version(version);
        self.wait_for_needs(number);
        if self.waiting.is_none() || is_first {
            self.roll_out(number);
        } else {
            self.forget_versions();
        }
        Ok(number)
    }

    /// Make this version wait if it has dependencies, replacing any version that was waiting.
    fn wait_for_needs(&mut self, version: u64) {
        let waits = self.spec(version).is_ok_and(|spec| !spec.is_job() && !spec.needs.is_empty());
        self.waiting = waits.then(|| Box::new(WaitingVersion { version, needs: Needs::default() }));
    }

    fn add_version(&mut self, version: VersionRecord) -> u64 {
        let number = self.newest() + 1;
        self.versions.insert(number, version.into());
        number
    }

    fn roll_out(&mut self, number: u64) {
        self.rollout = Rollout::new(self.proven(), number);
        self.skip_rollout_of_job();
        self.forget_versions();
    }

    /// Mark a job's rollout as done. A job's version is not rolled out, because each run keeps the
    /// version that it was created with.
    fn skip_rollout_of_job(&mut self) {
        if self.job_spec().is_some() {
            self.rollout.from = None;
            self.rollout.phase = Phase::Done;
        }
    }

    /// Roll a former version out again, as a new rollout.
    ///
    /// # Errors
    /// [`ServiceError::NoVersion`] if the version is no longer retained.
    pub fn return_to(&mut self, version: u64) -> Result<(), ServiceError> {
        if !self.versions.contains_key(&version) {
            let known: Vec<String> = self.versions.keys().map(u64::to_string).collect();
            return Err(ServiceError::NoVersion { version, known: known.join(", ") });
        }
        let from = self.proven().filter(|from| *from != version);
        self.rollout = Rollout::new(from, version);
        self.waiting = None;
        Ok(())
    }

    /// Return the last version that was fully rolled out; none during the first rollout.
    pub(super) fn proven(&self) -> Option<u64> {
        match self.rollout.phase {
            Phase::Done => Some(self.rollout.to),
            _ if self.is_returning_to_proven() => Some(self.rollout.to),
            _ => self.rollout.from,
        }
    }

    /// Whether an unfinished rollout returns to the last version that was fully rolled out. Such a
    /// rollout has no `from`, so only the history distinguishes it from a first rollout.
    pub(crate) fn is_returning_to_proven(&self) -> bool {
        self.rollout.phase != Phase::Done
            && self.rollout.from.is_none()
            && self.history.last() == Some(&self.rollout.to)
    }

    /// Return the time that a replica of this version may take to start, whatever
    /// `update.healthy_within` says, milliseconds.
    ///
    /// A service's first replica is never stopped within `health.start_within`. A replica that
    /// moves, restarts or returns with a declaration that has run before gets the same time. For an
    /// untried declaration the result is 0.
    pub fn start_allowance_ms(&self, version: u64) -> u64 {
        let Ok(spec) = self.spec(version) else { return 0 };
        let Some(health) = &spec.health else { return 0 };
        // A repair replaces a proven replica, even if its rollout has not ended.
        let repairs = self.replacements.values().filter(|replacement| replacement.is_repair());
        let repaired = repairs.map(|repair| repair.back.version);
        let mut proven = self.history.iter().copied().chain(self.proven()).chain(repaired);
        let has_run = proven.any(|proven| proven == version || self.spec(proven) == Ok(spec));
        if has_run { health.start_within_ms } else { 0 }
    }

    /// Change the desired number of replicas.
    ///
    /// # Errors
    /// [`ServiceError::Invalid`]: above the limit, or not allowed for this kind of service.
    pub fn scale(&mut self, wanted: u32) -> Result<(), ServiceError> {
        if wanted > REPLICAS_MAX {
            return invalid("replicas", format!("must be at most {REPLICAS_MAX}, got {wanted}"));
        }
        let spec = self.versions.values().next_back().map(|version| &version.spec);
        let is_waiting_singleton =
            self.waiting.is_some() && self.current_specs().any(|spec| spec.singleton);
        if (is_waiting_singleton || spec.is_some_and(|spec| spec.singleton)) && wanted > 1 {
            return invalid("replicas", format!("must be 0 or 1 for a singleton, got {wanted}"));
        }
        if spec.is_some_and(|spec| spec.kind == Kind::PerNode) && wanted != 0 {
            return invalid("replicas", "can't be set for a per_node service");
        }
        if spec.is_some_and(Spec::is_job) && wanted != 0 {
            return invalid("replicas", "can't be set for a job: use count and parallel");
        }
        self.wanted = wanted;
        Ok(())
    }
}
