//! Requests for the output of replicas, which workers answer by `SendLogs`.

use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::oneshot;
use tokio::time::timeout;
use zlayer_core::record::{NodeId, Value};
use zlayer_requests::LogsQuery;
use zlayer_requests::answers::logs::{LogLine, LogsPart};
use zlayer_requests::options::ServerLimits;
use zlayer_wire::v1::watch_assignments_response::Kind;
use zlayer_wire::v1::{LogRecord, LogRequest, SendLogsRequest};

use super::registry::Registry;

/// Maximum number of pending requests: more than users read at a time.
const WAITING_MAX: usize = 1_024;

/// Timeout for a worker's response, for which its guard reads a file.
const RESPONSE_LIMIT: Duration = Duration::from_secs(5);

/// Requests that have no answer yet.
#[derive(Debug, Default)]
pub struct LogRequests {
    last_id: AtomicU64,
    waiting: Mutex<HashMap<u64, (NodeId, oneshot::Sender<SendLogsRequest>)>>,
}

impl LogRequests {
    fn waiting(&self) -> MutexGuard<'_, HashMap<u64, (NodeId, oneshot::Sender<SendLogsRequest>)>> {
        self.waiting.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Request a replica's output from its worker; `None` if the worker has no session with this
    /// server.
    pub async fn ask(
        &self,
        registry: &Registry,
        limits: &ServerLimits,
        query: &LogsQuery,
    ) -> Option<LogsPart> {
        let connection = registry.in_session(query.node_id)?;
        let id = self.last_id.fetch_add(1, Ordering::Relaxed) + 1;
        let (answer, answered) = oneshot::channel();
        {
            let mut waiting = self.waiting();
            waiting.retain(|_, (_, answer)| !answer.is_closed());
            if waiting.len() >= WAITING_MAX {
                return Some(failed(query, "too many requests for logs: try again"));
            }
            waiting.insert(id, (query.node_id, answer));
        }
        connection.socket.budget.expect_response(limits.message_bytes_max);
        connection.ask(Kind::Logs(LogRequest {
            id,
            service: query.service.clone(),
            slot: query.slot,
            fence: query.fence,
            cursor: query.cursor,
            since_ms: query.since_ms,
            task: query.task,
        }));
        Some(match timeout(RESPONSE_LIMIT, answered).await {
            Ok(Ok(answer)) => document(&answer),
            Ok(Err(_)) | Err(_) => failed(query, "the worker does not answer"),
        })
    }

    /// Deliver a worker's response. It is dropped if no request waits for it, or if the request was
    /// for another worker.
    pub(crate) fn answer(&self, node: NodeId, answer: SendLogsRequest) {
        let mut waiting = self.waiting();
        if waiting.get(&answer.id).is_some_and(|(requested_node, _)| *requested_node == node)
            && let Some((_, sender)) = waiting.remove(&answer.id)
        {
            // The requester may be gone.
            let _ = sender.send(answer);
        }
    }
}

/// Build the response for a failed read. The reader's cursor does not advance.
fn failed(query: &LogsQuery, reason: &str) -> LogsPart {
    LogsPart {
        fence: query.fence,
        next: query.cursor,
        skipped: 0,
        ended: false,
        error: reason.to_owned(),
        error_code: None,
        records: Vec::new(),
    }
}

/// Convert a log record. If a UTF-8 character is split across records, its bytes are listed in
/// `head` or `tail`, so that the reader can join them. In `text`, each byte of the head, and the
/// whole tail, becomes a replacement character.
fn record(record: &LogRecord) -> LogLine {
    let data = &record.data[..];
    let head = data.iter().take(3).take_while(|byte| **byte & 0xc0 == 0x80).count();
    let is_unfinished = |end: &&[u8]| {
        std::str::from_utf8(end)
            .is_err_and(|error| error.valid_up_to() == 0 && error.error_len().is_none())
    };
    let mut ends = (data.len().saturating_sub(3)..data.len()).map(|start| &data[start..]);
    let text = String::from_utf8_lossy(data).into_owned();
    LogLine {
        at_ms: record.at_ms,
        stream: record.stream.clone(),
        data: text.contains(char::REPLACEMENT_CHARACTER).then(|| Value(data.to_vec())),
        text,
        head: data[..head].to_vec(),
        tail: ends.find(is_unfinished).unwrap_or_default().to_vec(),
        task: record.task,
    }
}

fn document(answer: &SendLogsRequest) -> LogsPart {
    LogsPart {
        fence: answer.fence,
        next: answer.next,
        skipped: answer.skipped,
        ended: answer.ended,
        error: answer.error.clone(),
        error_code: Some(answer.error_code.clone()).filter(|code| !code.is_empty()),
        records: answer.records.iter().map(record).collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_split_character_is_listed_as_head_or_tail_bytes() {
        let convert =
            |data: &[u8]| record(&LogRecord { data: data.to_vec(), ..LogRecord::default() });
        let cut = convert(&"€a😀".as_bytes()[1..7]);
        assert_eq!(cut.text, "\u{fffd}\u{fffd}a\u{fffd}");
        assert_eq!((cut.head, cut.tail), (vec![0x82, 0xac], vec![0xf0, 0x9f, 0x98]));
        assert_eq!(
            (convert(b"a\xff").data, convert(b"a").data),
            (Some(Value(b"a\xff".to_vec())), None)
        );
        for uncut in ["€".as_bytes(), b"a\xff", b"\xe2a", b""] {
            assert!(convert(uncut).head.is_empty() && convert(uncut).tail.is_empty(), "{uncut:?}");
        }
    }
}
