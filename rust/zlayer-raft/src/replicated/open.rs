//! Opening a replicated log: reads the disk, builds the engine's parts, starts its tasks.

use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Arc, Mutex, OnceLock, mpsc as std_mpsc};

use openraft::Raft;
use openraft::errors::Fatal;
use tokio::runtime::Handle;
use tokio::sync::{mpsc, watch};

use super::membership_view::MembershipView;
use crate::environment::Environment;
use crate::error::OpenError;
use crate::leadership::Leadership;
use crate::replicated::confirmed_until::ConfirmedUntil;
use crate::replicated::engine::{Engine, EngineRuntime};
use crate::replicated::held_entries::HeldEntries;
use crate::replicated::log_limit::LogLimit;
use crate::replicated::options::ReplicatedOptions;
use crate::replicated::pending::PendingProposals;
use crate::replicated::planted::PlantedRaftBug;
use crate::replicated::replica::{EngineTasks, Replicated};
use crate::replicated::rpc::leader_loss::LeaderWatch;
use crate::replicated::rpc::network::PeerNetworkFactory;
use crate::replicated::rpc::peer_client::PeerClient;
use crate::replicated::rpc::rpc_server::RpcServer;
use crate::replicated::rpc::snapshot_receiver::SnapshotReceiver;
use crate::replicated::rpc::transport::Transport;
use crate::replicated::shared_rounds::SharedRounds;
use crate::replicated::state_machine::adapter::StateMachine;
use crate::replicated::state_machine::core::StateMachineCore;
use crate::replicated::state_machine::snapshot_thread;
use crate::replicated::storage::begin::LoadedLog;
use crate::replicated::storage::load::load;
use crate::replicated::storage::log_store::LogStore;
use crate::replicated::supervisor::Supervisor;
use crate::replicated::types::Types;

impl Replicated {
    /// Opens the log on this machine, creating it if there is none, and starts the engine. Blocks while it reads the disk.
    /// A new server is a member of no cluster: [`Replicated::form`] it, or let a leader [`Replicated::add_learner`] it.
    ///
    /// # Errors
    /// [`OpenError`], naming the file and what is wrong with it. No task is left running.
    pub fn open(
        options: ReplicatedOptions,
        transport: Arc<dyn Transport>,
    ) -> Result<Self, OpenError> {
        Self::open_on(options, transport, Environment::default())
    }

    /// Opens the log in an environment that the caller chooses.
    ///
    /// # Errors
    /// As [`Replicated::open`].
    pub fn open_on(
        options: ReplicatedOptions,
        transport: Arc<dyn Transport>,
        environment: Environment,
    ) -> Result<Self, OpenError> {
        Self::open_with_planted_bug(options, transport, environment, PlantedRaftBug::default())
    }

    pub(crate) fn open_with_planted_bug(
        options: ReplicatedOptions,
        transport: Arc<dyn Transport>,
        environment: Environment,
        planted: PlantedRaftBug,
    ) -> Result<Self, OpenError> {
        let config = Arc::new(options.timers.config(&options.cluster_id)?);
        let LoadedLog { wal, log, contents, snapshot_store } =
            load(&options, &environment, planted)?;
        let limits = options.limits;
        let timers = options.timers;
        let node_id = options.node_id;
        let store = LogStore::new(Arc::clone(&wal), log, limits.message_bytes);
        // Stagger the snapshots: all servers apply the same entries, and should not all save one at the same time.
        let stagger = options.snapshot_bytes / 20 * (node_id % 5);
        let snapshot_bytes = options.snapshot_bytes.saturating_add(stagger);
        let (state_machine, copies) = StateMachineCore::new(
            contents,
            snapshot_store,
            (snapshot_bytes, limits.log_bytes_max),
            planted,
            environment.levels,
        );
        let state_machine = Arc::new(state_machine);
        let peer_client = Arc::new(PeerClient::new(
            transport,
            (options.cluster_id, node_id, store.store()),
            Arc::new(MembershipView::default()),
            (timers.append_timeout(), timers.retry_max()),
            limits.piece_bytes,
        ));
        let runtime = EngineRuntime::new(environment.runtime, limits.threads)?;
        let handle = runtime.handle().clone();
        let network = PeerNetworkFactory(Arc::clone(&peer_client));
        let adapter = StateMachine(Arc::clone(&state_machine));
        let build = Raft::build(node_id, config, network, store.clone(), adapter);
        let raft = wait_for(&handle, build)?;
        let log_limit = LogLimit {
            store: store.clone(),
            state_machine: Arc::clone(&state_machine),
            bytes_max: limits.log_bytes_max,
        };
        let rpc_server = Arc::new(RpcServer {
            runtime: handle.clone(),
            log_limit: log_limit.clone(),
            raft: raft.clone(),
            peer_client: Arc::clone(&peer_client),
            leader_watch: LeaderWatch {
                raft: raft.clone(),
                peer_client: Arc::clone(&peer_client),
                checking: Arc::default(),
            },
            state_machine: Arc::clone(&state_machine),
            snapshot_receiver: SnapshotReceiver::default(),
            snapshot_bytes_max: limits.snapshot_bytes_max,
            levels: environment.levels,
        });
        let engine = Arc::new(Engine {
            handle: handle.clone(),
            raft,
            state_machine: Arc::clone(&state_machine),
            peer_client,
            rpc_server,
            store,
            wal,
            clock: environment.clock,
            pending: PendingProposals::new(limits.proposals_max, limits.proposal_bytes_max),
            gathered: Mutex::default(),
            leadership: watch::channel(Leadership::default()).0,
            confirmed: ConfirmedUntil::default(),
            in_touch: ConfirmedUntil::default(),
            held: HeldEntries::default(),
            confirmations: SharedRounds::default(),
            barriers: SharedRounds::default(),
            alone_at: Mutex::default(),
            elections: AtomicU64::default(),
            changing: Arc::default(),
            is_closing: AtomicBool::default(),
            ended: OnceLock::default(),
            timers,
            log_limit,
            entry_bytes_max: limits.entry_bytes_max,
            levels: environment.levels,
        });
        let (saved, snapshots_saved) = mpsc::unbounded_channel();
        let snapshot_thread =
            snapshot_thread::start(state_machine, copies, saved).map_err(OpenError::Thread)?;
        let (stop, stopping) = watch::channel(false);
        let running = EngineTasks { runtime, stop, snapshot_thread };
        let replicated =
            Self { engine, handle: handle.clone(), running: Mutex::new(Some(running)) };
        let engine = Arc::clone(&replicated.engine);
        wait_for(&handle, async move {
            engine.raft.run();
            // The membership must be known before the first request, in either direction.
            engine.peer_client.membership.refresh(&engine.raft).await?;
            if engine.peer_client.membership.is_sole_voter(node_id) {
                // There is no other leader to disturb, and none to wait for.
                engine.raft.trigger().elect(false).await?;
            }
            tokio::spawn(Supervisor::new(engine, snapshots_saved, stopping).run());
            Ok::<_, Fatal<Types>>(())
        })?;
        tracing::info!(node_id, "the control log is open");
        Ok(replicated)
    }
}

/// Runs a step of opening on the runtime and waits for it. Must not be called on a thread of the runtime.
fn wait_for<T: Send + 'static, E: ToString + Send + 'static>(
    handle: &Handle,
    step: impl Future<Output = Result<T, E>> + Send + 'static,
) -> Result<T, OpenError> {
    let (done, result) = std_mpsc::channel();
    handle.spawn(async move {
        // The receiver below waits for this result, so the send does not fail.
        let _ = done.send(step.await);
    });
    let result = result.recv();
    result
        .map_err(|_| OpenError::Engine { why: "it ended while it was opened".into() })?
        .map_err(|error| OpenError::Engine { why: error.to_string() })
}
