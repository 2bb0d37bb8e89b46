//! A reference implementation of EASY backfill, which shares no code with the scheduler.
//!
//! Jobs start in order of arrival. The first job that does not fit gets a *shadow time*, at which
//! the limits of the running jobs let it start. A later job starts if the first one still fits at
//! that time. Starting and stopping take no time.

use zlayer_sim::BatchJob;

/// The GPUs that a running job holds on one node.
struct Held {
    node: usize,
    gpus: u32,
    ends_at: u64,
    limit_at: u64,
}

/// Return the nodes that are certain to have room for a job at this time, the fullest first.
fn nodes_at(time: u64, job: &BatchJob, running: &[Held]) -> Vec<usize> {
    let mut free = [BatchJob::NODE_GPUS; BatchJob::CLUSTER_NODES as usize];
    for held in running.iter().filter(|held| held.limit_at > time) {
        free[held.node] -= held.gpus;
    }
    let mut nodes: Vec<_> = (0..free.len()).filter(|node| free[*node] >= job.gpus).collect();
    nodes.sort_by_key(|node| free[*node]);
    nodes
}

fn fits_at(time: u64, job: &BatchJob, running: &[Held]) -> bool {
    nodes_at(time, job, running).len() >= job.nodes as usize
}

/// Start a job if it fits now, and leaves room for the first waiting job at its shadow time.
fn start(
    now: u64,
    job: &BatchJob,
    first: Option<(u64, &BatchJob)>,
    running: &mut Vec<Held>,
) -> bool {
    let before = running.len();
    let limit_at = job.limit_ms.map_or(u64::MAX, |limit_ms| now + limit_ms);
    for node in nodes_at(now, job, running) {
        running.push(Held { node, gpus: job.gpus, ends_at: now + job.run_ms, limit_at });
        if first.is_some_and(|(shadow_time, first)| !fits_at(shadow_time, first, running)) {
            running.pop();
        } else if running.len() - before == job.nodes as usize {
            return true;
        }
    }
    running.truncate(before);
    false
}

/// Return the start time of each job. The jobs are sorted by arrival.
pub(crate) fn schedule(jobs: &[BatchJob]) -> Vec<u64> {
    let mut starts = vec![0; jobs.len()];
    let mut arrivals = jobs.iter().enumerate().peekable();
    let mut waiting = Vec::new();
    let mut running: Vec<Held> = Vec::new();
    loop {
        let next_arrival = arrivals.peek().map(|(_, job)| job.arrival_ms);
        let ends = running.iter().map(|held| held.ends_at);
        let Some(now) = ends.chain(next_arrival).min() else { return starts };
        running.retain(|held| held.ends_at > now);
        waiting.extend(arrivals.next_if(|(_, job)| job.arrival_ms == now));
        let mut first = None;
        waiting.retain(|&(index, job)| {
            let has_started = start(now, job, first, &mut running);
            if has_started {
                starts[index] = now;
            } else if first.is_none() {
                let limits = running.iter().map(|held| held.limit_at);
                let shadow_time = limits.filter(|time| fits_at(*time, job, &running)).min();
                first = shadow_time.map(|time| (time, job));
            }
            !has_started
        });
    }
}
