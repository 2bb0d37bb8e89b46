//! The JSON responses that a server or a client returns to the program that embeds it.
//!
//! Python's types, and through them parts of the `OpenAPI` document, are generated from these: see
//! `crate::schema`. The doc comments here are published there.

pub(crate) mod applications;
pub(crate) mod artifacts;
pub(crate) mod backup;
pub(crate) mod claims;
pub(crate) mod client;
pub(crate) mod coordination;
pub(crate) mod disks;
pub(crate) mod job_listing;
pub(crate) mod jobs;
pub(crate) mod load;
pub(crate) mod logs;
pub(crate) mod material;
pub(crate) mod members;
pub(crate) mod names;
pub(crate) mod nodes;
pub(crate) mod page;
pub(crate) mod projects;
pub(crate) mod queue;
pub(crate) mod secrets;
pub(crate) mod service_watch;
pub(crate) mod services;
pub(crate) mod status;
