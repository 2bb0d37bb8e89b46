//! The event log: one ring buffer per class of events. Revisions are consecutive across all
//! classes.

use std::collections::VecDeque;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::limits::NODES_MAX;
use crate::events::record::{EventClass, EventRecord};
use crate::time::UnixMs;

/// Minimum number of events retained per class: about 2 MiB, or weeks of a quiet fleet.
pub const EVENTS_KEPT_MIN: usize = 10_000;

/// Maximum number of events retained per class: one for each node of the largest fleet.
pub const EVENTS_KEPT_MAX: usize = NODES_MAX;

/// Number of events retained per class and node. This covers the enrolment, or the node-by-node
/// drain and removal, of two whole fleets of the current size.
const EVENTS_KEPT_PER_NODE: usize = 2;

/// Return the number of events of each class that are kept in a fleet of `nodes` nodes.
pub fn events_kept(nodes: usize) -> usize {
    nodes.saturating_mul(EVENTS_KEPT_PER_NODE).clamp(EVENTS_KEPT_MIN, EVENTS_KEPT_MAX)
}

/// A page of the event log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EventsPage {
    /// Oldest first.
    pub events: Vec<EventRecord>,
    /// Revision from which every event of the requested classes is retained; one above the newest
    /// when there is none. Some older events may be retained too.
    pub first_kept: u64,
    /// Newest revision of all classes; 0 before the first event.
    pub last_revision: u64,
}

/// A query that selects events. Callers pass it as JSON.
#[derive(Debug, Clone, Default, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct EventsQuery {
    /// Only revisions above this.
    #[serde(default)]
    pub after: u64,
    /// If set, return the newest events with a revision below this one. If `None`, return the
    /// oldest events that match.
    #[serde(default)]
    pub before: Option<u64>,
    /// Maximum number of events.
    pub limit: usize,
    /// Only these classes; empty: all.
    #[serde(default)]
    pub classes: Vec<EventClass>,
    /// Only the events of this project, and those of nodes; none: all.
    #[serde(default)]
    pub project: Option<String>,
}

impl EventsQuery {
    /// Make a query for every event that is kept.
    pub fn all() -> Self {
        Self { limit: usize::MAX, ..Self::default() }
    }
}

/// The numbers of retained and dropped events of one class.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ClassCount {
    /// The class that is counted.
    pub class: EventClass,
    /// Events that are kept.
    pub kept: u64,
    /// Events that were dropped, to make room for newer ones of the class.
    pub dropped: u64,
}

/// A summary of the dropped events of one class.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Dropped {
    /// Number of events.
    pub(super) count: u64,
    /// Revision of the newest dropped event.
    pub(super) revision: u64,
}

/// The newest events of one class.
#[derive(Debug, Clone, Default)]
struct Ring {
    events: VecDeque<Arc<EventRecord>>,
    dropped: Dropped,
}

impl Ring {
    fn drop_oldest(&mut self, capacity: usize) {
        while self.events.len() > capacity
            && let Some(event) = self.events.pop_front()
        {
            self.dropped.count += 1;
            self.dropped.revision = event.revision;
        }
    }

    fn index_after_revision(&self, revision: u64) -> usize {
        self.events.partition_point(|event| event.revision <= revision)
    }
}

/// The newest events of each class.
#[derive(Debug, Clone, Default)]
pub(super) struct EventLog {
    rings: [Ring; EventClass::ALL.len()],
    last_revision: u64,
}

impl EventLog {
    /// Build an event log from a snapshot. Returns `None` unless the revisions increase and agree
    /// with `last_revision` and `dropped`.
    pub(super) fn from_parts(
        events: Vec<EventRecord>,
        dropped: [Dropped; EventClass::ALL.len()],
        last_revision: u64,
    ) -> Option<Self> {
        let mut log = Self { last_revision, ..Self::default() };
        let mut previous = 0;
        for event in events {
            if event.revision <= previous {
                return None;
            }
            previous = event.revision;
            log.rings[event.kind.class().index()].events.push_back(Arc::new(event));
        }
        for (ring, dropped) in log.rings.iter_mut().zip(dropped) {
            ring.dropped = dropped;
        }
        log.is_consistent().then_some(log)
    }

    /// Whether the retained and dropped events together account for every revision.
    pub(super) fn is_consistent(&self) -> bool {
        let mut count: u64 = 0;
        for ring in &self.rings {
            let kept = ring.events.len();
            let first = ring.events.front().map_or(u64::MAX, |event| event.revision);
            count = count.saturating_add(ring.dropped.count).saturating_add(kept as u64);
            if kept > EVENTS_KEPT_MAX || ring.dropped.revision >= first {
                return false;
            }
        }
        let newest = self.rings.iter().filter_map(|ring| ring.events.back());
        let newest = newest.map(|event| event.revision).max().unwrap_or(0);
        count == self.last_revision && newest == self.last_revision
    }

    /// Return the summary of dropped events for each class.
    pub(super) fn dropped(&self) -> [Dropped; EventClass::ALL.len()] {
        self.rings.each_ref().map(|ring| ring.dropped)
    }

    /// Return the kept events, oldest first.
    pub(super) fn kept(&self) -> Vec<&EventRecord> {
        let mut kept: Vec<_> =
            self.rings.iter().flat_map(|ring| &ring.events).map(AsRef::as_ref).collect();
        // Each ring is already sorted, so the stable sort only merges them.
        kept.sort_by_key(|event| event.revision);
        kept
    }

    /// Return the kept events of a class, oldest first, and the number of those that were dropped.
    pub(super) fn of_class(&self, class: EventClass) -> (impl Iterator<Item = &EventRecord>, u64) {
        let ring = &self.rings[class.index()];
        (ring.events.iter().map(AsRef::as_ref), ring.dropped.count)
    }

    pub(super) fn counts(&self) -> [ClassCount; EventClass::ALL.len()] {
        EventClass::ALL.map(|class| {
            let ring = &self.rings[class.index()];
            ClassCount { class, kept: ring.events.len() as u64, dropped: ring.dropped.count }
        })
    }

    pub(super) fn last_revision(&self) -> u64 {
        self.last_revision
    }

    /// Free all events, and reallocate them contiguously. See [`super::State::repack_events`].
    pub(super) fn repack(&mut self) {
        fn texts(event: &mut EventRecord) -> [&mut String; 4] {
            [&mut event.node_name, &mut event.service, &mut event.detail, &mut event.actor]
        }
        let mut buffer = String::new();
        let mut stripped = Vec::new();
        for event in self.rings.iter_mut().flat_map(|ring| ring.events.drain(..)) {
            let mut event = Arc::unwrap_or_clone(event);
            let ranges = texts(&mut event).map(|text| {
                let start = buffer.len();
                buffer.push_str(&std::mem::take(text));
                start..buffer.len()
            });
            stripped.push((event, ranges));
        }
        for (mut event, ranges) in stripped {
            for (text, range) in texts(&mut event).into_iter().zip(ranges) {
                text.push_str(&buffer[range]);
            }
            self.rings[event.kind.class().index()].events.push_back(Arc::new(event));
        }
    }

    /// Append an event and assign its revision. At most `capacity` events of its class are
    /// retained.
    pub(super) fn push(&mut self, mut event: EventRecord, capacity: usize) -> &EventRecord {
        self.last_revision += 1;
        event.revision = self.last_revision;
        let ring = &mut self.rings[event.kind.class().index()];
        ring.drop_oldest(capacity.saturating_sub(1));
        ring.events.push_back(Arc::new(event));
        &ring.events[ring.events.len() - 1]
    }

    /// Advance all revisions by `count`, as if that many events had been dropped before the first
    /// one. Existing readers are then told to start over.
    pub(super) fn skip(&mut self, count: u64) {
        if self.last_revision == 0 {
            return;
        }
        for ring in &mut self.rings {
            for event in &mut ring.events {
                Arc::make_mut(event).revision += count;
            }
            ring.dropped.revision += count;
        }
        self.rings[0].dropped.count += count;
        self.last_revision += count;
    }

    /// Set the actor of the events above `revision`.
    pub(super) fn attribute(&mut self, revision: u64, actor: &str) {
        for ring in &mut self.rings {
            let above = ring.events.iter_mut().rev().take_while(|event| event.revision > revision);
            for event in above {
                actor.clone_into(&mut Arc::make_mut(event).actor);
            }
        }
    }

    /// Clamp the timestamps of events to `to`, so that they stay in order.
    pub(super) fn clamp_times(&mut self, to: UnixMs) {
        for ring in &mut self.rings {
            for event in ring.events.iter_mut().rev().take_while(|event| event.at_ms > to) {
                Arc::make_mut(event).at_ms = to;
            }
        }
    }

    pub(super) fn read(&self, query: &EventsQuery) -> EventsPage {
        let EventsQuery { after, before, limit, ref classes, ref project } = *query;
        let is_wanted = |event: &&Arc<EventRecord>| {
            project.is_none() || event.kind.is_node_event() || event.project() == project.as_deref()
        };
        let mut matches = Vec::new();
        let mut dropped = 0;
        for class in EventClass::ALL {
            if !(classes.is_empty() || classes.contains(&class)) {
                continue;
            }
            let ring = &self.rings[class.index()];
            dropped = dropped.max(ring.dropped.revision);
            let start = ring.index_after_revision(after);
            match before {
                Some(before) => {
                    let end = ring.index_after_revision(before.saturating_sub(1)).max(start);
                    matches
                        .extend(ring.events.range(start..end).rev().filter(is_wanted).take(limit));
                }
                None => matches.extend(ring.events.range(start..).filter(is_wanted).take(limit)),
            }
        }
        matches.sort_by_key(|event| event.revision);
        let surplus = matches.len().saturating_sub(limit);
        let matches = if before.is_some() {
            &matches[surplus..]
        } else {
            &matches[..matches.len() - surplus]
        };
        EventsPage {
            events: matches.iter().map(|event| EventRecord::clone(event)).collect(),
            first_kept: dropped + 1,
            last_revision: self.last_revision,
        }
    }
}
