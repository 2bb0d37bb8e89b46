//! Measurement of a stage of a run: time, the server's CPU time and memory.

use std::time::{Duration, Instant};

use crate::error::LoadError;
use crate::process::{self, Process};
use crate::report::Stage;

/// Time between two readings of the memory.
const SETTLE_STEP: Duration = Duration::from_millis(250);
/// Most readings; after these the memory is taken as it is.
const SETTLE_STEPS_MAX: u32 = 20;
/// Change between two readings that counts as settled: one part in this many.
const SETTLE_SHARE: u64 = 1_000;

/// A running stage.
pub struct Meter {
    process: Process,
    started: Instant,
    cpu_before: f64,
}

impl Meter {
    /// Start a stage of this server.
    ///
    /// # Errors
    /// [`LoadError::Process`]: a process can't be read.
    pub fn start(process: Process) -> Result<Self, LoadError> {
        Ok(Self { process, started: Instant::now(), cpu_before: process.cpu_seconds()? })
    }

    /// Seconds so far, and CPU seconds of the server in them.
    pub(crate) fn read(&self) -> Result<(f64, f64), LoadError> {
        Ok((self.started.elapsed().as_secs_f64(), self.process.cpu_seconds()? - self.cpu_before))
    }

    /// As a stage that was done for `count` workers.
    ///
    /// # Errors
    /// [`LoadError::Process`]: a process can't be read.
    pub fn stage(&self, count: usize) -> Result<Stage, LoadError> {
        let (seconds, cpu_seconds) = self.read()?;
        Ok(Stage::new(count, seconds, cpu_seconds))
    }
}

/// Return the servers' memory, together, once it has settled.
///
/// # Errors
/// [`LoadError::Process`]: a process can't be read.
pub async fn settled_rss(processes: &[Process]) -> Result<u64, LoadError> {
    let mut before = process::rss_bytes(processes)?;
    for _ in 0..SETTLE_STEPS_MAX {
        tokio::time::sleep(SETTLE_STEP).await;
        let now = process::rss_bytes(processes)?;
        if now.abs_diff(before) <= before / SETTLE_SHARE {
            return Ok(now);
        }
        before = now;
    }
    Ok(before)
}
