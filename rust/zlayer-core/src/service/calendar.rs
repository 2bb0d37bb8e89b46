//! Decides when a job's schedule fires.

use super::record::ServiceRecord;
use crate::job::{Firing, JobRecord};
use crate::schedule::Schedule;
use crate::time::UnixMs;

/// A run that is late by no more than this many milliseconds never counts as missed, whatever
/// `catch_up` says. This is longer than an election.
const ON_TIME_MS: u64 = 5_000;

/// Maximum number of missed instants that are counted. This bounds the work after a long outage.
const COUNTED_MAX: usize = 1_000;

/// If the clock steps back by more than this many milliseconds, that counts as a correction, and
/// the schedule is recomputed. After a smaller step the recorded time of the next run stays, so
/// nothing runs twice. Cron uses the same value.
const CORRECTION_MS: u64 = 3 * 3_600_000;

/// Return how the schedule advances at `now`; none if nothing is due. If several scheduled times
/// have passed, only the last gets a run.
pub fn firing(job: &JobRecord, schedule: &Schedule, now: UnixMs) -> Option<Firing> {
    let next = || schedule.next_after(now.0).map(UnixMs);
    if job.planned_ms.is_none_or(|planned| planned.0 > now.0.saturating_add(CORRECTION_MS)) {
        return Some(Firing { instant: None, missed: 0, next: next() });
    }
    let due = job.next_run_ms.filter(|due| *due <= now)?.0;
    let passed_after = |from| schedule.instants_after(from).take_while(|instant| *instant <= now.0);
    let later: Vec<u64> = passed_after(due).take(COUNTED_MAX).collect();
    let last = if later.len() < COUNTED_MAX {
        later.last().copied()
    } else {
        (10..64).find_map(|bits| passed_after(now.0.saturating_sub(1 << bits)).last())
    };
    let last = last.unwrap_or(due);
    let is_in_time = now.0 - last <= schedule.catch_up_ms.max(ON_TIME_MS);
    let missed = later.len() as u32 + u32::from(!is_in_time);
    Some(Firing { instant: is_in_time.then_some(UnixMs(last)), missed, next: next() })
}

/// Return an advance of the schedule that counts all scheduled times up to `now` as missed; none if
/// no scheduled time has passed.
pub fn missed_firing_until(service: &ServiceRecord, now: UnixMs) -> Option<Firing> {
    let due = firing(service.job.as_ref()?, service.job_spec()?.schedule.as_ref()?, now)?;
    Some(count_as_missed(due)).filter(|firing| firing.missed > 0)
}

/// Change a firing so that it adds no run, and counts its scheduled time as missed instead.
pub fn count_as_missed(due: Firing) -> Firing {
    Firing { instant: None, missed: due.missed + u32::from(due.instant.is_some()), ..due }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MINUTE: u64 = 60_000;

    #[test]
    fn only_the_last_instant_runs_and_only_within_the_time_to_catch_up() {
        let schedule = Schedule { catch_up_ms: 2 * MINUTE, ..Schedule::new("*/10 * * * *") };
        let next_run_ms = Some(UnixMs(10 * MINUTE));
        let planned_ms = Some(UnixMs(0));
        let job = JobRecord { next_run_ms, planned_ms, ..JobRecord::default() };
        assert_eq!(firing(&job, &schedule, UnixMs(10 * MINUTE - 1)), None);
        for (now, instant, missed, next) in [
            (10, Some(10), 0, 20),
            (12, Some(10), 0, 20),
            (13, None, 1, 20),
            (41, Some(40), 3, 50),
            (45, None, 4, 50),
            (500_001, Some(500_000), 1_000, 500_010),
        ] {
            let at = |minutes| UnixMs(minutes * MINUTE);
            let expected = Firing { instant: instant.map(at), missed, next: Some(at(next)) };
            assert_eq!(firing(&job, &schedule, at(now)), Some(expected), "minute {now}");
        }
    }

    #[test]
    fn a_small_backward_clock_step_repeats_nothing_and_a_large_one_replans() {
        let schedule = Schedule::new("*/10 * * * *");
        let planned = 1_000 * MINUTE;
        let next_run_ms = Some(UnixMs(1_010 * MINUTE));
        let planned_ms = Some(UnixMs(planned));
        let job = JobRecord { next_run_ms, planned_ms, ..JobRecord::default() };
        assert_eq!(firing(&job, &schedule, UnixMs(planned - 60 * MINUTE)), None);
        let replanned = Firing { instant: None, missed: 0, next: Some(UnixMs(10 * MINUTE)) };
        assert_eq!(firing(&job, &schedule, UnixMs(MINUTE)), Some(replanned));
    }
}
