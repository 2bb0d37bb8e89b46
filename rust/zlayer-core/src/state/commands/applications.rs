//! Commands for applications. One entry changes all of an application's services and jobs, or none.
//! The planner places their replicas afterwards.

mod members;
mod route_moves;

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::application::{
    APPLICATIONS_MAX, ApplicationChange, ApplicationRecord, Before, Failure, MEMBERS_MAX, NewPart,
    PARTS_MAX, Part, RELEASES_KEPT, Release, ReleaseState,
};
use crate::command::{Outcome, Refusal};
use crate::events::record::EventKind;
use crate::names::labels::{NAME_RULE, is_name};
use crate::names::qualified::{is_qualified, local_name, project_of, sibling};
use crate::rollout::{HoldReason, OnFailure, Phase};
use crate::service::{Intent, ServiceRecord, ServiceVerb, Spec, VersionNote};
use crate::state::commands::services::refusal;
use crate::state::control_state::{Applied, State};
use crate::state::rules;
use crate::state::shared_store::SharedStore;

/// The record of a service or job after a release, with the spec and replica count that the release
/// declares.
struct ReleasedService {
    service: ServiceRecord,
    spec: Arc<Spec>,
    replicas: Option<u32>,
}

/// Check the record of an application.
pub(in crate::state) fn check_application(app: &ApplicationRecord) -> Result<(), Refusal> {
    let parts = || app.releases.iter().flat_map(|release| &release.parts);
    let mut names = app.members.keys().chain(parts().map(|part| &part.name));
    if !is_qualified(&app.name) || !names.all(|name| is_name(name)) {
        return Err(rules::invalid("name", NAME_RULE));
    }
    let is_in_order = app.releases.is_sorted_by(|release, next| release.number < next.number);
    if !(1..=RELEASES_KEPT).contains(&app.releases.len()) || !is_in_order {
        return Err(rules::invalid("releases", format!("1 to {RELEASES_KEPT}, in order")));
    }
    if app.members.len() > MEMBERS_MAX {
        let what = format!("services and jobs of {}, with those to prune", local_name(&app.name));
        return Err(Refusal::LimitReached { what, limit: MEMBERS_MAX as u64 });
    }
    let before = app.before.values().flatten().map(|before| &before.spec);
    let specs = parts().map(|part| &part.spec).chain(before).map(|spec| spec.check());
    let notes = app.releases.iter().map(|release| release.note.check());
    specs.chain(notes).collect::<Result<(), _>>().map_err(|error| refusal(&app.name, error))
}

impl State {
    /// Return an application.
    pub fn application(&self, name: &str) -> Option<&Arc<ApplicationRecord>> {
        self.applications.get(name)
    }

    /// Return an application that a request names.
    ///
    /// # Errors
    /// [`Refusal::ProjectNotFound`] or [`Refusal::ApplicationNotFound`].
    pub fn existing_application(&self, name: &str) -> Result<&Arc<ApplicationRecord>, Refusal> {
        self.existing_project(project_of(name))?;
        let missing = || Refusal::ApplicationNotFound { name: rules::cut(name, 128).to_owned() };
        self.application(name).ok_or_else(missing)
    }

    /// Return the applications, by qualified name.
    pub fn applications(&self) -> impl Iterator<Item = &Arc<ApplicationRecord>> {
        self.applications.values()
    }

    /// Remove an application from a copy of the state, in which the leader dry-runs a release.
    pub fn remove_application_for_dry_run(&mut self, name: &str) {
        self.applications.remove(name);
    }

    pub(in crate::state) fn change_application(
        &mut self,
        (name, if_revision): (&str, u64),
        change: &ApplicationChange,
        actor: &str,
    ) -> Applied {
        let existing = self.application(name).map(|existing| ApplicationRecord::clone(existing));
        let revision = existing.as_ref().map_or(0, |existing| existing.revision);
        if revision != if_revision {
            return Err(Refusal::RevisionMismatch { key: local_name(name).to_owned(), revision });
        }
        if !matches!(change, ApplicationChange::Release { .. }) {
            self.existing_application(name)?;
        }
        let mut app = existing.unwrap_or_default();
        name.clone_into(&mut app.name);
        app.members.retain(|_, id| self.services.contains_key(id));
        let summary = match change {
            ApplicationChange::Release { parts, note, prune } => {
                self.release(&mut app, parts, (note, prune), actor)?
            }
            ApplicationChange::RollBack { to, prune } => {
                self.roll_back(&mut app, *to, prune, actor)?
            }
            ApplicationChange::Succeed => self.succeed(&mut app)?,
            ApplicationChange::Fail { service, why: reason } => {
                self.fail(&mut app, service, reason)?
            }
            ApplicationChange::Remove => {
                let detail = format!("remove, with application {}", local_name(name));
                app.members.keys().for_each(|member| self.remove_member(&app, member, &detail));
                "removed".to_owned()
            }
        };
        self.digest.fold(&(name, change));
        self.record_event(EventKind::ApplicationChanged, None, None, &format!("{name} {summary}"));
        app.revision = self.applied_index;
        match change {
            ApplicationChange::Remove => self.applications.remove(name),
            _ => self.applications.insert(name.to_owned(), Arc::new(app)),
        };
        Ok(Outcome::Written { revision: self.applied_index })
    }

    fn release(
        &mut self,
        app: &mut ApplicationRecord,
        parts: &[NewPart],
        (note, prune): (&VersionNote, &[String]),
        actor: &str,
    ) -> Result<String, Refusal> {
        let held =
            self.applications.keys().filter(|name| project_of(name) == project_of(&app.name));
        let store = SharedStore {
            what: "applications",
            limit: APPLICATIONS_MAX,
            used: self.applications.len(),
        };
        store.admit(self.feature_level, app.releases.is_empty().into(), held.map(|_| 1))?;
        check_names(&app.name, parts.iter().map(|part| &*part.name))?;
        let mut released = Vec::new();
        for part in parts {
            let service = self.service_with_declaration(&app.name, part, actor)?;
            let spec =
                service.spec(service.declared()).map_err(|error| refusal(&service.name, error))?;
            let spec = Arc::new(spec.clone());
            released.push(ReleasedService { service, spec, replicas: part.replicas });
        }
        let release = self.new_release(app, note.clone(), prune, actor);
        self.start_release(app, release, released)
    }

    fn roll_back(
        &mut self,
        app: &mut ApplicationRecord,
        to: u64,
        prune: &[String],
        actor: &str,
    ) -> Result<String, Refusal> {
        let old =
            app.rollback_target(Some(to)).map_err(|reason| rules::invalid("to", reason))?.clone();
        let mut released = Vec::new();
        for Part { name, spec, replicas, .. } in &old.parts {
            let name = sibling(&app.name, name);
            let existing = self.service(&name).filter(|existing| existing.intent != Intent::Remove);
            let service = match existing {
                Some(existing)
                    if spec.runs_once() && existing.proven_spec().is_ok_and(Spec::runs_once) =>
                {
                    ServiceRecord::clone(existing)
                }
                None if spec.runs_once() => continue,
                _ => {
                    // Keep an operator's scaling, unless the two releases declare different replica
                    // counts.
                    let current_part =
                        app.in_force().and_then(|release| release.part(local_name(&name)));
                    let is_same = existing.is_some()
                        && current_part
                            .is_some_and(|current_part| current_part.replicas == *replicas);
                    self.reverted_service(&name, spec, replicas.filter(|_| !is_same), actor)?
                }
            };
            let spec = service.spec(service.declared()).map_err(|error| refusal(&name, error))?;
            let spec = Arc::new(spec.clone());
            released.push(ReleasedService { service, spec, replicas: *replicas });
        }
        let rollback_of = old.rollback_of.or(Some(to));
        let release = Release { rollback_of, ..self.new_release(app, old.note, prune, actor) };
        let summary = self.start_release(app, release, released)?;
        Ok(format!("{summary}, as a rollback to release {to}"))
    }

    fn new_release(
        &self,
        app: &ApplicationRecord,
        note: VersionNote,
        prune: &[String],
        actor: &str,
    ) -> Release {
        Release {
            number: app.newest().map_or(1, |newest| newest.number.max(app.lost_up_to) + 1),
            state: ReleaseState::Rolling,
            note,
            owner: actor.to_owned(),
            at_ms: self.now,
            ended_ms: None,
            rollback_of: None,
            parts: Vec::new(),
            prune: prune.to_vec(),
        }
    }

    /// Record a release and the state that it replaces, then change its services and jobs.
    fn start_release(
        &mut self,
        app: &mut ApplicationRecord,
        mut release: Release,
        released: Vec<ReleasedService>,
    ) -> Result<String, Refusal> {
        let mut next_id = self.next_service_id;
        let mut services = Vec::new();
        for ReleasedService { mut service, spec, replicas } in released {
            let name = local_name(&service.name).to_owned();
            let existing = self.service(&service.name);
            let proven = app.current().and_then(|current| current.part(&name));
            let proven = proven.map(|part| Arc::clone(&part.spec)).filter(|old| *old == spec);
            if let Some(existing) = existing {
                self.check_not_foreign(existing, &app.name)?;
                if proven.is_none() || **existing != service {
                    save_previous_state(app, existing, &service)?;
                }
                // The rollout was held because an earlier release failed, so this release retries
                // it.
                if proven.is_none() && service.rollout.is_held() {
                    service.rollout.resume();
                }
                self.prove_first_replicas(existing, &mut service);
            } else {
                service.id = next_id;
                next_id += 1;
                app.before.insert(name.clone(), None);
            }
            app.members.insert(name.clone(), service.id);
            release.parts.push(Part {
                version: service.declared(),
                run: service.job.as_ref().filter(|_| spec.runs_once()).map(|job| job.last_run),
                is_changed: app.before.contains_key(&name),
                is_new: app.before.get(&name).is_some_and(Option::is_none),
                spec: proven.unwrap_or(spec),
                replicas,
                name,
            });
            services.push(service);
        }
        self.move_routes(&mut services, &release.prune)?;
        let number = release.number;
        app.add(release);
        check_application(app)?;
        // All checks have passed. The code below changes the state, and must not fail.
        let detail = format!("release {number} of {}", local_name(&app.name));
        for service in services {
            self.put_member(service, &detail);
        }
        Ok(format!("release {number} began"))
    }

    fn succeed(&mut self, app: &mut ApplicationRecord) -> Result<String, Refusal> {
        let Release { number, prune, .. } = app.open().cloned().ok_or_else(release_ended_error)?;
        let detail = format!("remove, after release {number} of {}", local_name(&app.name));
        for name in &prune {
            self.remove_member(app, name, &detail);
        }
        // A rollback that an operator requested does not count as a failure of the service.
        let members = self.members(app).filter(|member| member.waiting.is_none());
        let withdrawn: Vec<_> =
            members.filter(|member| member.withdraws_update()).cloned().collect();
        for mut service in withdrawn.into_iter().map(Arc::unwrap_or_clone) {
            service.rollout.withdraw();
            self.put_member(service, &format!("release {number} of {}", local_name(&app.name)));
        }
        app.before.clear();
        app.end(ReleaseState::Succeeded, self.now);
        Ok(format!("release {number} succeeded"))
    }

    /// Undo as much of a release as possible. A member that cannot be rolled back does not block
    /// the others.
    fn fail(
        &mut self,
        app: &mut ApplicationRecord,
        service: &str,
        reason: &str,
    ) -> Result<String, Refusal> {
        let release = app.newest().filter(|newest| newest.state == ReleaseState::Rolling);
        let release = release.cloned().ok_or_else(release_ended_error)?;
        let number = release.number;
        let returned_to = app.current().map(|current| current.number);
        let mut changed: Vec<_> = std::mem::take(&mut app.before).into_iter().collect();
        // Remove created members first, so that they release their routes.
        changed.sort_by_key(|(_, before)| before.is_some());
        let mut not_rolled_back = BTreeMap::new();
        for (name, before) in changed.into_iter().filter(|_| returned_to.is_some()) {
            if let Err(refusal) = self.undo(app, &release, &name, before.as_ref()) {
                not_rolled_back.insert(name, refusal.to_string());
            }
        }
        let failure = Failure {
            service: service.into(),
            why: reason.into(),
            returned_to,
            stayed: not_rolled_back,
        };
        app.end(ReleaseState::Failed(failure), self.now);
        let rollback_note = returned_to.map_or_default(|to| format!(", back to release {to}"));
        Ok(format!("release {number} failed at {service}{rollback_note}"))
    }

    /// Restore a member to its state before the release.
    fn undo(
        &mut self,
        app: &ApplicationRecord,
        release: &Release,
        name: &str,
        before: Option<&Before>,
    ) -> Result<(), Refusal> {
        let Some(existing) =
            self.member(app, name).filter(|member| member.intent != Intent::Remove)
        else {
            return Ok(());
        };
        let detail = format!("release {} of {} failed", release.number, local_name(&app.name));
        let spec = existing
            .spec(existing.rollout.target())
            .map_err(|error| refusal(&existing.name, error))?;
        let is_held = existing.rollout.phase == Phase::Held(HoldReason::Policy);
        let service = match before {
            // A job without a schedule keeps its spec, its logs, and the tasks that have started.
            _ if spec.runs_once() && before.is_none_or(|before| before.spec.runs_once()) => {
                let run = release.part(name).and_then(|part| part.run).unwrap_or(u64::MAX);
                let mut job = ServiceRecord::clone(existing);
                job.cancel_unstarted(run, self.now)
                    .map_err(|error| refusal(&existing.name, error))?;
                job
            }
            None => {
                self.remove_member(app, name, &format!("remove, because {detail}"));
                return Ok(());
            }
            Some(_) if is_held && spec.update.on_failure == OnFailure::Hold => {
                return Err(rules::invalid("update.on_failure", "it is `hold`"));
            }
            Some(Before { spec, replicas, was_stopped }) => {
                let mut service =
                    self.reverted_service(&existing.name, spec, *replicas, &release.owner)?;
                if existing.spec(existing.rollout.target()) != Ok(&**spec) {
                    // Ignore other members that took over this route: they are rolled back too.
                    let verb =
                        ServiceVerb::Apply { replicas: None, spec: Box::new(Spec::clone(spec)) };
                    self.check_routes_among(&service, &verb, |other| {
                        !app.members.values().any(|id| *id == other.id)
                    })?;
                }
                if *was_stopped {
                    service.intent = Intent::Stop;
                }
                service
            }
        };
        self.put_member(service, &detail);
        Ok(())
    }
}

/// Check the names of an application and of the parts of its release.
///
/// # Errors
/// The refusal, which names the invalid field.
pub fn check_names<'a>(app: &str, parts: impl Iterator<Item = &'a str>) -> Result<(), Refusal> {
    let mut names: Vec<&str> = parts.collect();
    if !is_qualified(app) || !names.iter().all(|name| is_name(name)) {
        return Err(rules::invalid("name", NAME_RULE));
    }
    if !(1..=PARTS_MAX).contains(&names.len()) {
        let reason =
            format!("1 to {PARTS_MAX} services and jobs in a release, got {}", names.len());
        return Err(rules::invalid("declarations", reason));
    }
    names.sort_unstable();
    names.windows(2).find(|pair| pair[0] == pair[1]).map_or(Ok(()), |pair| {
        Err(rules::invalid("declarations", format!("{} is declared twice", pair[0])))
    })
}

/// Save the state that a release is about to replace, unless a superseded release has already saved
/// it.
fn save_previous_state(
    app: &mut ApplicationRecord,
    existing: &ServiceRecord,
    after: &ServiceRecord,
) -> Result<(), Refusal> {
    let spec = existing.proven_spec().map_err(|error| refusal(&existing.name, error))?;
    let spec = Arc::new(spec.clone());
    let was_stopped = existing.intent == Intent::Stop;
    let before = app.before.entry(local_name(&existing.name).to_owned());
    if let Some(before) = before.or_insert(Some(Before { spec, replicas: None, was_stopped }))
        && existing.wanted != after.wanted
    {
        before.replicas.get_or_insert(existing.wanted);
    }
    Ok(())
}

fn release_ended_error() -> Refusal {
    rules::invalid("release", "it has ended")
}
