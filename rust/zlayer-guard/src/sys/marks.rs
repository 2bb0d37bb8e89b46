//! Reads the variables that mark a process as a replica's.
//!
//! The variables are in the process's memory, which one of its threads may keep locked while it
//! waits for a file system. A reader would block just as long. So a child process reads them, once,
//! unless the process has a single thread that is not blocked.

// Closing the guard's descriptors in that child is unsafe.
#![allow(unsafe_code)]

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::fs::File;
use std::io::{self, PipeReader, Read, Write};
use std::os::fd::AsRawFd;

use rustix::event::{PollFd, PollFlags, Timespec, poll};

use super::process_table::{self, Process};
use super::{fds, fork};

const PREFIXES: [&str; 4] =
    ["ZLAYER_GUARD=", "ZLAYER_REPLICA=", "ZLAYER_FENCE=", "ZLAYER_COMMAND="];

/// How long to wait for the reading child. A late result is used by later calls.
const READ_TIMEOUT: Timespec = Timespec { tv_sec: 0, tv_nsec: 500_000_000 };

/// Whenever the number of readings is a multiple of this, those of processes that have ended are
/// dropped.
const PRUNE_EVERY: usize = 64;

thread_local! {
    /// The readings, by the pid and start time of their process.
    static READINGS: RefCell<BTreeMap<(i32, u64), Reading>> = const { RefCell::new(BTreeMap::new()) };
}

/// Whether a process was started with all of these marks.
pub(crate) fn has_all(process: Process, wanted: &[String]) -> bool {
    let marks = for_process(process);
    wanted.iter().all(|mark| marks.contains(mark))
}

/// Return the marks of a process, each as `NAME=VALUE`; none while they can't be read.
pub(crate) fn for_process(process: Process) -> Vec<String> {
    let Ok(environ) = File::open(format!("/proc/{}/environ", process.pid)) else {
        return Vec::new();
    };
    if process.threads == 1 && process.state != 'D' {
        return read(&environ);
    }
    READINGS.with_borrow_mut(|readings| {
        let key = (process.pid, process.started);
        if readings.len().is_multiple_of(PRUNE_EVERY) && !readings.contains_key(&key) {
            readings.retain(|&(pid, started), _| process_table::is_alive(pid, started));
        }
        match readings.entry(key) {
            Entry::Occupied(known) => known.into_mut().marks(&Timespec::default()),
            Entry::Vacant(slot) => Reading::begin(&environ)
                .map_or_default(|reading| slot.insert(reading).marks(&READ_TIMEOUT)),
        }
    })
}

fn read(mut environ: impl Read) -> Vec<String> {
    let mut bytes = Vec::new();
    // The process may end meanwhile.
    let _ = environ.read_to_end(&mut bytes);
    let variables = bytes.split(|&byte| byte == 0).filter_map(|text| str::from_utf8(text).ok());
    let marks = variables.filter(|text| PREFIXES.iter().any(|prefix| text.starts_with(prefix)));
    marks.map(str::to_owned).collect()
}

/// The marks of one process, read by a child process.
struct Reading {
    /// Open until the child has exited.
    pipe: Option<PipeReader>,
    marks: Vec<String>,
}

impl Reading {
    fn begin(environ: &File) -> io::Result<Self> {
        let (pipe, mut writer) = io::pipe()?;
        // Non-blocking, because the pipe is read only after the child has exited.
        rustix::io::ioctl_fionbio(&writer, true)?;
        let mut kept = [environ.as_raw_fd(), writer.as_raw_fd()];
        kept.sort_unstable();
        fork::fork(None, |_| {
            // SAFETY: the child uses no other descriptor. The daemon waits for the end of a new
            // guard's output.
            unsafe {
                let _ = fds::close_others(&kept);
                libc::close(libc::STDOUT_FILENO);
            }
            let _ = writer.write_all(read(environ).join("\0").as_bytes());
        })?;
        Ok(Self { pipe: Some(pipe), marks: Vec::new() })
    }

    fn marks(&mut self, timeout: &Timespec) -> Vec<String> {
        let is_closed = |pipe: &mut PipeReader| {
            poll(&mut [PollFd::new(&*pipe, PollFlags::empty())], Some(timeout)) == Ok(1)
        };
        if let Some(pipe) = self.pipe.take_if(is_closed) {
            self.marks = read(pipe);
        }
        self.marks.clone()
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)] // A test fails by panicking.

    use std::os::fd::OwnedFd;

    use super::*;

    #[test]
    fn a_hung_read_does_not_block_and_its_late_result_is_used() {
        let (environ, mut memory) = io::pipe().unwrap();
        let mut reading = Reading::begin(&File::from(OwnedFd::from(environ))).unwrap();
        assert!(reading.marks(&Timespec::default()).is_empty());
        memory.write_all(b"ODD=\xe9\0ZLAYER_TOKEN=a\0ZLAYER_FENCE=7\0").unwrap();
        drop(memory);
        assert_eq!(reading.marks(&Timespec { tv_sec: 60, tv_nsec: 0 }), ["ZLAYER_FENCE=7"]);
    }
}
