//! The shared state of a running Raft engine.

use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Arc, Mutex, OnceLock};

use openraft::Raft;
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::sync::watch;
use zlayer_core::command::Command;
use zlayer_core::feature_level::LevelRange;
use zlayer_core::time::UnixMs;
use zlayer_wal::Wal;

use crate::error::OpenError;
use crate::leadership::{LeaderId, Leadership};
use crate::replicated::confirmed_until::ConfirmedUntil;
use crate::replicated::encoded_entry::EncodedEntry;
use crate::replicated::held_entries::HeldEntries;
use crate::replicated::log_limit::LogLimit;
use crate::replicated::options::Timers;
use crate::replicated::pending::{PendingProposals, Slot};
use crate::replicated::rpc::peer_client::PeerClient;
use crate::replicated::rpc::rpc_server::RpcServer;
use crate::replicated::shared_rounds::SharedRounds;
use crate::replicated::state_machine::adapter::StateMachine;
use crate::replicated::state_machine::core::StateMachineCore;
use crate::replicated::storage::log_store::LogStore;
use crate::replicated::types::Types;

/// An entry on its way to openraft.
pub(crate) struct Proposed {
    pub(crate) encoded: EncodedEntry,
    /// The leadership that the entry is conditional on.
    pub(crate) only_as: Option<LeaderId>,
    /// The proposals that the entry contains.
    pub(crate) slots: Vec<Arc<Slot>>,
}

/// The parts of a running engine. Proposals, reads, health and membership changes are `impl` blocks in other files.
pub(crate) struct Engine {
    /// Handle of the engine's own runtime.
    pub(crate) handle: Handle,
    pub(crate) raft: Raft<Types, StateMachine>,
    pub(crate) state_machine: Arc<StateMachineCore>,
    pub(crate) peer_client: Arc<PeerClient>,
    pub(crate) rpc_server: Arc<RpcServer>,
    pub(crate) store: LogStore,
    pub(crate) wal: Arc<Wal>,
    pub(crate) clock: Arc<dyn Fn() -> UnixMs + Send + Sync>,
    pub(crate) pending: PendingProposals,
    /// Writes of values that are queued until the engine's thread runs, so that they can share an
    /// entry.
    pub(crate) gathered: Mutex<Vec<(Command, Arc<Slot>)>>,
    pub(crate) leadership: watch::Sender<Leadership>,
    /// The time until which no other leader can be elected.
    pub(crate) confirmed: ConfirmedUntil,
    /// The real time at which this leader's last quorum becomes older than its own timeout. The leadership outlasts
    /// that time only after a stall.
    pub(crate) in_touch: ConfirmedUntil,
    /// Entries proposed while this server led but `in_touch` had expired.
    pub(crate) held: HeldEntries<Proposed>,
    pub(crate) confirmations: SharedRounds,
    pub(crate) barriers: SharedRounds,
    /// [`LogStore::membership_changes`] when this server last found that it leads as the only voter.
    pub(crate) alone_at: Mutex<Option<u64>>,
    pub(crate) elections: AtomicU64,
    /// Locked during a membership change: one at a time.
    pub(crate) changing: Arc<tokio::sync::Mutex<()>>,
    /// Whether the engine is shutting down, so that it takes no more proposals.
    pub(crate) is_closing: AtomicBool,
    /// Why openraft ended; set when it ended by an error or a panic.
    pub(crate) ended: OnceLock<String>,
    pub(crate) timers: Timers,
    pub(crate) log_limit: LogLimit,
    pub(crate) entry_bytes_max: usize,
    /// Feature levels that this server supports.
    pub(crate) levels: LevelRange,
}

impl Engine {
    /// Returns whether this server led before a stall, and has not yet learned whether it still
    /// does.
    pub(crate) fn is_in_doubt(&self) -> bool {
        !self.in_touch.is_now() && self.leadership.borrow().own.is_some()
    }

    /// Returns why the engine stopped, if it did: the first cause, since openraft's error is mostly a consequence.
    pub(crate) fn failure(&self) -> Option<String> {
        if let Some(error) = self.state_machine.failed.get() {
            return Some(error.clone());
        }
        if let Some(error) = self.store.failure() {
            return Some(error);
        }
        if let Some(error) = self.wal.failure() {
            return Some(error.to_string());
        }
        if let Some(reason) = self.peer_client.lost() {
            return Some(reason.clone());
        }
        self.ended.get().cloned()
    }
}

/// The runtime of the engine's tasks: its own, or one that the caller supplied. May be dropped anywhere, also within
/// another runtime: the tasks of its own runtime are dropped, not awaited.
pub(crate) struct EngineRuntime {
    own: Option<Runtime>,
    handle: Handle,
}

impl EngineRuntime {
    /// Returns the supplied runtime, or starts one with `threads` threads.
    pub(crate) fn new(supplied: Option<Handle>, threads: usize) -> Result<Self, OpenError> {
        if let Some(handle) = supplied {
            return Ok(Self { own: None, handle });
        }
        let runtime = Builder::new_multi_thread()
            .worker_threads(threads.max(1))
            .thread_name("zlayer-raft")
            .enable_time()
            .build()
            .map_err(OpenError::Thread)?;
        Ok(Self { handle: runtime.handle().clone(), own: Some(runtime) })
    }

    pub(crate) fn handle(&self) -> &Handle {
        &self.handle
    }
}

impl Drop for EngineRuntime {
    fn drop(&mut self) {
        if let Some(runtime) = self.own.take() {
            runtime.shutdown_background();
        }
    }
}
