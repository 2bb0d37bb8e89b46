//! Benchmark of backfill: replays 5,000 seeded jobs on 64 GPUs in simulated time, through the real
//! scheduler and through a reference implementation of EASY backfill.
//!
//! `cargo run -p zlayer-sim --profile sim --example backfill -- [SEED [LOAD_PERCENT]]`
//!
//! For the row without backfill, the same jobs declare no time limits. Utilisation is the jobs' GPU
//! time over the cluster's, until the last job ends. The results are the same on any machine.
#![allow(clippy::print_stdout, reason = "a command line program prints")]

mod easy;

use std::error::Error;
use std::num::NonZero;

use zlayer_sim::{BatchJob, SharedWorld};

const JOBS: u64 = 5_000;

/// The lowest acceptable utilisation, as a fraction of the reference's.
const RATIO_MIN: f64 = 0.97;

fn main() -> Result<(), Box<dyn Error>> {
    let mut arguments = std::env::args().skip(1);
    let seed = arguments.next().map_or(Ok(1), |seed| seed.parse())?;
    let load = arguments.next().map_or(Ok(100), |load| load.parse().map(NonZero::<u64>::get))?;
    let jobs = BatchJob::draw(seed, JOBS, load);
    let unlimited: Vec<_> = jobs.iter().map(|job| BatchJob { limit_ms: None, ..*job }).collect();
    let replay = |jobs| SharedWorld::new(seed).replay(jobs).map_err(|failure| failure.to_string());

    println!("seed {seed}: {JOBS} jobs ask for {load} % of the GPU time; waits are in hours\n");
    println!(
        "| scheduler | utilisation | mean wait | median | longest | mean of multi-node jobs |"
    );
    println!("|---|---|---|---|---|---|");
    report("without backfill", &jobs, &replay(&unlimited)?);
    let ours = report("with backfill", &jobs, &replay(&jobs)?);
    let ratio = ours / report("EASY reference", &jobs, &easy::schedule(&jobs));
    println!("\nutilisation is {ratio:.3} of the reference's");
    if ratio < RATIO_MIN { Err(format!("that is below {RATIO_MIN}").into()) } else { Ok(()) }
}

/// Print a row of the table, and return the utilisation in percent.
fn report(name: &str, jobs: &[BatchJob], starts: &[u64]) -> f64 {
    let started = || jobs.iter().zip(starts);
    let end_ms = started().map(|(job, start)| start + job.run_ms).max().unwrap_or(0);
    let capacity = end_ms * u64::from(BatchJob::CLUSTER_NODES * BatchJob::NODE_GPUS);
    let used: u64 = jobs.iter().map(BatchJob::gpu_ms).sum();
    let utilisation = 100.0 * used as f64 / capacity as f64;
    let waits_from = |nodes: u32| -> Vec<f64> {
        let chosen = started().filter(|(job, _)| job.nodes >= nodes);
        chosen.map(|(job, start)| (start - job.arrival_ms) as f64 / 3.6e6).collect()
    };
    let mean = |waits: &[f64]| waits.iter().sum::<f64>() / waits.len() as f64;
    let mut waits = waits_from(1);
    waits.sort_by(f64::total_cmp);
    println!(
        "| {name} | {utilisation:.1} % | {:.1} | {:.1} | {:.1} | {:.1} |",
        mean(&waits),
        waits[waits.len() / 2],
        waits[waits.len() - 1],
        mean(&waits_from(2)),
    );
    utilisation
}
