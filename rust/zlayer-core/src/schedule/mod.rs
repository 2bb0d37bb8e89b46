//! Job schedules: a cron expression in a time zone.
//!
//! The zone data is compiled in, so all servers of one release agree whatever their machines have
//! installed.

mod error;
mod spec;
mod timetable;

pub use error::ScheduleError;
pub use spec::{Overlap, Schedule};

#[cfg(test)]
mod tests;
