//! A log's metadata for the next guard: its retention time, and whether output is missing at its
//! end.
//!
//! The label is stored as the name of an empty file beside the log's files, because a full disk
//! still allows a rename.

use std::fmt::Write;
use std::path::Path;
use std::{fs, io};

use crate::policy::rotation::LogPolicy;

const PREFIX: &str = "label-";

/// Precedes the range of tasks in the log line that reports a loss.
const TASKS: &str = "; tasks ";

/// Output that could not be written to disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Loss {
    pub(crate) bytes: u64,
    pub(crate) errno: i32,
    /// When output was last dropped.
    pub(crate) unix_ms: u64,
    /// The lowest and the highest index of the tasks that wrote it.
    pub(crate) tasks: Option<(u32, u32)>,
}

impl Loss {
    /// Merge this loss with a later one.
    pub(crate) fn merge(self, later: Self) -> Self {
        let combined = self.tasks.zip(later.tasks).map(|(a, b)| (a.0.min(b.0), a.1.max(b.1)));
        let tasks = combined.or(self.tasks).or(later.tasks);
        Self { bytes: self.bytes + later.bytes, tasks, ..later }
    }

    pub(crate) fn error(self) -> io::Error {
        io::Error::from_raw_os_error(self.errno)
    }

    /// Whether the loss may affect a reader of `task`, or of all tasks for `None`.
    pub(crate) fn concerns(self, task: Option<u32>) -> bool {
        task.is_none_or(|task| self.tasks.is_some_and(|(low, high)| (low..=high).contains(&task)))
    }

    /// Return the log line that reports this loss, and the affected task if there is only one.
    pub(crate) fn log_line(self) -> (String, Option<u32>) {
        let text = format!("{} bytes of output were dropped: {}", self.bytes, self.error());
        match self.tasks {
            Some((low, high)) if low < high => (format!("{text}{TASKS}{low} to {high}\n"), None),
            single => (text + "\n", single.map(|(task, _)| task)),
        }
    }

    /// Whether `line` reports a loss in a range of tasks that includes `task`.
    pub(crate) fn is_reported_for(line: &[u8], task: u32) -> bool {
        let range = || {
            let (_, range) = std::str::from_utf8(line).ok()?.trim_end().rsplit_once(TASKS)?;
            let (low, high) = range.split_once(" to ")?;
            Some(low.parse::<u32>().ok()?..=high.parse().ok()?)
        };
        range().is_some_and(|range| range.contains(&task))
    }
}

/// The label of one log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Label {
    /// How long the log is retained after its replica ends, in milliseconds.
    pub(crate) keep_ms: u64,
    /// When its replica ended.
    pub(crate) ended_unix_ms: Option<u64>,
    /// What was dropped since the last record.
    pub(crate) loss: Option<Loss>,
}

impl Default for Label {
    fn default() -> Self {
        Self { keep_ms: LogPolicy::default().keep_stopped_ms, ended_unix_ms: None, loss: None }
    }
}

impl Label {
    /// Read the label of a log; a guard before 0.2.0 wrote none.
    pub(crate) fn read(dir: &Path) -> Option<Self> {
        fs::read_dir(dir).ok()?.flatten().find_map(|entry| Self::parse(entry.file_name().to_str()?))
    }

    fn parse(name: &str) -> Option<Self> {
        let mut numbers = name.strip_prefix(PREFIX)?.split('-').map(str::parse::<u64>);
        let mut next = || numbers.next()?.ok();
        let keep_ms = next()?;
        let ended = next()?;
        let mut loss = || {
            let bytes = next()?;
            let errno = next()? as i32;
            let unix_ms = next()?;
            let tasks = next().zip(next()).map(|(low, high)| (low as u32, high as u32));
            Some(Loss { bytes, errno, unix_ms, tasks })
        };
        Some(Self { keep_ms, ended_unix_ms: (ended > 0).then_some(ended), loss: loss() })
    }

    pub(crate) fn file_name(self) -> String {
        let mut name = format!("{PREFIX}{}-{}", self.keep_ms, self.ended_unix_ms.unwrap_or(0));
        // Writing to a string does not fail.
        if let Some(Loss { bytes, errno, unix_ms, tasks }) = self.loss {
            let _ = write!(name, "-{bytes}-{errno}-{unix_ms}");
            let _ = tasks.map(|(low, high)| write!(name, "-{low}-{high}"));
        }
        name
    }
}
