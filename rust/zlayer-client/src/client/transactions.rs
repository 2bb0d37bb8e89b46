//! Transactions of a client: each in a call of its own, or several in one while many are in flight.

use futures_util::future::join_all;
use tokio::time::{Instant, timeout};
use tonic::{Code, Response};
use zlayer_core::command::{Condition, Outcome, Write};
use zlayer_core::record::Binding;
use zlayer_net::batcher::{BYTES_MAX, Batched, ITEMS_MAX};
use zlayer_raft::ProposeError;
use zlayer_requests::{AdminError, AdminResponse, ValueWrite};
use zlayer_wire::Message;
use zlayer_wire::v1::{self, TransactBatchRequest, TransactRequest, binding::To};

use super::calls::{Calls, RETRY_INTERVAL, Repeat, deadline};
use super::single_writes::{SingleWrite, lock_message};
use crate::call_refusal;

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
    /// A write of another kind.
    Single(SingleWrite),
}

impl WriteCall {
    /// Return the number of writes.
    pub(super) fn write_count(&self) -> usize {
        match self {
            Self::Group(group) => group.transactions.len(),
            Self::Single(_) => 1,
        }
    }

    /// Carry out each write, at most once. Returns their answers in order.
    pub(super) async fn send(self, calls: &Calls) -> Vec<Answer> {
        match self {
            Self::Group(group) => transact(calls, group).await,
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
                add_to_group(&mut calls, message(condition.into_iter().collect(), vec![write]));
            }
            ValueWrite::Transact { conditions, writes } => {
                add_to_group(&mut calls, message(conditions, writes));
            }
            ValueWrite::TransactIfHeld { conditions, writes, lock } => {
                let request = v1::TransactIfHeldRequest {
                    if_held: Some(lock_message(lock)),
                    transaction: Some(message(conditions, writes)),
                };
                calls.push(WriteCall::Single(SingleWrite::TransactIfHeld(request)));
            }
            ValueWrite::DeletePrefix { prefix, lock } => {
                let request = v1::DeletePrefixRequest { prefix, if_held: lock.map(lock_message) };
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
    let give_up = deadline();
    let count = transactions.len();
    let connection = calls.channel.number();
    let task_calls = calls.clone();
    let send = move |groups| send_groups(task_calls, give_up, groups);
    let batcher = &calls.transactions;
    let submitted = batcher.submit_group(&transactions, (count, bytes), connection, send).await;
    let (answers, _permit) = match submitted {
        Batched::Answered(answers) => (answers, None),
        Batched::Alone(permit) if count > 1 && batcher.is_supported(connection) => {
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
async fn send_groups(
    calls: Calls,
    give_up: Instant,
    groups: Vec<Vec<TransactRequest>>,
) -> Vec<Option<Vec<Option<Answer>>>> {
    let counts: Vec<_> = groups.iter().map(Vec::len).collect();
    let transactions: Vec<_> = groups.into_iter().flatten().collect();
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
        let batcher = &calls.transactions;
        let connection = calls.channel.number();
        async move {
            match client.transact_batch(batch).await {
                Ok(response) => Ok(response.map(|response| Some((connection, response.results)))),
                Err(status) if status.code() == Code::Unimplemented => {
                    batcher.mark_unsupported(connection);
                    Ok(Response::new(None))
                }
                Err(status) => Err(status),
            }
        }
    });
    match sent.await {
        Ok(Some((connection, results))) => {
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
        Ok(None) | Err(Ok(_)) => vec![None; count],
        Err(failed) => vec![Some(failed); count],
    }
}

fn message(conditions: Vec<Condition>, writes: Vec<Write>) -> TransactRequest {
    let conditions = conditions
        .into_iter()
        .map(|Condition { key, revision }| v1::Condition { key, revision })
        .collect();
    let binding = |binding| {
        let to = match binding {
            Binding::Node(id) => To::NodeId(id),
            Binding::Lock { name, fence } => To::Lock(v1::HeldLock { name, fence }),
        };
        v1::Binding { to: Some(to) }
    };
    let writes = writes.into_iter().map(|write| v1::Write {
        key: write.key,
        value: write.value.map(|value| value.0),
        binding: write.binding.map(binding),
    });
    TransactRequest { conditions, writes: writes.collect() }
}
