//! `Replicated`, the public type of the control log for a cluster of several servers.

use std::collections::{BTreeMap, BTreeSet};
use std::pin::Pin;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, PoisonError, mpsc as std_mpsc};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_core::Stream;
use tokio::runtime::Handle;
use tokio::sync::watch;
use zlayer_core::command::{Command, Outcome};

use super::membership_view::Members;
use crate::control_log::{ControlLog, ProposeFuture};
use crate::error::ProposeError;
use crate::leadership::{LeaderId, Leadership};
use crate::log_health::LogHealth;
use crate::replicated::engine::{Engine, EngineRuntime};
use crate::replicated::membership::error::MembershipError;
use crate::replicated::propose::answered;
use crate::replicated::rpc::envelope::refuse;
use crate::replicated::rpc::refusal::PeerRefusal;
use crate::replicated::rpc::transport::AppendRequests;
use crate::state_view::StateView;

/// Future of a membership change. Dropping it does not withdraw the change.
pub type ChangeFuture = Pin<Box<dyn Future<Output = Result<(), MembershipError>> + Send>>;

/// Maximum wait for the engine to stop: more than a slow disk needs for its last records.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(10);

/// Interval between checks for pending proposals during a shutdown.
const SHUTDOWN_POLL_INTERVAL: Duration = Duration::from_millis(5);

/// The control log of a cluster of several servers. Dropping it shuts it down.
///
/// The log has its own runtime, so that it sends heartbeats and answers vote requests regardless of
/// what the rest of the process does. Its futures need no runtime.
pub struct Replicated {
    pub(super) engine: Arc<Engine>,
    pub(super) handle: Handle,
    pub(super) running: Mutex<Option<EngineTasks>>,
}

/// The parts that run until the log is shut down.
pub(super) struct EngineTasks {
    pub(super) runtime: EngineRuntime,
    pub(super) stop: watch::Sender<bool>,
    pub(super) snapshot_thread: JoinHandle<()>,
}

impl Replicated {
    /// Handles a request from another server. `from` is the node id in the sender's certificate.
    /// The future needs no runtime; dropping it does not withdraw the request.
    pub fn handle(&self, from: u64, request: Bytes) -> Pin<Box<dyn Future<Output = Bytes> + Send>> {
        let rpc_server = Arc::clone(&self.engine.rpc_server);
        let task = self.handle.spawn(async move { rpc_server.answer(from, request).await });
        Box::pin(async move { task.await.unwrap_or_else(|_| shutdown_refusal()) })
    }

    /// Handles a stream of append requests from another server, in order; otherwise as
    /// [`Replicated::handle`]. The stream ends after a response that the sender must react to.
    pub fn handle_appends(
        &self,
        from: u64,
        requests: AppendRequests,
    ) -> Pin<Box<dyn Stream<Item = Bytes> + Send>> {
        Box::pin(Arc::clone(&self.engine.rpc_server).answers(from, requests))
    }

    /// Forms a cluster of these servers, including this one. `addresses` maps each node id to its
    /// `raft_addr` and `api_addr`. All other servers must be running and new. Call this once, on
    /// one server; a directory taken over from a single voter is already formed.
    pub fn form(&self, addresses: BTreeMap<u64, (String, String)>) -> ChangeFuture {
        self.change(|engine| async move { engine.form(addresses).await })
    }

    /// Adds a new server as a learner, which replicates the log but does not vote. The server must
    /// be running and new, and its id must never have been a member's. Only on the leader.
    pub fn add_learner(&self, id: u64, raft_addr: String, api_addr: String) -> ChangeFuture {
        self.change(move |engine| async move { engine.add_learner(id, raft_addr, api_addr).await })
    }

    /// Promotes learners to voters, all at once, as soon as they have caught up. Only on the leader.
    pub fn promote(&self, ids: BTreeSet<u64>) -> ChangeFuture {
        self.change(|engine| async move { engine.promote(ids).await })
    }

    /// Removes a server permanently: its id is never used again. A leader may remove itself, and then hands over.
    /// Refused with [`MembershipError::TooFewAnswer`] if too few servers would answer afterwards. Only on the leader.
    pub fn remove(&self, id: u64) -> ChangeFuture {
        self.change(move |engine| async move { engine.remove(id, false).await })
    }

    /// Removes a server like [`Replicated::remove`], but without the quorum check. If too few
    /// servers respond afterwards, nothing can be committed until they are back.
    pub fn remove_even_without_quorum(&self, id: u64) -> ChangeFuture {
        self.change(move |engine| async move { engine.remove(id, true).await })
    }

    /// Contacts all other members. A member that knows that this server was removed reports that,
    /// and [`ControlLog::health`] shows it afterwards.
    pub fn ask_members(&self) -> Pin<Box<dyn Future<Output = ()> + Send>> {
        let engine = Arc::clone(&self.engine);
        let task = self.handle.spawn(async move {
            let ids = engine.peer_client.membership.read().members.peers.keys().copied().collect();
            engine.silent_among(&ids).await;
        });
        // Fails only if the log was shut down.
        Box::pin(async move { drop(task.await) })
    }

    /// Returns why there is no leader, if the cause is that too few voters respond to this server.
    pub fn why_no_quorum(&self) -> Pin<Box<dyn Future<Output = Option<MembershipError>> + Send>> {
        let engine = Arc::clone(&self.engine);
        let task = self.handle.spawn(async move { engine.why_no_quorum().await });
        Box::pin(async move { task.await.ok().flatten() })
    }

    /// Returns whether a server was a member and was removed, as far as this server has applied the log.
    pub fn was_removed(&self, id: u64) -> bool {
        self.engine.state_machine.is_retired(id)
    }

    /// Changes the addresses of a member. Only on the leader.
    pub fn move_member(&self, id: u64, raft_addr: String, api_addr: String) -> ChangeFuture {
        self.change(move |engine| async move { engine.move_to(id, raft_addr, api_addr).await })
    }

    /// Transfers the leadership to another voter, and resolves once that voter leads. Only on the
    /// leader.
    pub fn transfer_leadership(&self, to: u64) -> ChangeFuture {
        self.change(move |engine| async move { engine.transfer(to).await })
    }

    /// Returns the members, by the newest membership in this server's log.
    pub fn members(&self) -> Members {
        self.engine.peer_client.membership.read().members.clone()
    }

    /// Stops the log without waiting for proposals.
    #[cfg(test)]
    pub(crate) fn abort_for_test(&self) {
        self.shut_down_within(Duration::ZERO);
    }

    #[cfg(test)]
    pub(crate) fn engine_for_test(&self) -> &Engine {
        &self.engine
    }

    /// Runs a membership change on the engine's runtime, whether the future is polled or not.
    fn change<F: Future<Output = Result<(), MembershipError>> + Send + 'static>(
        &self,
        change: impl FnOnce(Arc<Engine>) -> F,
    ) -> ChangeFuture {
        let task = self.handle.spawn(change(Arc::clone(&self.engine)));
        Box::pin(async move {
            let ended = |_| Err(MembershipError::Stopped { error: "it was shut down".into() });
            task.await.unwrap_or_else(ended)
        })
    }

    /// Runs a read on the engine's runtime, whether the future is polled or not.
    fn run_read<F: Future<Output = Result<(), ProposeError>> + Send + 'static>(
        &self,
        read: impl FnOnce(Arc<Engine>) -> F,
    ) -> ProposeFuture<()> {
        if let Some(error) = self.engine.failure() {
            return answered(Err(ProposeError::stopped(&error)));
        }
        let task = self.handle.spawn(read(Arc::clone(&self.engine)));
        Box::pin(async move {
            task.await.unwrap_or_else(|_| Err(ProposeError::stopped(&"it was shut down")))
        })
    }
}

fn shutdown_refusal() -> Bytes {
    refuse(&PeerRefusal::Stopped { why: "it was shut down".into() })
}

impl ControlLog for Replicated {
    fn propose(&self, command: Command) -> ProposeFuture<Outcome> {
        self.engine.submit(command, None)
    }

    fn propose_if_leader(&self, leader: LeaderId, command: Command) -> ProposeFuture<Outcome> {
        self.engine.submit(command, Some(leader))
    }

    fn state(&self) -> Arc<StateView> {
        Arc::clone(&self.engine.state_machine.view)
    }

    fn watch(&self) -> watch::Receiver<u64> {
        self.engine.state_machine.revision.subscribe()
    }

    fn leadership(&self) -> watch::Receiver<Leadership> {
        self.engine.leadership.subscribe()
    }

    fn is_confirmed(&self) -> bool {
        self.engine.confirmed.is_now()
    }

    fn confirm_leader(&self) -> ProposeFuture<()> {
        self.run_read(|engine| async move {
            engine.confirmations.join(Box::pin(engine.confirm())).await
        })
    }

    fn read_barrier(&self) -> ProposeFuture<()> {
        self.run_read(|engine| async move {
            engine.barriers.join(Box::pin(engine.read_barrier())).await
        })
    }

    fn is_always_current(&self) -> bool {
        self.engine.leads_alone()
    }

    fn health(&self) -> LogHealth {
        self.engine.health()
    }

    /// Waits for the proposals until the oldest has waited as long as an election may take.
    fn shutdown(&self) {
        self.shut_down_within(4 * self.engine.timers.election_max);
    }
}

impl Replicated {
    fn shut_down_within(&self, patience: Duration) {
        let engine = Arc::clone(&self.engine);
        engine.is_closing.store(true, Ordering::Release);
        // Locked until the engine has ended, so that other callers wait, too.
        let mut running = self.running.lock().unwrap_or_else(PoisonError::into_inner);
        let Some(EngineTasks { runtime, stop, snapshot_thread }) = running.take() else { return };
        let patience = engine.pending.oldest_began().unwrap_or_else(Instant::now) + patience;
        while engine.pending.waiting() > 0
            && engine.failure().is_none()
            && Instant::now() < patience
        {
            std::thread::sleep(SHUTDOWN_POLL_INTERVAL);
        }
        let (done, ended) = std_mpsc::channel();
        self.handle.spawn({
            let engine = Arc::clone(&engine);
            async move {
                if engine.raft.shutdown().await.is_err() {
                    tracing::debug!("the engine had ended by a panic");
                }
                engine.store.close().await;
                // The receiver below may have timed out.
                let _ = done.send(());
            }
        });
        if ended.recv_timeout(SHUTDOWN_TIMEOUT).is_err() {
            tracing::warn!("the Raft engine did not stop in time; abandoning it");
        }
        // Ends the supervisor.
        stop.send_replace(true);
        engine.leadership.send_replace(Leadership::default());
        engine.release_held();
        engine.wal.stop();
        engine.state_machine.close();
        // A panic in that thread only stopped the snapshots, so it is ignored.
        let _ = snapshot_thread.join();
        drop(runtime);
    }
}

impl Drop for Replicated {
    fn drop(&mut self) {
        self.shutdown();
    }
}
