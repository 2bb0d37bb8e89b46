//! Operations that a user can request on a service.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::spec::Spec;
use crate::job::JobVerb;

/// An operation that a user requests on a service. JSON form: `{"scale": {"replicas": 3}}`, or
/// `"restart"`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "Verb"))]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum ServiceVerb {
    /// Create the service, or roll out a changed declaration.
    Apply {
        /// Desired number of replicas; none keeps the current number, or means 1 for a new service.
        #[serde(default)]
        replicas: Option<u32>,
        /// The declaration.
        spec: Box<Spec>,
    },
    /// Change the number of replicas.
    Scale {
        /// Desired number of replicas.
        replicas: u32,
    },
    /// Change the number of replicas by a difference.
    ScaleBy {
        /// The difference.
        by: i32,
    },
    /// Replace all replicas, as an update would.
    Restart,
    /// Stop all replicas; the service stays declared.
    Stop,
    /// Run the replicas of a stopped service again.
    Start,
    /// Pause the rollout: update no further slot.
    Pause,
    /// Resume a paused or held rollout.
    Resume,
    /// Return to an earlier version.
    RollBack {
        /// The version; none for the one before.
        #[serde(default)]
        to: Option<u64>,
    },
    /// Move replicas to other nodes where that spreads the service more evenly.
    Rebalance {
        /// Maximum number of replicas to move.
        max_moves: u32,
    },
    /// Stop all replicas, then forget the service.
    Remove,
    /// Change the runs of a job, or remove it. A job takes no other verb but `apply`.
    Job(JobVerb),
}

impl ServiceVerb {
    /// Return the application for whose release a declaration is checked.
    pub fn application(&self) -> Option<&str> {
        let Self::Apply { spec, .. } = self else { return None };
        Some(spec.note.as_ref()?.application.as_str()).filter(|name| !name.is_empty())
    }
}

impl fmt::Display for ServiceVerb {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Apply { replicas: Some(replicas), .. } => {
                write!(f, "apply with {replicas} replicas")
            }
            Self::Apply { replicas: None, .. } => f.write_str("apply"),
            Self::Scale { replicas } => write!(f, "scale to {replicas}"),
            Self::ScaleBy { by } => write!(f, "scale by {by:+}"),
            Self::Restart => f.write_str("restart"),
            Self::Stop => f.write_str("stop"),
            Self::Start => f.write_str("start"),
            Self::Pause => f.write_str("pause"),
            Self::Resume => f.write_str("resume"),
            Self::RollBack { to: Some(to) } => write!(f, "roll back to version {to}"),
            Self::RollBack { to: None } => f.write_str("roll back"),
            Self::Rebalance { .. } => f.write_str("rebalance"),
            Self::Remove => f.write_str("remove"),
            Self::Job(verb) => verb.fmt(f),
        }
    }
}
