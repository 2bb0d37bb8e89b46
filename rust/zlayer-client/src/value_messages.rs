//! Converts writes and reads of values between the core's types and protobuf messages, in both
//! directions.

use zlayer_core::command::{Condition, HeldLock, Refusal, ValueUpdate, Write};
use zlayer_core::record::{Binding, LockMode, Value};
use zlayer_core::state::ValueRead;
use zlayer_wire::v1::{
    self, acquire_in_mode_request::Mode, binding::To, read_values_request, value_update,
};

/// The conditions and the writes of a transaction.
pub type Transaction = (Vec<Condition>, Vec<Write>);

/// Convert a lock to its message.
pub fn lock_message(HeldLock { name, fence }: HeldLock) -> v1::HeldLock {
    v1::HeldLock { name, fence }
}

/// Convert the mode of a lock to its message.
pub fn mode_message(mode: LockMode) -> Mode {
    match mode {
        LockMode::Shared {} => Mode::Shared(true),
        LockMode::Semaphore { permits } => Mode::Permits(permits),
        LockMode::Claim { attempts } => Mode::ClaimAttempts(attempts),
    }
}

/// Convert the mode of a lock from its message.
pub fn mode_from_message(mode: Mode) -> LockMode {
    match mode {
        Mode::Shared(true) => LockMode::Shared {},
        Mode::Shared(false) => LockMode::Semaphore { permits: 1 },
        Mode::Permits(permits) => LockMode::Semaphore { permits },
        Mode::ClaimAttempts(attempts) => LockMode::Claim { attempts },
    }
}

/// Convert a binding to its message.
pub fn binding_message(binding: Binding) -> v1::Binding {
    let to = match binding {
        Binding::Node(id) => To::NodeId(id),
        Binding::Lock { name, fence } => To::Lock(v1::HeldLock { name, fence }),
    };
    v1::Binding { to: Some(to) }
}

/// Convert a transaction to its message.
pub fn transaction_message(conditions: Vec<Condition>, writes: Vec<Write>) -> v1::TransactRequest {
    let conditions =
        conditions.into_iter().map(|Condition { key, revision }| v1::Condition { key, revision });
    let writes = writes.into_iter().map(|write| v1::Write {
        key: write.key,
        value: write.value.map(|value| value.0),
        binding: write.binding.map(binding_message),
    });
    v1::TransactRequest { conditions: conditions.collect(), writes: writes.collect() }
}

/// Convert a write to its message.
pub fn update_message(update: ValueUpdate) -> value_update::Kind {
    use value_update::Kind;
    match update {
        ValueUpdate::Transact { conditions, writes, ttls_ms } => {
            Kind::Transact(v1::ExpiringTransaction {
                transaction: Some(transaction_message(conditions, writes)),
                ttls_ms: ttls_ms.into_iter().collect(),
            })
        }
        ValueUpdate::Increment { key, by, ttl_ms } => {
            Kind::Increment(v1::Increment { key, by, ttl_ms })
        }
        ValueUpdate::Expire { key, ttl_ms, if_revision } => {
            Kind::Expire(v1::Expire { key, ttl_ms, if_revision })
        }
        ValueUpdate::Enqueue { queue, value } => {
            Kind::Enqueue(v1::Enqueue { queue, value: value.0 })
        }
        ValueUpdate::Complete { queue, fence } => Kind::Complete(v1::Complete { queue, fence }),
        ValueUpdate::PutBack { queue, id } => Kind::PutBack(v1::PutBack { queue, id }),
    }
}

/// Convert a write from its message. `transaction` converts a transaction, whose bindings depend on
/// the caller.
///
/// # Errors
/// [`Refusal::Invalid`] if the kind of write is unknown, and the error of `transaction`.
pub fn update_from_message(
    kind: Option<value_update::Kind>,
    transaction: impl FnOnce(v1::TransactRequest) -> Result<Transaction, Refusal>,
) -> Result<ValueUpdate, Refusal> {
    use value_update::Kind;
    Ok(match kind.ok_or_else(unknown_kind)? {
        Kind::Transact(message) => {
            let (conditions, writes) = transaction(message.transaction.unwrap_or_default())?;
            let ttls_ms = message.ttls_ms.into_iter().collect();
            ValueUpdate::Transact { conditions, writes, ttls_ms }
        }
        Kind::Increment(v1::Increment { key, by, ttl_ms }) => {
            ValueUpdate::Increment { key, by, ttl_ms }
        }
        Kind::Expire(v1::Expire { key, ttl_ms, if_revision }) => {
            ValueUpdate::Expire { key, ttl_ms, if_revision }
        }
        Kind::Enqueue(v1::Enqueue { queue, value }) => {
            ValueUpdate::Enqueue { queue, value: Value(value) }
        }
        Kind::Complete(v1::Complete { queue, fence }) => ValueUpdate::Complete { queue, fence },
        Kind::PutBack(v1::PutBack { queue, id }) => ValueUpdate::PutBack { queue, id },
    })
}

/// Convert a read to its message.
pub fn read_message(read: ValueRead) -> read_values_request::Kind {
    use read_values_request::Kind;
    match read {
        ValueRead::Get { keys } => Kind::Get(v1::Keys { keys }),
        ValueRead::List { prefix, after, limit } => {
            Kind::List(v1::KeyRange { prefix, after, limit: limit.map(|limit| limit as u64) })
        }
        ValueRead::Count { prefix } => Kind::Count(prefix),
        ValueRead::Time {} => Kind::Time(true),
    }
}

/// Convert a read from its message.
///
/// # Errors
/// [`Refusal::Invalid`] if the kind of read is unknown, or the read exceeds a limit.
pub fn read_from_message(kind: Option<read_values_request::Kind>) -> Result<ValueRead, Refusal> {
    use read_values_request::Kind;
    let read = match kind.ok_or_else(unknown_kind)? {
        Kind::Get(v1::Keys { keys }) => ValueRead::Get { keys },
        Kind::List(v1::KeyRange { prefix, after, limit }) => {
            ValueRead::List { prefix, after, limit: limit.map(|limit| limit as usize) }
        }
        Kind::Count(prefix) => ValueRead::Count { prefix },
        Kind::Time(_) => ValueRead::Time {},
    };
    read.check().map(|()| read)
}

fn unknown_kind() -> Refusal {
    let why = "is not set, or is too new for this server: upgrade the servers".into();
    Refusal::Invalid { field: "kind".into(), why }
}
