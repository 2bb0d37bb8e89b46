//! Application members: which application owns a service, and how a release changes a member.

use std::sync::Arc;

use crate::advice::{Advice, AdviceVerb};
use crate::application::{ApplicationRecord, NewPart, Part, ReleaseState};
use crate::command::Refusal;
use crate::events::record::EventKind;
use crate::job::{JobRecord, JobVerb};
use crate::names::qualified::{local_name, sibling};
use crate::rollout::{Phase, Rollout};
use crate::service::{Intent, Kind, ServiceRecord, ServiceStep, ServiceVerb, Spec};
use crate::state::commands::services::refusal;
use crate::state::control_state::State;
use crate::state::legacy_rules::LegacyRule;
use crate::state::rules;

impl State {
    /// Return a service or job of an application, by its name within the project. The member may be
    /// in the process of being removed.
    pub fn member(&self, app: &ApplicationRecord, name: &str) -> Option<&Arc<ServiceRecord>> {
        self.service_by_id(*app.members.get(name)?)
    }

    /// Return the services and jobs of an application that are not being removed, by name.
    pub fn members<'a>(
        &'a self,
        app: &'a ApplicationRecord,
    ) -> impl Iterator<Item = &'a Arc<ServiceRecord>> {
        let members = app.members.values().filter_map(|id| self.service_by_id(*id));
        members.filter(|member| member.intent != Intent::Remove)
    }

    /// Return the application that a service or job belongs to.
    pub fn application_of(&self, service: &ServiceRecord) -> Option<&ApplicationRecord> {
        let name = local_name(&service.name);
        let mut apps = self.applications.values().map(Arc::as_ref);
        apps.find(|app| app.members.get(name) == Some(&service.id))
    }

    /// Reject a service or job that belongs to another application.
    pub(super) fn check_not_foreign(
        &self,
        service: &ServiceRecord,
        app: &str,
    ) -> Result<(), Refusal> {
        self.application_of(service).filter(|other| other.name != app).map_or(Ok(()), |other| {
            let reason = format!(
                "{} belongs to application {}: give each application a project of its own, rename it, or remove it there first; see {}",
                local_name(&service.name),
                local_name(&other.name),
                Advice::new(AdviceVerb::AppStatus, &other.name)
            );
            Err(rules::invalid("name", reason))
        })
    }

    /// Reject a change to a single service if the rollback of a failing release would undo it or
    /// conflict with it.
    ///
    /// # Errors
    /// The refusal, which names the release.
    pub fn check_member(&self, service: &ServiceRecord, verb: &ServiceVerb) -> Result<(), Refusal> {
        if let Some(app) = verb.application() {
            return self.check_not_foreign(service, &sibling(&service.name, app));
        }
        // Skip the check in mode `static`, where `lineages` is not empty. No release ever ends
        // there, so an unfinished release from a restored backup would block changes forever.
        let is_undone = matches!(verb, ServiceVerb::Apply { .. } | ServiceVerb::Remove)
            && service.job.is_none()
            && self.lineages.is_empty();
        let name = local_name(&service.name);
        let Some(app) = is_undone.then(|| self.application_of(service)).flatten() else {
            return Ok(());
        };
        let rolling = app.newest().filter(|newest| newest.state == ReleaseState::Rolling);
        rolling.filter(|_| app.before.contains_key(name)).map_or(Ok(()), |release| {
            let reason = format!(
                "release {} of application {} is changing {name}: wait for it, roll it back, or make another release; see {}",
                release.number,
                local_name(&app.name),
                Advice::new(AdviceVerb::AppStatus, &app.name)
            );
            Err(rules::invalid("name", reason))
        })
    }

    /// Return a service or job with a release's declaration applied.
    ///
    /// # Errors
    /// The refusal, if the part's declaration is invalid for the existing service or job.
    pub fn service_with_declaration(
        &self,
        app: &str,
        part: &NewPart,
        actor: &str,
    ) -> Result<ServiceRecord, Refusal> {
        let name = sibling(app, &part.name);
        let verb = ServiceVerb::Apply { replicas: part.replicas, spec: part.spec.clone() };
        let carry_out = |mut service: ServiceRecord, verb: &ServiceVerb| {
            let carried = service.carry_out(verb, self.now, actor);
            carried.map(|()| service).map_err(|error| refusal(&name, error))
        };
        let mut service = match self.service(&name) {
            Some(existing) => carry_out(ServiceRecord::clone(existing), &verb)?,
            None => self.new_service(&name, Some(&verb), actor)?,
        };
        if let Some(then) = part.then.clone() {
            service = carry_out(service, &ServiceVerb::Job(then))?;
        }
        if service.withdraws_update() {
            service.rollout.withdraw();
        }
        self.check_secrets_of(&service, &verb)?;
        self.check_network_of(&service, &verb)?;
        self.check_routes_of_released_service(&service, &verb)?;
        Ok(service)
    }

    /// Return a service or scheduled job reverted to an earlier declaration, with the current
    /// secrets. A removed service is recreated.
    pub(super) fn reverted_service(
        &self,
        name: &str,
        spec: &Spec,
        replicas: Option<u32>,
        actor: &str,
    ) -> Result<ServiceRecord, Refusal> {
        let existing = self.service(name);
        let refused = |error| refusal(name, error);
        let verb = ServiceVerb::Apply { replicas, spec: Box::new(spec.clone()) };
        let mut service = if let Some(existing) = existing {
            let mut service = ServiceRecord::clone(existing);
            service.return_to_spec(spec, replicas, self.now, actor).map_err(refused)?;
            service
        } else {
            let mut service = self.new_service(name, Some(&verb), actor)?;
            // A recreated service waits for other services, but not for a job run that belongs to a
            // later release.
            let is_job = |need: &String| {
                self.service(&sibling(name, need)).is_some_and(|needed| needed.job.is_some())
            };
            service.waiting.take_if(|_| spec.needs.iter().any(is_job));
            service
        };
        let target = service.rollout.target();
        if existing.is_none_or(|existing| existing.spec(existing.rollout.target()) != Ok(spec)) {
            if let Some(reason) = self.outdated(&service, target) {
                return Err(rules::invalid("project", format!("{reason}: apply its file again")));
            }
            self.check_secrets_of(&service, &ServiceVerb::Restart)?;
            self.check_volumes_of(&service, &verb)?;
            self.check_network_of(&service, &verb)?;
            self.check_routes_of_released_service(&service, &verb)?;
        }
        // If the replicas of the earlier version ran throughout the release, that version is still
        // pinned to the secret values that they started with. Restart it if those are out of date.
        let mut pinned =
            service.versions.get(&target).into_iter().flat_map(|version| &version.secrets);
        let is_behind = pinned
            .any(|(secret, id)| self.secret(secret).is_some_and(|current| current.value.id != *id));
        if is_behind && self.outdated(&service, target).is_none() {
            let owner = service.target_owner();
            service.carry_out(&ServiceVerb::Restart, self.now, &owner).map_err(refused)?;
        }
        Ok(service)
    }

    /// Roll a version out again when it gets its first replicas, because a rollout without replicas
    /// proves nothing. The rollout has no fallback version: its failure undoes the whole release.
    pub(super) fn prove_first_replicas(
        &self,
        existing: &ServiceRecord,
        service: &mut ServiceRecord,
    ) {
        if !self.follows(LegacyRule::FirstReplicasAreNotProven)
            && !existing.wants_replicas()
            && service.wants_replicas()
            && service.waiting.is_none()
            && !matches!(service.rollout.phase, Phase::Rolling | Phase::RollingBack)
        {
            service.rollout = Rollout::new(None, service.rollout.target());
        }
    }

    /// Apply `prove_first_replicas` after a request for a single service, if a release is waiting
    /// for that service.
    pub fn resume_release(&self, existing: &ServiceRecord, service: &mut ServiceRecord) {
        let is_started = !existing.wants_replicas() && service.wants_replicas();
        let app = is_started.then(|| self.application_of(existing)).flatten();
        if app
            .and_then(|app| app.open()?.part(local_name(&existing.name)))
            .is_some_and(Part::decides)
        {
            self.prove_first_replicas(existing, service);
        }
    }

    /// Mark a member to be stopped and then removed.
    pub(super) fn remove_member(&mut self, app: &ApplicationRecord, name: &str, detail: &str) {
        let Some(existing) = self.member(app, name) else { return };
        let mut service = ServiceRecord::clone(existing);
        if service.carry_out(&existing.removal(), self.now, "").is_ok() {
            self.put_member(service, detail);
        }
    }

    /// Store a service or job if the application has changed it. Its replicas are not touched.
    pub fn put_member(&mut self, mut service: ServiceRecord, detail: &str) {
        let before = self.service(&service.name).cloned();
        if before.as_deref() == Some(&service) {
            return;
        }
        let released = self.pin_secrets(&mut service);
        self.allocate_addresses(&mut service);
        service.revision = self.applied_index;
        self.next_service_id = self.next_service_id.max(service.id + 1);
        self.update_assignments(before.as_deref(), &service, &ServiceStep::default(), &[]);
        self.ledger.replace(before.as_deref(), Some(&service), self.now);
        // The event also wakes the planner for this service.
        let detail = format!("{detail}, version {}", service.declared());
        self.record_service_event(EventKind::ServiceChanged, &service.name, &detail);
        if let Some(job) = &service.job {
            let runs = before.as_ref().and_then(|existing| existing.job.as_ref());
            self.record_run_events(&service.name, runs.unwrap_or(&JobRecord::default()), job);
        }
        self.update_references(before.as_deref(), Some(&service));
        self.service_ids.insert(service.name.clone(), service.id);
        self.services.insert(service.id, Arc::new(service));
        self.drop_unused_values(&released);
    }
}

impl ServiceRecord {
    /// Whether this is a service that should have replicas.
    pub(crate) fn wants_replicas(&self) -> bool {
        let is_per_node = self.spec(self.declared()).is_ok_and(|spec| spec.kind == Kind::PerNode);
        self.intent == Intent::Run && (self.wanted > 0 || is_per_node)
    }

    /// Return the verb that removes this service or job.
    pub fn removal(&self) -> ServiceVerb {
        if self.job.is_some() { ServiceVerb::Job(JobVerb::Remove) } else { ServiceVerb::Remove }
    }
}
