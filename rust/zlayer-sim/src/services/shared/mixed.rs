//! Scenario that mixes arrays, gangs and services with quotas, priorities, preemption and needs.
//! All of them have to finish.

use zlayer_core::job::JobSpec;
use zlayer_core::rollout::Phase;
use zlayer_core::service::{ServiceRecord, Spec};

use super::cluster::{Cluster, job};
use super::invariants::Checked;
use crate::Ms;

const JOBS: u64 = 16;
const CORES: u64 = 4;

/// Time limit of the scenario: enough for all tasks to run one after another.
const END_MS: Ms = 90 * 60_000;

/// Run the scenario; return the number of tasks that were preempted.
pub(super) fn run(cluster: &mut Cluster) -> Checked<u64> {
    let nodes = cluster.rng.between(1, 3);
    cluster.add_nodes(nodes, CORES);
    let quotas = [Some(cluster.rng.between(3, 5)), Some(cluster.rng.between(2, 8)), None];
    for (index, quota) in quotas.into_iter().enumerate() {
        cluster.add_project(&format!("p{index}"), 1 + index as u64, quota);
    }
    let mut newest: [Option<String>; 3] = Default::default();
    for index in 0..JOBS {
        if index % 6 == 0 {
            // Apply a new version each time, whose update has to fit into the quota.
            let mut web = Spec { job: None, ..job(1, index, JobSpec::default()) };
            web.update.healthy_for_ms = 0;
            cluster.submit("ops", "p0..web", web)?;
        }
        let rng = &mut cluster.rng;
        let project = rng.below(3) as usize;
        let cores = rng.between(1, 2);
        let gang = rng.once_in(3);
        let beside_web = quotas[project].map_or(u64::MAX, |quota| quota - u64::from(project == 0));
        let count_max = if gang { beside_web.min(nodes * CORES - 1) / cores } else { 6 };
        let count = rng.between(1, count_max) as u32;
        let priority = rng.below(3) as i32;
        let tasks =
            JobSpec { count, gang, priority, preemptible: !rng.once_in(3), ..JobSpec::default() };
        let mut spec = job(cores, rng.between(5_000, 60_000), tasks);
        let before = newest[project].replace(format!("j{index}"));
        spec.needs.extend(before.filter(|_| rng.once_in(4)));
        let owner = format!("o{}", rng.below(2));
        let pause = rng.below(2) * rng.below(40_000);
        if !spec.needs.is_empty() {
            // The job that it needs must be committed first.
            cluster.run_for(200)?;
        }
        cluster.submit(&owner, &format!("p{project}..j{index}"), spec)?;
        cluster.run_for(pause)?;
    }
    cluster.run_for(200)?;
    let unfinished = |cluster: &Cluster| {
        let mut services = cluster.journal.state().services_after("");
        services
            .find(|service| !is_done(service))
            .map(|service| ("starvation", format!("{} is not done", service.name)))
    };
    cluster.run_until(END_MS, |cluster| unfinished(cluster).is_none())?;
    unfinished(cluster).map_or(Ok(cluster.truth.preempted), Err)
}

/// The jobs have no retries, so they would fail if a preemption used up an attempt.
fn is_done(service: &ServiceRecord) -> bool {
    service
        .job
        .as_ref()
        .map_or(service.rollout.phase == Phase::Done, |job| job.totals.succeeded == 1)
}
