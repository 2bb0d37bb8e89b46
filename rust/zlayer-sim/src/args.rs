//! Parser of the command line.

use std::fmt;
use std::ops::RangeInclusive;

use zlayer_core::state::NODES_MAX;
use zlayer_sim::{FleetSettings, Ms, PlantedBug, SCENARIOS, Scenario, Settings};

/// Text that `--help` prints.
pub(crate) const USAGE: &str = "\
usage: zlayer-sim [--seed N | --seeds A..B] [--workers N] [--hours N | --minutes N]
                  [--scenario NAME] [--bug NAME] [--facts N]
       zlayer-sim --services [--seed N | --seeds A..B]
       zlayer-sim --jobs [--seed N | --seeds A..B] [--facts N]
       zlayer-sim --static [--seed N | --seeds A..B]
       zlayer-sim --tight [--seed N | --seeds A..B]
       zlayer-sim --uneven [--seed N | --seeds A..B]
       zlayer-sim --volumes [--seed N | --seeds A..B]
       zlayer-sim --shared [--seed N | --seeds A..B]
       zlayer-sim --fleet [--seed N | --seeds A..B] [--workers N] [--servers N]
       zlayer-sim --exhaustive [--shapes LIST] [--depth N | --seeds A..B | --replay STEPS]

Runs one simulated world for each seed and prints a line for it. Exit code 0: every invariant held; 1: one was
broken, and the report says which, when, and how to reproduce it; 2: the arguments are wrong.

  --seed N         one world (default 1)
  --seeds A..B     the worlds A to B, both included
  --workers N      at the start (default 200)
  --hours N        simulated time (default 2)
  --minutes N      the same in minutes
  --scenario NAME  family of faults (default mix)
  --bug NAME       plants a bug; those of the core need --features planted-bugs
  --facts N        number of last facts in the report of a failure (default 25)
  --services       worlds of another kind: services on eight workers, for 20 minutes of simulated time
  --jobs           the same with arrays, gangs and schedules beside the services
  --static         services on three to five nodes of mode static, which have no vote
  --tight          updates, restarts and drains of one service on a fleet with no room to spare
  --uneven         crash loops, releases, and the reasons of work that waits, on machines that differ
  --volumes        named volumes through lost disks, new enrolments, moves, imports and restores
  --shared         fair share, quotas, preemption and needs among projects, through failovers
  --fleet          up to 100000 workers with services on several servers, through failovers
  --servers N      of --fleet: 3 to 7 (default 7)
  --exhaustive     every short history of a service on up to three nodes, checked for outages; with --seeds, random longer ones
  --shapes LIST    kinds of service, sizes or both, such as port,2on3,volume/1on2 (default all)
  --depth N        actions and faults in a history: 1 to 4 (default 2)
  --replay STEPS   prints the trace of one history, such as off:a,wait,scale:1";

/// Maximum number of workers at the start. This is half of the control state's limit, so that more
/// can enrol.
const WORKERS_MAX: u32 = 50_000;
/// Allowed numbers of servers: from the smallest cluster that survives a failure to the largest
/// supported cluster.
const SERVERS: RangeInclusive<u32> = 3..=7;
/// Maximum simulated time.
const MINUTES_MAX: u64 = 72 * 60;

/// Parsed arguments.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Args {
    pub(crate) seeds: RangeInclusive<u64>,
    workers: u32,
    servers: u32,
    length_ms: Ms,
    scenario: Scenario,
    bug: Option<PlantedBug>,
    pub(crate) facts: usize,
    pub(crate) kind: Kind,
}

/// Which simulation to run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    /// Leases and liveness of workers that come and go.
    Workers,
    /// Services on workers.
    Services,
    /// Jobs beside services on workers.
    Jobs,
    /// Services in mode `static`.
    Static,
    /// Updates and drains on a fleet without spare capacity.
    Tight,
    /// Crash loops and pending reasons on heterogeneous machines.
    Uneven,
    /// Named volumes on disks that are lost, moved and restored.
    Volumes,
    /// Projects that share a cluster.
    Shared,
    /// Many workers with services on several servers.
    Fleet,
}

/// One-line description of invalid arguments.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct BadArgs(String);

impl fmt::Display for BadArgs {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl Args {
    /// Parse the arguments that follow the program's name. Returns `None` for `--help`.
    ///
    /// # Errors
    /// Returns an error that names the invalid argument and its allowed values.
    pub(crate) fn read(args: impl Iterator<Item = String>) -> Result<Option<Self>, BadArgs> {
        let mut parsed = Self {
            seeds: 1..=1,
            workers: 200,
            servers: *SERVERS.end(),
            length_ms: 2 * 3_600_000,
            scenario: Scenario::Mix,
            bug: None,
            facts: 25,
            kind: Kind::Workers,
        };
        let mut args = args;
        while let Some(name) = args.next() {
            if matches!(name.as_str(), "-h" | "--help") {
                return Ok(None);
            }
            let kind = match name.as_str() {
                "--services" => Some(Kind::Services),
                "--jobs" => Some(Kind::Jobs),
                "--static" => Some(Kind::Static),
                "--tight" => Some(Kind::Tight),
                "--uneven" => Some(Kind::Uneven),
                "--volumes" => Some(Kind::Volumes),
                "--shared" => Some(Kind::Shared),
                "--fleet" => Some(Kind::Fleet),
                _ => None,
            };
            if let Some(kind) = kind {
                parsed.kind = kind;
                continue;
            }
            let value = args.next().ok_or_else(|| BadArgs(format!("{name} needs a value")))?;
            let number = |max: u64| parse_number(&name, &value, max);
            match name.as_str() {
                "--seed" => {
                    let seed = number(u64::MAX)?;
                    parsed.seeds = seed..=seed;
                }
                "--seeds" => parsed.seeds = parse_seeds(&value)?,
                "--workers" => parsed.workers = number(NODES_MAX as u64)?.max(1) as u32,
                "--servers" => parsed.servers = parse_servers(&value)?,
                "--hours" => parsed.length_ms = number(MINUTES_MAX / 60)?.max(1) * 3_600_000,
                "--minutes" => parsed.length_ms = number(MINUTES_MAX)?.max(1) * 60_000,
                "--facts" => parsed.facts = number(100_000)? as usize,
                "--scenario" => parsed.scenario = parse_scenario(&value)?,
                "--bug" => parsed.bug = Some(parse_bug(&value)?),
                _ => return Err(BadArgs(format!("there is no {name}"))),
            }
        }
        if parsed.kind != Kind::Fleet && parsed.workers > WORKERS_MAX {
            return Err(BadArgs(format!("--workers is up to {WORKERS_MAX} without --fleet")));
        }
        Ok(Some(parsed))
    }

    /// Settings of the large fleet with this seed.
    pub(crate) fn fleet(&self, seed: u64) -> FleetSettings {
        FleetSettings::new(seed, self.workers, self.servers)
    }

    /// Settings of the world with this seed.
    pub(crate) fn settings(&self, seed: u64) -> Settings {
        let Self { workers, length_ms, scenario, bug, .. } = *self;
        Settings { seed, workers, length_ms, scenario, bug }
    }
}

fn parse_number(name: &str, value: &str, max: u64) -> Result<u64, BadArgs> {
    let number = value.parse().ok().filter(|number| *number <= max);
    number.ok_or_else(|| BadArgs(format!("{name} is a whole number up to {max}, not {value:?}")))
}

fn parse_servers(value: &str) -> Result<u32, BadArgs> {
    let min = SERVERS.start();
    let max = SERVERS.end();
    let servers = value.parse().ok().filter(|servers| SERVERS.contains(servers));
    servers.ok_or_else(|| BadArgs(format!("--servers is {min} to {max}, not {value:?}")))
}

pub(crate) fn parse_seeds(value: &str) -> Result<RangeInclusive<u64>, BadArgs> {
    let parse = || {
        let (first, last) = value.split_once("..")?;
        let first = first.parse().ok()?;
        let last = last.trim_start_matches('=').parse().ok()?;
        (first <= last).then_some(first..=last)
    };
    parse().ok_or_else(|| BadArgs(format!("--seeds is A..B with A <= B, not {value:?}")))
}

fn parse_scenario(value: &str) -> Result<Scenario, BadArgs> {
    Scenario::named(value).ok_or_else(|| {
        let names: Vec<_> = SCENARIOS.iter().map(|scenario| scenario.name()).collect();
        BadArgs(format!("--scenario is one of {}, not {value:?}", names.join(", ")))
    })
}

fn parse_bug(value: &str) -> Result<PlantedBug, BadArgs> {
    PlantedBug::named(value).ok_or_else(|| {
        let names: Vec<_> = PlantedBug::all().into_iter().map(PlantedBug::name).collect();
        let more = if cfg!(feature = "planted-bugs") {
            ""
        } else {
            "; the core's own need --features planted-bugs"
        };
        BadArgs(format!("--bug is one of {}, not {value:?}{more}", names.join(", ")))
    })
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)] // A test fails by panicking.

    use super::*;

    fn read(line: &str) -> Result<Option<Args>, BadArgs> {
        Args::read(line.split_whitespace().map(str::to_owned))
    }

    #[test]
    fn parses_arguments_into_settings() {
        let args =
            read("--seeds 3..5 --workers 70 --minutes 30 --scenario storms --bug NoExpiryHold");
        let args = args.unwrap().unwrap();
        assert_eq!(args.seeds, 3..=5);
        let expected = Settings::new(4, 70, 30 * 60_000)
            .with_scenario(Scenario::Storms)
            .with_bug(PlantedBug::NoExpiryHold);
        assert_eq!(args.settings(4), expected);
        assert_eq!(read("").unwrap().unwrap().settings(1), Settings::new(1, 200, 7_200_000));
        assert_eq!(read("--seed 9 --help").unwrap(), None);
        assert_eq!(read("--services --seed 9").unwrap().unwrap().kind, Kind::Services);
        assert_eq!(read("--jobs").unwrap().unwrap().kind, Kind::Jobs);
        assert_eq!(read("--static").unwrap().unwrap().kind, Kind::Static);
        let fleet = read("--workers 100000 --fleet --servers 5").unwrap().unwrap();
        assert_eq!(fleet.fleet(2), FleetSettings::new(2, 100_000, 5));
    }

    #[test]
    fn errors_name_the_invalid_argument() {
        for (line, part) in [
            ("--seed", "--seed needs a value"),
            ("--seed x", "--seed is a whole number"),
            ("--seeds 5..3", "A..B"),
            ("--seeds 5", "A..B"),
            ("--workers 60000", "up to 50000"),
            ("--fleet --workers 100001", "up to 100000"),
            ("--fleet --servers 2", "3 to 7"),
            ("--scenario mixed", "steady, lossy"),
            ("--bug Nothing", "NoExpiryHold"),
            ("--speed 3", "no --speed"),
        ] {
            let error = read(line).unwrap_err().to_string();
            assert!(error.contains(part), "{line}: {error}");
        }
    }
}
