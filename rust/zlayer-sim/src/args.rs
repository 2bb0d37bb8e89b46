//! The command line.

use std::ops::RangeInclusive;

use clap::builder::{PossibleValuesParser, TypedValueParser};
use clap::error::ErrorKind;
use clap::{CommandFactory, Parser, value_parser};
use zlayer_core::state::NODES_MAX;
use zlayer_sim::{FleetSettings, History, PlantedBug, SCENARIOS, Scenario, Settings, Shape};

/// Maximum number of workers at the start. This is half of the control state's limit, so that more
/// can enrol.
const WORKERS_MAX: u32 = 50_000;
/// Maximum simulated time.
const HOURS_MAX: u64 = 72;

/// Runs one simulated world for each seed and prints a line for it.
///
/// Exit code 0: every invariant held; 1: one was broken, and the report says which, when, and how to
/// reproduce it; 2: the arguments are wrong.
#[derive(Debug, Parser)]
#[command(args_override_self = true)]
pub(crate) struct Args {
    /// One world
    #[arg(long, default_value_t = 1, conflicts_with_all = ["seeds", "exhaustive"])]
    seed: u64,
    /// The worlds A to B, both included
    #[arg(long, value_name = "A..B", value_parser = parse_seeds)]
    pub(crate) seeds: Option<RangeInclusive<u64>>,
    /// Number of workers at the start
    #[arg(long, default_value_t = 200, value_parser = value_parser!(u32).range(1..=NODES_MAX as i64))]
    workers: u32,
    /// Number of servers, for --fleet
    #[arg(long, default_value_t = 7, value_parser = value_parser!(u32).range(3..=7))]
    servers: u32,
    /// Simulated time
    #[arg(long, default_value_t = 2, value_parser = value_parser!(u64).range(1..=HOURS_MAX))]
    hours: u64,
    /// Simulated time, instead of --hours
    #[arg(long, conflicts_with = "hours", value_parser = value_parser!(u64).range(1..=HOURS_MAX * 60))]
    minutes: Option<u64>,
    /// Family of faults
    #[arg(long, default_value = "mix", value_parser = scenario_parser())]
    scenario: Scenario,
    /// Plants a bug; those of the core need --features planted-bugs
    #[arg(long, value_parser = bug_parser())]
    bug: Option<PlantedBug>,
    /// Number of last facts in the report of a failure
    #[arg(long, default_value_t = 25, value_parser = value_parser!(u32).range(..=100_000))]
    pub(crate) facts: u32,
    /// Kinds of service, sizes or both, such as port,2on3,volume/1on2 [default: all]
    #[arg(long, requires = "exhaustive", value_delimiter = ',', value_parser = parse_shapes)]
    shapes: Vec<Vec<Shape>>,
    /// Actions and faults in a history; each takes about thirty times the time and the memory
    #[arg(long, requires = "exhaustive", default_value_t = 2, value_parser = value_parser!(u32).range(1..=4))]
    pub(crate) depth: u32,
    /// Prints the trace of one history, such as `off:a,wait,scale:1`
    #[arg(long, requires = "exhaustive", value_name = "STEPS")]
    pub(crate) replay: Option<History>,
    #[command(flatten, next_help_heading = "Worlds other than that of leases and liveness")]
    pub(crate) world: WorldFlags,
}

#[derive(Debug, clap::Args)]
#[group(multiple = false)]
#[allow(clippy::struct_excessive_bools, reason = "each is a flag, and clap allows only one")]
pub(crate) struct WorldFlags {
    /// Services on eight workers, for 20 minutes of simulated time
    #[arg(long)]
    pub(crate) services: bool,
    /// The same with arrays, gangs and schedules beside the services
    #[arg(long)]
    pub(crate) jobs: bool,
    /// Services on three to five nodes of mode static, which have no vote
    #[arg(long = "static")]
    pub(crate) static_mode: bool,
    /// Updates, restarts and drains of one service on a fleet with no room to spare
    #[arg(long)]
    pub(crate) tight: bool,
    /// Crash loops, releases, and the reasons of work that waits, on machines that differ
    #[arg(long)]
    pub(crate) uneven: bool,
    /// Named volumes through lost disks, new enrolments, moves, imports and restores
    #[arg(long)]
    pub(crate) volumes: bool,
    /// Fair share, quotas, preemption and needs among projects, through failovers
    #[arg(long)]
    pub(crate) shared: bool,
    /// Up to 100000 workers with services on several servers, through failovers
    #[arg(long)]
    pub(crate) fleet: bool,
    /// Every short history of a service on up to three nodes, checked for outages; with --seeds,
    /// random longer ones
    #[arg(long)]
    pub(crate) exhaustive: bool,
}

impl Args {
    /// Check the limits that depend on several options.
    pub(crate) fn checked(self) -> Result<Self, clap::Error> {
        let problem = if !self.world.fleet && self.workers > WORKERS_MAX {
            format!("--workers is up to {WORKERS_MAX} without --fleet")
        } else if self.replay.is_some() && self.shapes().len() > 1 {
            "--replay needs one shape, such as --shapes volume/1on2".to_owned()
        } else {
            return Ok(self);
        };
        Err(Self::command().error(ErrorKind::ValueValidation, problem))
    }

    /// The seeds of the worlds to run.
    pub(crate) fn world_seeds(&self) -> RangeInclusive<u64> {
        self.seeds.clone().unwrap_or(self.seed..=self.seed)
    }

    /// The shapes that `--shapes` selects, each once.
    pub(crate) fn shapes(&self) -> Vec<Shape> {
        let selected = self.shapes.concat();
        Shape::all().filter(|shape| selected.is_empty() || selected.contains(shape)).collect()
    }

    /// Settings of the large fleet with this seed.
    pub(crate) fn fleet(&self, seed: u64) -> FleetSettings {
        FleetSettings::new(seed, self.workers, self.servers)
    }

    /// Settings of the world with this seed.
    pub(crate) fn settings(&self, seed: u64) -> Settings {
        let Self { workers, scenario, bug, .. } = *self;
        let length_ms = self.minutes.unwrap_or(self.hours * 60) * 60_000;
        Settings { seed, workers, length_ms, scenario, bug }
    }
}

fn parse_seeds(value: &str) -> Result<RangeInclusive<u64>, &'static str> {
    let parse = || {
        let (first, last) = value.split_once("..")?;
        let first = first.parse().ok()?;
        let last = last.trim_start_matches('=').parse().ok()?;
        (first <= last).then_some(first..=last)
    };
    parse().ok_or("expected A..B with A <= B")
}

fn scenario_parser() -> impl TypedValueParser<Value = Scenario> {
    PossibleValuesParser::new(SCENARIOS.map(Scenario::name))
        .try_map(|name| Scenario::named(&name).ok_or("no such scenario"))
}

fn bug_parser() -> impl TypedValueParser<Value = PlantedBug> {
    PossibleValuesParser::new(PlantedBug::all().into_iter().map(PlantedBug::name))
        .try_map(|name| PlantedBug::named(&name).ok_or("no such bug"))
}

/// Return the shapes that have this kind, size or full name.
fn parse_shapes(word: &str) -> Result<Vec<Shape>, String> {
    let matches = |name: String| name == word || name.split('/').any(|part| part == word);
    let shapes: Vec<Shape> = Shape::all().filter(|shape| matches(shape.to_string())).collect();
    if shapes.is_empty() {
        let names: Vec<String> = Shape::all().map(|shape| shape.to_string()).collect();
        return Err(format!("the shapes are {}", names.join(", ")));
    }
    Ok(shapes)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)] // A test fails by panicking.

    use super::*;

    fn read(line: &str) -> Result<Args, clap::Error> {
        Args::try_parse_from(format!("zlayer-sim {line}").split_whitespace())?.checked()
    }

    #[test]
    fn parses_arguments_into_settings() {
        let args =
            read("--seeds 3..5 --workers 70 --minutes 30 --scenario storms --bug NoExpiryHold");
        let args = args.unwrap();
        assert_eq!(args.world_seeds(), 3..=5);
        let expected = Settings::new(4, 70, 30 * 60_000)
            .with_scenario(Scenario::Storms)
            .with_bug(PlantedBug::NoExpiryHold);
        assert_eq!(args.settings(4), expected);
        assert_eq!(read("").unwrap().settings(1), Settings::new(1, 200, 7_200_000));
        assert_eq!(read("--seed 9 --help").unwrap_err().kind(), ErrorKind::DisplayHelp);
        assert!(read("--services --seed 9").unwrap().world.services);
        assert!(read("--jobs").unwrap().world.jobs);
        assert!(read("--static").unwrap().world.static_mode);
        let fleet = read("--workers 100000 --fleet --servers 5").unwrap();
        assert_eq!(fleet.fleet(2), FleetSettings::new(2, 100_000, 5));
        let search = read("--exhaustive --shapes port/2on2,port/2on2 --replay off:a,wait").unwrap();
        assert_eq!(search.shapes().len(), 1);
        assert_eq!(read("--exhaustive").unwrap().shapes().len(), Shape::all().count());
    }

    #[test]
    fn errors_name_the_invalid_argument() {
        for (line, part) in [
            ("--seed", "a value is required for '--seed"),
            ("--seed x", "invalid value 'x' for '--seed"),
            ("--seeds 5..3", "A <= B"),
            ("--seeds 5", "A <= B"),
            ("--workers 60000", "up to 50000"),
            ("--fleet --workers 100001", "1..=100000"),
            ("--fleet --servers 2", "3..=7"),
            ("--scenario mixed", "steady, lossy"),
            ("--bug Nothing", "NoExpiryHold"),
            ("--speed 3", "unexpected argument '--speed'"),
            ("--jobs --fleet", "cannot be used with"),
            ("--exhaustive --shapes round", "port/2on2"),
            ("--exhaustive --replay wait", "needs one shape"),
        ] {
            let error = read(line).unwrap_err().to_string();
            assert!(error.contains(part), "{line}: {error}");
        }
    }
}
