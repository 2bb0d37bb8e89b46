//! Measures commits while snapshots of a large state are saved, sent and installed. Prints one JSON object.
//!
//! ```console
//! $ cargo bench -p zlayer-raft --features sim --bench snapshot -- [--dir DIR] [--mib N] [--saves N] [--adds N]
//! ```
//!
//! Three servers run in this process, with real files in `DIR` and an in-memory network. Their
//! state makes a snapshot of `--mib` MiB.
//!
//! The load is open-loop: small commits start at a fixed rate, and each is timed from when it was
//! due, so a stall counts for every commit that it delays. Large commits grow the log enough to
//! trigger snapshots. Then new servers are added, which receive the snapshot.
//!
//! A commit counts for every phase that it overlaps. The phase `before` is the baseline, in which
//! no snapshot is being saved, sent or installed.
#![allow(clippy::unwrap_used, clippy::expect_used, reason = "a failed unwrap is a failed run")]
#![allow(clippy::print_stdout, clippy::print_stderr, reason = "it prints its result")]

mod cluster;
mod fill;
mod load;
mod phases;

use std::path::PathBuf;
use std::time::{Duration, Instant};

use serde::Serialize;
use tokio::runtime::Builder;
use zlayer_core::state::State;
use zlayer_raft::{ControlLog, Replicated};

use crate::cluster::Cluster;
use crate::load::Load;
use crate::phases::{Latency, Phase, Phases};

/// Minimum duration of the measurement before new servers are added.
const BEFORE: Duration = Duration::from_secs(10);

/// Pause after filling the state. Leftover I/O would slow the baseline, and make all ratios look
/// better.
const SETTLE: Duration = Duration::from_secs(5);

/// Target for the highest ratio of a phase's p99 latency to the baseline's.
const P99_RATIO_MAX: f64 = 3.0;

#[derive(Debug, Serialize)]
struct Report {
    cores: usize,
    servers: u64,
    nodes: usize,
    values: usize,
    snapshot_bytes: u64,
    /// Time to copy the state for a snapshot, in which no entry is applied: the shortest of five.
    copy_us: u64,
    commits_per_second: u64,
    filler_bytes_per_second: u64,
    elections: u64,
    /// Number of snapshots that voters saved. `adds` counts the new servers that received a
    /// snapshot.
    saves: u64,
    adds: u64,
    phases: Vec<Measured>,
    /// Whether there was no election, and no phase's p99 latency exceeds three times the
    /// baseline's.
    holds: bool,
}

#[derive(Debug, Serialize)]
struct Measured {
    phase: Phase,
    #[serde(flatten)]
    latency: Latency,
    p99_to_before: f64,
}

struct Settings {
    dir: PathBuf,
    mib: u64,
    saves: u64,
    adds: u64,
}

fn settings() -> Settings {
    let mut settings = Settings { dir: std::env::temp_dir(), mib: 512, saves: 3, adds: 1 };
    let mut args = std::env::args().skip(1);
    while let Some(arg) = args.next() {
        let mut number =
            |name| args.next().and_then(|n| n.parse().ok()).unwrap_or_else(|| panic!("{name} N"));
        match arg.as_str() {
            "--mib" => settings.mib = number("--mib"),
            "--saves" => settings.saves = number("--saves"),
            "--adds" => settings.adds = number("--adds"),
            "--dir" => settings.dir = args.next().expect("--dir DIR").into(),
            // Ignore the arguments that cargo adds.
            _ => {}
        }
    }
    settings
}

fn copy_us(server: &Replicated) -> u64 {
    let once = || {
        let began = Instant::now();
        let copy = server.state().with_state(State::clone);
        let took = began.elapsed();
        drop(copy);
        took.as_micros() as u64
    };
    (0..5).map(|_| once()).min().unwrap_or(0)
}

fn main() {
    let Settings { dir, mib, saves, adds } = settings();
    let home = tempfile::tempdir_in(dir).unwrap();
    let runtime = Builder::new_multi_thread().worker_threads(1).enable_time().build().unwrap();
    let mut cluster = Cluster::single_server(&runtime, home.path());
    let filled = fill::fill(&runtime, &cluster.server(1), mib << 20);
    for id in [2, 3] {
        cluster.add(&runtime, id);
    }
    runtime.block_on(cluster.server(1).promote([2, 3].into())).unwrap();
    let voters = [1, 2, 3];
    cluster.wait_until_idle();
    eprintln!("three servers hold {mib} MiB in {} nodes, {} values", filled.nodes, filled.values);

    let copy_us = copy_us(&cluster.server(1));
    eprintln!("copying the state takes {copy_us} us");
    std::thread::sleep(SETTLE);
    let elections = cluster.elections(&voters);
    let load = Load::begin(&runtime, voters.map(|id| cluster.server(id)).into());
    let mut phases = Phases::begin();
    let (began, first) = (Instant::now(), cluster.snapshots(&voters));
    let is_done =
        |cluster: &Cluster| began.elapsed() > BEFORE && cluster.snapshots(&voters) >= first + saves;
    while !is_done(&cluster) || cluster.is_saving(&voters) {
        phases.note(if cluster.is_saving(&voters) { Phase::Saving } else { Phase::Before });
    }
    for id in 4..4 + adds {
        cluster.add_and_record_phases(&runtime, id, &mut phases);
    }
    let commits = load.end(&runtime);
    let (saves, elections) =
        (cluster.snapshots(&voters) - first, cluster.elections(&voters) - elections);

    let before = phases.latency(Phase::Before, &commits);
    let measured = Phase::ALL.map(|phase| {
        let latency = phases.latency(phase, &commits);
        let p99_to_before = latency.p99_us as f64 / before.p99_us.max(1) as f64;
        Measured { phase, latency, p99_to_before: (p99_to_before * 100.0).round() / 100.0 }
    });
    let report = Report {
        cores: std::thread::available_parallelism().map_or(0, usize::from),
        servers: 3,
        nodes: filled.nodes,
        values: filled.values,
        snapshot_bytes: cluster.newest_snapshot_bytes(1),
        copy_us,
        commits_per_second: load::RATE,
        filler_bytes_per_second: load::FILLER_RATE * load::FILLER_BYTES as u64,
        elections,
        saves,
        adds,
        holds: elections == 0 && measured.iter().all(|phase| phase.p99_to_before <= P99_RATIO_MAX),
        phases: measured.into(),
    };
    println!("{}", serde_json::to_string(&report).unwrap());
    cluster.shutdown();
}
