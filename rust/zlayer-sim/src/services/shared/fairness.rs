//! Fair-share scenarios, in which owners submit more work than the fleet can ever finish.

use zlayer_core::job::JobSpec;
use zlayer_core::service::Spec;

use super::cluster::{Cluster, job};
use super::invariants::Checked;
use super::worker::PREPARE;
use crate::Ms;

const MINUTE: Ms = 60_000;

fn endless(longest_ms: Ms) -> Spec {
    job(1, longest_ms, JobSpec { count: 1_000_000, ..JobSpec::default() })
}

/// Check the shares of three projects, one of them with two owners. Return the largest error, in
/// thousandths.
pub(super) fn shares(cluster: &mut Cluster) -> Checked<u64> {
    let nodes = cluster.rng.between(1, 3);
    let cores = cluster.rng.between(1, 4);
    cluster.add_nodes(nodes, cores);
    let weight = cluster.rng.between(2, 3);
    for (project, weight) in [("a", 1), ("b", 1), ("c", weight)] {
        cluster.add_project(project, weight, None);
    }
    let owners =
        [("ada", "a..x", 2), ("bob", "b..x", 2), ("cy", "c..x", weight), ("di", "c..y", weight)];
    for (owner, name, _) in owners {
        let longest_ms = cluster.rng.between(2_000, 12_000);
        cluster.submit(owner, name, endless(longest_ms))?;
    }
    cluster.run_for(15 * MINUTE)?;
    let used = owners.map(|(_, name, _)| cluster.truth.tally(name).used);
    let total_used = used.iter().sum::<u64>();
    let parts = 4 + 2 * weight;
    let errors = owners.iter().zip(used).map(|((.., part), used)| {
        (used * parts * 1_000 / (total_used * part).max(1)).abs_diff(1_000)
    });
    let error = errors.max().unwrap_or(0);
    // A step is 100 ms, so a busy core counts 10 for each millisecond.
    let percent_busy = total_used * 10 / (nodes * cores * 15 * MINUTE);
    if error > 100 || percent_busy < 85 {
        return Err(("shares", format!("{owners:?} have used {used:?}, {percent_busy} % of all")));
    }
    check_newcomer_starts(cluster).map(|()| error)
}

fn check_newcomer_starts(cluster: &mut Cluster) -> Checked {
    cluster.elections = 0;
    cluster.submit("eve", "new", job(1, 1_000, JobSpec::default()))?;
    // Wait until the new run has reached the lanes.
    cluster.run_for(800)?;
    let before = cluster.truth.succeeded;
    cluster.run_until(MINUTE, |cluster| cluster.truth.succeeded > before)?;
    if cluster.run_until(1_000, |cluster| cluster.truth.tally("new").started > 0)? {
        return Ok(());
    }
    Err(("newcomer", "a task has ended, and the newcomer still waits".to_owned()))
}

/// Check that a gang that needs the whole fleet starts.
pub(super) fn large_run(cluster: &mut Cluster) -> Checked {
    let nodes = cluster.rng.between(1, 3);
    let cores = 2 * cluster.rng.between(1, 2);
    cluster.add_nodes(nodes, cores);
    gang_starts(cluster, (nodes, cores), ["first", "other", "gang", "own"])
}

/// Check that a gang that needs its project's whole quota starts. It can reserve no nodes.
pub(super) fn large_run_in_quota(cluster: &mut Cluster) -> Checked {
    let nodes = cluster.rng.between(1, 3);
    let cores = 2 * cluster.rng.between(1, 2);
    cluster.add_nodes(nodes + 1, cores);
    cluster.add_project("p", 1, Some(nodes * cores));
    gang_starts(cluster, (nodes, cores), ["p..first", "p..other", "p..gang", "p..own"])
}

fn gang_starts(cluster: &mut Cluster, (nodes, cores): (u64, u64), names: [&str; 4]) -> Checked {
    let [first, other, gang, own] = names;
    let tasks = |count: u64, gang| JobSpec { count: count as u32, gang, ..JobSpec::default() };
    cluster.submit("ada", first, job(1, 2_000, tasks(20 * nodes * cores, false)))?;
    cluster.submit("bob", other, endless(2_000))?;
    cluster.run_for(1_000)?;
    cluster.submit("ada", gang, job(cores, 2_000, tasks(nodes, true)))?;
    cluster.run_for(1_000)?;
    cluster.submit("ada", own, endless(2_000))?;
    all_succeed(cluster, &[gang, own, other], 3 * MINUTE)
}

/// Check that owners get work done even if their turns end before their lanes are prepared.
pub(super) fn slow_lanes(cluster: &mut Cluster) -> Checked {
    cluster.add_nodes(1, 1);
    for owner in ["ada", "bob"] {
        let mut spec = endless(2_000);
        spec.env.insert(PREPARE.into(), cluster.rng.between(15_000, 30_000).to_string());
        cluster.submit(owner, owner, spec)?;
    }
    all_succeed(cluster, &["ada", "bob"], 2 * MINUTE)
}

fn all_succeed(cluster: &mut Cluster, names: &[&str], within: Ms) -> Checked {
    let starved =
        |cluster: &Cluster| names.iter().find(|name| cluster.truth.tally(name).succeeded == 0);
    cluster.run_until(within, |cluster| starved(cluster).is_none())?;
    starved(cluster).map_or(Ok(()), |name| Err(("starvation", format!("{name} gets nothing done"))))
}

/// Put the cluster under load: add 25 nodes, and submit enough runs of different sizes to fill them
/// and leave a long queue. Every other project has a quota.
pub(super) fn crowd(cluster: &mut Cluster, projects: u64, runs: u64) -> Checked {
    cluster.elections = 0;
    cluster.add_nodes(25, 8);
    for index in 0..projects {
        cluster.add_project(&format!("p{index}"), 1 + index % 3, (index % 2 == 0).then_some(8));
    }
    for index in 0..runs {
        let mut spec = job(cluster.rng.between(1, 4), 2 * MINUTE, JobSpec::default());
        spec.place.memory_bytes = cluster.rng.between(1, 100) << 20;
        cluster.submit(
            &format!("o{}", index % 3),
            &format!("p{}..j{index}", index % projects),
            spec,
        )?;
        if index % 500 == 0 {
            cluster.step()?;
        }
    }
    cluster.run_for(1_000)
}
