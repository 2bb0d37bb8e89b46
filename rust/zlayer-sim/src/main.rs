//! Runs simulated worlds from the command line: `cargo run --release -p zlayer-sim -- --help`.

mod args;

use std::fmt::Display;
use std::io::Write;
use std::process::ExitCode;

use args::{Args, WorldFlags};
use clap::Parser;
use zlayer_sim::{
    Findings, FleetWorld, ServiceWorld, SharedWorld, StaticWorld, TightWorld, UnevenWorld,
    VolumeWorld, World, replay,
};

fn main() -> ExitCode {
    let args = Args::parse().checked().unwrap_or_else(|error| error.exit());
    if args.world.exhaustive {
        return search(&args);
    }
    let mut failed = false;
    for seed in args.world_seeds() {
        let result = match args.world {
            WorldFlags { services: true, .. } => run_services(seed),
            WorldFlags { jobs: true, .. } => run_jobs(&args, seed),
            WorldFlags { static_mode: true, .. } => run_static(seed),
            WorldFlags { tight: true, .. } => run_tight(seed),
            WorldFlags { uneven: true, .. } => run_uneven(seed),
            WorldFlags { volumes: true, .. } => run_volumes(seed),
            WorldFlags { shared: true, .. } => run_shared(seed),
            WorldFlags { fleet: true, .. } => run_fleet(&args, seed),
            _ => run_liveness(&args, seed),
        };
        failed |= result.is_err();
        print_line(result.unwrap_or_else(|failure| failure));
    }
    ExitCode::from(u8::from(failed))
}

/// Search all short histories, run random longer ones, or replay one.
fn search(args: &Args) -> ExitCode {
    if let Some(history) = &args.replay {
        let result = replay(args.shapes()[0], history);
        let failed = result.is_err();
        print_line(result.unwrap_or_else(|trace| trace));
        return ExitCode::from(u8::from(failed));
    }
    let mut findings = Findings::default();
    for shape in args.shapes() {
        if let Some(seeds) = &args.seeds {
            findings.sample(shape, seeds.clone());
            print_line(format_args!("{shape}, seeds {}..{}", seeds.start(), seeds.end()));
        } else {
            let states = findings.search(shape, args.depth);
            print_line(format_args!("{shape}, depth {}: {states} states", args.depth));
        }
    }
    print_line(&findings);
    ExitCode::from(u8::from(!findings.is_clean()))
}

/// Run the liveness simulation. Like the other `run_*` functions, this returns a summary line or a
/// failure report.
fn run_liveness(args: &Args, seed: u64) -> Result<String, String> {
    let settings = args.settings(seed);
    let world = World::new(settings.clone()).with_report_facts(args.facts as usize);
    let summary = world.run().map_err(|failure| failure.to_string())?;
    Ok(format!("{settings}: {summary}"))
}

fn run_services(seed: u64) -> Result<String, String> {
    let summary = ServiceWorld::new(seed).run().map_err(|failure| failure.to_string())?;
    Ok(format!("seed {seed}, services: {summary}"))
}

fn run_jobs(args: &Args, seed: u64) -> Result<String, String> {
    let world = ServiceWorld::with_jobs(seed, None).with_report_facts(args.facts as usize);
    let summary = world.run().map_err(|failure| failure.to_string())?;
    Ok(format!("seed {seed}, jobs: {summary}"))
}

fn run_static(seed: u64) -> Result<String, String> {
    let summary = StaticWorld::new(seed).run().map_err(|failure| failure.to_string())?;
    Ok(format!("seed {seed}, static: {summary}"))
}

fn run_tight(seed: u64) -> Result<String, String> {
    let summary = TightWorld::new(seed).run().map_err(|failure| failure.to_string())?;
    Ok(format!("seed {seed}, tight: {summary}"))
}

fn run_uneven(seed: u64) -> Result<String, String> {
    let summary = UnevenWorld::new(seed).run().map_err(|failure| failure.to_string())?;
    Ok(format!("seed {seed}, uneven: {summary}"))
}

fn run_volumes(seed: u64) -> Result<String, String> {
    let summary = VolumeWorld::new(seed).run().map_err(|failure| failure.to_string())?;
    Ok(format!("seed {seed}, volumes: {summary}"))
}

fn run_shared(seed: u64) -> Result<String, String> {
    let summary = SharedWorld::new(seed).run().map_err(|failure| failure.to_string())?;
    Ok(format!("seed {seed}, shared: {summary}"))
}

fn run_fleet(args: &Args, seed: u64) -> Result<String, String> {
    let settings = args.fleet(seed);
    let summary = FleetWorld::new(settings).run().map_err(|failure| failure.to_string())?;
    Ok(format!(
        "seed {seed}, {} workers, {} servers: {summary}",
        settings.workers, settings.servers
    ))
}

fn print_line(line: impl Display) {
    // The pipe may be closed; the exit code still reports the result.
    let _ = writeln!(std::io::stdout(), "{line}");
}
