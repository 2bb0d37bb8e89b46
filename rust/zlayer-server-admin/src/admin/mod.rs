//! Handles admin requests on this server, and builds the views and metrics for the embedding
//! program.

pub(super) mod api_token_views;
pub(super) mod ca_views;
pub(super) mod handler;
pub(super) mod health;
mod load;
pub(super) mod members;
pub(super) mod project_views;
pub(super) mod secret_views;
mod sign_in_codes;
pub(super) mod state;
pub(super) mod token_views;
pub(super) mod value_watch;
pub(super) mod views;
