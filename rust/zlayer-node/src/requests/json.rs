//! Parses the requests of the embedding program.
//!
//! Servers parse the same types from each other. Calling `serde_json` from another crate would
//! compile their large derived code a second time.

use zlayer_core::command::Command;

use super::AdminRequest;

/// Read a command from JSON.
///
/// # Errors
/// The bytes are not a command.
pub fn command_from_json(json: &[u8]) -> serde_json::Result<Command> {
    serde_json::from_slice(json)
}

/// Read an admin request from JSON.
///
/// # Errors
/// The bytes are not an admin request.
pub fn admin_request_from_json(json: &[u8]) -> serde_json::Result<AdminRequest> {
    serde_json::from_slice(json)
}
