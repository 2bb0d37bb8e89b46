//! A change of the cluster's CA while its members stay: first all of them trust the next one, then it signs.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::record::NodeId;
use crate::time::UnixMs;

/// Where a rotation of the CA is.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum CaStage {
    /// The old CA signs. Whoever gets a certificate is told to trust the next one, too.
    Trust,
    /// The next CA signs. Certificates of the old one are taken until they are replaced.
    Sign,
}

/// A rotation of the CA that is under way.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct CaRotation {
    /// Where it is.
    pub stage: CaStage,
    /// When it began.
    pub started_ms: UnixMs,
    /// Certificate of the CA that was there before, PEM.
    pub previous: String,
    /// Certificate of the next CA, PEM.
    pub next: String,
    /// Private key of the next CA, for those who have the key of the one before; opaque here.
    pub sealed_key: String,
    /// Members renew their certificates at random times within this, milliseconds.
    pub spread_ms: u64,
    /// Servers that have taken this stage.
    pub servers: BTreeSet<NodeId>,
    /// When the last of them had.
    pub taken_ms: Option<UnixMs>,
    /// Nodes and clients that were given a certificate since then.
    pub renewed: BTreeSet<NodeId>,
    /// Those that have come with it: an answer may be lost.
    pub confirmed: BTreeSet<NodeId>,
}

/// Who keeps a rotation from its next stage.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct CaWaiting {
    /// Servers that have not taken this stage.
    pub servers: Vec<NodeId>,
    /// Nodes and clients that have not come with a certificate of this stage.
    pub nodes: Vec<NodeId>,
    /// Tokens that admit machines, and name the old CA alone.
    pub tokens: Vec<String>,
}
