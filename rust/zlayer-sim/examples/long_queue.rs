//! Benchmark of the leader's decisions with 100 projects and over 10,000 waiting runs:
//! `cargo run --release -p zlayer-sim --example long_queue`.
//!
//! Each sample times one simulation step that made a decision. It includes the commits, the
//! reports, ordering the queue, and the model of the workers.
#![allow(clippy::print_stdout, reason = "a command line program prints")]

use std::time::Instant;

use zlayer_sim::{ServiceFailure, SharedWorld};

fn main() -> Result<(), Box<ServiceFailure>> {
    SharedWorld::new(1).crowd((100, 10_400), |step| {
        let samples = (0..1_200).filter_map(|_| {
            let started_at = Instant::now();
            (step() > 0).then(|| started_at.elapsed())
        });
        let mut times: Vec<_> = samples.collect();
        times.sort_unstable();
        let [median, p90, p99] = [50, 90, 99].map(|percent| times[times.len() * percent / 100]);
        println!("{} steps: median {median:.1?}, p90 {p90:.1?}, p99 {p99:.1?}", times.len());
    })
}
