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

/// A worker's report of the files that the tasks of one lane have left, other than their stored
/// outputs.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct LeftFiles {
    /// Name of the job.
    pub job: String,
    /// Fence of the lane.
    pub fence: u64,
    /// Number of the files that are there.
    pub files: u32,
    /// Their size, in bytes.
    pub bytes: u64,
    /// Index of a task whose folder has the files of `names`.
    pub task: u32,
    /// The largest files in that folder; may be empty.
    pub names: Vec<String>,
    /// The worker has deleted files of the lane to make room.
    pub deleted: bool,
}

/// The files of one lane.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct LaneFiles {
    /// Number of the files that are there.
    pub files: u32,
    /// Their size, in bytes.
    pub bytes: u64,
    /// Files were deleted to make room.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub deleted: bool,
}

/// Some files of one task.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct FileSample {
    /// Fence of its lane.
    pub fence: u64,
    /// Index of the task.
    pub task: u32,
    /// Names of the files, relative to where it started.
    pub names: Vec<String>,
}

/// A run's results other than its stored outputs.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Results {
    /// The lanes that have left files, by fence; only those that the run remembers.
    pub lanes: BTreeMap<u64, LaneFiles>,
    /// Sample from the newest lane that reported file names.
    pub sample: Option<FileSample>,
    /// When all outputs were first fetched, after the run had ended.
    pub fetched_ms: Option<UnixMs>,
}

impl LeftFiles {
    pub(super) fn totals(&self) -> LaneFiles {
        LaneFiles { files: self.files, bytes: self.bytes, deleted: self.deleted }
    }
}
