//! The trait of the control log, which every engine implements.

use std::pin::Pin;
use std::sync::Arc;

use tokio::sync::watch;
use zlayer_core::command::{Command, Outcome};

use crate::error::ProposeError;
use crate::leadership::{LeaderId, Leadership};
use crate::log_health::LogHealth;
use crate::state_view::StateView;

/// The future result of a proposal or read. Dropping it does not withdraw the command.
pub type ProposeFuture<T> = Pin<Box<dyn Future<Output = Result<T, ProposeError>> + Send>>;

/// The control log, as the rest of the server uses it.
pub trait ControlLog: Send + Sync + 'static {
    /// Proposes a command. The future resolves when the command is durable and applied, with its outcome. The command
    /// has been submitted when this returns, whether the future is polled or not. May be called from any thread, with or
    /// without a runtime, and blocks only under a [`SyncInCaller`](crate::SyncInCaller).
    ///
    /// On [`ProposeError::Overloaded`], [`ProposeError::LogFull`], [`ProposeError::NotLeader`] and [`ProposeError::NoLeader`] nothing was done.
    /// After [`ProposeError::Unknown`] and [`ProposeError::Stopped`] it is unknown whether the command is committed.
    fn propose(&self, command: Command) -> ProposeFuture<Outcome>;

    /// Proposes a command on the condition that this server still has the leadership `leader` when
    /// the command enters the log. Use this for decisions that a leader makes alone, such as
    /// expiring a lease.
    fn propose_if_leader(&self, leader: LeaderId, command: Command) -> ProposeFuture<Outcome>;

    /// Returns read access to the applied state. Other servers may have applied more.
    fn state(&self) -> Arc<StateView>;

    /// Returns a watch of the newest event's revision. It changes when the event can be read.
    fn watch(&self) -> watch::Receiver<u64>;

    /// Returns a watch of the leadership. It changes soon after the leader does.
    fn leadership(&self) -> watch::Receiver<Leadership>;

    /// Whether a quorum has confirmed this leader so recently that no other server can lead yet. Costs one clock read
    /// and one atomic load, and is correct even right after a long pause of this process.
    fn is_confirmed(&self) -> bool {
        true
    }

    /// Confirms that this server leads now, and that its state includes every write acknowledged
    /// before the call.
    fn confirm_leader(&self) -> ProposeFuture<()>;

    /// Waits until the state includes every write that any server acknowledged before the call, so
    /// that a read is linearizable. A follower asks the leader.
    fn read_barrier(&self) -> ProposeFuture<()>;

    /// Whether the state includes every acknowledged write because this server is the only voter, so that a read needs
    /// no [`ControlLog::read_barrier`]. Ask again for each read: other voters may join.
    fn is_always_current(&self) -> bool {
        false
    }

    /// Returns the health of the engine.
    fn health(&self) -> LogHealth;

    /// Finishes the pending proposals, then stops. Blocks until then; may be called again.
    fn shutdown(&self);
}
