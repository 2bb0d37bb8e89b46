//! A schedule as it is declared.

use serde::{Deserialize, Serialize};

use super::error::ScheduleError;
use super::timetable::Timetable;

/// Longest time by which a run may be late, milliseconds: a year.
const CATCH_UP_MAX_MS: u64 = 366 * 24 * 3_600_000;

/// A job's schedule.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct Schedule {
    /// Minute, hour, day of the month, month and day of the week, as in a crontab, or a name such
    /// as `@daily`. With six fields, the first field gives the seconds.
    pub cron: String,
    /// IANA name of the time zone in which `cron` is evaluated, such as `Europe/Berlin`.
    #[serde(default = "utc")]
    pub zone: String,
    /// What happens when a run is due and the previous one has not ended.
    #[serde(default)]
    pub overlap: Overlap,
    /// How late a run may still start, for example after an outage, in milliseconds. A later run
    /// counts as missed.
    #[serde(default = "catch_up_ms")]
    pub catch_up_ms: u64,
}

fn utc() -> String {
    "UTC".to_owned()
}

fn catch_up_ms() -> u64 {
    3_600_000
}

/// What happens when a run is due and the previous one has not ended.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum Overlap {
    /// The new run is skipped.
    #[default]
    Skip,
    /// The new run waits for the end of the previous one.
    Queue,
    /// Both run.
    Allow,
    /// The previous run is cancelled.
    Replace,
}

impl Schedule {
    /// Create a schedule in UTC, with the default for all other settings.
    pub fn new(cron: impl Into<String>) -> Self {
        Self {
            cron: cron.into(),
            zone: utc(),
            overlap: Overlap::default(),
            catch_up_ms: catch_up_ms(),
        }
    }

    /// Check the cron line, the zone and the limits.
    ///
    /// # Errors
    /// [`ScheduleError`] that names the first field that is wrong. A line that no date matches is
    /// wrong too.
    pub fn check(&self) -> Result<(), ScheduleError> {
        Timetable::parse(&self.cron, &self.zone)?.check_occurs()?;
        if self.catch_up_ms > CATCH_UP_MAX_MS {
            return Err(ScheduleError { field: "catch_up", why: "at most 366 days".to_owned() });
        }
        Ok(())
    }

    /// Whether another schedule has the same cron line and zone.
    pub fn has_same_instants(&self, other: &Self) -> bool {
        (&self.cron, &self.zone) == (&other.cron, &other.zone)
    }

    /// Return the first instant of the schedule after this one, in Unix milliseconds; none if there
    /// is none, or if the schedule is not valid.
    ///
    /// Each call parses the line and the zone, so cache the result instead of calling this on every
    /// tick.
    pub fn next_after(&self, unix_ms: u64) -> Option<u64> {
        self.instants_after(unix_ms).next()
    }

    /// Return the instants of the schedule after this one, in order, in Unix milliseconds.
    pub fn instants_after(&self, unix_ms: u64) -> impl Iterator<Item = u64> + use<> {
        let timetable = Timetable::parse(&self.cron, &self.zone).ok();
        let mut last = unix_ms;
        std::iter::from_fn(move || {
            last = timetable.as_ref()?.next_after(last)?;
            Some(last)
        })
    }
}
