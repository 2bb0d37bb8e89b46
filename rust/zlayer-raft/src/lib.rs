//! The control log: proposes commands, makes them durable, applies them in order.
//!
//! ```text
//! propose ──> stamp, encode ──> zlayer-wal: one write, one fdatasync ──> apply to State ──> answer, watch
//!                                                    └──> every so many bytes: snapshot, purge
//! ```
//!
//! [`ControlLog`] is the trait that the rest of the server uses. [`SingleVoter`] is the engine of a cluster with one
//! server, [`Replicated`] that of several servers, which agree by Raft; it can take over the directory of a single voter.
//! Nothing here opens a socket or knows Python: [`Transport`] carries the bytes to the other servers.

pub mod backup;
mod codec;
mod control_log;
mod environment;
mod error;
mod leadership;
mod lock_turns;
mod log_health;
mod options;
mod peer;
pub mod recover;
mod replicated;
mod single_voter;
mod snapshot_throttle;
mod spoken_levels;
mod state_view;
mod sync_in_caller;

pub use codec::{pack_command, transcode_command, unpack_command};
pub use control_log::{ControlLog, ProposeFuture};
pub use environment::Environment;
pub use error::{OpenError, ProposeError};
pub use leadership::{LeaderId, Leadership};
pub use lock_turns::LockTurn;
pub use log_health::{CommitStages, LogHealth, PeerHealth, Role};
pub use options::LogOptions;
pub use peer::Peer;
pub use replicated::{
    AppendAnswers, AppendRequests, AppendSize, ChangeFuture, Lane, Members, MembershipError,
    OpaqueEntry, PackedEntries, PeerRefusal, RepairReport, Replicated, ReplicatedLimits,
    ReplicatedOptions, RequestKind, SERVERS_MAX, StandaloneError, StandaloneLog, Target, Timers,
    Transport, TransportError, TransportFuture, VOTER_LAG_MAX, repair_standalone_log,
};
#[cfg(any(test, feature = "sim"))]
pub use replicated::{bare_log, memory_network};
pub use single_voter::SingleVoter;
pub use state_view::StateView;
pub use sync_in_caller::SyncInCaller;
pub use zlayer_wal::{WalError, WalLimits};
