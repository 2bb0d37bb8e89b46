//! Converts values, locks and transactions between the core's types and protobuf messages.

use futures_util::stream;
use zlayer_core::access::grant::Grant;
use zlayer_core::command::{Command, Condition, HeldLock, Refusal, Write};
use zlayer_core::record::{self, NodeId, Value, ValueRecord};
use zlayer_core::state::ValueListing;
use zlayer_wire::v1::{self, binding::To};

use super::caller::Caller;
use super::message_budget::MessageBudget;
use super::watching::Responses;

/// Convert the core's record of a value.
pub(super) fn message(record: &ValueRecord) -> v1::Value {
    let to = record.binding.as_ref().map(|binding| match binding.clone() {
        record::Binding::Node(id) => To::NodeId(id),
        record::Binding::Lock { name, fence } => To::Lock(v1::HeldLock { name, fence }),
    });
    v1::Value {
        key: record.key.clone(),
        value: record.value.0.clone(),
        revision: record.revision,
        created_revision: record.created_revision,
        binding: to.map(|to| v1::Binding { to: Some(to) }),
    }
}

/// Return the responses of a snapshot. Each part is converted only when the caller is ready for it.
pub(super) fn snapshot_parts(mut listing: ValueListing) -> Responses<v1::SnapshotValuesResponse> {
    Box::pin(stream::iter(std::iter::from_fn(move || {
        if listing.is_finished() {
            return None;
        }
        let mut budget = MessageBudget::default();
        let values =
            listing.take_part(|record| Some(message(record)).filter(|value| budget.try_add(value)));
        let more = !listing.is_finished();
        Some(Ok(v1::SnapshotValuesResponse { values, revision: listing.revision(), more }))
    })))
}

/// Convert a lock from its protobuf message.
pub(super) fn lock_from_message(v1::HeldLock { name, fence }: v1::HeldLock) -> HeldLock {
    HeldLock { name, fence }
}

/// Convert a lock to its protobuf message.
pub(super) fn lock_message(HeldLock { name, fence }: HeldLock) -> v1::HeldLock {
    v1::HeldLock { name, fence }
}

/// Return the grants that a transaction needs, and its command.
///
/// # Errors
/// [`Refusal::Invalid`] if a binding is not allowed.
pub(super) fn transaction(
    caller: &Caller,
    request: v1::TransactRequest,
) -> Result<(Vec<Grant>, Command), Refusal> {
    let v1::TransactRequest { conditions, writes } = request;
    let read = conditions.iter().map(|condition| Grant::ReadValues(condition.key.clone()));
    let written = writes.iter().map(|write| Grant::WriteValues(write.key.clone()));
    let mut needed: Vec<Grant> = read.chain(written).collect();
    let node = caller.is_node().then(|| caller.node_id());
    for write in &writes {
        if let Some(To::Lock(lock)) = write.binding.as_ref().and_then(|binding| binding.to.as_ref())
        {
            needed.extend(caller.grant_for_lock(&lock.name));
        }
    }
    let conditions = conditions
        .into_iter()
        .map(|v1::Condition { key, revision }| Condition { key, revision })
        .collect();
    let writes = writes.into_iter().map(|v1::Write { key, value, binding }| {
        let binding = binding.map(|binding| binding_from_message(binding, node)).transpose()?;
        Ok(Write { key, value: value.map(Value), binding })
    });
    Ok((needed, Command::Transact { conditions, writes: writes.collect::<Result<_, _>>()? }))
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
