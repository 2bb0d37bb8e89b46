//! Output of a replica.

use serde::Serialize;
use zlayer_core::record::Value;

use super::names::Localize;

/// A chunk of output, as it was read.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub(crate) struct LogLine {
    pub(crate) at_ms: u64,
    pub(crate) stream: String,
    pub(crate) text: String,
    /// The bytes as they were written, in base64; only if `text` has a replacement character.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(with = "Option<String>"))]
    pub(crate) data: Option<Value>,
    /// The last bytes of a character that started in the previous chunk; each is a replacement
    /// character in `text`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) head: Vec<u8>,
    /// The first bytes of a character that continues in the next chunk; together they are the last
    /// character of `text`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) tail: Vec<u8>,
    /// For a job's lane: index of the task that wrote the chunk.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) task: Option<u32>,
}

/// A part of a replica's output.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub(crate) struct LogsPart {
    pub(crate) fence: u64,
    pub(crate) next: u64,
    pub(crate) skipped: u64,
    pub(crate) ended: bool,
    pub(crate) error: String,
    /// The kind of error, if the worker names it: `unknown` or `deleted`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) error_code: Option<String>,
    pub(crate) records: Vec<LogLine>,
}

impl Localize for LogsPart {}
