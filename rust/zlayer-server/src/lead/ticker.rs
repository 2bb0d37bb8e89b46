//! The task that drives the engine: ticks it, carries out its effects, and follows leadership and
//! control state.

use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::sync::mpsc::UnboundedReceiver;
use tokio::sync::watch;
use tokio::time::{MissedTickBehavior, interval};
use zlayer_core::command::{Command, Outcome, Transition};
use zlayer_core::liveness::host_probe::QUICK_PROBE_MS;
use zlayer_core::liveness::{CloseReason, Effect, Event};
use zlayer_core::record::{Liveness, NodeId, Reason};
use zlayer_net::refusal::SessionRefusal;
use zlayer_net::task::boxed;
use zlayer_raft::{ControlLog, LeaderId, Leadership, ProposeError};
use zlayer_server_sessions::leases::engine::EngineEffect;
use zlayer_server_sessions::leases::lock_leases::is_predecessor;
use zlayer_server_sessions::leases::silence::{self, AwaitedServers};
use zlayer_server_sessions::session::connection::Connection;
use zlayer_server_sessions::session::state::Sessions;

use super::clocks;
use super::event_follower::EventFollower;
use super::leadership::{LeadershipState, adopt_session, load_events, server_nodes};
use super::session_counts::{next_moves, update_server_count};
use crate::port::state::Port;

/// Interval between ticks. This is the engine's default, from which its time bounds are derived.
const TICK: Duration = Duration::from_millis(100);

/// Maximum number of extra ticks within one tick while the engine has work left. That is enough for
/// about twice the number of nodes in the benchmarks.
const CATCH_UP_MAX: usize = 20;

/// Maximum number of transitions in one command, which is then about 100 KiB of log.
const BATCH_MAX: usize = 1_000;

/// Ticks per second. Slowly changing state, such as the heartbeat rate, is updated once a second.
const TICKS_PER_SECOND: u64 = 10;

/// Seconds that a new leader waits before it moves workers between servers. All servers have
/// reported their sessions by then.
const SETTLED_SECONDS: u64 = 5;

/// The commit of a batch of transitions, in flight.
type Commit =
    Pin<Box<dyn Future<Output = (Vec<Transition>, Result<Outcome, ProposeError>)> + Send>>;

/// Continue the leases of locks that a single server had before its restart. The release of the
/// expired ones enters the log before any caller's request.
fn continue_own_leases(sessions: &Sessions, leader: LeaderId) {
    let (common, locks) = (&sessions.common, &sessions.leases.locks);
    let now = common.clock.now();
    let items = common.state.with_state(|state| {
        locks.begin(leader, state, now);
        if let Some((_, Some(renewals))) = locks.take_own_renewals()
            && is_predecessor(&renewals, leader, &[])
        {
            locks.inherit(leader, &renewals, state, (now, common.cluster_clock.now()));
        }
        locks.due(state, now)
    });
    if !items.is_empty() {
        // A tick proposes the release again if this fails.
        drop(common.log.propose_if_leader(leader, Command::ReleaseLocks { items }));
    }
}

/// The task that drives the engine.
pub(crate) struct Ticker {
    sessions: Arc<Sessions>,
    port: Arc<Port>,
    effects: UnboundedReceiver<EngineEffect>,
    leadership: watch::Receiver<Leadership>,
    state: LeadershipState,
    events: EventFollower,
    /// Transitions that are not proposed yet.
    queued: VecDeque<Transition>,
    in_flight: Option<Commit>,
    awaited_servers: AwaitedServers,
    ticks: u64,
    /// Number of the tick from which workers are moved to other servers.
    settled_at: u64,
    beats_before: u64,
}

impl Ticker {
    /// Make the task. On a single server this fills the engine from the control state, before a
    /// worker can connect.
    pub(crate) fn new(port: Arc<Port>, effects: UnboundedReceiver<EngineEffect>) -> Self {
        let sessions = Arc::clone(&port.sessions);
        let events = EventFollower::new(Arc::clone(&port));
        let mut leadership = sessions.common.leadership();
        let own_leadership = leadership.borrow_and_update().own;
        // With several servers, none leads before a quorum has confirmed it.
        let state = match own_leadership.filter(|_| sessions.leases.engine.is_leader()) {
            Some(own_leadership) => {
                continue_own_leases(&sessions, own_leadership);
                sessions.leases.engine.handle_all(load_events(&sessions));
                LeadershipState::Leader(own_leadership)
            }
            None => LeadershipState::Follower,
        };
        clocks::evaluate(&sessions.common, &*sessions.mode);
        port.refresh_join_open();
        sessions.refresh_server_list();
        Self {
            sessions,
            port,
            effects,
            leadership,
            state,
            events,
            queued: VecDeque::new(),
            in_flight: None,
            awaited_servers: AwaitedServers::default(),
            ticks: 0,
            settled_at: 0,
            beats_before: 0,
        }
    }

    /// Run until the server stops.
    pub(crate) async fn run(mut self) {
        let stopping = self.sessions.common.stopping.clone();
        const {
            assert!(
                TICK.as_millis() == silence::CHECK_INTERVAL.as_millis(),
                "each tick is a check"
            );
        };
        const { assert!(TICK.as_millis() == QUICK_PROBE_MS as u128, "each tick sends a probe") };
        let mut ticks = interval(TICK);
        // The engine measures lateness itself; a burst of ticks would add nothing.
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            tokio::select! {
                biased;
                () = stopping.cancelled() => return,
                due = ticks.tick() => {
                    self.tick();
                    if self.ticks.is_multiple_of(TICKS_PER_SECOND) {
                        self.sessions.common.checks.align(due);
                    }
                }
                Ok(()) = self.leadership.changed() => self.update_leadership(),
                confirmed = self.state.confirmed() => self.finish_confirmation(confirmed),
                (items, result) = committed(&mut self.in_flight) => self.finish_commit(&items, result),
                Ok(()) = self.events.changed() => self.events.follow(),
                Some(effect) = self.effects.recv() => self.apply_effect(effect),
            }
            // Apply all effects of one event together, so that they are committed together.
            while let Ok(effect) = self.effects.try_recv() {
                self.apply_effect(effect);
            }
            self.propose();
        }
    }

    pub(crate) fn tick(&mut self) {
        let mut events = self.sessions.leases.take_handovers();
        if !self.awaited_servers.is_empty() {
            let has_session =
                |id| self.sessions.leases.engine.view(id).is_none_or(|view| view.connected);
            let peers = self.sessions.common.log.health().peers;
            events.extend(self.awaited_servers.check(&peers, has_session));
        }
        events.push(Event::Tick);
        self.sessions.leases.engine.handle_all(events);
        for _ in 0..CATCH_UP_MAX {
            if !self.sessions.leases.engine.is_behind() {
                break;
            }
            self.sessions.leases.engine.handle(Event::Tick);
        }
        if matches!(self.state, LeadershipState::Follower) {
            self.update_leadership();
        }
        self.answer_deferred();
        self.release_expired_locks();
        self.sessions.watch_hosts();
        self.ticks += 1;
        self.sessions.metrics.ticks.add(1);
        if self.ticks.is_multiple_of(TICKS_PER_SECOND) {
            let beats = self.sessions.metrics.beats.get();
            self.sessions
                .leases
                .beats_per_second
                .store(beats - self.beats_before, Ordering::Relaxed);
            self.beats_before = beats;
            self.evaluate_clocks();
            self.port.refresh_join_open();
            self.sessions.refresh_server_list();
            self.correct_stamp();
            let leads = matches!(self.state, LeadershipState::Leader(_));
            let is_settled = leads && self.ticks >= self.settled_at;
            update_server_count(&self.sessions);
            let moves = if is_settled { next_moves(&self.sessions) } else { None };
            self.sessions.leases.session_mover.plan(moves);
            if let Some(error) = self.sessions.common.log.health().stopped {
                self.sessions.common.fail(error);
            }
        }
        if self.sessions.leases.engine.is_broken() {
            self.sessions.common.fail("the liveness engine panicked".into());
        }
    }

    fn evaluate_clocks(&self) {
        clocks::evaluate(&self.sessions.common, &*self.sessions.mode);
    }

    /// Release the locks whose leases have expired, if this server still leads in the same term
    /// when that is committed.
    fn release_expired_locks(&self) {
        let now = self.sessions.common.clock.now();
        let items = self
            .sessions
            .common
            .state
            .with_state(|state| self.sessions.leases.locks.due(state, now));
        let (false, Some(leader)) = (items.is_empty(), self.state.leader_id()) else { return };
        let log = Arc::clone(&self.sessions.common.log);
        tokio::spawn(boxed(async move {
            let count = items.len();
            let released = match log.confirm_leader().await {
                Ok(()) => log.propose_if_leader(leader, Command::ReleaseLocks { items }).await,
                Err(error) => Err(error),
            };
            match released {
                Ok(_) => {
                    tracing::info!(
                        count,
                        "released expired locks: their holders did not renew them"
                    );
                }
                Err(error) => {
                    tracing::warn!(%error, "expired locks could not be freed; retrying");
                }
            }
        }));
    }

    /// Set the log's timestamp back if a clock that was ahead has stamped entries.
    fn correct_stamp(&self) {
        let Some(leader) = self.state.leader_id() else { return };
        let Some((ahead_ms, to_ms)) = clocks::log_timestamp_skew(&self.sessions.common) else {
            return;
        };
        let correction = Command::CorrectClock { to_ms };
        tracing::warn!(
            ahead_ms,
            "the log's newest timestamp was ahead of the servers' clocks, and was set back"
        );
        let correction = self.sessions.common.log.propose_if_leader(leader, correction);
        tokio::spawn(boxed(async move {
            if let Err(error) = correction.await {
                tracing::warn!(%error, "the timestamp could not be corrected");
            }
        }));
    }

    /// Once a quorum has confirmed the leader, acknowledge the reports that arrived while it was
    /// unconfirmed.
    fn answer_deferred(&self) {
        let is_leader = matches!(self.state, LeadershipState::Leader(_));
        if is_leader
            && self.sessions.leases.engine.is_granting()
            && self.sessions.leases.engine.take_deferred()
        {
            let sessions = self.sessions.local.all(self.sessions.common.clock.now());
            for info in sessions.into_iter().filter(|info| info.flags.awaited > 0) {
                adopt_session(&self.sessions, info);
            }
        }
    }

    /// Act on a change of the leader.
    fn update_leadership(&mut self) {
        let own_leadership = self.leadership.borrow_and_update().own;
        let id = match &self.state {
            LeadershipState::Confirming(id, _) | LeadershipState::Leader(id) => Some(*id),
            LeadershipState::Follower => None,
        };
        if own_leadership == id {
            return;
        }
        if id.is_some() {
            self.step_down();
        }
        if let Some(own_leadership) = own_leadership {
            self.state = LeadershipState::Confirming(
                own_leadership,
                self.sessions.common.log.confirm_leader(),
            );
        }
    }

    /// Give up the leadership, and drop the transitions that have not been proposed yet.
    fn step_down(&mut self) {
        if matches!(self.state, LeadershipState::Leader(_)) {
            tracing::info!("this server is no longer the leader");
        }
        self.sessions.leases.engine.end_leadership();
        self.sessions.leases.locks.end();
        self.queued.clear();
        self.in_flight = None;
        self.awaited_servers.begin([]);
        self.state = LeadershipState::Follower;
    }

    /// Begin to lead if the leadership was confirmed and has not ended meanwhile.
    fn finish_confirmation(&mut self, confirmed: Result<(), ProposeError>) {
        let LeadershipState::Confirming(id, _) = self.state else { return };
        self.state = LeadershipState::Follower;
        match confirmed {
            Ok(()) if self.leadership.borrow().own == Some(id) => self.begin(id),
            Ok(()) => {}
            // The next tick retries, if the log still considers this server the leader.
            Err(error) => tracing::debug!(%error, "not leading yet"),
        }
    }

    fn begin(&mut self, id: LeaderId) {
        update_server_count(&self.sessions);
        self.sessions.leases.engine.begin_leadership(load_events(&self.sessions));
        let Sessions { common, leases, .. } = &*self.sessions;
        common.state.with_state(|state| leases.locks.begin(id, state, common.clock.now()));
        self.state = LeadershipState::Leader(id);
        self.settled_at = self.ticks + SETTLED_SECONDS * TICKS_PER_SECOND;
        self.evaluate_clocks();
        self.correct_stamp();
        self.awaited_servers.begin(server_nodes(&self.sessions));
        let sessions = self.sessions.local.all(self.sessions.common.clock.now());
        tracing::info!(term = id.term, sessions = sessions.len(), "this server is now the leader");
        for info in sessions {
            adopt_session(&self.sessions, info);
        }
        let closed = self.sessions.local.recently_closed_sessions(self.sessions.common.clock.now());
        self.sessions.leases.record_closed(&closed);
    }

    fn apply_effect(&mut self, (generation, effect): EngineEffect) {
        if !self.sessions.leases.engine.is_current(generation) {
            return;
        }
        match effect {
            Effect::Propose(transition) => self.queued.push_back(transition),
            Effect::Refresh { node } => self.refresh(node),
            Effect::CloseSession { node, session, why: reason } => {
                let refusal = match reason {
                    CloseReason::Removed => SessionRefusal::Removed,
                    CloseReason::Duplicate => SessionRefusal::Superseded,
                };
                self.sessions.registry.end_session(node, session, refusal);
                self.sessions.remote.end_session(session, refusal);
            }
            Effect::DuplicateSession { node, old, new } => {
                self.sessions.metrics.duplicate_sessions.add(1);
                tracing::warn!(
                    node_id = node,
                    old = old.0,
                    new = new.0,
                    "two processes use one identity; the older session is closed"
                );
            }
            Effect::Alarm(held) => {
                tracing::warn!(
                    due = held.due,
                    leases = held.leases,
                    "expiry is held: too many leases are due at once; no node is marked unreachable"
                );
                let command = Command::HoldExpiry { due: held.due, leases: held.leases };
                let Some(leader) = self.state.leader_id() else { return };
                let proposal = self.sessions.common.log.propose_if_leader(leader, command);
                tokio::spawn(boxed(async move {
                    if let Err(error) = proposal.await {
                        tracing::warn!(%error, "the held expiry could not be recorded as an event");
                    }
                }));
            }
        }
    }

    fn refresh(&self, node: NodeId) {
        let event = self.sessions.common.state.with_state(|state| match state.node(node) {
            Some(record) => Event::Refreshed {
                node,
                liveness: record.liveness,
                epoch: record.epoch,
                incarnation: record.incarnation,
            },
            None => Event::Removed { node },
        });
        if matches!(event, Event::Refreshed { liveness: Liveness::Left, .. }) {
            // The proposal was committed, but its response was lost. Nothing else would notify the
            // worker.
            self.sessions.registry.for_each_of_node(node, Connection::mark_left);
        }
        self.sessions.leases.engine.handle(event);
    }

    /// Propose the queued transitions, one batch at a time. The next batch accumulates while one is
    /// in flight.
    fn propose(&mut self) {
        let Some(leader) = self.state.leader_id() else { return };
        if self.in_flight.is_some() || self.queued.is_empty() {
            return;
        }
        let count = self.queued.len().min(BATCH_MAX);
        let items: Vec<_> = self.queued.drain(..count).collect();
        let common = &self.sessions.common;
        self.in_flight = Some(Box::pin(commit(Arc::clone(&common.log), leader, items)));
    }

    fn finish_commit(&mut self, items: &[Transition], result: Result<Outcome, ProposeError>) {
        self.in_flight = None;
        let epochs = match result {
            Ok(Outcome::Transitioned { epochs }) if epochs.len() == items.len() => {
                self.sessions.metrics.transitions.add(items.len() as u64);
                epochs
            }
            other => {
                self.sessions.metrics.transitions_failed.add(1);
                tracing::warn!(?other, "node state changes were not committed; re-evaluating them");
                vec![None; items.len()]
            }
        };
        let committed = items.iter().zip(&epochs);
        for (item, epoch) in committed.clone() {
            if item.to == Liveness::Left && epoch.is_some() {
                self.sessions.registry.for_each_of_node(item.node_id, Connection::mark_left);
            }
        }
        self.sessions.leases.engine.handle_all(
            committed.map(|(item, epoch)| Event::Committed { node: item.node_id, epoch: *epoch }),
        );
    }
}

/// Wait for the batch in flight. Never returns if there is none.
async fn committed(
    in_flight: &mut Option<Commit>,
) -> (Vec<Transition>, Result<Outcome, ProposeError>) {
    match in_flight {
        Some(commit) => commit.await,
        None => std::future::pending().await,
    }
}

/// Commit a batch, if this server still leads in the same term. A batch that expires a lease is
/// proposed only after a quorum has confirmed the leader.
async fn commit(
    log: Arc<dyn ControlLog>,
    leader: LeaderId,
    items: Vec<Transition>,
) -> (Vec<Transition>, Result<Outcome, ProposeError>) {
    let expires = items.iter().any(|item| item.reason == Reason::LeaseExpired);
    if expires && let Err(error) = log.confirm_leader().await {
        return (items, Err(error));
    }
    let command = Command::Transition { items: items.clone() };
    let result = log.propose_if_leader(leader, command).await;
    (items, result)
}
