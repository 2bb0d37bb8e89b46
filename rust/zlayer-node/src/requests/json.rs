//! Parses the requests of the embedding program.
//!
//! Servers parse the same types from each other. Calling `serde_json` from another crate would
//! compile their large derived code a second time.

use serde::de::Error as _;
use serde::{Deserialize, Deserializer};
use serde_json::Value;
use zlayer_core::command::Command;
use zlayer_raft::command_from_value;

use super::AdminRequest;

/// Read a command from JSON.
///
/// # Errors
/// The bytes are not a command.
pub fn command_from_json(json: &[u8]) -> serde_json::Result<Command> {
    command_from_value(&serde_json::from_slice(json)?).map_err(serde_json::Error::custom)
}

/// Deserialize a command that is a field of another JSON document.
pub(crate) fn deserialize_command<'de, D: Deserializer<'de>>(json: D) -> Result<Command, D::Error> {
    command_from_value(&Value::deserialize(json)?).map_err(D::Error::custom)
}

/// Read an admin request from JSON.
///
/// # Errors
/// The bytes are not an admin request.
pub fn admin_request_from_json(json: &[u8]) -> serde_json::Result<AdminRequest> {
    serde_json::from_slice(json)
}
