//! Access to locks, values, nodes and watches from outside a server: from a worker or a client.
//!
//! ```text
//!   ClusterClient ── LockClient ── RemoteLocks ─┐
//!        │                                      ├── Calls ── Channel ──┬── a worker's session: its connection
//!        └── requests, watches ─────────────────┘                     └── a client's own, or a guest's
//! ```

mod calls;
mod cluster_client;
mod connector;
mod direct_reads;
mod documents;
mod guest_connector;
mod remote_locks;
mod requests;
mod single_writes;
mod snapshots;
mod timeouts;
mod transactions;
mod updates;
mod watches;

pub use cluster_client::{ClientOptions, ClusterClient};
pub use direct_reads::{DirectReads, EncodedValues, ValueView};
pub use requests::{ClientRequest, WantedMaterial};
pub use watches::Watched;
