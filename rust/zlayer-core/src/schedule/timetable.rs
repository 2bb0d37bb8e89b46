//! A parsed cron line in its time zone, and its behaviour when the clocks change.
//!
//! The rules are those of Debian's cron. A seconds field does not change them:
//!
//! * A line with a fixed time, whose minute and hour do not begin with `*`, runs once for each
//!   local time. A time that the clocks skip runs at the moment of the change, and a time that they
//!   repeat runs only the first time.
//! * Any other line follows the wall clock: it does not run in skipped times, and runs again in
//!   repeated times.
//! * A day has to match both the day of the month and the day of the week if either begins with
//!   `*`, and otherwise one of them.

use croner::parser::{CronParser, Year};
use croner::{Cron, CronError};
use jiff::Timestamp;
use jiff::civil::DateTime;
use jiff::tz::{AmbiguousOffset, TimeZone, TimeZoneDatabase};

use super::error::ScheduleError;

/// Maximum size in bytes of a cron line, and of the name of a zone.
const CRON_BYTES_MAX: usize = 256;
const ZONE_BYTES_MAX: usize = 64;

const CRON_HINT: &str =
    "write minute, hour, day of month, month and day of week, such as \"30 2 * * *\"";

/// A cron line in a zone.
pub(super) struct Timetable {
    cron: Cron,
    zone: TimeZone,
    has_fixed_time: bool,
}

impl Timetable {
    pub(super) fn parse(line: &str, zone: &str) -> Result<Self, ScheduleError> {
        let invalid = |reason| ScheduleError { field: "cron", why: reason };
        if line.len() > CRON_BYTES_MAX {
            return Err(invalid(format!(
                "the cron expression must be at most {CRON_BYTES_MAX} bytes"
            )));
        }
        let parse = |both_days| {
            let parser = CronParser::builder().year(Year::Disallowed).sloppy_ranges(true);
            let parsed = parser.dom_and_dow(both_days).build().parse(line);
            parsed.map_err(|error| {
                invalid(format!("{line:?}: {}; {CRON_HINT}", describe_error(line, &error)))
            })
        };
        // Names such as `@daily` have their fields only once they are parsed.
        let plain = parse(false)?;
        let stars: Vec<bool> =
            plain.as_str().split_whitespace().map(|field| field.starts_with('*')).collect();
        let cron =
            if matches!(stars[..], [.., true, _, _] | [.., true]) { parse(true)? } else { plain };
        let has_fixed_time = matches!(stars[..], [.., false, false, _, _, _]);
        Ok(Self { cron, zone: find_zone(zone)?, has_fixed_time })
    }

    /// Reject a line such as `0 0 30 2 *`. Dates repeat, so a line that matches once keeps
    /// matching.
    pub(super) fn check_occurs(&self) -> Result<(), ScheduleError> {
        if self.next_match(TimeZone::UTC.to_datetime(Timestamp::UNIX_EPOCH), false).is_some() {
            return Ok(());
        }
        let reason = "no date matches it, so the job would never run; check the day and the month";
        Err(ScheduleError { field: "cron", why: reason.to_owned() })
    }

    /// Return the first instant after this one, in Unix milliseconds.
    pub(super) fn next_after(&self, unix_ms: u64) -> Option<u64> {
        let after = Timestamp::from_second(i64::try_from(unix_ms / 1_000).ok()?).ok()?;
        let next =
            if self.has_fixed_time { self.next_fixed(after) } else { self.next_on_wall(after) };
        u64::try_from(next?.as_millisecond()).ok()
    }

    fn next_fixed(&self, after: Timestamp) -> Option<Timestamp> {
        let mut local = self.zone.to_datetime(after);
        loop {
            local = self.next_match(local, false)?;
            let candidates = self.zone.to_ambiguous_timestamp(local);
            let is_skipped = matches!(candidates.offset(), AmbiguousOffset::Gap { .. });
            let mut instant = candidates.earlier().ok()?;
            if is_skipped {
                instant = self.zone.following(instant).next()?.timestamp();
            }
            // When the clocks are set back, a repeated local time maps to its first occurrence,
            // which has already had its run. Skip it.
            if instant > after {
                return Some(instant);
            }
        }
    }

    /// Search each period between two changes of the clocks in turn.
    fn next_on_wall(&self, after: Timestamp) -> Option<Timestamp> {
        let mut from = after;
        let mut is_inclusive = false;
        loop {
            let offset = self.zone.to_offset(from);
            let local = self.next_match(offset.to_datetime(from), is_inclusive)?;
            let instant = offset.to_timestamp(local).ok()?;
            match self.zone.following(from).next().map(|change| change.timestamp()) {
                Some(change) if change <= instant => (from, is_inclusive) = (change, true),
                _ => return Some(instant),
            }
        }
    }

    fn next_match(&self, local: DateTime, is_inclusive: bool) -> Option<DateTime> {
        self.cron.find_next_occurrence(&local, is_inclusive).ok()
    }
}

fn find_zone(name: &str) -> Result<TimeZone, ScheduleError> {
    let invalid = |reason| ScheduleError { field: "zone", why: reason };
    if name.len() > ZONE_BYTES_MAX {
        return Err(invalid(format!("the time zone name must be at most {ZONE_BYTES_MAX} bytes")));
    }
    TimeZoneDatabase::bundled().get(name).ok().filter(|zone| !zone.is_unknown()).ok_or_else(|| {
        invalid(format!(
            "{name:?} is not a time zone; use an IANA name, such as Europe/Berlin or UTC"
        ))
    })
}

/// Describe what is wrong with a line, and in which field.
fn describe_error(line: &str, error: &CronError) -> String {
    const NAMES: [&str; 6] = [
        "second (0-59)",
        "minute (0-59)",
        "hour (0-23)",
        "day of month (1-31)",
        "month (1-12 or JAN-DEC)",
        "day of week (0-7 or SUN-SAT)",
    ];
    let fields: Vec<&str> = line.split_whitespace().collect();
    if line.trim_start().starts_with('@') {
        return "the names are @hourly, @daily, @weekly, @monthly and @yearly".to_owned();
    }
    if !(5..=6).contains(&fields.len()) {
        return format!("it needs 5 fields and has {}", fields.len());
    }
    let parser = CronParser::builder().sloppy_ranges(true).build();
    let is_wrong = |&position: &usize| {
        let mut alone = vec!["*"; fields.len()];
        alone[position] = fields[position];
        parser.parse(&alone.join(" ")).is_err()
    };
    (0..fields.len()).find(is_wrong).map_or_else(
        || error.to_string(),
        |position| {
            let name = NAMES[NAMES.len() - fields.len() + position];
            format!("{:?} is not a valid {name}", fields[position])
        },
    )
}
