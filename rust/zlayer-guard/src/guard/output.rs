//! Copies output from the replicas' pipes into their logs.

use std::collections::BTreeSet;

use rustix::event::epoll::EventFlags;

use super::Guard;
use super::entry::{Entry, HOLD_MS};
use crate::logs::{Stream, directory};
use crate::policy::Now;
use crate::policy::phase::Phase;
use crate::sys::poller::READ;

/// Maximum number of reads from one stream before other streams get a turn.
const READS_PER_TURN: usize = 4;

/// Maximum bytes that a log may run ahead of the reader that tasks wait for. Far less than a log
/// retains, because a reader that loses its server rereads the data that was in flight.
const AHEAD_MAX: u64 = 8 << 20;

impl Entry {
    /// Whether the lane's task must pause until the log's reader catches up.
    fn is_held(&self, now: Now) -> bool {
        let (spec, (position, until)) = (&self.replica.spec, self.hold);
        let retained_bytes = spec.logs.max_bytes.saturating_mul((spec.logs.files - 1).into());
        spec.tasks.as_ref().is_some_and(|tasks| tasks.wait_for_reader)
            && matches!(self.replica.phase, Phase::Running { .. })
            && now.boot < until
            && self.log.end().saturating_sub(position)
                > AHEAD_MAX.min(retained_bytes / 4).max(1 << 16)
    }
}

impl Guard {
    /// Records that a lane's reader is active, and has read everything before `position`.
    pub(super) fn hold_output(&mut self, now: Now, name: &str, position: u64) {
        if let Some(entry) = self.replicas.get_mut(name) {
            entry.hold = (position.min(entry.log.end()).max(entry.hold.0), now.boot + HOLD_MS);
        }
    }

    /// Resumes reading the output of tasks that no longer wait for their reader.
    pub(super) fn release_output(&mut self, now: Now) {
        let is_held =
            |name: &String| self.replicas.get(name).is_some_and(|entry| entry.is_held(now));
        let (held, released): (_, BTreeSet<_>) =
            std::mem::take(&mut self.held).into_iter().partition(is_held);
        self.held = held;
        for entry in released.iter().filter_map(|name| self.replicas.get(name)) {
            for output in [&entry.stdout, &entry.stderr].into_iter().flatten() {
                // On failure, the remaining output is read when the task ends.
                let _ = self.poller.change(&output.fd, output.token, READ);
            }
        }
    }

    /// Reads the available output, up to a limit that keeps other streams from starving.
    pub(super) fn read_output(&mut self, now: Now, name: &str, stream: Stream) {
        let Some(entry) = self.replicas.get(name).filter(|entry| entry.is_held(now)) else {
            return self.read_up_to(now, name, stream, READS_PER_TURN);
        };
        for output in [&entry.stdout, &entry.stderr].into_iter().flatten() {
            // One-shot, because epoll reports a pipe without a writer whatever the event mask.
            let _ = self.poller.change(&output.fd, output.token, EventFlags::ONESHOT);
        }
        self.held.insert(name.to_owned());
    }

    /// Reads both streams to their end and closes them.
    pub(super) fn drain_output(&mut self, now: Now, name: &str) {
        for stream in [Stream::Stdout, Stream::Stderr] {
            // No writer is left, and a pipe holds a megabyte at most. The limit matters only if the
            // pipe was passed to an outside process.
            self.read_up_to(now, name, stream, 64);
            self.close_output(name, stream);
        }
    }

    fn read_up_to(&mut self, now: Now, name: &str, stream: Stream, turns: usize) {
        let mut buffer = std::mem::take(&mut self.buffer);
        for _ in 0..turns {
            let Some(entry) = self.replicas.get_mut(name) else { break };
            let output = if stream == Stream::Stdout { &entry.stdout } else { &entry.stderr };
            let Some(output) = output else { break };
            match rustix::io::read(&output.fd, &mut buffer) {
                Ok(0) => {
                    self.close_output(name, stream);
                    break;
                }
                Ok(length) => {
                    let policy = &entry.replica.spec.logs;
                    let new_file = entry.log.write(now.unix, stream, &buffer[..length], policy);
                    self.schedule_log_size_check(now, new_file);
                    self.answer_followers(name);
                }
                Err(rustix::io::Errno::INTR) => {}
                Err(_) => break,
            }
        }
        self.buffer = buffer;
    }

    fn close_output(&mut self, name: &str, stream: Stream) {
        let Some(entry) = self.replicas.get_mut(name) else { return };
        let output =
            if stream == Stream::Stdout { entry.stdout.take() } else { entry.stderr.take() };
        if let Some(output) = output {
            self.poller.remove(&output.fd);
            self.sources.remove(&output.token);
        }
    }

    /// Schedules a check of the logs' total size if a new file was begun, at most once a second.
    pub(super) fn schedule_log_size_check(&mut self, now: Now, new_file: bool) {
        if new_file && self.cap_due.is_none() {
            self.cap_due = Some(now.boot + 1_000);
        }
    }

    /// Deletes expired logs, and enforces the cap on their total size if that check is due.
    pub(super) fn prune_logs(&mut self, now: Now) {
        self.kept.expire(now.boot);
        if self.cap_due.is_some_and(|at| at <= now.boot) {
            let logs = self.logs_dir();
            let live = self.replicas.iter().filter(|(_, entry)| !entry.replica.is_ended());
            let live = live.map(|(name, entry)| directory(&logs, name, entry.replica.spec.fence));
            self.cap_due = (!self.kept.fit(self.settings.logs_cap, live)).then_some(now.boot);
        }
    }
}
