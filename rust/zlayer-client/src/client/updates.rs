//! A client's writes that involve expiry or counters.
//!
//! They are not fields of `Transact`, because an older server would ignore an unknown field, and
//! write a key without its TTL.

use zlayer_core::command::Outcome;
use zlayer_core::time::UnixMs;
use zlayer_net::batcher::{BYTES_MAX, ITEMS_MAX};
use zlayer_raft::ProposeError;
use zlayer_requests::{AdminError, AdminResponse, ValueAnswer};
use zlayer_wire::{Message, v1};

use super::calls::{Calls, RETRY_INTERVAL, Repeat, unless_unimplemented};
use crate::call_refusal;

type Answer = Result<AdminResponse, AdminError>;

/// Writes that fit into one call.
pub(super) struct Updates {
    updates: Vec<v1::ValueUpdate>,
    bytes: usize,
}

impl Updates {
    pub(super) fn new(first: v1::ValueUpdate) -> Self {
        Self { bytes: first.encoded_len(), updates: vec![first] }
    }

    pub(super) fn write_count(&self) -> usize {
        self.updates.len()
    }

    pub(super) fn has_room(&self, update: &v1::ValueUpdate) -> bool {
        self.updates.len() < ITEMS_MAX && self.bytes + update.encoded_len() <= BYTES_MAX
    }

    pub(super) fn push(&mut self, update: v1::ValueUpdate) {
        self.bytes += update.encoded_len();
        self.updates.push(update);
    }

    /// Carry out each write, at most once. Returns their answers in order.
    pub(super) async fn send(self, calls: &Calls) -> Vec<Answer> {
        let give_up = calls.deadline();
        // A write has no answer for as long as it was certainly not done.
        let mut answers: Vec<Option<Answer>> = vec![None; self.updates.len()];
        loop {
            let open = self.updates.iter().zip(&answers).filter(|(_, answer)| answer.is_none());
            let updates: Vec<_> = open.map(|(update, _)| update.clone()).collect();
            let count = updates.len();
            let sent = calls.call_until(give_up, Repeat::Never, |mut client| {
                let request = v1::UpdateValuesRequest { updates: updates.clone() };
                async move { unless_unimplemented(client.update_values(request).await) }
            });
            let results = match sent.await {
                Ok(Some(mut response)) => {
                    // The outcome of a write that the server has left out is unknown.
                    response.results.resize_with(count, v1::UpdateResult::default);
                    response.results.into_iter().map(read_result).collect()
                }
                Ok(None) => vec![Some(Ok(ValueAnswer::Unsupported.into())); count],
                Err(failed) => vec![Some(failed); count],
            };
            for (answer, result) in
                answers.iter_mut().filter(|answer| answer.is_none()).zip(results)
            {
                *answer = result;
            }
            if answers.iter().all(Option::is_some) {
                break;
            }
            calls.channel.report_unusable(calls.channel.number());
            tokio::time::sleep(RETRY_INTERVAL).await;
            if tokio::time::Instant::now() >= give_up {
                break;
            }
        }
        let no_leader = || Err(ProposeError::NoLeader.into());
        answers.into_iter().map(|answer| answer.unwrap_or_else(no_leader)).collect()
    }
}

/// Convert the result of one write; `None` if the write may be repeated.
fn read_result(
    v1::UpdateResult { result, counter, expires_ms }: v1::UpdateResult,
) -> Option<Answer> {
    Some(match call_refusal::read_result(result.unwrap_or_default()).ok()? {
        Ok(AdminResponse::Outcome(Outcome::Written { revision })) => {
            let expires_ms = (expires_ms != 0).then_some(UnixMs(expires_ms));
            Ok(Outcome::Updated { revision, counter, expires_ms }.into())
        }
        failed => failed,
    })
}
