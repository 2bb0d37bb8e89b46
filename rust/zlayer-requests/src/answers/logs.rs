//! Output of a replica.

use serde::Serialize;
use zlayer_core::record::Value;

use super::names::Localize;

/// A chunk of output, as it was read.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct LogLine {
    pub at_ms: u64,
    pub stream: String,
    pub text: String,
    /// The bytes as they were written, in base64; only if `text` has a replacement character.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(with = "Option<String>"))]
    pub data: Option<Value>,
    /// The last bytes of a character that started in the previous chunk; each is a replacement
    /// character in `text`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub head: Vec<u8>,
    /// The first bytes of a character that continues in the next chunk; together they are the last
    /// character of `text`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub tail: Vec<u8>,
    /// For a job's lane: index of the task that wrote the chunk.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub task: Option<u32>,
}

/// A part of a replica's output.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct LogsPart {
    pub fence: u64,
    pub next: u64,
    pub skipped: u64,
    pub ended: bool,
    pub error: String,
    /// The kind of error, if the worker names it: `unknown` or `deleted`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error_code: Option<String>,
    pub records: Vec<LogLine>,
}

impl Localize for LogsPart {}
