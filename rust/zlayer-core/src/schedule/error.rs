//! The error of a schedule that is not valid.

/// What is wrong with a schedule.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{field}: {why}")]
pub struct ScheduleError {
    /// The field within the schedule, such as `cron`.
    pub field: &'static str,
    /// What is wrong, and what the field must be.
    pub why: String,
}
