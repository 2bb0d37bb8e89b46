//! Sockets, TLS, sessions and the clock of a server; a worker's session client.
//!
//! ```text
//! accept ─ sni ─┬─ join.<cluster>   → splice → unix socket of the Enrollment service
//!               └─ server.<cluster> → tls, peer_identity → server/ (ReportStatus, WatchAssignments)
//! peers/   ─ connections between servers: consensus, forwarded commands, sessions of followers
//! requests/ ─ requests and answers that servers, clients and the embedding program share
//! artifacts/ ─ transfers of artifacts, each on its own connection and thread
//! session/ ─ a worker's side; frames/ ─ the compact transport, for both sides
//! client/  ─ locks, values and watches, asked from a worker or a client; locks/ ─ what every holder of a lock does
//! ```
//!
//! Decisions (which node is alive, which may enrol) are made in `zlayer-core`; this crate executes
//! them.

mod client_verifier;
pub mod clock;
mod cluster_clock;
pub mod error;
pub mod options;
pub mod refusal;
#[cfg(feature = "schema")]
pub mod schema;
pub mod server;
pub mod session;
pub mod wake_fd;

mod accept;
mod admission;
mod answers;
mod artifacts;
mod batcher;
mod call_refusal;
mod client;
mod compat;
mod completions;
mod descriptors;
mod dial;
mod frames;
mod guard_spec;
mod handshakes;
mod inherited;
mod limits;
mod locks;
mod peer_identity;
mod peers;
mod port_metrics;
mod requests;
mod server_verifier;
mod streams;
mod task;
mod tls;
mod wire_records;
mod wire_tasks;
mod wire_volumes;

pub use answers::backup::BackupWork;
pub use answers::members::BackupTrust;
pub use artifacts::{ArtifactError, ArtifactFetch};
pub use client::{ClientOptions, ClientRequest, ClusterClient, WantedMaterial, Watched};
pub use completions::{Completion, ResponseSlot};
pub use error::NodeError;
pub use guard_spec::guard_spec;
pub use inherited::inherited_sockets;
pub use locks::LockRequest;
pub use options::{
    ArtifactOptions, MemberOptions, RaftOptions, ServerLimits, ServerOptions, StaticOptions,
    StaticPeerOptions,
};
pub use requests::{
    AccountingQuery, AdminError, AdminRequest, AdminResponse, JobQuery, JobsQuery, LogsQuery,
    NodesQuery, QueueQuery, ServiceQuery, ServiceRequest, ServicesQuery, StreamQuery, TokensQuery,
    VolumesQuery,
};
pub use requests::{ApplicationQuery, ApplicationsQuery, SourcesQuery};
pub use requests::{ChangedValue, SignInCode, StoredValue, ValueAnswer, ValueWrite};
pub use requests::{admin_request_from_json, command_from_json};
pub use server::{ServerNode, Within};
pub use zlayer_raft::{ControlLog, MembershipError, ProposeError, backup, recover};
pub use zlayer_scheduler::scheduling::{NodeReport, ReplicaState, ReplicaStatus};
