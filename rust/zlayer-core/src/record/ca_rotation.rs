//! Rotation of the cluster's CA without re-enrolling members: first all members trust the next CA,
//! then that CA starts signing.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::record::NodeId;
use crate::time::UnixMs;

/// Stage of a CA rotation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum CaStage {
    /// The old CA signs. Each member that gets a certificate is told to trust the next CA, too.
    Trust,
    /// The next CA signs. Certificates from the old CA are accepted until they are replaced.
    Sign,
}

/// A CA rotation in progress.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct CaRotation {
    /// The current stage.
    pub stage: CaStage,
    /// When the rotation began.
    pub started_ms: UnixMs,
    /// Certificate of the previous CA, PEM.
    pub previous: String,
    /// Certificate of the next CA, PEM.
    pub next: String,
    /// Private key of the next CA, encrypted for holders of the previous CA's key; opaque to this
    /// crate.
    pub sealed_key: String,
    /// Period over which members spread the renewals of their certificates, milliseconds.
    pub spread_ms: u64,
    /// Servers that have applied this stage.
    pub servers: BTreeSet<NodeId>,
    /// When the last server applied this stage.
    pub taken_ms: Option<UnixMs>,
    /// Nodes and clients that were given a certificate since `taken_ms`.
    pub renewed: BTreeSet<NodeId>,
    /// Those renewed nodes and clients that have connected with the new certificate. A renewal's
    /// response may be lost.
    pub confirmed: BTreeSet<NodeId>,
}

/// What blocks a CA rotation from advancing to its next stage.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct CaWaiting {
    /// Servers that have not applied this stage.
    pub servers: Vec<NodeId>,
    /// Nodes and clients that have not connected with a certificate of this stage.
    pub nodes: Vec<NodeId>,
    /// Enrolment tokens that still name only the old CA.
    pub tokens: Vec<String>,
}
