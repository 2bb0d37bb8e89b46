//! Streams events to a worker or client, from a position in the event log.

use std::mem;

use tonic::Status;
use zlayer_core::access::grant::Grant;
use zlayer_core::events::record::{EventClass, EventRecord};
use zlayer_core::project::{DEFAULT, local_name};
use zlayer_core::state::{EventsQuery, State};
use zlayer_wire::v1;

use super::caller::Caller;
use super::message_budget::MessageBudget;
use super::nodes;
use super::watching::Cursor;

/// Maximum number of events in one response.
const EVENTS_MAX: usize = 200;

/// Position of a watch.
pub(super) struct EventCursor {
    after: u64,
    classes: Vec<EventClass>,
    /// The caller's mark for `after`, if the caller supports marks.
    caller_mark: Option<u64>,
    /// The caller's position has yet to be compared with this log.
    is_new: bool,
    /// The last read has reached the newest event.
    is_caught_up: bool,
}

/// Return the mark of a revision: its event's timestamp, which tells two logs with the same
/// revision apart. 0 if the event is no longer retained.
fn revision_mark(state: &State, revision: u64) -> u64 {
    let page = state.events_after(revision.saturating_sub(1), 1);
    page.events.first().filter(|event| event.revision == revision).map_or(0, |event| event.at_ms.0)
}

/// Return true if a caller may see all events, and false if it may see only those of nodes.
///
/// # Errors
/// The caller may see no events.
pub(super) fn may_see_all_events(caller: &Caller) -> Result<bool, Status> {
    if caller.check_now(Grant::ReadEvents).is_ok() {
        return Ok(true);
    }
    caller.check_now(Grant::ReadNodes).map(|()| false)
}

impl EventCursor {
    pub(super) fn new(after: u64, caller_mark: Option<u64>, classes: Vec<EventClass>) -> Self {
        Self { after, classes, caller_mark, is_new: true, is_caught_up: false }
    }

    /// Return the first response of a watch, if one is needed. It reports a gap if the caller's
    /// position is from another log, and otherwise carries the mark.
    fn begin(&mut self, state: &State) -> Option<v1::WatchEventsResponse> {
        let local_mark = revision_mark(state, self.after);
        let caller_mark = self.caller_mark.unwrap_or(0);
        let is_other_log = self.after > state.revision()
            || (local_mark != 0 && caller_mark != 0 && local_mark != caller_mark);
        if is_other_log {
            self.after = state.revision();
        }
        (is_other_log || self.caller_mark.is_some())
            .then(|| self.response(state, Vec::new(), is_other_log.into()))
    }

    fn response(
        &self,
        state: &State,
        events: Vec<v1::Event>,
        lost: u64,
    ) -> v1::WatchEventsResponse {
        let mark = revision_mark(state, self.after);
        v1::WatchEventsResponse { events, revision: self.after, lost, mark }
    }

    fn read(
        &mut self,
        state: &State,
        include_all: bool,
        caller_project: &str,
    ) -> v1::WatchEventsResponse {
        let after = self.after;
        let classes = self.classes.clone();
        let project = (caller_project != DEFAULT).then(|| caller_project.to_owned());
        let query = EventsQuery { after, before: None, limit: EVENTS_MAX, classes, project };
        let page = state.events(&query);
        let is_full = page.events.len() == EVENTS_MAX;
        let last = page.events.last().map_or(0, |event| event.revision);
        self.after = if is_full { last } else { page.last_revision.max(after) };
        let mut budget = MessageBudget::default();
        let mut events = Vec::new();
        for event in page.events.iter().filter(|event| include_all || event.kind.is_node_event()) {
            let mut event = message(state, event, include_all);
            if caller_project != DEFAULT {
                event.service = local_name(&event.service).into();
            }
            if !budget.try_add(&event) {
                // The next response begins with this event.
                self.after = event.revision - 1;
                break;
            }
            events.push(event);
        }
        self.is_caught_up = self.after >= page.last_revision;
        let next = after.saturating_add(1);
        let missed = if after == 0 { 0 } else { page.first_kept.saturating_sub(next) };
        self.response(state, events, missed)
    }
}

impl Cursor for EventCursor {
    type Response = v1::WatchEventsResponse;

    fn next(&mut self, caller: &Caller) -> Result<Option<Self::Response>, Status> {
        let include_all = may_see_all_events(caller)?;
        let project = caller.project()?;
        if mem::take(&mut self.is_new)
            && let Some(first) = caller.sessions.common.state.with_state(|state| self.begin(state))
        {
            return Ok(Some(first));
        }
        loop {
            let before = self.after;
            let response = caller
                .sessions
                .common
                .state
                .with_state(|state| self.read(state, include_all, &project));
            if !response.events.is_empty() || response.lost > 0 {
                return Ok(Some(response));
            }
            if self.after == before {
                return Ok(None);
            }
        }
    }

    fn is_caught_up(&self) -> bool {
        self.is_caught_up
    }
}

/// Convert the core's record of an event. The detail and the actor are included only for callers
/// that may see all events.
fn message(state: &State, event: &EventRecord, include_all: bool) -> v1::Event {
    let EventRecord { revision, at_ms, kind, node_id, node_name, service, reason, .. } =
        event.clone();
    v1::Event {
        revision,
        at_ms: at_ms.0,
        kind: nodes::name(&kind),
        node_id,
        node_name,
        service,
        reason: reason.map_or_default(|reason| nodes::name(&reason)),
        detail: if include_all { event.detail.clone() } else { String::new() },
        actor: if include_all { event.actor.clone() } else { String::new() },
        node: state.node(node_id).map(|record| nodes::message(state, record)),
    }
}
