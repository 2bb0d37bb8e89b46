//! Requests and answers that the server, its peers, clients and the embedding program share.

mod admin;
mod applications;
pub(crate) mod artifacts;
mod jobs;
mod json;
mod listings;
mod queue;
mod scoped;
mod selection;
mod services;
mod values;
mod volumes;

pub use admin::{AdminError, AdminRequest, AdminResponse, SignInCode};
pub use applications::{ApplicationQuery, ApplicationsQuery, SourcesQuery};
pub use jobs::{JobQuery, JobsQuery};
pub use json::{admin_request_from_json, command_from_json};
pub use listings::{NodesQuery, TokensQuery};
pub use queue::{AccountingQuery, QueueQuery};
pub(crate) use selection::ServiceSelection;
pub use services::{LogsQuery, ServiceQuery, ServiceRequest, ServicesQuery, StreamQuery};
pub(crate) use services::{
    NodeReplicasQuery, SelectedNewsQuery, ServiceWatchQuery, TablePosition, WorkerReportsRequest,
};
pub use values::{ChangedValue, StoredValue, ValueAnswer, ValueWrite};
pub use volumes::VolumesQuery;
