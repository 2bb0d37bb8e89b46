//! Converts refusals of calls on locks and values to and from gRPC statuses. A status carries the
//! name of the reason, and the refusal's fields in the metadata of `google.rpc.ErrorInfo`.

use std::collections::HashMap;

use serde_json::{Map, Value};
use tonic::{Code, Status};
use tonic_types::StatusExt;
use zlayer_core::command::{Outcome, Refusal};
use zlayer_net::refusal::{self, RETRY_SOON_MS};
use zlayer_raft::ProposeError;
use zlayer_requests::{AdminError, AdminResponse};
use zlayer_wire::Message;
use zlayer_wire::v1::{TransactResult, transact_result};

/// Fields of refusals that are numbers. All others are texts.
const NUMBERS: [&str; 6] = ["fence", "level", "limit", "needed", "node_id", "revision"];

/// Return the gRPC code of a refusal, and the milliseconds after which a retry may succeed.
fn code_and_retry_delay(refusal: &Refusal) -> (Code, Option<u64>) {
    match refusal {
        Refusal::Invalid { .. } | Refusal::InvalidTtl { .. } => (Code::InvalidArgument, None),
        Refusal::NotGranted { .. } | Refusal::NotAssigned { .. } => (Code::PermissionDenied, None),
        Refusal::LockHeld { .. } | Refusal::FeatureLevelTooLow { .. } => {
            (Code::FailedPrecondition, Some(RETRY_SOON_MS))
        }
        _ => (Code::FailedPrecondition, None),
    }
}

/// Return the status of a refusal.
pub fn status_from_refusal(refused: &Refusal) -> Status {
    let (code, retry_after_ms) = code_and_retry_delay(refused);
    // A tagged enum is serialized as an object.
    let mut fields = match serde_json::to_value(refused) {
        Ok(Value::Object(fields)) => fields,
        _ => Map::new(),
    };
    let name = fields.remove("code").and_then(|name| name.as_str().map(str::to_owned));
    let text = |value: Value| match value {
        Value::String(text) => text,
        other => other.to_string(),
    };
    let fields: HashMap<_, _> =
        fields.into_iter().map(|(field, value)| (field, text(value))).collect();
    let name = name.unwrap_or_else(|| "internal".into());
    refusal::status(&name, code, refused.to_string(), retry_after_ms, fields)
}

/// Return whether a status says that a grant is missing.
pub fn is_not_granted(status: &Status) -> bool {
    status.metadata().get(refusal::KEY).is_some_and(|reason| reason == "not_granted")
}

/// Return the status of a call that failed.
pub fn status_from_error(error: &AdminError) -> Status {
    let (name, code) = match error {
        AdminError::Log(error) => match error {
            ProposeError::Overloaded | ProposeError::LogFull { .. } => {
                ("overloaded", Code::ResourceExhausted)
            }
            ProposeError::NotLeader { .. } | ProposeError::NoLeader => {
                ("no_leader", Code::Unavailable)
            }
            // A stopping log may have accepted the command.
            ProposeError::Unknown { .. } | ProposeError::Stopped { .. } => {
                ("outcome_unknown", Code::Unavailable)
            }
        },
        AdminError::Members(_) => ("no_leader", Code::Unavailable),
        AdminError::Artifact(_) | AdminError::Backup { .. } | AdminError::Alone => {
            ("internal", Code::Internal)
        }
    };
    let retry_after_ms = (code != Code::Internal).then_some(RETRY_SOON_MS);
    refusal::status(name, code, error.to_string(), retry_after_ms, HashMap::new())
}

/// Convert the status of a failed call into the call's result. Returns an error instead if nothing
/// was done and a retry may succeed, possibly on another server.
///
/// # Errors
/// Why the call may be repeated.
pub(crate) fn read(status: &Status) -> Result<Result<AdminResponse, AdminError>, String> {
    let info = status.get_details_error_info();
    let reason = info.as_ref().map_or_default(|info| info.reason.to_lowercase());
    let text = status.message().to_owned();
    let failed = |error: ProposeError| Ok(Err(AdminError::Log(error)));
    match reason.as_str() {
        "no_leader"
        | "stopping"
        | "age"
        | "replaced"
        | "certificate_expired"
        | "too_many_connections" => Err(text),
        // The missing node is the caller itself, whose id the status does not name.
        "node_removed" | "unknown_node" => {
            Ok(Ok(Outcome::Refused { refusal: Refusal::NodeNotFound { node_id: 0 } }.into()))
        }
        "overloaded" => failed(ProposeError::Overloaded),
        "outcome_unknown" => {
            // The server's text is this error's, whose first sentence would appear twice.
            let sentence = ProposeError::Unknown { why: String::new() }.to_string();
            let why = text.strip_prefix(&sentence).unwrap_or(&text).to_owned();
            failed(ProposeError::Unknown { why })
        }
        _ => {
            let metadata = info.map_or_default(|info| info.metadata);
            let mut fields: Map<String, Value> = metadata
                .into_iter()
                .map(|(field, text)| {
                    let number = text.parse::<u64>().ok().filter(|_| NUMBERS.contains(&&*field));
                    (field, number.map_or(Value::String(text), Value::from))
                })
                .collect();
            fields.insert("code".into(), reason.into());
            let refusal = serde_json::from_value(Value::Object(fields))
                .unwrap_or(Refusal::Invalid { field: "request".into(), why: text });
            Ok(Ok(Outcome::Refused { refusal }.into()))
        }
    }
}

/// Convert the revision of a transaction, or the status with which it failed, for the response of a
/// batch.
pub fn to_result(written: Result<u64, Status>) -> TransactResult {
    let result = match written {
        Ok(revision) => transact_result::Result::Revision(revision),
        Err(status) => transact_result::Result::Status(status.details().to_vec()),
    };
    TransactResult { result: Some(result) }
}

/// Convert the result of one transaction in a batch, as [`read`] does for a status.
///
/// # Errors
/// Why the transaction may be repeated.
pub(crate) fn read_result(
    result: TransactResult,
) -> Result<Result<AdminResponse, AdminError>, String> {
    let details = match result.result {
        Some(transact_result::Result::Revision(revision)) => {
            return Ok(Ok(Outcome::Written { revision }.into()));
        }
        Some(transact_result::Result::Status(details)) => details,
        None => Vec::new(),
    };
    let decoded = tonic_types::pb::Status::decode(&*details).unwrap_or_default();
    let status = Status::with_details(decoded.code.into(), decoded.message, details.into());
    if status.get_details_error_info().is_none() {
        return Ok(Err(ProposeError::Unknown { why: "the server gave no reason".into() }.into()));
    }
    read(&status)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)] // A test fails by panicking.

    use zlayer_wire::v1::Reason;

    use super::*;
    use zlayer_net::refusal::KEY;

    #[test]
    fn refusals_round_trip_with_a_reason_from_the_proto_file() {
        let name = "7".to_owned();
        let key = "k".to_owned();
        let grant = "lock:7".parse().unwrap();
        for refusal in [
            Refusal::LockHeld { name, owner: "8".into(), fence: 9 },
            Refusal::RevisionMismatch { key: key.clone(), revision: 0 },
            Refusal::Invalid { field: key.clone(), why: "5".into() },
            Refusal::LimitReached { what: "keys".into(), limit: 3 },
            Refusal::BindingEnded { key: key.clone(), to: "lock a".into() },
            Refusal::LockNotHeld { name: "7".into(), fence: 9 },
            Refusal::InvalidTtl { key: "é".into() },
            Refusal::NotACounter { key: key.clone() },
            Refusal::CounterOverflow { key: key.clone() },
            Refusal::NotGranted { node_id: 1_000, grant },
            Refusal::NotAssigned { node_id: 1_000, fence: 7 },
            Refusal::FeatureLevelTooLow { command: key, needed: 3, level: 2 },
        ] {
            let status = status_from_refusal(&refusal);
            let reason = status.metadata().get(KEY).unwrap().to_str().unwrap().to_uppercase();
            assert!(Reason::from_str_name(&format!("REASON_{reason}")).is_some(), "{reason}");
            assert_eq!(read_result(to_result(Err(status.clone()))), read(&status));
            assert_eq!(read(&status), Ok(Ok(Outcome::Refused { refusal }.into())));
        }
    }

    #[test]
    fn only_calls_that_were_certainly_not_executed_are_retried() {
        let unknown = AdminError::Log(ProposeError::Unknown { why: "x".into() });
        assert_eq!(read(&status_from_error(&unknown)), Ok(Err(unknown)));
        let stopped = ProposeError::stopped(&"x").into();
        assert!(matches!(read(&status_from_error(&stopped)), Ok(Err(_))));
        assert!(read(&status_from_error(&ProposeError::NoLeader.into())).is_err());
    }

    #[test]
    fn a_transaction_of_a_batch_is_repeated_only_if_it_was_certainly_not_done() {
        let no_leader = to_result(Err(status_from_error(&ProposeError::NoLeader.into())));
        assert!(read_result(no_leader).is_err());
        for unclear in [to_result(Err(Status::internal("x"))), TransactResult::default()] {
            let answer = read_result(unclear);
            assert!(matches!(answer, Ok(Err(AdminError::Log(ProposeError::Unknown { .. })))));
        }
    }
}
