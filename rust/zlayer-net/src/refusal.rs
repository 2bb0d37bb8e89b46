//! Reasons for which a server ends or refuses a session: a gRPC status, and a stable name that the
//! worker acts on.
//!
//! The names are those of the enum `zlayer.cluster.v1.Reason`. A status carries its name twice: in
//! the metadata, and as `google.rpc.ErrorInfo` in the status details, which gRPC libraries of other
//! languages read automatically.

use std::borrow::Cow;
use std::collections::HashMap;
use std::time::Duration;

use tonic::metadata::{MetadataMap, MetadataValue};
use tonic::{Code, Status};
use tonic_types::{ErrorDetails, StatusExt};

/// Metadata key of the reason's name.
pub const KEY: &str = "zlayer-reason";

/// Metadata key of the time after which another attempt makes sense, milliseconds.
pub const RETRY_AFTER_KEY: &str = "zlayer-retry-after-ms";

/// Domain of the reasons in `google.rpc.ErrorInfo`.
pub const DOMAIN: &str = "zlayer.cluster.v1";

/// Delay before retrying after a transient failure, in milliseconds: about one election.
pub const RETRY_SOON_MS: u64 = 1_000;

/// Why a session was refused or ended by the server.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[repr(u8)]
pub enum SessionRefusal {
    /// The node was removed. Terminal: only a new enrolment helps.
    Removed = 1,
    /// The cluster knows no node with the certificate's id. Terminal.
    Unknown = 2,
    /// The certificate's validity ended while the connection was open. Connect again with a new
    /// one.
    CertificateExpired = 3,
    /// A report named another node than the certificate does. Terminal.
    WrongNode = 4,
    /// A report breaks the rules of the stream, or a second stream was opened beside it.
    Protocol = 5,
    /// The worker needs a feature that this server does not have. Terminal.
    Feature = 6,
    /// More reports than the limit.
    TooFast = 7,
    /// Another process of the same node took over. Terminal.
    Superseded = 8,
    /// The lease table is full.
    Full = 9,
    /// The server stops. Try another one.
    Stopping = 10,
    /// The connection has reached its maximum age. Reconnect immediately: the lease continues.
    Aged = 11,
    /// The node opened more connections than one node may have, and this was the oldest.
    TooManyConnections = 12,
    /// There has been no leader for a long time. Try another server.
    NoLeader = 13,
    /// A message is larger than the limit. Terminal.
    TooLarge = 14,
    /// A message or a header can't be decoded. Terminal.
    Malformed = 15,
    /// The leader counts another session of the same process. Continue with that one, or open a new
    /// one.
    Replaced = 16,
    /// Another machine holds this node's identity. Terminal.
    Copied = 17,
    /// The node may still run on another machine. Try again.
    InDoubt = 18,
}

/// All reasons, by their number minus one.
const ALL: [SessionRefusal; 18] = [
    SessionRefusal::Removed,
    SessionRefusal::Unknown,
    SessionRefusal::CertificateExpired,
    SessionRefusal::WrongNode,
    SessionRefusal::Protocol,
    SessionRefusal::Feature,
    SessionRefusal::TooFast,
    SessionRefusal::Superseded,
    SessionRefusal::Full,
    SessionRefusal::Stopping,
    SessionRefusal::Aged,
    SessionRefusal::TooManyConnections,
    SessionRefusal::NoLeader,
    SessionRefusal::TooLarge,
    SessionRefusal::Malformed,
    SessionRefusal::Replaced,
    SessionRefusal::Copied,
    SessionRefusal::InDoubt,
];

impl SessionRefusal {
    /// Return the stable name.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Removed => "node_removed",
            Self::Unknown => "unknown_node",
            Self::CertificateExpired => "certificate_expired",
            Self::WrongNode => "wrong_node_id",
            Self::Protocol => "protocol",
            Self::Feature => "feature",
            Self::TooFast => "rate_limited",
            Self::Superseded => "superseded",
            Self::Full => "full",
            Self::Stopping => "stopping",
            Self::Aged => "age",
            Self::TooManyConnections => "too_many_connections",
            Self::NoLeader => "no_leader",
            Self::TooLarge => "too_large",
            Self::Malformed => "malformed",
            Self::Replaced => "replaced",
            Self::Copied => "identity_copied",
            Self::InDoubt => "machine_in_doubt",
        }
    }

    const fn code(self) -> Code {
        match self {
            Self::Removed | Self::Unknown | Self::WrongNode | Self::Copied => {
                Code::PermissionDenied
            }
            Self::CertificateExpired => Code::Unauthenticated,
            Self::Protocol | Self::TooLarge | Self::Malformed => Code::InvalidArgument,
            Self::Feature => Code::FailedPrecondition,
            Self::TooFast | Self::Full | Self::TooManyConnections => Code::ResourceExhausted,
            Self::Superseded => Code::Aborted,
            Self::Stopping | Self::Aged | Self::NoLeader | Self::Replaced | Self::InDoubt => {
                Code::Unavailable
            }
        }
    }

    const fn text(self) -> &'static str {
        match self {
            Self::Removed => "this node was removed from the cluster",
            Self::Unknown => "this node is not registered in the cluster",
            Self::CertificateExpired => "the client certificate has expired",
            Self::WrongNode => "the node id in the report does not match the certificate",
            Self::Protocol => "a report violates the session protocol",
            Self::Feature => "this server lacks a feature that the worker requires",
            Self::TooFast => "more reports than the limit",
            Self::Superseded => "another session of this node took over",
            Self::Full => "the server has reached its limit of sessions",
            Self::Stopping => "the server is shutting down",
            Self::Aged => "the connection has reached its maximum age; reconnect",
            Self::TooManyConnections => {
                "this node has too many connections, and this was the oldest"
            }
            Self::NoLeader => "the cluster has no leader",
            Self::TooLarge => "the message is larger than the limit",
            Self::Malformed => "the message can't be decoded",
            Self::Replaced => "another session of this process has replaced this one",
            Self::Copied => "another machine is this node",
            Self::InDoubt => "this node may still run on another machine",
        }
    }

    /// Return the time after which another attempt makes sense, milliseconds; `None` if it would be
    /// refused again.
    pub const fn retry_after_ms(self) -> Option<u64> {
        match self {
            // The worker may reconnect immediately, once it has dealt with the cause.
            Self::CertificateExpired | Self::Aged | Self::Replaced => Some(0),
            Self::Protocol
            | Self::TooFast
            | Self::Full
            | Self::InDoubt
            | Self::Stopping
            | Self::TooManyConnections
            | Self::NoLeader => Some(RETRY_SOON_MS),
            Self::Removed
            | Self::Unknown
            | Self::WrongNode
            | Self::Feature
            | Self::Superseded
            | Self::Copied
            | Self::TooLarge
            | Self::Malformed => None,
        }
    }

    /// Return the status that the worker gets.
    pub fn status(self) -> Status {
        self.with_text(self.text()).status()
    }

    /// Return the refusal with a text of its own, which names what was wrong.
    pub fn with_text(self, text: impl Into<Cow<'static, str>>) -> Refused {
        Refused { why: self, text: text.into() }
    }

    /// Read the reason out of a status, on the worker's side.
    pub fn of(status: &Status) -> Option<Self> {
        Self::named(status.metadata().get(KEY)?.to_str().ok()?)
    }

    /// Return the reason with this name, the inverse of [`SessionRefusal::name`].
    pub fn named(name: &str) -> Option<Self> {
        ALL.into_iter().find(|refusal| refusal.name() == name)
    }

    /// Return the reason with this number, the inverse of `self as u8`.
    pub fn from_u8(number: u8) -> Option<Self> {
        ALL.get(usize::from(number).checked_sub(1)?).copied()
    }
}

/// A refusal with the text for the worker.
#[derive(Debug)]
pub struct Refused {
    /// The reason for the refusal.
    pub why: SessionRefusal,
    text: Cow<'static, str>,
}

impl From<SessionRefusal> for Refused {
    fn from(why: SessionRefusal) -> Self {
        why.with_text(why.text())
    }
}

impl Refused {
    /// Return the status that the worker gets.
    pub fn status(self) -> Status {
        let why = self.why;
        let text = self.text.into_owned();
        status(why.name(), why.code(), text, why.retry_after_ms(), HashMap::new())
    }
}

/// Build a status with its reason in both the metadata and the details, as the protocol requires.
/// `fields` go into the details, for programs to read.
pub fn status(
    name: &str,
    code: Code,
    text: String,
    retry_after_ms: Option<u64>,
    fields: impl Into<HashMap<String, String>>,
) -> Status {
    let mut metadata = MetadataMap::new();
    // Names are ASCII.
    if let Ok(name) = MetadataValue::try_from(name) {
        metadata.insert(KEY, name);
    }
    let mut details = ErrorDetails::with_error_info(name.to_ascii_uppercase(), DOMAIN, fields);
    if let Some(wait_ms) = retry_after_ms {
        metadata.insert(RETRY_AFTER_KEY, wait_ms.into());
        details.set_retry_info(Some(Duration::from_millis(wait_ms)));
    }
    Status::with_error_details_and_metadata(code, text, details, metadata)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)] // A test fails by panicking.

    use zlayer_wire::v1::Reason;

    use super::*;

    #[test]
    fn every_refusal_round_trips_as_a_status_and_as_a_number() {
        for refusal in ALL {
            assert_eq!(SessionRefusal::of(&refusal.status()), Some(refusal));
            assert_eq!(SessionRefusal::from_u8(refusal as u8), Some(refusal));
        }
        assert_eq!(SessionRefusal::from_u8(0), None);
        assert_eq!(SessionRefusal::of(&Status::permission_denied("other")), None);
    }

    #[test]
    fn status_details_match_the_trailers_and_the_proto_file() {
        for refusal in ALL {
            let status = refusal.status();
            let info = status.get_details_error_info().unwrap();
            assert_eq!(info.domain, "zlayer.cluster.v1");
            assert_eq!(info.reason.to_lowercase(), refusal.name());
            assert!(
                Reason::from_str_name(&format!("REASON_{}", info.reason)).is_some(),
                "{info:?}"
            );
            let trailer = status.metadata().get(RETRY_AFTER_KEY).map(|wait| wait.to_str().unwrap());
            assert_eq!(trailer, refusal.retry_after_ms().map(|wait| wait.to_string()).as_deref());
            let wait = status.get_details_retry_info().map(|retry| retry.retry_delay.unwrap());
            assert_eq!(wait, refusal.retry_after_ms().map(Duration::from_millis));
        }
    }
}
