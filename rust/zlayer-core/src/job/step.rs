//! A log entry's effect on a job, besides starting and stopping the job's replicas.

use serde::{Deserialize, Serialize};

use super::lane::GangMember;
use super::outcome::TaskOutcome;
use super::results::LeftFiles;
use crate::level_range::FeatureLevel;
use crate::record::NodeId;
use crate::time::UnixMs;

/// Feature level that introduced preemption events, and the ownership rules that affect how an
/// entry is applied.
pub const OWNERS_LEVEL: FeatureLevel = 6;

/// The part of a step that concerns runs and tasks. It names the job's replicas by their slots
/// (their numbered positions), because a new replica gets its fence only when the step is applied.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[expect(clippy::struct_excessive_bools, reason = "each came with a feature level")]
pub struct JobStep {
    /// The time at which the leader decided. Back-offs are counted from it, so every server finds
    /// the same tasks ready.
    pub at_ms: UnixMs,
    /// Outcomes to record, each with the slot of the replica that reported it. These are applied
    /// first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub outcomes: Vec<(u32, TaskOutcome)>,
    /// How the schedule advances, and which run it starts.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub firing: Option<Firing>,
    /// The run and gang position of each replica that the step starts.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub lanes: Vec<NewLane>,
    /// Tasks to hand out: the slot of a replica, and the number of further tasks that it gets.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub hand: Vec<(u32, u32)>,
    /// Slots of the replicas that have to give back the tasks that they have not started.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub recall: Vec<u32>,
    /// Finished runs to forget.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub expire: Vec<u64>,
    /// The job is temporary, and its retention time has passed.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub remove: bool,
    /// Unfinished runs have a [`super::History`] from now on. This field and the next two need
    /// [`super::HISTORY_LEVEL`].
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub keeps_history: bool,
    /// Pairs of a run and a node that the run now avoids. Earlier failures on that node use up no
    /// retries. Applied after the outcomes.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub excuse: Vec<(u64, NodeId)>,
    /// Slots that get particular tasks: the slot, the first index, and the number of tasks.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub assign: Vec<(u32, u32, u32)>,
    /// Whether a scheduled run that replaces unfinished runs cancels only those of the schedule's
    /// owner. This field and the next need [`OWNERS_LEVEL`].
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub spares_others: bool,
    /// Slots that the step stops for a run with a higher priority.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub preempted: Vec<u32>,
    /// Reports of the files that replicas have left on their nodes. This field needs
    /// [`super::RESULTS_LEVEL`].
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub left: Vec<LeftFiles>,
    /// Whether to start a [`super::Timeline`] for each run that this step assigns tasks of. This
    /// field needs [`super::TASKS_LEVEL`].
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub keeps_times: bool,
}

/// A lane that a step starts: a new replica of the job, which runs tasks one after another.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct NewLane {
    /// The replica's slot: its numbered position in the job.
    pub slot: u32,
    /// Number of the run whose tasks the replica gets.
    pub run: u64,
    /// The replica's position in its gang, if the job is a gang.
    pub gang: Option<GangMember>,
}

/// An advance of a schedule to its next instant. Only the leader evaluates the calendar, so servers
/// with different time zone data do not diverge.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Firing {
    /// The scheduled time for which a run is added; none if no run is due.
    pub instant: Option<UnixMs>,
    /// Number of scheduled times that have passed without a run.
    pub missed: u32,
    /// The next scheduled time.
    pub next: Option<UnixMs>,
}
