//! From the replicas' pipes into their logs.

use super::Guard;
use crate::logs::{Stream, directory};
use crate::policy::Now;

/// How much of one stream is read before the others have their turn.
const TURN: usize = 4;

impl Guard {
    /// Reads what is there, up to a share that lets all others have their turn.
    pub(super) fn read_output(&mut self, now: Now, name: &str, stream: Stream) {
        self.read_up_to(now, name, stream, TURN);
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
