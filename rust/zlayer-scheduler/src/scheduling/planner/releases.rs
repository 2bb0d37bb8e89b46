//! The planner's decisions about applications: whether a release may begin, and when it has ended.

use std::sync::Arc;

use zlayer_core::application::{
    ApplicationChange, ApplicationRecord, NewPart, Progress, Release, ReleaseState,
};
use zlayer_core::command::{Command, Entry, Outcome, Refusal};
use zlayer_core::job::{JobVerb, RunState};
use zlayer_core::names::qualified::{local_name, sibling};
use zlayer_core::service::{ServiceRecord, ServiceVerb, VersionNote};
use zlayer_core::state::{State, check_release_names};
use zlayer_core::time::MonoMs;
use zlayer_core::workload::needs::NeedsStep;

use super::Planner;
use crate::reconcile::PlanBug;
use crate::scheduling::application_request::{
    ApplicationDecision, ApplicationRequest, ApplicationVerb, Declaration,
};
use crate::scheduling::decision::{Draft, Undecided};
use crate::scheduling::fleet_state::FleetState;
use crate::scheduling::project_rules;

/// Maximum number of characters of the reason why a release failed.
const REASON_CHARS_MAX: usize = 500;

impl Planner {
    /// Check a request about an application, and build its entry. Each service or job is checked as
    /// if it were requested alone.
    ///
    /// # Errors
    /// [`Undecided`]: a member is busy, or the request is rejected.
    pub fn decide_application(
        &mut self,
        state: &State,
        request: &ApplicationRequest,
        now: MonoMs,
    ) -> Result<ApplicationDecision, Undecided> {
        let name = &request.name;
        let mut trial = state.clone();
        trial.remove_application_for_dry_run(name);
        let change = match &request.verb {
            ApplicationVerb::Release { declarations, note, prune } => {
                check_release_names(
                    name,
                    declarations.iter().map(|declaration| &*declaration.name),
                )?;
                let mut parts = Vec::new();
                for declaration in declarations {
                    let part = self.admit_part(&trial, request, (declaration, note), now);
                    let part = part.map_err(|error| with_member_name(&declaration.name, error))?;
                    trial.put_member(
                        trial.service_with_declaration(name, &part, &request.actor)?,
                        "",
                    );
                    parts.push(part);
                }
                let members =
                    state.application(name).into_iter().flat_map(|app| state.members(app));
                let pruned = members.map(|member| local_name(&member.name).to_owned());
                let pruned =
                    pruned.filter(|name| *prune && parts.iter().all(|part| part.name != *name));
                let note = VersionNote { accept_volumes: Vec::new(), ..note.clone() };
                ApplicationChange::Release { prune: pruned.collect(), note, parts }
            }
            ApplicationVerb::RollBack { to } => {
                let app = state.existing_application(name)?;
                let old = app.rollback_target(*to).map_err(|error| invalid("rollback", error))?;
                ApplicationChange::RollBack {
                    to: old.number,
                    prune: created_since(state, app, old),
                }
            }
            ApplicationVerb::Remove => ApplicationChange::Remove,
        };
        let decision = try_change(state, request, change.clone())?;
        let known = state.application(name).into_iter().flat_map(|app| state.members(app));
        let removed: Vec<&Arc<ServiceRecord>> = match &change {
            ApplicationChange::Release { prune, .. }
            | ApplicationChange::RollBack { prune, .. } => {
                check_unneeded(&decision.after, name, prune)?;
                known
                    .filter(|member| prune.iter().any(|name| name == local_name(&member.name)))
                    .collect()
            }
            _ => known.collect(),
        };
        for member in removed {
            let member_request = request.for_member(local_name(&member.name), member.removal());
            self.draft(&trial, &member_request, now)
                .map_err(|error| with_member_name(local_name(&member.name), error))?;
        }
        if let ApplicationChange::RollBack { to, .. } = change {
            check_rollback(&self.fleet, state, &decision.after, request, to)?;
        }
        Ok(decision)
    }

    /// Check one declaration of a release, in a state that includes the declarations before it.
    fn admit_part(
        &mut self,
        state: &State,
        request: &ApplicationRequest,
        (declaration, note): (&Declaration, &VersionNote),
        now: MonoMs,
    ) -> Result<NewPart, Undecided> {
        let Declaration { name, replicas, spec } = declaration;
        if spec.only().is_some() || spec.job.as_ref().is_some_and(|job| job.temporary) {
            return Err(invalid("job", "a release has neither `only` nor temporary jobs".into()));
        }
        let mut spec = spec.clone();
        let application = local_name(&request.name).to_owned();
        spec.note = Some(Box::new(VersionNote { application, ..note.clone() }));
        let member_request =
            request.for_member(name, ServiceVerb::Apply { replicas: *replicas, spec });
        let Draft { service, request: admitted, needs, .. } =
            self.draft(state, &member_request, now)?;
        let Some(ServiceVerb::Apply { spec, .. }) = admitted.map(|admitted| admitted.verb) else {
            return Err(Undecided::Busy);
        };
        let known = state.service(&member_request.name).and_then(|known| known.job.as_ref());
        let last = known.and_then(|job| job.runs.get(&job.last_run));
        let has_failed = spec.runs_once()
            && known.map(|job| job.last_run) == service.job.as_ref().map(|job| job.last_run)
            && last
                .is_some_and(|run| matches!(run.state(), RunState::Failed | RunState::Cancelled))
            && last.is_some_and(|run| run.succeeded < run.count);
        let then = match () {
            () if needs.contains(&NeedsStep::RunAgain) => Some(JobVerb::Trigger),
            () => has_failed.then_some(JobVerb::Retry { run: None }),
        };
        if let Some(then) = then.clone() {
            self.draft(state, &request.for_member(name, ServiceVerb::Job(then)), now)?;
        }
        Ok(NewPart { name: name.clone(), replicas: *replicas, spec, then })
    }

    /// Return the entries that end releases. Each is conditional on its application's revision, so
    /// it may be proposed twice.
    pub fn release_ends(&self, state: &State) -> Vec<Command> {
        let ends = state.applications().filter_map(|app| {
            let change = Box::new(self.release_outcome(state, app, app.open()?)?);
            let name = app.name.clone();
            let if_revision = app.revision;
            Some(Command::ChangeApplication { name, if_revision, change })
        });
        ends.collect()
    }

    fn release_outcome(
        &self,
        state: &State,
        app: &ApplicationRecord,
        release: &Release,
    ) -> Option<ApplicationChange> {
        let planted = self.fleet.view.planted;
        let mut is_done = true;
        for part in release.parts.iter().filter(|part| part.decides()) {
            let service = state.member(app, &part.name).map(Arc::as_ref);
            // A rollback leaves a stopped service stopped.
            let is_unproven = release.rollback_of.is_none()
                && service.is_some_and(|member| part.is_suspended(member));
            let outcome = match part.progress(service) {
                Progress::Done if planted.is(PlanBug::ReleaseEndsEarly) => break,
                Progress::Done if is_unproven => {
                    is_done = false;
                    continue;
                }
                Progress::Done => continue,
                Progress::Failed(_) if planted.is(PlanBug::FailureOfReleaseIgnored) => continue,
                Progress::Failed(outcome) if release.state == ReleaseState::Rolling => outcome,
                Progress::Failed(_) | Progress::Pending => {
                    is_done = false;
                    continue;
                }
            };
            // Keep the service's last failure in the reason: a failed release removes the services
            // that it created, and their errors would be lost.
            let started = service.filter(|service| service.waiting.is_none());
            let failure =
                started.and_then(|member| self.memory(&member.name)?.last_failure.as_ref());
            let failure = failure.map_or_default(|failure| format!(": {failure}"));
            let reason = format!("{} {outcome}{failure}", part.name);
            let reason = reason
                .chars()
                .filter(|character| !character.is_control())
                .take(REASON_CHARS_MAX)
                .collect();
            return Some(ApplicationChange::Fail { service: part.name.clone(), why: reason });
        }
        is_done.then_some(ApplicationChange::Succeed)
    }
}

/// Apply a change to a copy of the state.
fn try_change(
    state: &State,
    request: &ApplicationRequest,
    change: ApplicationChange,
) -> Result<ApplicationDecision, Refusal> {
    let name = request.name.clone();
    let change = Box::new(change);
    let if_revision = state.application(&name).map_or(0, |app| app.revision);
    let command = Command::ChangeApplication { name, if_revision, change };
    let command = match request.actor.clone() {
        actor if actor.is_empty() => command,
        actor => Command::By { actor, command: Box::new(command) },
    };
    let entry = Entry { stamp_ms: state.stamp(), command };
    let mut after = state.clone();
    match after.apply(state.entry_index() + 1, &entry) {
        Outcome::Refused { refusal } => Err(refusal),
        _ => Ok(ApplicationDecision { command: entry.command, after }),
    }
}

/// Return the members that later releases have created. Adopted members existed before, and jobs
/// may have outputs, so neither is included.
fn created_since(state: &State, app: &ApplicationRecord, old: &Release) -> Vec<String> {
    let later = || app.releases.iter().filter(|release| release.number > old.number);
    let is_new = |name: &&str| {
        let mut parts = later().filter_map(|release| release.part(name));
        old.part(name).is_none() && parts.any(|part| part.is_new && !part.spec.runs_once())
    };
    let names = state.members(app).map(|member| local_name(&member.name));
    names.filter(is_new).map(str::to_owned).collect()
}

/// Refuse to prune a member that a remaining service or job still needs.
fn check_unneeded(after: &State, app: &str, prune: &[String]) -> Result<(), Undecided> {
    for name in prune {
        let Some(member) = after.service(&sibling(app, name)) else { continue };
        let stays = |other: &&str| prune.iter().all(|name| name != other);
        if let Some(other) = after.dependents(member).find(stays) {
            let reason =
                format!("{name} would be removed, but {other} needs it: change its `needs`");
            return Err(invalid("prune", reason));
        }
    }
    Ok(())
}

/// Check each service that a rollback changes against the rules of its project and its shared
/// volumes, and refuse a rollback that changes nothing.
fn check_rollback(
    fleet: &FleetState,
    state: &State,
    after: &State,
    request: &ApplicationRequest,
    to: u64,
) -> Result<(), Undecided> {
    let app = after.existing_application(&request.name)?;
    let newest = state.existing_application(&request.name)?.newest();
    let mut has_effect = newest.is_some_and(|newest| newest.state != ReleaseState::Succeeded)
        || app.newest().is_some_and(|release| !release.prune.is_empty());
    for member in after.members(app).filter(|member| member.revision == after.applied_index()) {
        let name = local_name(&member.name);
        let member_request = request.for_member(name, ServiceVerb::RollBack { to: None });
        // A service that the rollback recreates was not applied by this caller either, and may run
        // under the account of another project member, so it is checked too.
        let known = if state.service(&member.name).is_some() { state } else { after };
        let checked = project_rules::check(known, &member_request, member)
            .and_then(|()| fleet.check_shared(after, member, &member_request.verb));
        checked.map_err(|refusal| with_member_name(name, refusal.into()))?;
        has_effect = true;
    }
    let name = local_name(&request.name);
    let reason = format!("the services of {name} are as in release {to} already");
    if has_effect { Ok(()) } else { Err(invalid("rollback", reason)) }
}

fn invalid(field: &str, reason: String) -> Undecided {
    Refusal::Invalid { field: field.to_owned(), why: reason }.into()
}

/// Add the name of the affected service or job to a refusal.
fn with_member_name(name: &str, error: Undecided) -> Undecided {
    match error {
        Undecided::Refused(Refusal::Invalid { field, why: reason }) if field != "name" => {
            invalid(&format!("{name}: {field}"), reason)
        }
        other => other,
    }
}
