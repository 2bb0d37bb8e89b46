//! API tokens, which authorize requests to the HTTP API of any server. Only hashes of their
//! secrets are stored.

use serde::{Deserialize, Serialize};

use crate::access::grant::Grant;
use crate::time::UnixMs;

/// What a token may do through the HTTP API. Each scope includes those before it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum ApiScope {
    /// Only what the token's grants cover.
    None,
    /// Read metrics, health and discovery, but no declaration of a service.
    Monitor,
    /// Read everything but values and secrets.
    Read,
    /// Change services and nodes, values and locks.
    Operate,
    /// Change the cluster's membership and permissions.
    Admin,
}

/// A secret of an API token.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct ApiSecret {
    /// SHA-256 of the secret, 64 lower-case hex digits. The secret has 256 random bits, so it needs
    /// no salt.
    pub hash: String,
    /// Expiry time; none means valid until revoked.
    pub expires_ms: Option<UnixMs>,
}

/// An API token.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ApiTokenRecord {
    /// Name of the token, as shown to users and in the audit log.
    pub name: String,
    /// What the token may do.
    pub scope: ApiScope,
    /// Additional permissions for values, locks and elections.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub grants: Vec<Grant>,
    /// The project that the token is limited to; none for the whole cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub project: Option<String>,
    /// The account that the token's workloads run as, instead of the project's account.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub user: Option<String>,
    /// When the token was created.
    pub created_ms: UnixMs,
    /// The current secret.
    pub secret: ApiSecret,
    /// Secrets from before the latest rotations that are still valid, the newest last.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub previous: Vec<ApiSecret>,
}

impl ApiTokenRecord {
    /// Return the current or previous secret that has this hash.
    pub fn find_secret_by_hash(&self, hash: &str) -> Option<&ApiSecret> {
        self.previous.iter().chain([&self.secret]).find(|secret| secret.hash == hash)
    }
}
