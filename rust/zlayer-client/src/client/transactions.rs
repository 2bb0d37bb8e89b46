//! Transactions of a client: each in a call of its own, or several in one while many are in flight.

use futures_util::future::join_all;
use tokio::time::{Instant, timeout};
use zlayer_core::command::{Condition, Outcome, Write};
use zlayer_net::batcher::{BYTES_MAX, Batched, ITEMS_MAX};
use zlayer_raft::ProposeError;
use zlayer_requests::{AdminError, AdminResponse, ValueWrite};
use zlayer_wire::Message;
use zlayer_wire::v1::{self, TransactBatchRequest, TransactRequest};

use super::calls::{Calls, Queued, RETRY_INTERVAL, Repeat};
use super::single_writes::SingleWrite;
use super::updates::Updates;
use crate::call_refusal;
use crate::value_messages::{lock_message, transaction_message, update_message};

/// The result of a transaction.
type Answer = Result<AdminResponse, AdminError>;

/// Transactions that fit into one call.
pub(super) struct Group {
    transactions: Vec<TransactRequest>,
    bytes: usize,
}

/// What one call carries.
pub(super) enum WriteCall {
    /// Plain transactions.
    Group(Group),
    /// Writes that involve expiry or counters.
    Updates(Updates),
    /// A write of another kind.
    Single(SingleWrite),
}

impl WriteCall {
    /// Return the number of writes.
    pub(super) fn write_count(&self) -> usize {
        match self {
            Self::Group(group) => group.transactions.len(),
            Self::Updates(updates) => updates.write_count(),
            Self::Single(_) => 1,
        }
    }

    /// Carry out each write, at most once. Returns their answers in order.
    pub(super) async fn send(self, calls: &Calls) -> Vec<Answer> {
        match self {
            Self::Group(group) => transact(calls, group).await,
            Self::Updates(updates) => Box::pin(updates.send(calls)).await,
            Self::Single(write) => {
                let sent = Box::pin(write.send(calls)).await;
                vec![sent.map_or_else(|failed| failed, |answer| Ok(answer.into()))]
            }
        }
    }
}

/// Split writes into calls, keeping their order.
pub(super) fn write_calls(writes: Vec<ValueWrite>) -> Vec<WriteCall> {
    let mut calls = Vec::new();
    for write in writes {
        match write {
            ValueWrite::Put { key, value, if_revision } => {
                let condition =
                    if_revision.map(|revision| Condition { key: key.clone(), revision });
                let write = Write { key, value: Some(value), binding: None };
                add_to_group(
                    &mut calls,
                    transaction_message(condition.into_iter().collect(), vec![write]),
                );
            }
            ValueWrite::Transact { conditions, writes, locks } if locks.is_empty() => {
                add_to_group(&mut calls, transaction_message(conditions, writes));
            }
            ValueWrite::Transact { conditions, writes, locks } => {
                let mut locks = locks.into_iter().map(lock_message);
                let request = v1::TransactIfHeldRequest {
                    if_held: locks.next(),
                    also_held: locks.collect(),
                    transaction: Some(transaction_message(conditions, writes)),
                };
                calls.push(WriteCall::Single(SingleWrite::TransactIfHeld(request)));
            }
            ValueWrite::Update { update, locks } => {
                let if_held = locks.into_iter().map(lock_message).collect();
                let update = v1::ValueUpdate { if_held, kind: Some(update_message(update)) };
                match calls.last_mut() {
                    Some(WriteCall::Updates(last)) if last.has_room(&update) => last.push(update),
                    _ => calls.push(WriteCall::Updates(Updates::new(update))),
                }
            }
            ValueWrite::DeletePrefix { prefix, locks } => {
                let mut locks = locks.into_iter().map(lock_message);
                let request = v1::DeletePrefixRequest {
                    prefix,
                    if_held: locks.next(),
                    also_held: locks.collect(),
                };
                calls.push(WriteCall::Single(SingleWrite::DeletePrefix(request)));
            }
        }
    }
    calls
}

/// Add a transaction to the last call if it fits there, and otherwise to a new call.
fn add_to_group(calls: &mut Vec<WriteCall>, transaction: TransactRequest) {
    let bytes = transaction.encoded_len();
    match calls.last_mut() {
        Some(WriteCall::Group(last))
            if last.transactions.len() < ITEMS_MAX && last.bytes + bytes <= BYTES_MAX =>
        {
            last.transactions.push(transaction);
            last.bytes += bytes;
        }
        _ => calls.push(WriteCall::Group(Group { transactions: vec![transaction], bytes })),
    }
}

/// Carry out each transaction of a group, at most once. Returns their answers in order.
async fn transact(calls: &Calls, Group { transactions, bytes }: Group) -> Vec<Answer> {
    let give_up = calls.deadline();
    let count = transactions.len();
    let task_calls = calls.clone();
    let send = move |groups| send_groups(task_calls, groups);
    let batcher = &calls.transactions;
    let queued = (transactions, give_up);
    let submitted = batcher.submit_group(&queued, (count, bytes), send).await;
    let (transactions, _) = queued;
    let (answers, _permit) = match submitted {
        Batched::Answered(answers) => (answers, None),
        Batched::Alone(permit) if count > 1 => {
            (Box::pin(send_batch(calls, give_up, &transactions)).await, permit)
        }
        Batched::Alone(permit) => (vec![None; count], permit),
        Batched::Lost => return vec![unanswered(); count],
    };
    if answers.iter().all(Option::is_some) {
        return answers.into_iter().flatten().collect();
    }
    let finished = transactions.into_iter().zip(answers).map(|(request, answer)| async move {
        match answer {
            Some(answer) => answer,
            None => send_alone(calls, give_up, request).await,
        }
    });
    join_all(finished).await
}

fn unanswered() -> Answer {
    Err(ProposeError::Unknown { why: "its batch got no answer".into() }.into())
}

async fn send_alone(calls: &Calls, give_up: Instant, request: TransactRequest) -> Answer {
    let written = calls.call_until(give_up, Repeat::Never, |mut client| {
        let request = request.clone();
        async move { client.transact(request).await }
    });
    match written.await {
        Ok(written) => Ok(Outcome::Written { revision: written.revision }.into()),
        Err(failed) => failed,
    }
}

/// Send groups in one call, and return the answers of each group.
async fn send_groups(calls: Calls, groups: Vec<Queued>) -> Vec<Option<Vec<Option<Answer>>>> {
    // One caller's short timeout must not fail the others.
    let give_up = groups.iter().map(|(_, give_up)| *give_up).fold(Instant::now(), Instant::max);
    let counts: Vec<_> = groups.iter().map(|(group, _)| group.len()).collect();
    let transactions: Vec<_> = groups.into_iter().flat_map(|(group, _)| group).collect();
    let mut answers = send_batch(&calls, give_up, &transactions).await.into_iter();
    counts.into_iter().map(|count| Some(answers.by_ref().take(count).collect())).collect()
}

/// Send transactions in one call. Returns the answer of each; `None` for one that was certainly not
/// done.
async fn send_batch(
    calls: &Calls,
    give_up: Instant,
    transactions: &[TransactRequest],
) -> Vec<Option<Answer>> {
    let count = transactions.len();
    let sent = calls.call_until(give_up, Repeat::Never, |mut client| {
        let batch = TransactBatchRequest { transactions: transactions.to_vec() };
        let connection = calls.channel.number();
        async move {
            let response = client.transact_batch(batch).await?;
            Ok(response.map(|response| (connection, response.results)))
        }
    });
    match sent.await {
        Ok((connection, results)) => {
            let answers = results.into_iter().map(|result| call_refusal::read_result(result).ok());
            let mut answers: Vec<_> = answers.collect();
            // A transaction that the server left out of its response may have been executed.
            answers.resize_with(count, || Some(unanswered()));
            if answers.iter().any(Option::is_none) {
                calls.channel.report_unusable(connection);
                // Wait for the next connection, which the retries should use.
                drop(timeout(RETRY_INTERVAL, calls.channel.replaced(connection)).await);
            }
            answers
        }
        // A refusal of the whole batch says nothing about its transactions.
        Err(Ok(_)) => vec![None; count],
        Err(failed) => vec![Some(failed); count],
    }
}
