//! Runs the liveness engine as the ticker of `zlayer-server` does: feeds it events and performs its
//! effects.

use std::collections::VecDeque;

use zlayer_core::command::Command;
use zlayer_core::liveness::{Effect, Event, ExpiryHeld, LivenessEngine, SessionId};
use zlayer_core::record::{Liveness as State, NodeId};

use super::{ConnectionId, Process, SimEvent, World};
use crate::Ms;
use crate::connection::Connection;
use crate::fact::Fact;
use crate::journal::Waiter;
use crate::planted_bug::PlantedBug;
use crate::worker::Ending;

/// Time between two ticks.
const TICK_MS: Ms = 100;
/// Maximum delay of an ordinary tick.
const TICK_LATE_MS: Ms = 3;
/// One tick in `.0` is delayed by up to `.1` more, as on a loaded machine. This is too short to
/// count as a sleep.
const LATE_TICK: (u64, Ms) = (500, 400);
/// Maximum number of consecutive ticks while the engine has a backlog, as in the ticker of
/// `zlayer-server`.
const CATCH_UP_MAX: u32 = 20;
/// Time between two ticks with the planted bug of slow ticks.
const SLOW_TICK_MS: Ms = 1_500;

impl World {
    /// Start a new server process: replay the log, load the records, and schedule the first tick.
    pub(super) fn boot(&mut self) {
        if let Err(error) = self.journal.recover() {
            return self.report_violation("replay", None, error);
        }
        let rules = self.rules();
        let clock = self.rng.server.below(1 << 40);
        self.server.boot(self.now, clock, rules.config, rules.limits, self.settings.bug);
        self.summary.boots += 1;
        self.record(Fact::Booted);
        let records: Vec<_> = self
            .journal
            .state()
            .nodes()
            .map(|record| {
                (record.id, record.liveness, record.epoch, record.incarnation, record.ttl_ms)
            })
            .collect();
        for (node, liveness, epoch, incarnation, ttl_ms) in records {
            self.record(Fact::Loaded { node, liveness, ttl_ms });
            self.feed_engine([Event::Loaded { node, liveness, epoch, incarnation, ttl_ms }]);
        }
        self.plan_tick();
    }

    fn plan_tick(&mut self) {
        let rng = &mut self.rng.server;
        let mut after_ms = TICK_MS + rng.between(0, TICK_LATE_MS);
        let steady = self.plan.gaps.is_empty();
        let late_ms = if steady || !rng.once_in(LATE_TICK.0) { 0 } else { rng.below(LATE_TICK.1) };
        after_ms += late_ms;
        if self.settings.bug == Some(PlantedBug::SlowTicks) {
            after_ms = SLOW_TICK_MS;
        }
        if late_ms > 0 {
            self.record(Fact::TickLate { ms: late_ms });
        }
        let boot = self.server.boots;
        self.queue.push(self.now + after_ms, SimEvent::Tick { boot });
    }

    pub(super) fn tick(&mut self) {
        while let Some(&(at, node, session)) = self.server.handovers.front()
            && at <= self.now
        {
            self.server.handovers.pop_front();
            self.closed(node, session);
        }
        let mut decisions = self.feed_engine([Event::Tick]);
        for _ in 0..CATCH_UP_MAX {
            let clock = self.server.clock(self.now);
            let wakeup = self.server.engine().and_then(LivenessEngine::next_wakeup);
            if wakeup.is_none_or(|at| at > clock) {
                break;
            }
            decisions += self.feed_engine([Event::Tick]);
        }
        self.record(Fact::Ticked { decisions });
        let sleeps = self.server.engine().map_or(0, |engine| engine.stats().shifts);
        self.summary.sleeps = self.summary.sleeps.max(sleeps);
        self.plan_tick();
    }

    /// Pass events to the engine in order, all at the current time. Returns the number of effects.
    pub(super) fn feed_engine(&mut self, events: impl IntoIterator<Item = Event>) -> u64 {
        let clock = self.server.clock(self.now);
        let mut out = Vec::new();
        let Some(engine) = self.server.engine_mut() else { return 0 };
        for event in events {
            engine.handle(clock, event, &mut out);
        }
        let count = out.len() as u64;
        self.perform(out);
        count
    }

    /// Carry out the engine's effects.
    pub(super) fn perform(&mut self, effects: Vec<Effect>) {
        let mut effects = VecDeque::from(effects);
        while let Some(effect) = effects.pop_front() {
            match effect {
                Effect::Propose(transition) => {
                    let node = transition.node_id;
                    let to = transition.to;
                    let reason = transition.reason;
                    self.count_transition(node, to);
                    self.record(Fact::Proposed { node, to, reason });
                    let forgets = self.settings.bug == Some(PlantedBug::ProposalForgotten);
                    if !(forgets && self.rng.server.once_in(20)) {
                        self.server.waiting.push_back(transition);
                    }
                }
                Effect::Refresh { node } => {
                    let event = self.read_record(node);
                    let clock = self.server.clock(self.now);
                    let mut out = Vec::new();
                    if let Some(engine) = self.server.engine_mut() {
                        engine.handle(clock, event, &mut out);
                    }
                    effects.extend(out);
                }
                Effect::CloseSession { node, session, .. } => self.end_session(node, session),
                // A real server only logs this.
                Effect::DuplicateSession { .. } => {}
                Effect::Alarm(held) => self.on_expiry_held(held),
            }
        }
    }

    fn read_record(&self, node: NodeId) -> Event {
        match self.journal.state().node(node) {
            Some(record) => Event::Refreshed {
                node,
                liveness: record.liveness,
                epoch: record.epoch,
                incarnation: record.incarnation,
            },
            None => Event::Removed { node },
        }
    }

    fn on_expiry_held(&mut self, held: ExpiryHeld) {
        self.summary.alarms += 1;
        let ExpiryHeld { due, leases, until } = held;
        let until = self.server.world_time(until);
        self.record(Fact::Alarm { due, until });
        self.propose(Command::HoldExpiry { due, leases }, Waiter::Nobody);
    }

    fn end_session(&mut self, node: NodeId, session: SessionId) {
        for worker in self.hosts_by_node(node).to_vec() {
            let carries = |connection: &&Connection| {
                connection.served.as_ref().is_some_and(|served| served.session == Some(session))
            };
            let carrying = self.host(worker).connections.iter().filter(carries);
            let carrying: Vec<_> = carrying.map(|connection| connection.link).collect();
            for link in carrying {
                self.end_by_server(ConnectionId { worker, link }, Ending::Refused);
            }
        }
    }

    fn count_transition(&mut self, node: NodeId, to: State) {
        match to {
            State::Suspect => self.summary.suspects += 1,
            State::Unreachable => {
                self.summary.unreachable += 1;
                let hosts =
                    self.hosts_by_node(node).iter().map(|&worker| &self.hosts[worker as usize]);
                let runs = hosts.clone().any(|host| host.process == Process::Running);
                self.summary.cut_off += u64::from(runs);
            }
            State::Ready | State::Left => {}
        }
    }
}
