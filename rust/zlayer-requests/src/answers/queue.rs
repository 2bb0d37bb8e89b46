//! The queue, and what projects and owners have used.

use std::collections::BTreeMap;

use serde::Serialize;
use zlayer_core::resources::Amounts;
use zlayer_core::time::UnixMs;
use zlayer_scheduler::scheduling::ProjectTotals;

use super::names::Localize;

/// A run that has not ended, or a service that holds resources or waits for room.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct QueueEntry {
    /// Its position among all entries in the cluster that wait for capacity, from 1; null if it
    /// does not wait for capacity.
    pub position: Option<usize>,
    pub project: String,
    /// Name of the token that submitted it.
    pub owner: String,
    /// Name of the job or service in its project.
    pub name: String,
    /// For a job, its Slurm name or the beginning of its command.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub title: Option<String>,
    /// Null for a service.
    pub run: Option<u64>,
    /// Null for a service, which comes before all runs.
    pub priority: Option<i32>,
    pub preemptible: bool,
    /// What each task or replica reserves.
    pub resources: Amounts,
    /// Tasks or replicas that have a node.
    pub running: u32,
    /// Tasks or replicas that have yet to start.
    pub waiting: u32,
    /// When the run or the service's version was created.
    pub created_ms: UnixMs,
    /// When its next task is expected to start, from the time limits of the running tasks. Absent
    /// unless capacity is reserved for it and those limits are known.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub expected_start_ms: Option<UnixMs>,
    /// Its program and arguments, cut after 200 characters; absent for an attached service.
    #[serde(skip_serializing_if = "String::is_empty")]
    #[cfg_attr(feature = "schema", schemars(default))]
    pub command: String,
    /// Names of the first 32 nodes that it runs on; absent if there are none.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[cfg_attr(feature = "schema", schemars(default))]
    pub nodes: Vec<String>,
    /// What it waits for.
    pub reason: Option<String>,
}

/// A part of the queue, and its totals.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct QueueView {
    /// First the entries that are fully placed, then those that wait for capacity in the
    /// scheduler's order, then those that wait for something else.
    pub items: Vec<QueueEntry>,
    /// Number of entries that match the request, listed or not.
    pub total: usize,
    /// The requested project, or all, by name.
    pub projects: Vec<ProjectTotals>,
    /// Resources of all nodes that accept work.
    pub capacity: Amounts,
    /// What all projects have reserved.
    pub held: Amounts,
    /// Runs and services of all projects that wait for room or for quota.
    pub waiting: u64,
    /// The cluster's time.
    pub now_ms: UnixMs,
}

impl Localize for QueueView {}

/// The resources that one owner has reserved in one project, multiplied by the time for which they
/// were reserved.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct OwnerUsage {
    pub project: String,
    pub owner: String,
    pub cpu_seconds: f64,
    pub memory_gib_seconds: f64,
    /// By kind of device, such as `gpu`.
    pub device_seconds: BTreeMap<String, f64>,
}

/// Usage by project and owner.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct UsageReport {
    pub items: Vec<OwnerUsage>,
    /// The requested start, rounded down to the hour; if it is more than two days ago, to the day
    /// in UTC.
    pub since_ms: UnixMs,
    pub until_ms: UnixMs,
}

impl Localize for UsageReport {}
