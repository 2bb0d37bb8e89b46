//! Beats are spread evenly. In any second
//!
//! * no more beats are *planned* than the cap (one more where the distance of beats is no whole number of
//!   milliseconds): always, whatever happens to server, network and workers;
//! * no more beats *arrive* within 20 ms of their slot than the cap and 5 %, or, at a low cap, one beat and those
//!   that 20 ms may add: always;
//! * in a world without faults that holds for all beats;
//! * no more first reports arrive than 1.5 times `reconnects_per_second`, where connections are reset and the server
//!   is up. It is more than that rate, since a worker does not wait beyond its next beat.

use std::collections::VecDeque;

use zlayer_core::record::{Liveness, NodeId};

use super::invariant::{CheckResult, Context, Invariant, Peaks, Rules, violation};
use super::per_node::PerNode;
use crate::Ms;
use crate::fact::Fact;
use crate::scenario::Scenario;

const SECOND: Ms = 1_000;
/// Most lateness of a beat that counts as paced: latency of the answer and of the beat, and timer errors.
const ON_TIME_MS: u64 = 20;
/// Least wait of a worker after an answer, also where a fresh session's slot is nearer.
const WAIT_MIN_MS: u64 = 20;

pub(super) struct Pacing {
    /// Slot that each node holds.
    slots: PerNode<Option<Ms>>,
    newest_session: PerNode<u64>,
    /// Beats planned for each millisecond, by its number modulo the length of the ring.
    plan: Vec<u16>,
    planned_until: Ms,
    planned: u64,
    paced: Window,
    beats: Window,
    hellos: Window,
    peaks: Peaks,
}

/// Times within the last second.
#[derive(Default)]
struct Window(VecDeque<Ms>);

impl Window {
    /// Add `now` and return how many times the window holds.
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
        // The longest TTL ahead, a second behind, and a long sleep between two ticks.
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

    /// Give a node another slot, or none. A slot whose time has come stays in the plan.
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
        // A beat before its slot is an extra one, such as a leaving report.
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
