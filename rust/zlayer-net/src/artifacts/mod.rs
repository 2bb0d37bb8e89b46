//! Transfer of artifacts: one protocol between servers, and from a server to a worker.
//!
//! A transfer has its own mTLS connection, to the worker port or to the port for servers, chosen by
//! the ALPN name [`tls::ARTIFACT_ALPN`](crate::tls::ARTIFACT_ALPN). After the handshake it runs on
//! its own thread with blocking I/O. So it shares no window, queue or thread with heartbeats or
//! consensus, and holds only a few buffers.

pub mod error;
pub mod fetch;
pub mod link;
pub mod partial;

pub use error::ArtifactError;
pub use fetch::ArtifactFetch;
