//! Scenario in which a large run is first in the queue while small jobs keep arriving. Tasks end
//! early or have no time limit, the leader changes, and a node may be lost.
//!
//! At each step, the processes on the machines determine when the large run could start if no other
//! task started before it. The invariants compare the scheduler with that time:
//!
//! * `backfill`: the run starts by the earliest such time. Only the loss of a node excuses a delay.
//! * `expected start`: the leader reports that time.

use std::collections::VecDeque;

use zlayer_core::job::JobSpec;
use zlayer_core::service::Spec;

use super::cluster::{Cluster, TICK_MS, job};
use super::invariants::Checked;
use super::worker::Process;
use crate::Ms;
use crate::rng::SimRng;

const CORES: u64 = 4;
const LARGE: &str = "large";
const STOP_TIMEOUT_MS: Ms = 2_000;

/// Time in which the leader has to notice a change, and its decision has to reach the workers.
const REACTION_MS: Ms = 4_000;

/// Time that a preemption may take: a task first runs for ten seconds, and then has to stop.
const PREEMPTION_MS: Ms = 10_000 + STOP_TIMEOUT_MS;

const END_MS: Ms = 20 * 60_000;

/// The parameters of one scenario.
struct Setup {
    nodes: u64,
    /// Whether the tasks that run before the large run arrives have time limits.
    has_limits: bool,
    /// Whether some of the later tasks have time limits.
    has_later_limits: bool,
    has_preemptible: bool,
    loses_node_at: Option<Ms>,
    /// The large run's priority, its number of tasks, and the cores of each.
    priority: i32,
    members: u64,
    cores: u64,
}

/// Run the scenario; return the number of later tasks that started before the large run.
pub(super) fn run(cluster: &mut Cluster) -> Checked<u64> {
    let setup = Setup::draw(&mut cluster.rng);
    setup.submit_first_jobs(cluster)?;
    let started_before = cluster.truth.started;
    let mut recent = VecDeque::new();
    let mut deadline = END_MS;
    let mut reported_at = cluster.now;
    let mut loses_node_at = setup.loses_node_at;
    while cluster.truth.tally(LARGE).started == 0 {
        let now = cluster.now;
        let possible = setup.possible_start(cluster);
        let is_waiting = possible > now + REACTION_MS;
        if loses_node_at.take_if(|at| *at <= now && is_waiting).is_some() {
            cluster.lose_node();
            recent.clear();
            deadline = END_MS;
            reported_at = now;
            continue;
        }
        recent.push_front(possible);
        recent.truncate((REACTION_MS / TICK_MS) as usize);
        if recent.len() as Ms == REACTION_MS / TICK_MS {
            deadline = deadline.min(recent.iter().copied().max().unwrap_or(Ms::MAX));
        }
        // A new leader lets a preemptible task run for its ten seconds again.
        let latest = if setup.has_preemptible {
            deadline.max(cluster.elected_at) + PREEMPTION_MS
        } else {
            deadline
        };
        if now > latest + REACTION_MS {
            return Err(("backfill", format!("the large run could have started at {deadline} ms")));
        }
        let reported = cluster.expected_start(LARGE).unwrap_or(Ms::MAX);
        // Without limits, a run that could start now has been overtaken, which is checked above.
        if reported.abs_diff(possible) <= 1_000 || !setup.has_limits && possible <= now {
            reported_at = now;
        } else if now > reported_at + REACTION_MS {
            return Err(("expected start", format!("{reported} ms instead of {possible} ms")));
        }
        if cluster.rng.once_in(40) {
            let spec = setup.small_job(&mut cluster.rng);
            cluster.submit("ada", &format!("small-{now}"), spec)?;
        }
        cluster.step()?;
    }
    Ok((cluster.truth.started - started_before).saturating_sub(setup.members))
}

/// Build a job of which about half of the tasks run for `limit_ms`, and the others end earlier.
fn limited(cores: u64, limit_ms: Ms, has_limit: bool, tasks: JobSpec) -> Spec {
    let timeout_ms = has_limit.then_some(limit_ms);
    let mut spec = job(cores, 2 * limit_ms, JobSpec { timeout_ms, ..tasks });
    spec.update.stop_within_ms = STOP_TIMEOUT_MS;
    spec
}

impl Setup {
    fn draw(rng: &mut SimRng) -> Self {
        let has_limits = !rng.once_in(3);
        let nodes = rng.between(1, if has_limits { 4 } else { 3 });
        let loses_node = has_limits && nodes > 1 && rng.once_in(2);
        // At priority 0, the first tasks are ahead of the large run, and must not start again.
        let priority = (loses_node || rng.once_in(2)).into();
        // Without limits nobody knows which nodes are free first, so the large run needs them all.
        let members =
            if has_limits { rng.between(1, nodes - u64::from(loses_node)) } else { nodes };
        Self {
            nodes,
            has_limits,
            has_later_limits: has_limits || rng.once_in(2),
            has_preemptible: rng.once_in(2),
            loses_node_at: loses_node.then(|| rng.between(5_000, 40_000)),
            priority,
            members,
            cores: if has_limits { rng.between(CORES - 1, CORES) } else { CORES },
        }
    }

    fn submit_first_jobs(&self, cluster: &mut Cluster) -> Checked {
        cluster.add_nodes(self.nodes, CORES);
        for index in 0..2 * self.nodes {
            let limit_ms = cluster.rng.between(40_000, 200_000);
            let spec = limited(1, limit_ms, self.has_limits, JobSpec::default());
            cluster.submit("ada", &format!("first-{index}"), spec)?;
        }
        cluster.run_for(1_000)?;
        let count = self.members as u32;
        let tasks =
            JobSpec { count, gang: count > 1, priority: self.priority, ..JobSpec::default() };
        cluster.submit("ada", LARGE, limited(self.cores, 60_000, self.has_later_limits, tasks))?;
        cluster.run_for(500)
    }

    /// Draw a single task, an array or a gang that is behind the large run in the queue.
    fn small_job(&self, rng: &mut SimRng) -> Spec {
        // A member of a gang is stopped when another one is lost or times out. Both would count as
        // preemptions.
        let gang = self.loses_node_at.is_none() && rng.once_in(6);
        let count = if gang { 2 } else { 1 + rng.below(2) * rng.below(20) };
        let preemptible = self.has_preemptible && rng.once_in(3);
        let priority = self.priority - rng.below(2) as i32;
        let tasks =
            JobSpec { count: count as u32, gang, preemptible, priority, ..JobSpec::default() };
        let limit_ms = rng.skewed(5_000, 200_000);
        let has_limit = self.has_later_limits && !rng.once_in(5);
        let mut spec = limited(rng.between(1, 2), limit_ms, has_limit, tasks);
        if gang {
            spec.env.insert("LONGEST_MS".into(), limit_ms.to_string());
        }
        spec
    }

    /// Return when enough nodes are certain to have room for the large run, if nothing else starts.
    fn possible_start(&self, cluster: &Cluster) -> Ms {
        let held_until = |process: &Process| {
            let job = cluster.journal.state().service(&process.name)?.job_spec()?;
            let can_be_preempted = job.preemptible && job.priority < self.priority;
            // Without an expected start, no later task may be in the way.
            let counts = self.has_limits || process.name.starts_with("first");
            let limit_at = process.lane.as_ref()?.limit_at()?;
            (counts && !can_be_preempted && process.ends_at.is_none()).then_some(limit_at)
        };
        let free_times = cluster.workers.values().map(|worker| {
            let busy_cores = worker.processes.values().flat_map(|process| {
                let cores = process.cpu_millicores as usize / 1_000;
                std::iter::repeat_n(held_until(process).unwrap_or(0), cores)
            });
            let mut cores: Vec<Ms> = busy_cores.collect();
            cores.resize(CORES as usize, 0);
            cores.sort_unstable();
            cores[self.cores as usize - 1]
        });
        let mut free_times: Vec<Ms> = free_times.collect();
        free_times.sort_unstable();
        free_times[self.members as usize - 1].max(cluster.now)
    }
}
