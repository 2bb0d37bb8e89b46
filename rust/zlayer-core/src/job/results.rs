//! The files that tasks have left on their nodes, and whether the outputs of a run were fetched.

use std::collections::BTreeMap;
use std::ops::Not;

use serde::{Deserialize, Serialize};

use crate::level_range::FeatureLevel;
use crate::time::UnixMs;

/// Feature level from which runs have [`Results`], and jobs `keep_results_for_ms`.
pub const RESULTS_LEVEL: FeatureLevel = 6;

/// Maximum number of names in [`LeftFiles`], and maximum length of a name in bytes.
pub const LEFT_NAMES_MAX: (usize, usize) = (3, 200);

/// A worker's report of the files that the tasks of one job replica (a lane) have left on the node,
/// other than their stored outputs.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct LeftFiles {
    /// Name of the job.
    pub job: String,
    /// Fence (unique number) of the replica.
    pub fence: u64,
    /// Number of files that remain on the node.
    pub files: u32,
    /// Total size of the files, in bytes.
    pub bytes: u64,
    /// Index of the task whose folder holds the files that `names` lists.
    pub task: u32,
    /// The largest files in that folder; may be empty.
    pub names: Vec<String>,
    /// Whether the worker has deleted some of the replica's files to free disk space.
    pub deleted: bool,
}

/// Totals of the files that one replica of a job has left on its node.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct LaneFiles {
    /// Number of files that remain on the node.
    pub files: u32,
    /// Total size of the files, in bytes.
    pub bytes: u64,
    /// Whether files were deleted to free disk space.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub deleted: bool,
}

/// Some files of one task.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct FileSample {
    /// Fence (unique number) of the replica that ran the task.
    pub fence: u64,
    /// Index of the task.
    pub task: u32,
    /// Names of the files, relative to the task's working directory.
    pub names: Vec<String>,
}

/// A run's results other than its stored outputs.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Results {
    /// The files that each replica has left, by the replica's fence. Only replicas in the run's
    /// `traces` are included.
    pub lanes: BTreeMap<u64, LaneFiles>,
    /// Some file names, from the newest replica that reported any.
    pub sample: Option<FileSample>,
    /// When all outputs were first fetched, after the run had ended.
    pub fetched_ms: Option<UnixMs>,
}

impl LeftFiles {
    pub(super) fn totals(&self) -> LaneFiles {
        LaneFiles { files: self.files, bytes: self.bytes, deleted: self.deleted }
    }
}
