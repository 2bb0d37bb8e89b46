//! The requests that a server handles, and their encoding between servers.

#![warn(clippy::wildcard_enum_match_arm)]

use std::time::Duration;

use serde::{Deserialize, Serialize};
use zlayer_core::command::Command;
use zlayer_core::desired::{DesiredState, ItemKey, Lineage};
use zlayer_core::state::desired_key_of;
use zlayer_peers::COMMAND_LIMIT;
use zlayer_raft::{MembershipError, ProposeError, pack_command, unpack_command};
use zlayer_requests::options::MemberOptions;
use zlayer_requests::{
    AdminError, AdminRequest, AdminResponse, Effect, Policy, Route, TimeLimit,
    WorkerReportsRequest, classify_command,
};
use zlayer_scheduler::scheduling::{ApplicationRequest, ServiceRequest, Submission};

/// Time limit for long requests. A new server may have to receive the whole log first.
const ADMIN_LIMIT: Duration = Duration::from_secs(70);

/// Time limit for announcing this server's address, and for similar notices.
pub const ANNOUNCE_LIMIT: Duration = Duration::from_secs(2);

/// Prefix of a request in `MessagePack`: a map with the single key `command`. No JSON starts with
/// these bytes.
const PACKED_COMMAND: &[u8] = b"\x81\xa7command";

/// Maximum nesting depth of a packed command: twice that of a bound value in a transaction in a
/// batch.
const PACKED_DEPTH_MAX: usize = 16;

/// A request from a server's embedding program, or from another server.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ControlRequest {
    /// Propose a command.
    Command(#[serde(deserialize_with = "zlayer_requests::deserialize_command")] Command),
    /// Handle an admin request. Its name on the wire is `asked`, as in earlier releases.
    #[serde(rename = "asked")]
    Admin(AdminRequest),
    /// Use this address for the sender from now on.
    Announce(MemberOptions),
    /// Accept the reports of the sender's workers.
    WorkerReports(WorkerReportsRequest),
    /// In mode `static`: adopt desired state from the sender, which is the leader.
    Adopt(Vec<DesiredState>),
    /// In mode `static`: return the desired state that the sender is missing, given the lineages
    /// that it has.
    ReadDesired(Vec<(ItemKey, Lineage)>),
    /// In mode `static`: mark the sender as left, because its process with this incarnation is
    /// stopping.
    Leave(u64),
}

impl ControlRequest {
    /// Return how the request is routed and retried.
    pub fn policy(&self) -> Policy {
        let policy = |route, effect, limit| Policy { route, effect, limit, since: 1 };
        match self {
            Self::Admin(request) => request.policy(),
            Self::Command(command) => {
                // In mode `static` the leader decides only about the desired state.
                let is_desired = desired_key_of(command).is_some();
                let route = if is_desired { Route::Leader } else { Route::RaftLeader };
                policy(route, classify_command(command).0, TimeLimit::Short)
            }
            Self::WorkerReports(_) => policy(Route::Leader, Effect::Background, TimeLimit::Short),
            Self::Announce(_) | Self::Adopt(_) | Self::ReadDesired(_) | Self::Leave(_) => {
                policy(Route::RaftLeader, Effect::Idempotent, TimeLimit::Notice)
            }
        }
    }

    /// Encode the request for another server, as JSON. Writes of values use `MessagePack`, which
    /// avoids base64.
    ///
    /// # Errors
    /// The request can't be serialized.
    pub fn encode(&self) -> Result<Vec<u8>, String> {
        if let Self::Command(
            command @ (Command::Put { .. }
            | Command::Transact { .. }
            | Command::UpdateValues { .. }
            | Command::Batch { .. }),
        ) = self
        {
            let mut bytes = PACKED_COMMAND.to_vec();
            return pack_command(&mut bytes, command).map(|()| bytes);
        }
        serde_json::to_vec(self).map_err(|error| error.to_string())
    }

    /// Decode either format of [`ControlRequest::encode`].
    ///
    /// # Errors
    /// The bytes are not a request.
    pub fn decode(bytes: &[u8]) -> Result<Self, String> {
        match bytes.strip_prefix(PACKED_COMMAND) {
            Some(packed) => unpack_command(packed, PACKED_DEPTH_MAX).map(Self::Command),
            None => serde_json::from_slice(bytes).map_err(|error| error.to_string()),
        }
    }

    /// Time limit for another server's response.
    pub fn limit(&self) -> Duration {
        match self.policy().limit {
            TimeLimit::Notice => ANNOUNCE_LIMIT,
            TimeLimit::Short => COMMAND_LIMIT,
            TimeLimit::Long => ADMIN_LIMIT,
        }
    }

    /// Return a copy of an apply request with `delay` added to its age; `None` for other requests,
    /// or if the delay is under a millisecond.
    pub fn aged_by(&self, delay: Duration) -> Option<Box<Self>> {
        let delay_ms = u64::try_from(delay.as_millis()).ok().filter(|delay_ms| *delay_ms > 0)?;
        let aged = |apply: Submission| {
            Some(Submission { age_ms: apply.age_ms.saturating_add(delay_ms), ..apply })
        };
        let request = if let Self::Admin(AdminRequest::ChangeService(request)) = self {
            let submission = aged(request.submission?);
            AdminRequest::ChangeService(ServiceRequest { submission, ..request.clone() })
        } else if let Self::Admin(AdminRequest::ChangeApplication(request)) = self {
            let submission = aged(request.submission?);
            AdminRequest::ChangeApplication(ApplicationRequest { submission, ..request.clone() })
        } else {
            return None;
        };
        Some(Box::new(Self::Admin(request)))
    }
}

/// Decode another server's response.
///
/// # Errors
/// The reason why the outcome is unknown. That includes the other server stopping: if its error
/// were passed on, the caller would conclude that this server has stopped.
pub fn decode_response(bytes: &[u8]) -> Result<Result<AdminResponse, AdminError>, String> {
    match serde_json::from_slice(bytes) {
        Ok(Err(
            error @ (AdminError::Log(ProposeError::Stopped { .. })
            | AdminError::Members(MembershipError::Stopped { .. })),
        )) => Err(error.to_string()),
        Ok(answer) => Ok(answer),
        Err(error) => Err(format!("the answer can't be read: {error}")),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)] // A test fails by panicking.

    use super::*;

    fn batch(writes: Vec<Command>) -> Command {
        Command::Batch { writes }
    }

    #[test]
    fn the_stop_of_another_server_leaves_the_outcome_unknown() {
        let decoded = |error: ProposeError| {
            decode_response(
                &serde_json::to_vec(&Err::<AdminResponse, _>(AdminError::Log(error))).unwrap(),
            )
        };
        assert!(decoded(ProposeError::stopped(&"shut down")).unwrap_err().ends_with("shut down"));
        let refused = decoded(ProposeError::NoLeader);
        assert!(matches!(refused, Ok(Err(AdminError::Log(ProposeError::NoLeader)))));
    }

    #[test]
    fn a_write_round_trips_in_both_encodings() {
        let delete = Command::Delete { key: "a".into(), if_revision: Some(3) };
        let request = ControlRequest::Command(batch(vec![delete]));
        let packed = request.encode().unwrap();
        assert!(packed.starts_with(PACKED_COMMAND));
        for bytes in [packed, serde_json::to_vec(&request).unwrap()] {
            assert_eq!(ControlRequest::decode(&bytes).unwrap(), request);
        }
    }

    #[test]
    fn a_packed_command_that_is_nested_too_deeply_is_refused() {
        let nested = (0..PACKED_DEPTH_MAX).fold(batch(Vec::new()), |inner, _| batch(vec![inner]));
        let bytes = ControlRequest::Command(nested).encode().unwrap();
        assert_eq!(ControlRequest::decode(&bytes).unwrap_err(), "depth limit exceeded");
    }
}
