//! Handles requests that change an application, on the leader.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep};
use zlayer_core::application::{APPLICATIONS_BYTES_MAX, ApplicationRecord, RELEASE_BYTES_MAX};
use zlayer_core::command::{Command, Outcome, Refusal};
use zlayer_core::project::project_of;
use zlayer_core::state::{SharedStore, State};
use zlayer_raft::{LeaderId, ProposeError};
use zlayer_requests::answers::applications::ApplicationChanged;
use zlayer_requests::{Handled, Reply, refusal_of};
use zlayer_scheduler::scheduling::{
    ApplicationRequest, ApplicationVerb, Arrival, Effects, Undecided,
};

use super::application_document;
use super::scheduler::{leader_or_error, plan};
use super::state::Services;

/// Maximum time that a request waits for other changes of its services, as for a single service.
const BUSY_LIMIT: Duration = Duration::from_secs(45);

/// Interval between attempts while the planner is busy.
const RETRY_INTERVAL: Duration = Duration::from_millis(50);

/// Apply a requested change to an application, in one entry. It is safe to cancel.
pub(crate) async fn change(
    services: &Arc<Services>,
    request: ApplicationRequest,
) -> Handled<ApplicationChanged> {
    let refused = |refusal| Ok(Reply::refused(refusal));
    if !services.sessions.mode.has_common_log() {
        let reason = "mode static has no applications, because its nodes can't agree on one change of several services: apply without --app, or use mode raft";
        return refused(Refusal::Invalid { field: "mode".into(), why: reason.into() });
    }
    let arrival = Arrival { at: services.common.clock.now(), submission: request.submission };
    let request = Arc::new(request);
    let deadline = Instant::now() + BUSY_LIMIT;
    while Instant::now() < deadline {
        let leader = leader_or_error(services)?;
        let shared = Arc::clone(&request);
        let decided =
            plan(services, move |services| decide(services, leader, &shared, arrival)).await;
        let (command, mut document) =
            match decided.map_err(|error| ProposeError::stopped(&error))? {
                Ok(decided) => decided,
                Err(Undecided::Refused(refusal)) => return refused(refusal),
                Err(Undecided::Busy) => {
                    sleep(RETRY_INTERVAL).await;
                    continue;
                }
            };
        if request.dry_run {
            return Ok(Reply::new(&document));
        }
        match services.common.log.propose_if_leader(leader, command).await? {
            Outcome::Written { revision } => {
                application_document::set_revision(&mut document, revision);
                return Ok(Reply::new(&document));
            }
            // Another release has started or ended in the meantime.
            Outcome::Refused { refusal: Refusal::RevisionMismatch { .. } } => {}
            outcome => return Ok(Reply::refused(refusal_of(outcome)?)),
        }
    }
    refused(Refusal::ServiceBusy { name: request.name.clone() })
}

fn decide(
    services: &Services,
    leader: LeaderId,
    request: &ApplicationRequest,
    arrival: Arrival,
) -> Result<(Command, ApplicationChanged), Undecided> {
    let view = &services.common.state;
    let now = services.common.clock.now();
    if bytes(&request.verb) > RELEASE_BYTES_MAX {
        return Err(limit("bytes of the declarations of a release", RELEASE_BYTES_MAX));
    }
    let (state, decision) = services.planner.with(view, leader, now, |planner| {
        // Decide on a copy of the state, so that the log is not blocked.
        let state = view.with_state(State::clone);
        planner.decide_application(&state, request, now).map(|decision| (state, decision))
    })?;
    // These checks spare a rollback, so that it is always possible.
    if !matches!(request.verb, ApplicationVerb::RollBack { .. }) {
        let routes = application_document::changed_routes(&state, &decision.after, &request.name);
        state.check_exposed_paths(&routes)?;
    }
    if let ApplicationVerb::Release { note, .. } = &request.verb {
        state.check_release_volume_changes(&decision.after, &request.name, &note.accept_volumes)?;
        let size = |state: &State| {
            state.application(&request.name).map_or(0, |app| bytes::<ApplicationRecord>(app))
        };
        let sizes = || {
            state.applications().map(|app| (project_of(&app.name), bytes::<ApplicationRecord>(app)))
        };
        let store = SharedStore {
            what: "bytes of all applications with their kept releases",
            limit: APPLICATIONS_BYTES_MAX,
            used: sizes().map(|(_, size)| size).sum(),
        };
        let held = sizes().filter(|(project, _)| *project == project_of(&request.name));
        let growth = size(&decision.after).saturating_sub(size(&state));
        store.admit(state.feature_level(), growth, held.map(|(_, size)| size))?;
        let app = decision.after.existing_application(&request.name)?;
        for member in decision.after.members(app).filter(|_| !request.dry_run) {
            services.planner.admit_bytes(view, leader, member)?;
        }
    }
    let effects = Effects::of_application(&state, &decision.after, &request.name);
    services.planner.admit_in_order(view, leader, now, effects, arrival, !request.dry_run)?;
    let document = application_document::changed(&state, &decision.after, &request.name);
    Ok((decision.command, document))
}

fn bytes<T: serde::Serialize>(value: &T) -> usize {
    serde_json::to_vec(value).map_or(0, |json| json.len())
}

fn limit(what: &str, limit: usize) -> Undecided {
    Refusal::LimitReached { what: what.to_owned(), limit: limit as u64 }.into()
}
