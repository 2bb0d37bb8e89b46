//! The requests that servers, clients and the embedding program share. `admin.rs` declares the
//! admin requests.

#![warn(clippy::wildcard_enum_match_arm)]

mod admin;
mod applications;
pub(crate) mod artifacts;
mod commands;
mod declare;
mod jobs;
mod json;
mod listings;
mod policy;
mod queue;
mod response;
mod scoped;
mod selection;
mod services;
mod sign_in;
mod values;
mod volumes;

pub use admin::AdminRequest;
pub(crate) use admin::Handlers;
#[cfg(feature = "schema")]
pub(crate) use admin::RESPONSE_TYPES;
pub use applications::{ApplicationQuery, ApplicationsQuery, SourcesQuery};
pub(crate) use commands::{InStaticMode, classify_command};
pub use jobs::{JobQuery, JobsQuery};
pub(crate) use json::deserialize_command;
pub use json::{admin_request_from_json, command_from_json};
pub use listings::{NodesQuery, TokensQuery};
pub(crate) use policy::{Effect, Policy, Route, TimeLimit};
pub use queue::{AccountingQuery, QueueQuery};
pub use response::{AdminError, AdminResponse};
pub(crate) use response::{Done, Handled, Reply, refusal_of};
pub(crate) use selection::ServiceSelection;
pub use services::{LogsQuery, ServiceQuery, ServiceRequest, ServicesQuery, StreamQuery};
pub(crate) use services::{
    NodeReplicasQuery, SelectedNewsQuery, ServiceWatchQuery, WorkerReportsRequest,
};
pub use sign_in::SignInCode;
pub use values::{ChangedValue, StoredValue, ValueAnswer, ValueWrite};
pub use volumes::VolumesQuery;

pub(crate) use crate::answers::service_watch::TablePosition;
