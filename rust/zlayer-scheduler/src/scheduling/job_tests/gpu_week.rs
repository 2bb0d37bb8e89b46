//! A week of a research group's jobs on 8 nodes of 4 GPUs, through the real planner and in
//! simulated time.
//!
//! It measures *stranded* GPU-hours: GPUs that are idle while a job waits that they could serve if
//! they were on one node. The baseline is the same week with `spread`, which was the default of
//! jobs up to 0.2.0. docs/performance.md has the figures.

use std::collections::BTreeMap;

use zlayer_core::job::{JobSpec, TaskEnd};
use zlayer_core::record::NodeId;
use zlayer_core::resources::Affinity;

use super::rig::{Rig, gpu_job};

const HOUR: u64 = 3_600_000;
const WEEK: u64 = 7 * 24 * HOUR;
const NODES: u32 = 8;
const GPUS: u32 = 4;
const CORES: u32 = 32;
const OWNERS: [&str; 6] = ["ada", "bob", "cem", "dee", "eli", "fay"];

/// Each kind of job: its percentage of all jobs, its GPUs and cores, and its shortest and longest
/// time in minutes.
const KINDS: [(u64, u32, u32, (u64, u64)); 5] = [
    (30, 1, 4, (10, 60)),
    (30, 1, 4, (60, 720)),
    (15, 2, 8, (60, 720)),
    (10, 4, 16, (120, 960)),
    (15, 0, 8, (10, 240)),
];

#[derive(Clone, Copy)]
struct Submission {
    at: u64,
    owner: &'static str,
    gpus: u32,
    cores: u32,
    takes_ms: u64,
}

/// Draw jobs that ask for `load` percent of a week's GPU-hours, in order of time.
///
/// Half of them come in working hours, and the others at any time.
fn draw(seed: u64, load: u64) -> Vec<Submission> {
    let mut state = seed;
    let mut below = |bound: u64| {
        // A linear congruential generator, so that no library's version changes the week.
        state =
            state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (state >> 24) % bound
    };
    let mut jobs = Vec::new();
    let mut asked = 0;
    while asked < u64::from(NODES * GPUS) * WEEK * load / 100 {
        let mut kinds = KINDS.iter().flat_map(|kind| (0..kind.0).map(move |_| kind));
        let &(_, gpus, cores, (shortest, longest)) = kinds.nth(below(100) as usize).unwrap();
        let takes_ms = (shortest + below(longest - shortest)) * 60_000;
        let at = match below(2) {
            0 => below(5) * 24 * HOUR + 9 * HOUR + below(9 * HOUR),
            _ => below(WEEK),
        };
        let owner = OWNERS[below(OWNERS.len() as u64) as usize];
        jobs.push(Submission { at, owner, gpus, cores, takes_ms });
        asked += u64::from(gpus) * takes_ms;
    }
    jobs.sort_by_key(|job| job.at);
    jobs
}

/// Run the jobs to their end, and return the stranded GPU-hours.
fn stranded(jobs: &[Submission], affinity: Affinity) -> f64 {
    let mut rig = Rig { checks_state: false, ..Rig::new(&[], 0) };
    (0..NODES).for_each(|_| _ = rig.add_gpu_node(CORES, GPUS, ""));
    let job_number = |name: &str| name.parse::<usize>().unwrap();
    let times: Vec<u64> = jobs.iter().map(|job| job.takes_ms).collect();
    rig.program = Box::new(move |start| (times[job_number(&start.job)], TaskEnd::Succeeded));
    // The numbers of the jobs that wait, and the node and the end of each that runs.
    let mut waiting = Vec::<usize>::new();
    let mut running = BTreeMap::<usize, (NodeId, u64)>::new();
    let mut next = 0;
    let mut sum = 0;
    loop {
        let before = rig.now;
        let arrival = jobs.get(next).map(|job| job.at);
        let Some(at) = running.values().map(|(_, end)| *end).chain(arrival).min() else { break };
        let mut free: BTreeMap<NodeId, u32> = rig.workers.keys().map(|id| (*id, GPUS)).collect();
        for (number, (node, _)) in &running {
            free.entry(*node).and_modify(|free| *free -= jobs[*number].gpus);
        }
        let idle = free.values().sum::<u32>();
        let most_on_one_node = *free.values().max().unwrap();
        let is_stranded = waiting
            .iter()
            .any(|number| (most_on_one_node + 1..=idle).contains(&jobs[*number].gpus));
        rig.now = at.max(before);
        sum += u64::from(if is_stranded { idle } else { 0 }) * (rig.now - before);
        running.retain(|_, (_, end)| *end > rig.now);
        if arrival == Some(at) {
            let mut spec = gpu_job(jobs[next].cores, jobs[next].gpus);
            spec.job =
                Some(Box::new(JobSpec { temporary: true, keep_for_ms: 1, ..JobSpec::default() }));
            spec.place.affinity = affinity;
            rig.caller = (jobs[next].owner, false);
            rig.apply(&next.to_string(), spec);
            waiting.push(next);
            next += 1;
        }
        settle(&mut rig);
        for start in rig.starts.drain(..) {
            let number = job_number(&start.job);
            waiting.retain(|other| *other != number);
            running.insert(number, (start.node, start.at + jobs[number].takes_ms));
        }
    }
    assert!(waiting.is_empty(), "{waiting:?} never started");
    sum as f64 / HOUR as f64
}

/// Tick until the planner has nothing more to decide.
fn settle(rig: &mut Rig) {
    let mut quiet = 0;
    while quiet < 2 {
        rig.tick();
        quiet = if rig.proposed.is_empty() { quiet + 1 } else { 0 };
    }
}

/// Print the figures of some weeks at one load, and return the ratio of stranded hours to the
/// baseline.
#[allow(clippy::print_stdout, reason = "it prints its figures")]
fn compare(weeks: u64, load: u64) -> f64 {
    let mut all_spread = 0.0;
    let mut all_auto = 0.0;
    for seed in 1..=weeks {
        let jobs = draw(seed, load);
        let spread = stranded(&jobs, Affinity::Spread);
        let auto = stranded(&jobs, Affinity::Auto);
        println!(
            "load {load}%, seed {seed}, {} jobs: spread {spread:.0}, auto {auto:.0}",
            jobs.len()
        );
        all_spread += spread;
        all_auto += auto;
    }
    let spread = all_spread / weeks as f64;
    let auto = all_auto / weeks as f64;
    println!(
        "load {load}%, a mean week: spread {spread:.0}, auto {auto:.0}, ratio {:.2}",
        auto / spread
    );
    auto / spread
}

/// The goal is a ratio of 0.5. This week has 0.53, so the bound only guards against regressions.
#[test]
#[ignore = "a benchmark of some 20 seconds; it prints the figure of the manual"]
fn one_week_strands_fewer_gpu_hours_than_with_spread() {
    assert!(compare(1, 50) <= 0.55);
}

#[test]
#[ignore = "a benchmark of several minutes"]
fn packing_strands_fewer_gpu_hours_than_spread_at_several_loads() {
    let ratios = [50, 60, 80].map(|load| compare(5, load));
    assert!(ratios.iter().all(|ratio| *ratio < 1.0), "{ratios:?}");
}
