//! The guard's own log.

use std::io::Write;

use crate::sys::clock::now;

/// The size at which `guard.log` starts over.
const MAX_OWN_LOG: u64 = 1 << 20;

/// One line for `guard.log`, which standard error is.
pub(crate) fn eprintln_line(text: &str) {
    // A full disk must not end the guard.
    if rustix::fs::fstat(std::io::stderr()).is_ok_and(|file| file.st_size as u64 > MAX_OWN_LOG) {
        let _ = rustix::fs::ftruncate(std::io::stderr(), 0);
    }
    let _ = writeln!(std::io::stderr(), "{} {text}", now().unix);
}
