//! The Raft engine for clusters of several servers. This is the only module that uses openraft.
//!
//! ```text
//! propose ──> stamp, encode ──> openraft ──> LogStore ──> zlayer-wal: one write, one fdatasync ─┐
//!                                   ├──> PeerNetwork ──> Transport ──> RpcServer of the others  │
//!                                   │                                                           v
//!     answer <── StateMachine: apply <── committed <── a quorum has it <────────────────────────┘
//!                    └── every so many bytes: a copy ──> snapshot thread ──> SnapshotStore ──> purge
//! ```
//!
//! | module | holds |
//! |---|---|
//! | `replica` `open` | the public type, and how it is opened |
//! | `engine` | the parts of a running server, which the calls work with |
//! | `propose` `pending` `held_entries` `reads` `health` | proposals, linearizable reads, the state of the engine |
//! | `transition_log` | an operator's log lines about elections and lost servers |
//! | `commit_trace` | where the time of a commit goes |
//! | `supervisor` `confirmed_until` | the task that watches the leader, purges, finishes membership changes |
//! | `stalled_disk` | leadership transfer when the leader's disk stalls |
//! | `membership_view` `membership_record` | the members as this server knows them, and as bytes |
//! | `membership/` | changes of the members |
//! | `rpc/` | requests between the servers |
//! | `storage/` | the log and the snapshots on disk |
//! | `standalone/` | that log without consensus, for other programs |
//! | `state_machine/` | applying, and making snapshots |
//! | `async_runtime` `running_instant` | how openraft starts tasks and sleeps, and its clock |
//! | `types` `encoded_entry` `byte_codec` `log_position` | openraft's type parameters, and bytes |
//! | `testing/` `planted` | for tests |

mod async_runtime;
mod byte_codec;
mod commit_trace;
mod confirmed_until;
mod encoded_entry;
mod engine;
mod health;
mod held_entries;
mod leader_hint;
mod log_limit;
mod log_position;
mod membership;
mod membership_record;
mod membership_view;
mod open;
mod options;
mod pending;
mod planted;
mod propose;
mod reads;
mod replica;
mod rpc;
mod running_instant;
mod shared_rounds;
mod stalled_disk;
mod standalone;
mod state_machine;
mod storage;
mod supervisor;
#[cfg(any(test, feature = "sim"))]
mod testing;
#[cfg(test)]
mod tests;
mod transition_log;
mod types;

pub use membership::change::{SERVERS_MAX, VOTER_LAG_MAX};
pub use membership::error::MembershipError;
pub use membership_view::Members;
pub use options::{ReplicatedLimits, ReplicatedOptions, Timers};
pub use replica::{ChangeFuture, Replicated};
pub use rpc::refusal::PeerRefusal;
pub use rpc::transport::{
    AppendAnswers, AppendRequests, Lane, RequestKind, Target, Transport, TransportError,
    TransportFuture,
};
pub use standalone::checks::AppendSize;
pub use standalone::entry::OpaqueEntry;
pub use standalone::error::StandaloneError;
pub use standalone::log::StandaloneLog;
pub use standalone::packed_entries::PackedEntries;
pub use standalone::repair::{RepairReport, repair_standalone_log};
pub(crate) use storage::stopped_log::{StoppedLog, read_stopped};
#[cfg(any(test, feature = "sim"))]
pub use testing::{bare_log, memory_network};
