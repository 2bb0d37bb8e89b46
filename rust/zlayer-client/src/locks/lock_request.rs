//! The request for a lock, as a program makes it.

use serde::Deserialize;
use zlayer_core::record::LockMode;

/// A lock to acquire. As JSON.
#[derive(Debug, Clone, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct LockRequest {
    /// Name of the lock.
    pub name: String,
    /// Id of this holding: 32 lower-case hex digits, random.
    pub holder: String,
    /// Owner, as shown to operators.
    #[serde(default)]
    pub owner: String,
    /// TTL: time without a renewal after which the lock is free again, milliseconds.
    pub ttl_ms: u64,
    /// How long to wait while another holder has the lock, milliseconds; `None`: for ever.
    pub wait_ms: Option<u64>,
    /// How long each request to the servers may take, milliseconds; `None`: the default.
    #[serde(default)]
    pub timeout_ms: Option<u64>,
    /// How the holder shares the lock; `None`: not at all.
    #[serde(default)]
    pub mode: Option<LockMode>,
}
