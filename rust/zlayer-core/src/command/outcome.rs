//! The results of applying commands.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::Refusal;
use crate::record::{Labels, NodeId};
use crate::time::UnixMs;

/// Outcome of applying a command. JSON form: `{"type": "redeemed", …}`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(tag = "type", rename_all = "snake_case")]
pub enum Outcome {
    /// The command was applied; there is no result.
    Done,
    /// Outcome of `Redeem` and `RedeemServer`.
    Redeemed {
        /// The allotted id, or the one that the same key got before.
        node_id: NodeId,
        /// The recorded name.
        name: String,
        /// The recorded labels.
        labels: Labels,
        /// Whether this was the key's first use of the token; false for a retry.
        first: bool,
    },
    /// Outcome of `RenewCertificate` for a certificate that was renewed before, with another key:
    /// its identity was copied. No certificate is recorded. An event is recorded at most once an
    /// hour for each node.
    IdentityCopied,
    /// Outcome of `Transition`: one result for each item, in order.
    Transitioned {
        /// `Some(new epoch)`, or `None` where the condition did not hold and nothing was done.
        epochs: Vec<Option<u64>>,
    },
    /// Outcome of `Put`, `Delete`, `Transact` and `ChangeService`.
    Written {
        /// Revision of the key, or of the service.
        revision: u64,
    },
    /// Outcome of `UpdateValues`.
    #[cfg_attr(feature = "schema", schemars(skip))]
    Updated {
        /// Revision of the write; 0 if there was no key to write.
        revision: u64,
        /// The counter's new value, after an increment.
        counter: i64,
        /// When the key expires, after a write of one key.
        expires_ms: Option<UnixMs>,
    },
    /// Outcome of `DeletePrefix`.
    Deleted {
        /// Number of keys that were deleted.
        count: u64,
    },
    /// Outcome of `Batch`.
    #[cfg_attr(feature = "schema", schemars(skip))]
    Batch {
        /// One for each write, in order.
        outcomes: Vec<Outcome>,
    },
    /// Outcome of `PutSecret`.
    SecretWritten {
        /// Number of values that the secret has had.
        version: u64,
        /// False if the secret already had this value.
        changed: bool,
        /// Names of the services that got a new version.
        restarted: Vec<String>,
        /// Names of the services that keep the old value, because their project no longer allows
        /// their declarations.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        outdated: Vec<String>,
    },
    /// Outcome of `PutSecrets`.
    SecretsWritten {
        /// Number of values that each secret has had, by name.
        versions: BTreeMap<String, u64>,
        /// Names of the secrets that had another value, or none.
        changed: Vec<String>,
        /// Names of the services that got a new version.
        restarted: Vec<String>,
        /// Names of the services that keep the old values, because their project no longer allows
        /// their declarations.
        outdated: Vec<String>,
    },
    /// Outcome of `AcquireLock`.
    Locked {
        /// Fencing number. It grows from holder to holder: a protected resource should reject a
        /// number below the highest that it has seen.
        fence: u64,
    },
    /// Outcome of `AcquireLock` for a lock that another holder has: the caller is in the queue.
    Queued {
        /// Fencing token that the caller will have once it holds the lock.
        fence: u64,
        /// Number of waiters ahead in the queue.
        ahead: u64,
    },
    /// Outcome of `ReleaseLocks`.
    Released {
        /// Number of locks that were still held, and of waiters that left.
        count: u64,
    },
    /// The command was refused; nothing was changed.
    #[cfg_attr(feature = "schema", schemars(skip))]
    Refused {
        /// Reason of the refusal.
        refusal: Refusal,
    },
}
