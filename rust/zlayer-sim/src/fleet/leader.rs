//! The leader of one term: the core's liveness engine and planner, and their uncommitted output.

use std::collections::VecDeque;
use std::sync::Arc;

use zlayer_core::command::Transition;
use zlayer_core::liveness::{BeatPath, Effect, Event, LivenessEngine, LivenessLimits, SessionId};
use zlayer_core::record::NodeId;
use zlayer_core::state::State;
use zlayer_core::time::MonoMs;
use zlayer_lease::ttl::AdaptiveTtlConfig;
use zlayer_scheduler::scheduling::{Decision, Planner};

use crate::Ms;
use crate::event_queue::EventQueue;

/// Maximum number of consecutive ticks while the engine has a backlog, as in the ticker of
/// `zlayer-server`.
const CATCH_UP_MAX: u32 = 20;

/// The server that leads.
pub(super) struct Leader {
    pub(super) server: usize,
    pub(super) since: Ms,
    pub(super) engine: LivenessEngine,
    pub(super) beats: Arc<BeatPath>,
    pub(super) planner: Planner,
    /// Effects that the engine has emitted since the last step.
    pub(super) effects: Vec<Effect>,
    /// Ends of sessions, to be delivered to the engine after a delay.
    pub(super) ends: EventQueue<Event>,
    /// Decisions of the last step, which are not committed yet.
    pub(super) decisions: Vec<Decision>,
    pub(super) transitions: VecDeque<Transition>,
    sessions: u64,
}

impl Leader {
    /// Start a term by loading every node of the control state into the engine.
    pub(super) fn new(server: usize, state: &State, now: Ms) -> Self {
        let (engine, beats) =
            LivenessEngine::new(AdaptiveTtlConfig::default(), LivenessLimits::default());
        let mut leader = Self {
            server,
            since: now,
            engine,
            beats,
            planner: Planner::default(),
            effects: Vec::new(),
            ends: EventQueue::new(),
            decisions: Vec::new(),
            transitions: VecDeque::new(),
            sessions: 0,
        };
        for record in state.nodes() {
            let loaded = Event::Loaded {
                node: record.id,
                liveness: record.liveness,
                epoch: record.epoch,
                incarnation: record.incarnation,
                ttl_ms: record.ttl_ms,
            };
            leader.handle(now, loaded);
        }
        leader.handle(now, Event::Tick);
        leader
    }

    pub(super) fn handle(&mut self, now: Ms, event: Event) {
        self.engine.handle(MonoMs(now), event, &mut self.effects);
    }

    pub(super) fn next_session(&mut self) -> SessionId {
        self.sessions += 1;
        SessionId(self.sessions)
    }

    /// Advance the engine's clock, and collect the transitions that it proposes.
    pub(super) fn tick(&mut self, now: Ms, state: &State) {
        while let Some((_, end)) = self.ends.pop_until(now) {
            self.handle(now, end);
        }
        for _ in 0..=CATCH_UP_MAX {
            self.handle(now, Event::Tick);
            if self.engine.next_wakeup().is_none_or(|at| at > MonoMs(now)) {
                break;
            }
        }
        for effect in std::mem::take(&mut self.effects) {
            match effect {
                Effect::Propose(transition) => self.transitions.push_back(transition),
                Effect::Refresh { node } => self.handle(now, refresh_event(state, node)),
                // This world never duplicates or removes an identity, and an engaged expiry hold
                // shows up as a late expiry.
                Effect::CloseSession { .. }
                | Effect::DuplicateSession { .. }
                | Effect::Alarm(_) => {}
            }
        }
    }
}

fn refresh_event(state: &State, node: NodeId) -> Event {
    state.node(node).map_or(Event::Removed { node }, |record| Event::Refreshed {
        node,
        liveness: record.liveness,
        epoch: record.epoch,
        incarnation: record.incarnation,
    })
}
