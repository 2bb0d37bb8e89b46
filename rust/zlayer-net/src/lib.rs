//! The networking that servers, workers and clients share: listening and dialling, TLS and the
//! identities of peers, the frames of the compact transport, and transfers of artifacts.

pub mod accept;
pub mod admission;
pub mod artifacts;
pub mod batcher;
pub mod caller_socket;
pub mod client_verifier;
pub mod clock;
pub mod descriptors;
pub mod dial;
pub mod error;
pub mod frames;
pub mod handshakes;
pub mod inherited;
pub mod limits;
pub mod peer_identity;
pub mod port_metrics;
pub mod refusal;
pub mod server_verifier;
pub mod streams;
pub mod task;
pub mod tls;
pub mod wake_fd;
pub mod wire_records;
pub mod wire_tasks;
pub mod wire_volumes;
