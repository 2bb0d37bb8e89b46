//! Secrets as the control state stores them: encrypted. The key stays in the embedding program.

use serde::{Deserialize, Serialize};

use crate::record::Value;
use crate::time::UnixMs;

/// One value of a secret, encrypted.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct SealedSecret {
    /// Keyed hash of the name and the value, 32 hexadecimal digits. Equal values have the same id.
    pub id: String,
    /// Id of the encryption key, 32 hexadecimal digits.
    pub key_id: String,
    /// Whether an environment variable can hold the value.
    pub is_text: bool,
    /// The secret holds variables for jobs. Only its author may use it, nobody can change it, and
    /// it is removed with the last of those jobs.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub for_job: bool,
    /// Nonce, ciphertext and tag.
    pub sealed: Value,
}

/// A secret.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct SecretRecord {
    /// Name of the secret.
    pub name: String,
    /// Version of the secret: the number of values it has had.
    pub version: u64,
    /// Time of the last change.
    pub updated_ms: UnixMs,
    /// Who made the last change; may be empty.
    pub updated_by: String,
    /// The current value.
    pub value: SealedSecret,
    /// Earlier values that replicas still use, or that a rollout may return to.
    pub earlier: Vec<SealedSecret>,
}

impl SecretRecord {
    /// Return the current value, then the earlier ones.
    pub fn values(&self) -> impl Iterator<Item = &SealedSecret> {
        std::iter::once(&self.value).chain(&self.earlier)
    }

    /// Return the value with this id, if it is kept.
    pub fn value_with(&self, id: &str) -> Option<&SealedSecret> {
        self.values().find(|value| value.id == id)
    }
}
