//! Converts values, locks and transactions between the core's types and protobuf messages.

use tonic::Status;
use zlayer_client::call_refusal;
use zlayer_client::value_messages::{Transaction, binding_message, update_from_message};
use zlayer_core::access::grant::Grant;
use zlayer_core::command::{Command, Condition, HeldLock, Outcome, Refusal, Touched, Write};
use zlayer_core::record::{self, NodeId, Value, ValueRecord};
use zlayer_core::state::{ExpiryTime, STREAM_PART_BYTES, ValueListing, ValueReading};
use zlayer_wire::Message;
use zlayer_wire::v1::{self, binding::To};
use zlayer_wire::value_parts::{PartWriter, ValueView, read_response};

use super::caller::Caller;

/// Convert a record to its message. `time` is the state's expiry time, which gives the Unix time of
/// the record's deadline.
pub(super) fn message(record: &ValueRecord, time: ExpiryTime) -> v1::Value {
    v1::Value {
        key: record.key().to_owned(),
        value: record.value().to_vec(),
        revision: record.revision(),
        created_revision: record.created_revision(),
        binding: record.binding().map(binding_message),
        expires_ms: time.expires_ms(record).map_or(0, |at| at.0),
    }
}

/// Return the parts of a listing, at least one, as encoded `SnapshotValuesResponse` messages. Each
/// is encoded only when it is taken.
pub(super) fn parts(listing: ValueListing) -> impl Iterator<Item = Vec<u8>> {
    let mut unfinished = Some(listing);
    std::iter::from_fn(move || {
        let listing = unfinished.as_mut()?;
        let (time, revision) = (listing.expiry_time(), listing.revision());
        let mut part = PartWriter::default();
        listing.take_part(|record| {
            let view = ValueView {
                key: record.key_bytes(),
                value: record.value(),
                revision: record.revision(),
                created_revision: record.created_revision(),
                expires_ms: time.expires_ms(record).map_or(0, |at| at.0),
            };
            let binding = record.binding().map(binding_message);
            part.try_add(&view, binding.as_ref(), STREAM_PART_BYTES).then_some(())
        });
        let more = unfinished.take_if(|listing| listing.is_finished()).is_none();
        Some(part.finish(revision, more))
    })
}

/// Return the result of a read as encoded `ReadValuesResponse` messages.
pub(super) fn reading_parts(reading: ValueReading) -> impl Iterator<Item = Vec<u8>> {
    let (listing, number) = match reading {
        ValueReading::Values(listing) => (Some(listing), None),
        ValueReading::Count(listing) => (None, Some(listing.count() as u64)),
        ValueReading::Time(now) => (None, Some(now.0)),
    };
    let parts = listing.into_iter().flat_map(parts).map(|part| read_response(&part));
    parts.chain(number.map(|number| v1::ReadValuesResponse { part: None, number }.encode_to_vec()))
}

/// Convert the outcome of a write of `UpdateValues`.
pub(super) fn update_result(outcome: Result<Outcome, Status>) -> v1::UpdateResult {
    let (revision, counter, expires_ms) = match outcome {
        Ok(Outcome::Updated { revision, counter, expires_ms }) => {
            (Ok(revision), counter, expires_ms)
        }
        Ok(other) => (Err(Status::internal(format!("{other:?}"))), 0, None),
        Err(status) => (Err(status), 0, None),
    };
    let expires_ms = expires_ms.map_or(0, |at| at.0);
    v1::UpdateResult { result: Some(call_refusal::to_result(revision)), counter, expires_ms }
}

/// Convert a lock from its protobuf message.
pub(super) fn lock_from_message(v1::HeldLock { name, fence }: v1::HeldLock) -> HeldLock {
    HeldLock { name, fence }
}

/// Return the grants that a transaction needs, and its command.
///
/// # Errors
/// [`Refusal::Invalid`] if a binding is not allowed.
pub(super) fn transaction(
    caller: &Caller,
    request: v1::TransactRequest,
) -> Result<(Vec<Grant>, Command), Refusal> {
    let (conditions, writes) = transaction_from_message(caller, request)?;
    let needed =
        grants(caller, Touched { conditions: &conditions, writes: &writes, ..Touched::default() });
    Ok((needed, Command::Transact { conditions, writes }))
}

/// Return the grants that a write needs, apart from those of its locks, and its command.
///
/// # Errors
/// [`Refusal::Invalid`] if the kind of write is unknown, or a binding is not allowed.
pub(super) fn update(
    caller: &Caller,
    v1::ValueUpdate { if_held, kind }: v1::ValueUpdate,
) -> Result<(Vec<Grant>, Command), Refusal> {
    let update = update_from_message(kind, |request| transaction_from_message(caller, request))?;
    let needed = grants(caller, update.touched());
    let if_held = if_held.into_iter().map(lock_from_message).collect();
    Ok((needed, Command::UpdateValues { now_ms: 0, if_held, update }))
}

/// Return the grants that a write needs for what it touches.
fn grants(caller: &Caller, Touched { key, conditions, writes, .. }: Touched<'_>) -> Vec<Grant> {
    let read = conditions.iter().map(|condition| Grant::ReadValues(condition.key.clone()));
    let written = writes.iter().map(|write| write.key.as_str()).chain(key);
    let locks = writes.iter().filter_map(|write| match write.binding.as_ref()? {
        record::Binding::Lock { name, .. } => caller.grant_for_lock(name),
        record::Binding::Node(_) => None,
    });
    read.chain(written.map(|key| Grant::WriteValues(key.to_owned()))).chain(locks).collect()
}

fn transaction_from_message(
    caller: &Caller,
    v1::TransactRequest { conditions, writes }: v1::TransactRequest,
) -> Result<Transaction, Refusal> {
    let node = caller.is_node().then(|| caller.node_id());
    let conditions =
        conditions.into_iter().map(|v1::Condition { key, revision }| Condition { key, revision });
    let writes = writes.into_iter().map(|v1::Write { key, value, binding }| {
        let binding = binding.map(|binding| binding_from_message(binding, node)).transpose()?;
        Ok(Write { key, value: value.map(Value), binding })
    });
    Ok((conditions.collect(), writes.collect::<Result<_, Refusal>>()?))
}

/// Convert a binding from its protobuf message. `node` is the calling worker, or `None` for a
/// client.
fn binding_from_message(
    binding: v1::Binding,
    node: Option<NodeId>,
) -> Result<record::Binding, Refusal> {
    let reason = match (binding.to, node) {
        (Some(To::Lock(v1::HeldLock { name, fence })), _) => {
            return Ok(record::Binding::Lock { name, fence });
        }
        (Some(To::NodeId(id)), Some(caller_id)) if id == 0 || id == caller_id => {
            return Ok(record::Binding::Node(caller_id));
        }
        (Some(To::NodeId(_)), Some(_)) => "a value can be bound to no other worker's lease",
        (Some(To::NodeId(_)), None) => "a client has no lease: bind the value to a lock",
        (None, _) => "neither `node_id` nor `lock` is set",
    };
    Err(Refusal::Invalid { field: "binding".into(), why: reason.into() })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_worker_can_bind_a_value_only_to_its_own_lease() {
        let bind = |to, node| binding_from_message(v1::Binding { to }, node);
        assert_eq!(bind(Some(To::NodeId(0)), Some(7)), Ok(record::Binding::Node(7)));
        assert_eq!(bind(Some(To::NodeId(7)), Some(7)), Ok(record::Binding::Node(7)));
        for (to, node) in
            [(Some(To::NodeId(8)), Some(7)), (Some(To::NodeId(0)), None), (None, Some(7))]
        {
            assert!(matches!(bind(to, node), Err(Refusal::Invalid { .. })));
        }
    }
}
