//! Bootstrap tokens, API tokens and the CA. No response contains an unencrypted secret.

use serde::Serialize;
use zlayer_collections::SortedMap;
use zlayer_core::access::api_token::ApiScope;
use zlayer_core::access::grant::Grant;
use zlayer_core::record::ca_rotation::CaStage;
use zlayer_core::record::{Labels, NodeId, TokenRole};
use zlayer_core::time::UnixMs;

use super::page::Page;

/// The record of a bootstrap token. The token string itself is never stored.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "Token"))]
pub(crate) struct TokenView {
    pub(crate) jti: String,
    pub(crate) name: String,
    pub(crate) created_ms: UnixMs,
    pub(crate) expires_ms: UnixMs,
    pub(crate) role: TokenRole,
    pub(crate) uses_max: u32,
    /// Number of keys enrolled with the token so far; `TokenNodesPage` lists their machines.
    pub(crate) use_count: usize,
    pub(crate) labels: Labels,
    pub(crate) labels_allowed: Vec<String>,
    pub(crate) grants: Vec<Grant>,
    pub(crate) revoked: bool,
    /// Deprecated: use `use_count`, or list the token's nodes. Maps the key hash of each enrolled
    /// machine to its id; omitted if a page would have more than 150,000 entries.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) uses: Option<SortedMap<String, NodeId>>,
}

/// A page of bootstrap tokens, sorted by id.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub(crate) struct TokensPage(pub(crate) Page<TokenView>);

/// Ids of the nodes or servers that enrolled with a token, including removed ones, in ascending
/// order.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub(crate) struct TokenNodesPage(pub(crate) Page<NodeId>);

/// An API token. Its secret is never stored.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "SecretHolder"))]
pub(crate) struct ApiTokenView<'a> {
    pub(crate) name: &'a str,
    /// Id of the server that created the secret for local use; null for a token that a user
    /// created.
    pub(crate) server_id: Option<NodeId>,
    pub(crate) scope: ApiScope,
    /// The project that it is limited to; absent for a token of the whole cluster.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) project: Option<&'a str>,
    /// The account that its services and jobs run as; absent if that is the project's account.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) user: Option<&'a str>,
    /// Permissions in addition to the scope.
    pub(crate) grants: &'a [Grant],
    pub(crate) created_ms: UnixMs,
    /// Expiry time of the secret; null if it is valid until revoked.
    pub(crate) expires_ms: Option<UnixMs>,
    /// Expiry time of the secret from before the last rotation; null if there is no grace period.
    pub(crate) previous_expires_ms: Option<UnixMs>,
}

/// All API tokens, sorted by name, followed by the servers that have a secret of their own.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub(crate) struct ApiTokensPage<'a>(pub(crate) Page<ApiTokenView<'a>>);

/// A rotation of the CA that is in progress.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "CaRotation"))]
pub(crate) struct RotationView<'a> {
    /// `trust`: all members are told to trust the new CA; `sign`: the new CA signs certificates.
    pub(crate) stage: CaStage,
    pub(crate) started_ms: UnixMs,
    /// Certificate of the previous CA, PEM.
    pub(crate) previous: &'a str,
    /// Certificate of the next CA, PEM.
    pub(crate) next: &'a str,
    pub(crate) sealed_key: &'a str,
    pub(crate) spread_ms: u64,
}

/// The state of the CA, which tells a server what to do next.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub(crate) struct CaView<'a> {
    pub(crate) rotation: Option<RotationView<'a>>,
    /// Certificate of the only CA since the last rotation, PEM; empty if there was none.
    pub(crate) certificate: &'a str,
    /// Whether the cluster has recorded that this server has reached the rotation's stage.
    pub(crate) is_taken: bool,
}
