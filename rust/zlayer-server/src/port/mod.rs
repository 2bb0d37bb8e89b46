//! The worker port: routes each accepted socket, and serves it as a worker's connection or passes
//! it to the Enrollment service.

mod compact;
pub(super) mod connection_service;
mod direct_threads;
pub(super) mod drive;
mod grpc;
pub(super) mod guests;
pub(super) mod joins;
pub(super) mod serve;
pub(super) mod shards;
pub(super) mod sni;
mod splice;
pub(super) mod state;
mod tls_socket;
mod transfer;
mod transport;
