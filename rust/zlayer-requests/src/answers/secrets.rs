//! Bootstrap tokens, API tokens and the CA. No response contains an unencrypted secret.

use serde::Serialize;
use zlayer_core::access::api_token::ApiScope;
use zlayer_core::access::grant::Grant;
use zlayer_core::record::TokenRecord;
use zlayer_core::record::ca_rotation::CaRotation;
use zlayer_core::record::ca_rotation::CaStage;
use zlayer_core::record::{Labels, NodeId, TokenRole};
use zlayer_core::time::UnixMs;

use super::page::Page;

/// The record of a bootstrap token. The token string itself is never stored.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "Token"))]
pub struct TokenView {
    pub jti: String,
    pub name: String,
    pub created_ms: UnixMs,
    pub expires_ms: UnixMs,
    pub role: TokenRole,
    pub uses_max: u32,
    /// Number of keys enrolled with the token so far; `TokenNodesPage` lists their machines.
    pub use_count: usize,
    pub labels: Labels,
    pub labels_allowed: Vec<String>,
    pub grants: Vec<Grant>,
    pub revoked: bool,
}

/// A page of bootstrap tokens, sorted by id.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct TokensPage(pub Page<TokenView>);

/// Ids of the nodes or servers that enrolled with a token, including removed ones, in ascending
/// order.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct TokenNodesPage(pub Page<NodeId>);

/// An API token. Its secret is never stored.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "SecretHolder"))]
pub struct ApiTokenView<'a> {
    pub name: &'a str,
    /// Id of the server that created the secret for local use; null for a token that a user
    /// created.
    pub server_id: Option<NodeId>,
    pub scope: ApiScope,
    /// The project that it is limited to; absent for a token of the whole cluster.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub project: Option<&'a str>,
    /// The account that its services and jobs run as; absent if that is the project's account.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub user: Option<&'a str>,
    /// Permissions in addition to the scope.
    pub grants: &'a [Grant],
    pub created_ms: UnixMs,
    /// Expiry time of the secret; null if it is valid until revoked.
    pub expires_ms: Option<UnixMs>,
    /// Expiry time of the secret from before the last rotation; null if there is no grace period.
    pub previous_expires_ms: Option<UnixMs>,
}

/// All API tokens, sorted by name, followed by the servers that have a secret of their own.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct ApiTokensPage<'a>(pub Page<ApiTokenView<'a>>);

/// A rotation of the CA that is in progress.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "CaRotation"))]
pub struct RotationView<'a> {
    /// `trust`: all members are told to trust the new CA; `sign`: the new CA signs certificates.
    pub stage: CaStage,
    pub started_ms: UnixMs,
    /// Certificate of the previous CA, PEM.
    pub previous: &'a str,
    /// Certificate of the next CA, PEM.
    pub next: &'a str,
    pub sealed_key: &'a str,
    pub spread_ms: u64,
}

/// The state of the CA, which tells a server what to do next.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct CaView<'a> {
    pub rotation: Option<RotationView<'a>>,
    /// Certificate of the only CA since the last rotation, PEM; empty if there was none.
    pub certificate: &'a str,
    /// Whether the cluster has recorded that this server has reached the rotation's stage.
    pub is_taken: bool,
}

impl From<&TokenRecord> for TokenView {
    fn from(record: &TokenRecord) -> Self {
        Self {
            jti: record.jti.clone(),
            name: record.name.clone(),
            created_ms: record.created_ms,
            expires_ms: record.expires_ms,
            role: record.role,
            uses_max: record.uses_max,
            use_count: record.uses.len(),
            labels: record.labels.clone(),
            labels_allowed: record.labels_allowed.clone(),
            grants: record.grants.clone(),
            revoked: record.revoked,
        }
    }
}

impl<'a> From<&'a CaRotation> for RotationView<'a> {
    fn from(rotation: &'a CaRotation) -> Self {
        Self {
            stage: rotation.stage,
            started_ms: rotation.started_ms,
            previous: &rotation.previous,
            next: &rotation.next,
            sealed_key: &rotation.sealed_key,
            spread_ms: rotation.spread_ms,
        }
    }
}
