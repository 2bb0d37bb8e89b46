//! Output of a replica, as the owner of a session hands it over.

use serde::Deserialize;
use zlayer_wire::v1::{LogRecord, SendLogsRequest};

/// Output of a replica, without its data. As JSON.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct LogsAnswer {
    /// Id of the request.
    pub id: u64,
    /// Fence of the replica.
    pub fence: u64,
    /// Position after the output.
    pub next: u64,
    /// Bytes before the first record that are not kept any more.
    pub skipped: u64,
    /// Whether the log is complete: no more output will follow.
    pub ended: bool,
    /// Why there is no output; empty if there is.
    pub error: String,
    /// `unknown` if the worker knows of no such log, `deleted` if it had one; otherwise empty.
    #[serde(default)]
    pub error_code: String,
    /// Time in Unix milliseconds, stream and length of each record.
    pub records: Vec<(u64, String, usize)>,
    /// For a job's lane: index of the task of each record.
    #[serde(default)]
    pub tasks: Vec<Option<u32>>,
}

impl LogsAnswer {
    /// Build the response, splitting the concatenated `data` among the records.
    pub(super) fn with_data(self, data: &[u8]) -> SendLogsRequest {
        let Self { id, fence, next, skipped, ended, error, error_code, records, tasks } = self;
        let mut rest = data;
        let mut tasks = tasks.into_iter();
        let records = records.into_iter().map(|(at_ms, stream, length)| {
            let (data, after) = rest.split_at(length.min(rest.len()));
            rest = after;
            LogRecord { at_ms, stream, data: data.to_vec(), task: tasks.next().flatten() }
        });
        let records = records.collect();
        SendLogsRequest { id, fence, records, next, skipped, ended, error, error_code }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn data_is_split_among_records_and_excess_lengths_are_clamped() {
        let answer = LogsAnswer {
            id: 1,
            fence: 2,
            next: 3,
            skipped: 0,
            ended: false,
            error: String::new(),
            error_code: String::new(),
            records: vec![(7, "stdout".into(), 3), (8, "stderr".into(), 99)],
            tasks: vec![Some(4)],
        };
        let sent = answer.with_data(b"abcde").records;
        assert_eq!((&sent[0].data[..], &sent[1].data[..]), (&b"abc"[..], &b"de"[..]));
        assert_eq!((sent[0].task, sent[1].task), (Some(4), None));
    }
}
