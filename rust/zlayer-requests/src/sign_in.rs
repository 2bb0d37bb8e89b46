//! Requests of the dashboard's sign-in.

use serde::{Deserialize, Serialize};

/// A one-time code that signs a browser in.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "KeptCode"))]
#[serde(deny_unknown_fields)]
pub struct SignInCode {
    /// SHA-256 of the code.
    pub hash: String,
    /// SHA-256 of the API token that requested the code.
    pub owner: String,
    /// Secret of the session that the code is exchanged for.
    pub session: String,
    /// Lifetime of the code, in milliseconds.
    pub ttl_ms: u64,
}
