//! Parses the requests of the embedding program.
//!
//! Servers parse the same types from each other. Calling `serde_json` from another crate would
//! compile their large derived code a second time.

use serde::Deserializer;
use zlayer_core::command::Command;
use zlayer_raft::transcode_command;

use super::AdminRequest;

/// Maximum nesting depth of a command, which is that of `serde_json`.
const DEPTH_MAX: usize = 128;

/// Read a command from JSON.
///
/// # Errors
/// The bytes are not a command.
pub fn command_from_json(json: &[u8]) -> serde_json::Result<Command> {
    let mut reader = serde_json::Deserializer::from_slice(json);
    let command = deserialize_command(&mut reader)?;
    reader.end()?;
    Ok(command)
}

/// Deserialize a command, which may be a field of another JSON document.
///
/// # Errors
/// The command is malformed, or nested too deeply.
pub fn deserialize_command<'de, D: Deserializer<'de>>(json: D) -> Result<Command, D::Error> {
    transcode_command(json, DEPTH_MAX)
}

/// Read an admin request from JSON.
///
/// # Errors
/// The bytes are not an admin request.
pub fn admin_request_from_json(json: &[u8]) -> serde_json::Result<AdminRequest> {
    serde_json::from_slice(json)
}
