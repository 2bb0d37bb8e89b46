//! Invariant: heartbeats are spread evenly. In any second:
//!
//! * The *planned* heartbeats never exceed the cap, whatever the faults. One more is allowed if the
//!   interval between heartbeats is not a whole number of milliseconds.
//! * The heartbeats that *arrive* within 20 ms of their slot never exceed the cap plus 5 %. At a
//!   low cap, the allowance is one heartbeat plus those that 20 ms can add.
//! * In a world without faults, the previous rule covers all heartbeats.
//! * When connections are reset while the server is up, the hellos do not exceed 1.5 times
//!   `reconnects_per_second`. The factor is needed because a worker never waits beyond its next
//!   heartbeat.

use std::collections::VecDeque;

use zlayer_core::record::{Liveness, NodeId};

use super::invariant::{CheckResult, Context, Invariant, Peaks, Rules, violation};
use super::per_node::PerNode;
use crate::Ms;
use crate::fact::Fact;
use crate::scenario::Scenario;

const SECOND: Ms = 1_000;
/// Maximum delay of a heartbeat that counts as paced. It covers the latency of the ack and of the
/// heartbeat, and timer errors.
const ON_TIME_MS: u64 = 20;
/// Minimum wait of a worker after an ack, even if a new session's slot is sooner.
const WAIT_MIN_MS: u64 = 20;

pub(super) struct Pacing {
    /// Slot that each node holds.
    slots: PerNode<Option<Ms>>,
    newest_session: PerNode<u64>,
    /// Number of heartbeats planned for each millisecond, as a ring buffer.
    plan: Vec<u16>,
    planned_until: Ms,
    planned: u64,
    paced: Window,
    beats: Window,
    hellos: Window,
    peaks: Peaks,
}

/// Timestamps of the events within the last second.
#[derive(Default)]
struct Window(VecDeque<Ms>);

impl Window {
    /// Add an event at `now`, and return the number of events in the window.
    fn add(&mut self, now: Ms) -> u64 {
        while self.0.front().is_some_and(|&at| at + SECOND <= now) {
            self.0.pop_front();
        }
        self.0.push_back(now);
        self.0.len() as u64
    }
}

impl Invariant for Pacing {
    fn name(&self) -> &'static str {
        "pacing"
    }

    fn peaks(&self) -> Option<Peaks> {
        Some(self.peaks)
    }

    fn observe(&mut self, context: &Context<'_>, fact: &Fact) -> CheckResult {
        match *fact {
            Fact::Opened { node, session, ack } => {
                *self.newest_session.entry(node) = session;
                self.set_slot(context.now, node, Some(context.now + ack.next_beat_in_ms));
                return self.check_hello(context);
            }
            Fact::Beat { node, session, slot, ack } => {
                if *self.newest_session.entry(node) == session {
                    self.set_slot(context.now, node, Some(context.now + ack.next_beat_in_ms));
                }
                return self.check_beat(context, node, slot);
            }
            Fact::Resumed { node, session } => *self.newest_session.entry(node) = session,
            Fact::Closed { node, session } if *self.newest_session.entry(node) == session => {
                self.set_slot(context.now, node, None);
            }
            Fact::Leaving { node, .. }
            | Fact::Removed { node }
            | Fact::Proposed { node, to: Liveness::Unreachable, .. } => {
                self.set_slot(context.now, node, None);
            }
            Fact::Died => {
                self.plan.fill(0);
                self.planned = 0;
                self.slots.iter_mut().for_each(|(_, slot)| *slot = None);
            }
            Fact::Ticked { .. } | Fact::Audit => return self.advance(context),
            _ => {}
        }
        Ok(())
    }
}

impl Pacing {
    pub(super) fn new(rules: &Rules) -> Self {
        let longest_ms = u64::from(rules.config.max_ttl_secs) * SECOND;
        // The ring covers the longest TTL ahead, a second behind, and a long sleep between two
        // ticks.
        let length = longest_ms + 200 * SECOND;
        Self {
            slots: PerNode::default(),
            newest_session: PerNode::default(),
            plan: vec![0; length as usize],
            planned_until: 0,
            planned: 0,
            paced: Window::default(),
            beats: Window::default(),
            hellos: Window::default(),
            peaks: Peaks::default(),
        }
    }

    /// Replace or remove a node's slot. A slot that is already due stays in the plan.
    fn set_slot(&mut self, now: Ms, node: NodeId, slot: Option<Ms>) {
        let held = std::mem::replace(self.slots.entry(node), slot);
        if let Some(held) = held.filter(|&held| held > now) {
            *self.planned_at(held) -= 1;
        }
        if let Some(slot) = slot {
            *self.planned_at(slot) += 1;
        }
    }

    fn planned_at(&mut self, at: Ms) -> &mut u16 {
        let length = self.plan.len() as u64;
        &mut self.plan[(at % length) as usize]
    }

    /// Check each second of the plan that has ended.
    fn advance(&mut self, context: &Context<'_>) -> CheckResult {
        let cap = u64::from(context.rules.config.max_heartbeats_per_second);
        let limit = cap + u64::from(!SECOND.is_multiple_of(cap.max(1)));
        while self.planned_until < context.now {
            self.planned_until += 1;
            let at = self.planned_until;
            self.planned += u64::from(*self.planned_at(at));
            if let Some(left) = at.checked_sub(SECOND) {
                self.planned -= u64::from(std::mem::take(self.planned_at(left)));
            }
            self.peaks.planned = self.peaks.planned.max(self.planned);
            if cap > 0 && self.planned > limit {
                let planned = self.planned;
                return violation(
                    None,
                    format!("{planned} beats planned for one second, cap {cap}"),
                );
            }
        }
        Ok(())
    }

    fn check_beat(&mut self, context: &Context<'_>, node: NodeId, slot: Option<Ms>) -> CheckResult {
        self.peaks.beats = self.peaks.beats.max(self.beats.add(context.now));
        // A heartbeat before its slot is an extra one, such as a leaving report.
        let late = slot.and_then(|slot| context.now.checked_sub(slot)).unwrap_or(u64::MAX);
        if context.rules.scenario == Scenario::Steady {
            if late > ON_TIME_MS + WAIT_MIN_MS {
                return violation(node, format!("its beat is {late} ms late in a steady world"));
            }
        } else if late > ON_TIME_MS {
            return Ok(());
        }
        let paced = self.paced.add(context.now);
        self.peaks.paced = self.peaks.paced.max(paced);
        let cap = u64::from(context.rules.config.max_heartbeats_per_second);
        let limit = (cap * 105 / 100).max(cap + 1 + cap * ON_TIME_MS / SECOND);
        if cap > 0 && paced > limit {
            return violation(node, format!("{paced} paced beats within a second, cap {cap}"));
        }
        Ok(())
    }

    fn check_hello(&mut self, context: &Context<'_>) -> CheckResult {
        let hellos = self.hellos.add(context.now);
        self.peaks.hellos = self.peaks.hellos.max(hellos);
        let limit = u64::from(context.rules.limits.reconnects_per_second) * 3 / 2;
        if context.rules.scenario == Scenario::Storms && hellos > limit {
            return violation(
                None,
                format!("{hellos} sessions opened within a second, not {limit}"),
            );
        }
        Ok(())
    }
}
