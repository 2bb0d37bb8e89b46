//! The exits of a replica that its worker restarts.

use crate::time::MonoMs;

/// Consecutive exits that make a crash loop. Two are tolerated: the program may have started before
/// its database.
const LOOP_EXITS: u32 = 3;

/// Minimum time from the first exit of a crash loop to its last, milliseconds. With the default
/// back-off, a program that exits immediately gets a fourth start after 7 s, and one that takes 2
/// s to fail is judged after 9 s.
const LOOP_MS: u64 = 4_000;

/// The exits of a replica since its last good run, as the leader has seen them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Exits {
    /// Number of exits; at least 1.
    pub count: u32,
    /// When the first exit was reported.
    pub first: MonoMs,
    /// When the latest exit was reported.
    pub last: MonoMs,
    /// The latest start failed because the program is missing or not executable.
    pub lacks_program: bool,
}

impl Exits {
    /// Whether the replica keeps exiting.
    pub fn is_loop(&self) -> bool {
        self.count >= LOOP_EXITS && self.last.since(self.first) >= LOOP_MS
    }
}
