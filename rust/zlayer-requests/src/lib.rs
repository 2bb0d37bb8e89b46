//! The requests that servers, clients and the embedding program share. `admin.rs` declares the
//! admin requests, `answers` has the documents that they return, and `options` a server's options.

#![warn(clippy::wildcard_enum_match_arm)]

mod admin;
#[allow(missing_docs)] // Doc comments here are published, and only some fields need one.
pub mod answers;
mod applications;
pub mod artifacts;
mod commands;
mod declare;
mod jobs;
mod json;
mod listings;
pub mod options;
mod policy;
mod queue;
mod response;
mod scoped;
mod selection;
mod services;
mod sign_in;
mod values;
mod volumes;

#[cfg(feature = "schema")]
pub use admin::RESPONSE_TYPES;
pub use admin::{AdminRequest, Handlers};
pub use applications::{ApplicationQuery, ApplicationsQuery, SourcesQuery};
pub use commands::{InStaticMode, classify_command};
pub use jobs::{JobQuery, JobsQuery};
pub use json::{admin_request_from_json, command_from_json, deserialize_command};
pub use listings::{NodesQuery, TokensQuery};
pub use policy::{Effect, Policy, Route, TimeLimit};
pub use queue::{AccountingQuery, QueueQuery};
pub use response::{AdminError, AdminResponse, Done, Handled, Reply, refusal_of};
pub use selection::ServiceSelection;
pub use services::{
    LogsQuery, NodeReplicasQuery, SelectedNewsQuery, ServiceQuery, ServiceRequest,
    ServiceWatchQuery, ServicesQuery, StreamQuery, WorkerReportsRequest,
};
pub use sign_in::SignInCode;
pub use values::{ChangedValue, StoredValue, ValueAnswer, ValueWrite};
pub use volumes::VolumesQuery;

pub use crate::answers::service_watch::TablePosition;
