//! The JSON responses that a server or a client returns to the program that embeds it.
//!
//! Python's types, and through them parts of the `OpenAPI` document, are generated from these: see
//! `zlayer_server::schema`. The doc comments here are published there.

pub mod applications;
pub mod artifacts;
pub mod backup;
pub mod claims;
pub mod client;
pub mod coordination;
pub mod disks;
pub mod job_listing;
pub mod jobs;
pub mod load;
pub mod logs;
pub mod material;
pub mod members;
pub mod names;
pub mod nodes;
pub mod page;
pub mod projects;
pub mod queue;
pub mod secrets;
pub mod service_watch;
pub mod services;
pub mod status;
