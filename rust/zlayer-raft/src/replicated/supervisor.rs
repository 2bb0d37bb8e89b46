//! The engine's supervisor task. It keeps the clock running, publishes the leadership, purges the
//! log, finishes interrupted membership changes, and fails proposals that time out.

use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::FutureExt;
use openraft::async_runtime::WatchReceiver;
use openraft::errors::Fatal;
use openraft::{ChangeMembers, Instant, Precondition, RaftMetrics, ServerState};
use tokio::sync::{mpsc, watch};
use tokio::task::JoinHandle;
use tokio::time::{MissedTickBehavior, interval, timeout};
use zlayer_core::servers::running_time::leader_lease_remaining;

use crate::leadership::{LeaderId, Leadership};
use crate::replicated::engine::Engine;
use crate::replicated::options::HEARTBEAT_INTERVAL;
use crate::replicated::rpc::peer_client::PeerClient;
use crate::replicated::running_instant::check_in;
use crate::replicated::stalled_disk::DiskWatch;
use crate::replicated::transition_log::TransitionLog;
use crate::replicated::types::{StoredMembership, Types};

/// Maximum interval between checks, with at least two per heartbeat. It is a fraction of the time in which a leader may
/// lose its quorum.
const TICK_MAX: Duration = Duration::from_millis(50);

/// Ticks between checks of slowly changing state: half a second at most.
const TICKS_SLOW: u64 = 10;

/// Interval between checks for a leader that is the only member, whose state changes slowly.
const TICK_ALONE: Duration = Duration::from_millis(500);

/// Silence of the leader after which a follower checks whether its process is gone: a heartbeat and a half.
const OVERDUE: Duration = Duration::from_millis(150);

/// Shortest stall that is logged, and after which a leader sends a heartbeat immediately. A leader stays confirmed
/// through a shorter stall.
const STALL_LONG: Duration = Duration::from_millis(250);

/// Timeout of one attempt to finish a membership change.
const FINISH_LIMIT: Duration = Duration::from_secs(10);

/// The engine's supervising task.
pub(crate) struct Supervisor {
    engine: Arc<Engine>,
    /// A message for each snapshot that was saved.
    saved: mpsc::UnboundedReceiver<()>,
    stopping: watch::Receiver<bool>,
    /// The leadership that was seen last.
    seen: Option<LeaderId>,
    transitions: TransitionLog,
    disk: DiskWatch,
    /// The last task that updated the view of the members.
    refresh_task: Option<JoinHandle<()>>,
    /// Whether openraft's timer runs.
    is_ticking: bool,
}

impl Supervisor {
    pub(crate) fn new(
        engine: Arc<Engine>,
        saved: mpsc::UnboundedReceiver<()>,
        stopping: watch::Receiver<bool>,
    ) -> Self {
        let transitions = TransitionLog::default();
        let disk = DiskWatch::default();
        Self {
            engine,
            saved,
            stopping,
            seen: None,
            transitions,
            disk,
            refresh_task: None,
            is_ticking: true,
        }
    }

    /// Runs until the engine stops.
    pub(crate) async fn run(self) {
        let engine = Arc::clone(&self.engine);
        stop_on_panic(&engine, self.supervise()).await;
        engine.release_held();
    }

    async fn supervise(mut self) {
        let mut server = self.engine.raft.server_metrics();
        let mut progress = self.engine.raft.metrics();
        let tick = TICK_MAX.min(self.engine.timers.heartbeat / 2);
        let mut ticks = interval(tick);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut count: u64 = 0;
        loop {
            let stall = check_in(if self.is_ticking { tick } else { TICK_ALONE });
            if stall >= STALL_LONG && count > 0 {
                let stalled_ms = stall.as_millis() as u64;
                tracing::warn!(stalled_ms, "this server was stalled; no timeout counts that time");
                // Proposals are held until the followers have responded.
                self.send_heartbeat().await;
            }
            // Wake on the quorum's first response, so that a new leader need not wait for the next tick to serve.
            let awaits_quorum =
                leads(&progress.borrow_watched()) && !self.engine.confirmed.is_now();
            tokio::select! {
                _ = self.stopping.changed() => return,
                Ok(()) = progress.changed(), if awaits_quorum => {}
                changed = server.changed() => {
                    if changed.is_err() {
                        return self.record_stop();
                    }
                }
                _ = ticks.tick() => {
                    count += 1;
                    // A server that has lost entries which it acknowledged must not vote.
                    if let Some(reason) = self.engine.peer_client.lost() {
                        return stop_permanently(&self.engine, reason.clone()).await;
                    }
                    self.engine.pending.sweep(self.engine.timers.propose);
                    self.disk.check(&self.engine);
                    self.check_overdue_leader();
                    // openraft uses one setting for the heartbeat interval and timeout, so with a long timeout send
                    // extra heartbeats.
                    if self.engine.timers.heartbeat > HEARTBEAT_INTERVAL && count.is_multiple_of(2) {
                        self.send_heartbeat().await;
                    }
                    if !self.is_ticking {
                        ticks.reset_after(TICK_ALONE);
                    }
                    if count.is_multiple_of(TICKS_SLOW) || !self.is_ticking {
                        self.purge().await;
                        self.finish_change();
                    }
                }
                Some(()) = self.saved.recv() => {
                    // Fails only if the engine has ended.
                    let _ = self.engine.raft.trigger().snapshot().await;
                }
            }
            {
                let metrics = server.borrow_and_update();
                let committed = &metrics.committed_membership_config;
                self.follow_members(&metrics.membership_config, committed);
            }
            if self.tick_if_needed(&progress.borrow_watched()) {
                ticks.reset();
            }
            self.record_committed();
            self.publish_leadership();
            if !self.engine.is_in_doubt() {
                self.engine.release_held();
            }
        }
    }

    /// Checks the process of a leader whose heartbeat is overdue, until the election timeout takes over.
    fn check_overdue_leader(&self) {
        let Engine { peer_client, timers, rpc_server, handle, .. } = &*self.engine;
        let overdue = OVERDUE..2 * timers.election_max;
        if peer_client.leader_silence().is_some_and(|silence| overdue.contains(&silence)) {
            rpc_server.leader_watch.check(handle);
        }
    }

    /// Sends a heartbeat now, if this server leads.
    async fn send_heartbeat(&self) {
        let is_leader = leads(&self.engine.raft.metrics().borrow_watched());
        if is_leader {
            // Fails only if the engine has ended.
            let _ = self.engine.raft.trigger().heartbeat().await;
        }
    }

    /// Updates the view of the members when the metrics differ from it. The metrics may be older
    /// than the view, so only openraft's state can decide. A separate task reads that state,
    /// because openraft may be blocked on a slow disk.
    fn follow_members(&mut self, newest: &StoredMembership, committed: &StoredMembership) {
        let is_refreshing = self.refresh_task.as_ref().is_some_and(|task| !task.is_finished());
        let membership = &self.engine.peer_client.membership;
        if is_refreshing || membership.read().matches(newest, committed) {
            return;
        }
        let membership = Arc::clone(membership);
        let raft = self.engine.raft.clone();
        self.refresh_task = Some(tokio::spawn(async move {
            // Fails only if the engine has ended.
            let _ = membership.refresh(&raft).await;
        }));
    }

    /// Stops openraft's timer while this server leads and is the only member. It has nobody to send heartbeats to or to lose an
    /// election against, and the timer takes a fifth of an idle server's processor time. Returns whether that changed.
    fn tick_if_needed(&mut self, metrics: &RaftMetrics<Types>) -> bool {
        let has_others = metrics.membership_config.nodes().any(|(id, _)| *id != metrics.id);
        let is_needed = has_others || !leads(metrics);
        let has_changed = std::mem::replace(&mut self.is_ticking, is_needed) != is_needed;
        if has_changed {
            self.engine.raft.runtime_config().tick(is_needed);
        }
        has_changed
    }

    /// Records which of the other servers' acknowledged entries are committed, while this server leads.
    fn record_committed(&self) {
        let metrics = self.engine.raft.metrics();
        let metrics = metrics.borrow_watched();
        if let Some(committed) = metrics.cluster_committed
            && leads(&metrics)
        {
            self.engine.peer_client.acknowledged.record_committed(&metrics.vote, committed.index);
        }
    }

    /// Records that openraft has stopped on its own.
    fn record_stop(&self) {
        let running = self.engine.raft.metrics().borrow_watched().running_state.clone();
        let is_ordered = matches!(running, Err(Fatal::Stopped));
        let reason = running
            .err()
            .map_or_else(|| "the consensus engine panicked".into(), |error| error.to_string());
        if is_ordered {
            tracing::debug!(why = reason, "the control log has stopped");
        } else {
            tracing::error!(why = reason, "the control log has stopped");
        }
        self.engine.ended.get_or_init(|| reason);
        self.engine.leadership.send_replace(Leadership::default());
    }

    fn publish_leadership(&mut self) {
        let now = leadership(
            &self.engine.raft.metrics().borrow_watched(),
            &self.engine.peer_client,
            self.engine.timers.election_max,
        );
        self.transitions.log_changes(&self.engine.raft.metrics().borrow_watched(), &now);
        let election_max = self.engine.timers.election_max;
        let age = || quorum_age(&self.engine.raft.metrics().borrow_watched());
        self.engine
            .confirmed
            .update(|| age()?.left(|age| leader_lease_remaining(age, election_max)));
        self.engine.in_touch.update(|| age()?.left(|age| election_max.checked_sub(age)));
        let leader = now.leader.map(|node| LeaderId { term: now.term, node });
        if leader.is_some() && leader != self.seen {
            self.seen = leader;
            self.engine.elections.fetch_add(1, Ordering::Relaxed);
        }
        self.engine.leadership.send_if_modified(|before| {
            let is_new = *before != now;
            *before = now;
            is_new
        });
    }

    /// Purges the entries that two snapshots cover.
    async fn purge(&self) {
        let Some(stored) = self.engine.state_machine.snapshot_store.newest() else { return };
        let (snapshot_index, purged) = {
            let metrics = self.engine.raft.metrics();
            let metrics = metrics.borrow_watched();
            (metrics.snapshot.map(|id| id.index), metrics.purged.map(|id| id.index))
        };
        let is_known = snapshot_index >= Some(stored.index);
        if is_known && stored.purge_to > 0 && purged < Some(stored.purge_to) {
            // Fails only if the engine has ended.
            let _ = self.engine.raft.trigger().purge_log(stored.purge_to).await;
        }
    }

    /// Finishes a change of voters that a former leader started, or that this leader started before
    /// it was interrupted.
    fn finish_change(&self) {
        let membership = self.engine.peer_client.membership.read();
        let is_leader = self.engine.leadership.borrow().own.is_some();
        let Some(goal) =
            membership.configs.last().filter(|_| membership.configs.len() > 1).cloned()
        else {
            return;
        };
        if !is_leader || !membership.is_committed {
            return;
        }
        let Ok(guard) = Arc::clone(&self.engine.changing).try_lock_owned() else { return };
        let raft = self.engine.raft.clone();
        tokio::spawn(async move {
            let _guard = guard;
            let unchanged =
                Precondition::LastMembershipLogId { last_membership_log_id: membership.at };
            let goal = ChangeMembers::ReplaceAllVoters(goal);
            let change = raft.change_membership_if(goal, false, [unchanged]);
            match timeout(FINISH_LIMIT, change).await {
                Ok(Ok(_)) => {
                    tracing::info!("completed an interrupted membership change");
                }
                Ok(Err(error)) => {
                    tracing::warn!(%error, "retrying an interrupted membership change");
                }
                Err(_) => tracing::warn!("an interrupted membership change timed out; retrying"),
            }
        });
    }
}

/// Runs the supervising task. If it panics the engine ends: nothing else would report a lost leadership.
pub(super) async fn stop_on_panic(engine: &Engine, task: impl Future<Output = ()>) {
    if AssertUnwindSafe(task).catch_unwind().await.is_err() {
        stop_permanently(engine, "the supervisor of the consensus engine panicked".into()).await;
    }
}

/// Stops the engine, so that it no longer leads or votes.
async fn stop_permanently(engine: &Engine, reason: String) {
    tracing::error!(why = reason, "the control log has stopped");
    engine.confirmed.update(|| None);
    engine.in_touch.update(|| None);
    if engine.raft.shutdown().await.is_err() {
        tracing::debug!("the engine had ended by a panic");
    }
    engine.ended.get_or_init(|| reason);
    engine.leadership.send_replace(Leadership::default());
}

/// Returns whether this server leads, by openraft's metrics.
fn leads(metrics: &RaftMetrics<Types>) -> bool {
    metrics.state == ServerState::Leader
        && metrics.vote.committed
        && metrics.vote.leader_id.node_id == metrics.id
}

/// How long ago a quorum last confirmed the leader.
enum QuorumAge {
    /// The leader is a quorum by itself.
    Alone,
    /// The age in real time, because the other servers' promises expire even while the leader is
    /// stalled.
    Real(Duration),
}

impl QuorumAge {
    /// Returns how long the leader stays confirmed according to `rule`.
    fn left(self, rule: impl FnOnce(Duration) -> Option<Duration>) -> Option<Duration> {
        match self {
            Self::Alone => Some(Duration::MAX),
            Self::Real(age) => rule(age),
        }
    }
}

/// Returns the age of this leader's confirmation; `None` if it has had none, or does not lead.
fn quorum_age(metrics: &RaftMetrics<Types>) -> Option<QuorumAge> {
    if !leads(metrics) {
        return None;
    }
    let mut voters = metrics.membership_config.voter_ids();
    if voters.next() == Some(metrics.id) && voters.next().is_none() {
        return Some(QuorumAge::Alone);
    }
    Some(QuorumAge::Real(metrics.last_quorum_acked?.real_elapsed()))
}

/// Returns the leadership, based on openraft's metrics and on when the leader was last heard.
pub(crate) fn leadership(
    metrics: &RaftMetrics<Types>,
    peer_client: &PeerClient,
    election_max: Duration,
) -> Leadership {
    let id = metrics.id;
    let term = metrics.current_term;
    if leads(metrics) {
        let mut voters = metrics.membership_config.voter_ids();
        let is_alone = voters.next() == Some(id) && voters.next().is_none();
        let acked = metrics.last_quorum_acked;
        let is_confirmed = is_alone || acked.is_some_and(|acked| acked.elapsed() < election_max);
        let own = is_confirmed.then_some(LeaderId { term: metrics.vote.leader_id.term, node: id });
        return Leadership { term, leader: own.map(|own| own.node), own };
    }
    let leader = metrics.current_leader.filter(|leader| *leader != id);
    let leader =
        leader.filter(|_| peer_client.leader_silence().is_some_and(|time| time < 2 * election_max));
    Leadership { term, leader, own: None }
}
