//! Handles admin requests on this server, and builds the views and metrics for the embedding
//! program.

pub mod api_token_views;
pub mod ca_views;
pub mod handler;
pub mod health;
mod load;
pub mod members;
pub mod project_views;
pub mod secret_views;
mod sign_in_codes;
pub mod state;
pub mod token_views;
pub mod value_watch;
pub mod views;
