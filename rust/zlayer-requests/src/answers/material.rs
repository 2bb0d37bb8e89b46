//! The secrets of services, and the private material of replicas.

use serde::Serialize;
use zlayer_core::record::NodeId;
use zlayer_core::record::secret::SealedSecret;
use zlayer_core::time::UnixMs;

use super::page::Page;

/// A secret, without its value.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct SecretView<'a> {
    pub name: &'a str,
    /// Version of the secret: the number of values it has had.
    pub version: u64,
    pub updated_ms: UnixMs,
    pub updated_by: &'a str,
    /// Identifies the key that its value is encrypted with.
    pub key_id: &'a str,
    /// True if the secret belongs to one job, and is removed with it; absent otherwise.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    #[cfg_attr(feature = "schema", schemars(default))]
    pub for_job: bool,
    /// Names of the services that use it.
    pub services: Vec<&'a str>,
    /// The jobs among `services`.
    pub jobs: Vec<&'a str>,
}

/// All secrets, sorted by name.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct SecretsPage<'a>(pub Page<SecretView<'a>>);

/// A worker's request that the server has authorised. The embedding program fulfils it, because it
/// has the keys.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct MaterialRequest {
    /// Identifies the request in the response.
    pub id: u64,
    /// The worker that the replica is assigned to.
    pub node_id: NodeId,
    /// Fence of the replica.
    pub fence: u64,
    pub order: MaterialOrder,
}

/// What the embedding program has to produce.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum MaterialOrder {
    /// Decrypt this value.
    Secret { name: String, value: SealedSecret },
    /// Issue a key and a certificate for the replica.
    Identity,
}
