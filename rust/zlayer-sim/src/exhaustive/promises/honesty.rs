//! Checks that the reported status is true, whenever the leader has processed all reports.

use zlayer_scheduler::verdict::HealthState;

use super::observations::Observations;
use super::scene::Scene;
use crate::exhaustive::breach::{Checked, require};
use crate::exhaustive::machine::Worker;
use crate::exhaustive::shape::Setting;
use crate::exhaustive::status::Status;

/// Check that the status is no better than what actually runs on the machines.
pub(crate) fn check_status(
    scene: Scene<'_>,
    observations: &Observations,
    status: Status,
) -> Checked {
    require(
        !status.is_done || observations.served_versions.contains(&scene.declared.version),
        "an update succeeds although its version has never served",
    )?;
    let is_stale = scene.serving().any(|process| process.is_stale);
    require(!(status.is_done && is_stale), "`--wait` returns while a replica is stale")?;
    let is_overrun = scene.requests.is_paused_midway && !scene.declared.is_paused;
    require(!is_overrun, "a paused update ends although nobody has resumed it")?;
    // A connecting worker may have rebooted, and has not been able to report that yet.
    if scene.machines.iter().any(|machine| machine.worker == Worker::Connecting) {
        return Ok(());
    }
    let serving = scene.seemingly_serving().count();
    require(status.ready <= serving, "the status counts a replica as ready that does not serve")?;
    let is_complete = scene.shape.has(Setting::PerNode) || serving >= scene.replicas() as usize;
    require(status.health != HealthState::Ok || is_complete, "the status is ok with a slot down")
}
