//! The rules of the commands, with one file for each kind of record.

pub(super) mod api_tokens;
pub(super) mod applications;
pub(super) mod ca;
pub(super) mod clients;
pub(super) mod clock;
pub(super) mod desired;
mod disks;
pub(super) mod feature_level;
pub(super) mod identity;
mod job_secrets;
pub(super) mod locks;
mod machines;
mod needs;
mod networks;
pub(super) mod nodes;
pub(super) mod projects;
mod routes;
mod runs;
pub(super) mod secrets;
pub(super) mod servers;
pub(super) mod services;
pub(super) mod shared_volumes;
mod stops;
pub(super) mod tokens;
pub(super) mod values;
mod volume_changes;
pub(super) mod volumes;
