//! Requests to read a log, to wait for more output, or to append the daemon's text.

use super::Guard;
use super::connection::Follow;
use crate::logs::reader::{Chunk, Query, read};
use crate::logs::writer::LogWriter;
use crate::logs::{Stream, directory, fences};
use crate::policy::Now;
use crate::policy::rotation::LogPolicy;
use crate::policy::spec::check_name;
use crate::sys::poller::Token;
use crate::wire::message::{LogRequest, Logs, Refusal};

/// Maximum bytes of log data in one response.
const MAX_DATA: usize = 512 << 10;

/// Maximum time that a request waits for new output.
const MAX_WAIT_MS: u64 = 60_000;

impl Guard {
    pub(super) fn logs(
        &mut self,
        now: Now,
        token: Token,
        id: u64,
        request: LogRequest,
    ) -> Result<(), Refusal> {
        check_name(&request.replica).map_err(|text| Refusal::new("bad_request", text))?;
        if request.hold {
            self.hold_output(now, &request.replica, request.cursor);
        }
        let chunk = self.read_logs(&request)?;
        let is_empty = chunk.1.records.is_empty() && chunk.1.skipped == 0 && !chunk.1.is_paused();
        let waits = is_empty && !chunk.2 && request.wait_ms > 0;
        let Some(connection) = self.connections.get_mut(&token) else { return Ok(()) };
        if waits {
            let until = now.boot + request.wait_ms.min(MAX_WAIT_MS);
            return connection.follow(Follow { id, request, until });
        }
        self.answer_logs(token, id, chunk);
        Ok(())
    }

    /// Appends the daemon's text. If the replica never starts, its log is retained for `keep_ms`,
    /// or for the default time.
    pub(super) fn write_log(
        &mut self,
        now: Now,
        (name, fence): (&str, u64),
        stream: Stream,
        text: &str,
        keep_ms: Option<u64>,
    ) -> Result<(), Refusal> {
        check_name(name).map_err(|text| Refusal::new("bad_request", text))?;
        let dir = directory(&self.logs_dir(), name, fence);
        let current = self.replicas.get_mut(name).filter(|entry| entry.replica.spec.fence == fence);
        let new_file = if let Some(entry) = current {
            entry.log.write(now.unix, stream, text.as_bytes(), &entry.replica.spec.logs)
        } else {
            let policy = LogPolicy::default();
            let mut log = LogWriter::resume(dir);
            log.keep(keep_ms.unwrap_or(policy.keep_stopped_ms), Some(now.unix));
            let new_file = log.write(now.unix, stream, text.as_bytes(), &policy);
            self.kept.add(now, name, fence, log.label());
            new_file
        };
        self.schedule_log_size_check(now, new_file);
        self.answer_followers(name);
        Ok(())
    }

    fn read_logs(&self, request: &LogRequest) -> Result<(u64, Chunk, bool), Refusal> {
        let name = &request.replica;
        let current = self.replicas.get(name);
        let newest = || fences(&self.logs_dir(), name).max();
        let fence =
            request.fence.or_else(|| current.map(|entry| entry.replica.spec.fence)).or_else(newest);
        let fence = fence.ok_or_else(|| {
            Refusal::new("not_found", format!("{name:?}: there is no log for it on this node"))
        })?;
        let live =
            current.filter(|entry| entry.replica.spec.fence == fence && !entry.replica.is_ended());
        let loss = live.map_or_else(|| self.kept.loss(name, fence), |entry| entry.log.label().loss);
        let dir = directory(&self.logs_dir(), name, fence);
        if loss.is_none() && live.is_none_or(|entry| entry.log.end() > 0) && !dir.exists() {
            return Err(Refusal::new(
                "not_found",
                format!("{name:?}: no log of fence {fence} is here"),
            ));
        }
        let query = Query {
            cursor: request.cursor,
            since_unix_ms: request.since_unix_ms,
            task: request.task,
            max: request.max_bytes.clamp(1, MAX_DATA),
        };
        let chunk =
            read(&dir, query).map_err(|error| Refusal::new("log_unreadable", error.to_string()))?;
        let is_at_end = chunk.records.is_empty() && chunk.skipped == 0 && !chunk.is_paused();
        match loss.filter(|loss| loss.concerns(query.task) && loss.unix_ms >= query.since_unix_ms) {
            // Omit the number of bytes, so that a follower gets the same text each time.
            Some(loss) if is_at_end => {
                let text =
                    format!("output that the node could not write was dropped: {}", loss.error());
                Err(Refusal::new("output_dropped", text))
            }
            _ => Ok((fence, chunk, live.is_none())),
        }
    }

    fn answer_logs(&mut self, token: Token, id: u64, (fence, chunk, ended): (u64, Chunk, bool)) {
        let records = chunk
            .records
            .iter()
            .map(|record| (record.unix_ms, record.stream, record.length))
            .collect();
        let mut tasks: Vec<_> = chunk.records.iter().map(|record| record.task).collect();
        if tasks.iter().all(Option::is_none) {
            tasks.clear();
        }
        let next = chunk.next;
        let skipped = chunk.skipped;
        let paused = chunk.is_paused();
        let ended = ended && chunk.records.is_empty() && !paused;
        let head = Logs { fence, next, skipped, records, tasks, paused, ended };
        if chunk.data.len() > MAX_DATA / 2 {
            // Freeing one large block makes glibc reuse memory for blocks of this size, instead of
            // mapping new pages each time.
            drop(std::hint::black_box(Vec::<u8>::with_capacity(2 * MAX_DATA)));
        }
        if let Some(connection) = self.connections.get_mut(&token) {
            connection.answer(id, head, &chunk.data);
        }
    }

    /// Responds to the requests that follow this replica's log. A connection with a full buffer is
    /// skipped until the next output.
    pub(super) fn answer_followers(&mut self, name: &str) {
        self.answer_follows(|follow, full| !full && follow.request.replica == name);
    }

    /// Responds to the log requests whose wait has timed out.
    pub(super) fn answer_expired_follows(&mut self, now: Now) {
        self.answer_follows(|follow, _| follow.until <= now.boot);
    }

    /// Responds to all waiting log requests, before the guard re-executes for an upgrade.
    pub(super) fn answer_all_waiting(&mut self) {
        self.answer_follows(|_, _| true);
    }

    fn answer_follows(&mut self, wanted: impl Fn(&Follow, bool) -> bool) {
        if self.connections.values().all(|connection| connection.follows.is_empty()) {
            return;
        }
        let mut due = Vec::new();
        for (token, connection) in &mut self.connections {
            let full = connection.is_full();
            due.extend(
                connection
                    .follows
                    .extract_if(.., |follow| wanted(follow, full))
                    .map(|follow| (*token, follow)),
            );
        }
        for (token, follow) in due {
            match self.read_logs(&follow.request) {
                Ok(chunk) => self.answer_logs(token, follow.id, chunk),
                Err(error) => {
                    if let Some(connection) = self.connections.get_mut(&token) {
                        connection.refuse(follow.id, error);
                    }
                }
            }
        }
    }
}
