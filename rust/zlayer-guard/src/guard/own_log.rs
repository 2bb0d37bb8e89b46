//! The guard's own log.

use std::io::Write;
use std::sync::atomic::{AtomicU64, Ordering};

use crate::sys::clock::now;

/// The size at which `guard.log` starts over.
const MAX_OWN_LOG: u64 = 1 << 20;

/// Lines that could not be written since the last line that was.
static DROPPED: AtomicU64 = AtomicU64::new(0);

/// Write one line to `guard.log`, which is standard error. If the disk or a pipe in that place is full, the line is dropped and counted.
pub(crate) fn log_line(text: &str) {
    if rustix::fs::fstat(std::io::stderr()).is_ok_and(|file| file.st_size as u64 > MAX_OWN_LOG) {
        let _ = rustix::fs::ftruncate(std::io::stderr(), 0);
    }
    let (time, dropped) = (now().unix, DROPPED.load(Ordering::Relaxed));
    let lines = match dropped {
        0 => format!("{time} {text}\n"),
        _ => format!("{time} lines of this log were dropped: {dropped}\n{time} {text}\n"),
    };
    let is_written = std::io::stderr().write_all(lines.as_bytes()).is_ok();
    DROPPED.store(if is_written { 0 } else { dropped + 1 }, Ordering::Relaxed);
}
