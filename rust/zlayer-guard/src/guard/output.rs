//! From the replicas' pipes into their logs.

use std::collections::BTreeSet;

use rustix::event::epoll::EventFlags;

use super::Guard;
use super::entry::{Entry, HOLD_MS};
use crate::logs::{Stream, directory};
use crate::policy::Now;
use crate::policy::phase::Phase;
use crate::sys::poller::READ;

/// How much of one stream is read before the others have their turn.
const TURN: usize = 4;

/// Bytes that a log may be ahead of the reader that holds it. Far less than is kept: a reader that loses its server reads
/// again what was on its way.
const AHEAD_MAX: u64 = 8 << 20;

impl Entry {
    /// Whether its task has to wait for its reader.
    fn is_held(&self, now: Now) -> bool {
        let (spec, (position, until)) = (&self.replica.spec, self.hold);
        let kept = spec.logs.max_bytes.saturating_mul((spec.logs.files - 1).into());
        spec.tasks.as_ref().is_some_and(|tasks| tasks.wait_for_reader)
            && matches!(self.replica.phase, Phase::Running { .. })
            && now.boot < until
            && self.log.end().saturating_sub(position) > AHEAD_MAX.min(kept / 4).max(1 << 16)
    }
}

impl Guard {
    /// Notes that a lane's reader is there, and has all before `position`.
    pub(super) fn hold_output(&mut self, now: Now, name: &str, position: u64) {
        if let Some(entry) = self.replicas.get_mut(name) {
            entry.hold = (position.min(entry.log.end()).max(entry.hold.0), now.boot + HOLD_MS);
        }
    }

    /// Goes on reading from the tasks that wait no longer.
    pub(super) fn release_output(&mut self, now: Now) {
        let is_held = |name: &String| self.replicas.get(name).is_some_and(|one| one.is_held(now));
        let (held, released): (_, BTreeSet<_>) =
            std::mem::take(&mut self.held).into_iter().partition(is_held);
        self.held = held;
        for entry in released.iter().filter_map(|name| self.replicas.get(name)) {
            for output in [&entry.stdout, &entry.stderr].into_iter().flatten() {
                // A failure leaves the rest to the end of the task.
                let _ = self.poller.change(&output.fd, output.token, READ);
            }
        }
    }

    /// Reads what is there, up to a share that lets all others have their turn.
    pub(super) fn read_output(&mut self, now: Now, name: &str, stream: Stream) {
        let Some(entry) = self.replicas.get(name).filter(|entry| entry.is_held(now)) else {
            return self.read_up_to(now, name, stream, TURN);
        };
        for output in [&entry.stdout, &entry.stderr].into_iter().flatten() {
            // One-shot: a pipe without a writer is reported whatever is waited for.
            let _ = self.poller.change(&output.fd, output.token, EventFlags::ONESHOT);
        }
        self.held.insert(name.to_owned());
    }

    /// Reads both streams to their end and closes them.
    pub(super) fn drain_output(&mut self, now: Now, name: &str) {
        for stream in [Stream::Stdout, Stream::Stderr] {
            // Nobody writes any more, and a pipe holds a megabyte at most; the limit is for whoever handed it away.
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
                    let begun = entry.log.write(now.unix, stream, &buffer[..length], policy);
                    self.look_at_cap(now, begun);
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

    /// After a new file was begun the cap of all logs is looked at, at most once a second.
    pub(super) fn look_at_cap(&mut self, now: Now, begun: bool) {
        if begun && self.cap_due.is_none() {
            self.cap_due = Some(now.boot + 1_000);
        }
    }

    /// Deletes logs that have expired, and what exceeds the cap if that is due.
    pub(super) fn tidy_logs(&mut self, now: Now) {
        self.kept.expire(now.boot);
        if self.cap_due.is_some_and(|at| at <= now.boot) {
            let logs = self.logs_dir();
            let live = self.replicas.iter().filter(|(_, entry)| !entry.replica.is_ended());
            let live = live.map(|(name, entry)| directory(&logs, name, entry.replica.spec.fence));
            self.cap_due = (!self.kept.fit(self.settings.logs_cap, live)).then_some(now.boot);
        }
    }
}
