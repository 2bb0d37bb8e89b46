//! Recording of events, with the names that nodes and servers have at that time.

use super::control_state::State;
use super::events::events_kept;
use super::legacy_rules::LegacyRule;
use super::rules;
use crate::command::Outcome;
use crate::command::{Refusal, Transition};
use crate::events::incident::Incident;
use crate::events::record::{EventClass, EventKind, EventRecord};
use crate::project::is_qualified;
use crate::record::{NodeId, Reason};

/// Maximum size in bytes of an event's detail; the rest is truncated.
const DETAIL_MAX: usize = 256;

/// Check the texts of an event.
pub(super) fn check_event(event: &EventRecord) -> Result<(), Refusal> {
    rules::check_name(&event.node_name)?;
    if !is_qualified(&event.service) {
        rules::check_name(&event.service)?;
    }
    if event.detail.len() > DETAIL_MAX || event.detail.chars().any(char::is_control) {
        let reason = format!("at most {DETAIL_MAX} bytes, no control characters");
        return Err(rules::invalid("detail", reason));
    }
    if event.actor.is_empty() { Ok(()) } else { rules::check_actor(&event.actor) }
}

impl State {
    /// Append an event. `node_id` must still be a member.
    pub(super) fn record_event(
        &mut self,
        kind: EventKind,
        node_id: Option<NodeId>,
        reason: Option<Reason>,
        detail: &str,
    ) {
        let event = self.new_event(kind, node_id.unwrap_or(0), detail);
        let node = node_id.and_then(|id| self.identity(id));
        let node_name = node.map_or_default(|node| node.name.clone());
        self.push_event(EventRecord { node_name, reason, ..event });
    }

    pub(super) fn note_access(&mut self, node_id: NodeId, detail: &str) -> Outcome {
        self.record_event(EventKind::ReplicaEntered, Some(node_id), None, detail);
        Outcome::Done
    }

    /// Return the retained events about incidents on workers, oldest first.
    pub fn incidents(&self) -> impl Iterator<Item = &EventRecord> {
        self.events.of_class(EventClass::Liveness).0.filter(|event| {
            matches!(
                event.kind,
                EventKind::Stalled
                    | EventKind::StallEnded
                    | EventKind::GuardDied
                    | EventKind::DeletionDeferred
            )
        })
    }

    pub(super) fn note_incident(&mut self, node_id: NodeId, incident: &Incident) -> Outcome {
        let kind = incident.kind();
        let detail = incident.detail();
        let last = self.incidents().filter(|event| event.node_id == node_id).last();
        let is_repeated = last.is_some_and(|last| last.kind == kind && last.detail == detail);
        if !is_repeated && self.nodes.contains_key(&node_id) {
            self.record_event(kind, Some(node_id), None, &detail);
        }
        Outcome::Done
    }

    /// Append the event of a liveness change.
    pub(super) fn record_liveness_event(&mut self, kind: EventKind, item: &Transition) {
        let event = self.new_event(kind, item.node_id, &item.detail);
        let node = self.nodes.get(&item.node_id);
        let node_name = node.map_or_default(|node| node.name.clone());
        let reason = Some(item.reason);
        self.push_event(EventRecord { node_name, reason, folded: item.folded, ..event });
    }

    /// Append an event about a server.
    pub(super) fn record_server_event(
        &mut self,
        kind: EventKind,
        id: NodeId,
        name: &str,
        detail: &str,
    ) {
        let event = self.new_event(kind, id, detail);
        self.push_event(EventRecord { node_name: name.to_owned(), ..event });
    }

    /// Append an event about a service.
    pub(super) fn record_service_event(&mut self, kind: EventKind, service: &str, detail: &str) {
        let event = self.new_event(kind, 0, detail);
        self.push_event(EventRecord { service: service.to_owned(), ..event });
    }

    /// Append an event whose detail has the name of a secret as its second word. `service` may be empty.
    pub(super) fn record_event_naming_secret(
        &mut self,
        kind: EventKind,
        service: &str,
        detail: &str,
    ) {
        let event = self.new_event(kind, 0, detail);
        let names_secret = !self.follows(LegacyRule::SecretEventsAreUnmarked);
        self.push_event(EventRecord { service: service.to_owned(), names_secret, ..event });
    }

    fn new_event(&self, kind: EventKind, node_id: NodeId, detail: &str) -> EventRecord {
        EventRecord {
            revision: 0,
            at_ms: self.now,
            kind,
            node_id,
            node_name: String::new(),
            service: String::new(),
            reason: None,
            detail: rules::cut(detail, DETAIL_MAX).to_owned(),
            actor: String::new(),
            folded: 0,
            names_secret: false,
        }
    }

    fn push_event(&mut self, event: EventRecord) {
        let event = self.events.push(event, events_kept(self.nodes.len()));
        self.digest.fold(event);
    }
}
