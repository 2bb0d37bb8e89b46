//! The guard's own log.

use std::io::Write;
use std::sync::atomic::{AtomicU64, Ordering};

use crate::sys::clock::now;

/// The size in bytes above which `guard.log` is truncated.
const MAX_OWN_LOG: u64 = 1 << 20;

/// Number of lines dropped since the last successful write.
static DROPPED: AtomicU64 = AtomicU64::new(0);

/// Write one line to standard error, which is `guard.log`. If the disk is full, or the log is a
/// full pipe, the line is dropped and counted.
pub(crate) fn log_line(text: &str) {
    if rustix::fs::fstat(std::io::stderr()).is_ok_and(|file| file.st_size as u64 > MAX_OWN_LOG) {
        let _ = rustix::fs::ftruncate(std::io::stderr(), 0);
    }
    let time = now().unix;
    let dropped = DROPPED.load(Ordering::Relaxed);
    let lines = match dropped {
        0 => format!("{time} {text}\n"),
        _ => format!("{time} lines of this log were dropped: {dropped}\n{time} {text}\n"),
    };
    let is_written = std::io::stderr().write_all(lines.as_bytes()).is_ok();
    DROPPED.store(if is_written { 0 } else { dropped + 1 }, Ordering::Relaxed);
}
