//! The jobs that the operator declares, and the operator's requests about them.

use zlayer_core::job::{JobSpec, JobVerb};
use zlayer_core::schedule::{Overlap, Schedule};
use zlayer_core::service::{Disconnect, Run, ServiceVerb, Spec};
use zlayer_core::state::State;

use super::program::Program;
use crate::Ms;
use crate::rng::SimRng;
use crate::services::operator::{self, OperatorRequest};
use crate::services::specs::Flaw;

/// Name of a gang that is too large for the fleet. It is first in the queue, and must not block
/// other runs.
pub(in crate::services) const OVERSIZED: &str = "oversized";

/// Name of the job with a schedule.
const REPORT: &str = "report";

/// Time between two instants of the schedule.
pub(in crate::services) const PERIOD_MS: Ms = 20_000;

/// Largest error of a leader's clock.
pub(in crate::services) const CLOCK_OFF_MS: Ms = 3_000;

/// Names of the jobs that are declared while faults are injected. Each name always has the same
/// kind of job.
const NAMES: [&str; 8] = ["sweep", "etl", "tiles", "crawl", "train", "once", REPORT, OVERSIZED];

/// Number of unfinished runs of a job at which the operator stops requesting more, so that all of
/// them can end in time.
const BACKLOG_MAX: usize = 2;

/// Time from the end of fault injection to the last declaration.
pub(in crate::services) const FINALE_MS: Ms = 20_000;

fn declaration(name: &str, cpu_millicores: u32, program: Program, job: JobSpec) -> Spec {
    let mut spec = Spec {
        job: Some(Box::new(job)),
        disconnect: Disconnect { lost_after_ms: 5_000, ..Disconnect::default() },
        ..Spec::new(Run::Exec(vec![name.to_owned()]))
    };
    spec.place.cpu_millicores = cpu_millicores;
    spec.restart.delay_ms = 1_000;
    spec.restart.max_delay_ms = 4_000;
    program.write(&mut spec);
    spec
}

/// Draw a random version of a job, for the period in which faults are injected.
fn spec(name: &str, rng: &mut SimRng) -> Spec {
    let priority = rng.below(3) as i32;
    let job =
        JobSpec { priority, retries: rng.below(3) as u32, keep_runs: 3, ..JobSpec::default() };
    let program = |longest_ms, fails| Program { longest_ms, fails, ..Program::default() };
    let (cpu, program, job) = match name {
        // Short tasks, so that lanes get many of them in advance.
        "sweep" => (500, program(60, 100), JobSpec { count: 400, parallel: 4, ..job }),
        "etl" => (1_000, program(8_000, 6), JobSpec { count: 16, timeout_ms: Some(7_000), ..job }),
        // The program fails on some nodes, and only there.
        "tiles" => {
            let program = Program { breaks: 3, ..program(9_000, 0) };
            (1_000, program, JobSpec { count: 40, ..job })
        }
        // Tasks wait behind stragglers. They request no CPU, so they delay no other job.
        "crawl" => {
            let program = Program { straggles: 8, ..program(500, 0) };
            (0, program, JobSpec { count: 16, parallel: 4, ..job })
        }
        "train" => {
            let count = rng.between(2, 4) as u32;
            (1_500, program(12_000, 6), JobSpec { count, gang: true, ..job })
        }
        "once" => {
            (2_000, program(3_000, 2), JobSpec { temporary: true, keep_for_ms: 9_000, ..job })
        }
        REPORT => {
            let overlaps = [Overlap::Skip, Overlap::Queue, Overlap::Allow, Overlap::Replace];
            let schedule = Schedule {
                overlap: overlaps[rng.below(4) as usize],
                catch_up_ms: rng.below(2) * 60_000,
                ..Schedule::new("*/20 * * * * *")
            };
            (250, program(12_000, 4), JobSpec { count: 2, schedule: Some(schedule), ..job })
        }
        _ => (3_000, program(1_000, 0), JobSpec { count: 9, gang: true, priority: 9, ..job }),
    };
    let mut spec = declaration(name, cpu, program, job);
    if rng.once_in(12) {
        Flaw::Ends.write(&mut spec);
    }
    spec
}

/// Draw a request about a job.
pub(in crate::services) fn random_request(rng: &mut SimRng, state: &State) -> OperatorRequest {
    let name = NAMES[rng.below(NAMES.len() as u64) as usize];
    let Some(job) = state.service(name).and_then(|service| service.job.as_ref()) else {
        return operator::declare(name, spec(name, rng), None);
    };
    let some_run = Some(job.last_run.saturating_sub(rng.below(3)));
    let verb = match rng.below(20) {
        0 => JobVerb::Remove,
        1 | 2 => JobVerb::Cancel { run: None },
        _ if job.unfinished().count() >= BACKLOG_MAX => JobVerb::Cancel { run: some_run },
        3..=7 => JobVerb::Retry { run: some_run },
        8..=13 => JobVerb::Trigger,
        _ => return operator::declare(name, spec(name, rng), None),
    };
    operator::request(name, ServiceVerb::Job(verb))
}

/// Return the requests to send at this time after the storm.
///
/// The scheduled job is replaced by a task that always fails, so that the world can come to rest.
/// An array fills the fleet for minutes, and then a gang with a higher priority needs most of the
/// capacity.
pub(in crate::services) fn finale(after_ms: Ms) -> Vec<OperatorRequest> {
    let declare = |name, cpu, job| {
        let fails = u64::from(name == REPORT);
        let program = Program { longest_ms: 8_000, fails, ..Program::default() };
        operator::declare(name, declaration(name, cpu, program, job), None)
    };
    let job = |count, gang, priority| JobSpec { count, gang, priority, ..JobSpec::default() };
    match after_ms {
        0 => vec![
            declare(REPORT, 0, JobSpec { retries: 5, ..JobSpec::default() }),
            declare(OVERSIZED, 3_000, job(9, true, 9)),
            declare("bulk", 1_000, job(600, false, -1)),
        ],
        FINALE_MS => vec![declare("late", 3_000, job(6, true, 5))],
        _ => Vec::new(),
    }
}
