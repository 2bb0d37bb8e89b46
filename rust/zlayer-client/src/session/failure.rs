//! Why a dial or a session ended: a human-readable cause, and a kind that the protocol acts on.

use std::error::Error;

use rustls::{AlertDescription, CertificateError};
use tonic::{Code, Status};
use zlayer_net::refusal::SessionRefusal;

/// How the protocol reacts to a failure.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FailureKind {
    /// Dial again, with the backoff for a lost connection or a failed dial.
    Lost,
    /// The server asked for a new connection: dial immediately, unless a dial is in progress.
    Aged,
    /// The cluster does not know this node any more. Retried slowly.
    Removed,
    /// Another process took over the session. From a server that lacks the `replaced` refusal, the
    /// cause may instead be an abandoned hello of this process.
    Superseded,
    /// Another machine holds this node's identity. Never retried.
    Copied,
    /// The cluster refuses this worker for another lasting reason. Retried slowly.
    Refused,
}

/// Why a dial or a session ended.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{why}")]
pub struct Failure {
    /// How to react.
    pub kind: FailureKind,
    /// Human-readable cause, on one line.
    pub why: String,
    /// The server gave the cause; otherwise this end noticed it.
    pub by_server: bool,
}

impl Failure {
    pub(crate) fn lost(why: impl Into<String>) -> Self {
        Self { kind: FailureKind::Lost, why: why.into(), by_server: false }
    }

    /// Read the failure out of the status that ended a stream.
    pub(crate) fn from_status(status: &Status) -> Self {
        let kind = match SessionRefusal::of(status) {
            Some(SessionRefusal::Aged | SessionRefusal::Replaced) => FailureKind::Aged,
            Some(SessionRefusal::Removed | SessionRefusal::Unknown) => FailureKind::Removed,
            Some(SessionRefusal::Superseded) => FailureKind::Superseded,
            Some(SessionRefusal::Copied) => FailureKind::Copied,
            Some(
                SessionRefusal::WrongNode
                | SessionRefusal::Feature
                | SessionRefusal::TooLarge
                | SessionRefusal::Malformed,
            ) => FailureKind::Refused,
            // These are transient. Even an expired certificate is about to be renewed.
            Some(
                SessionRefusal::CertificateExpired
                | SessionRefusal::Protocol
                | SessionRefusal::TooFast
                | SessionRefusal::Full
                | SessionRefusal::InDoubt
                | SessionRefusal::TooManyConnections
                | SessionRefusal::NoLeader
                | SessionRefusal::Stopping,
            ) => FailureKind::Lost,
            None => match status.code() {
                Code::PermissionDenied | Code::Unauthenticated => FailureKind::Refused,
                _ => FailureKind::Lost,
            },
        };
        let why = match status.source() {
            Some(source) => describe(source),
            None if status.message().is_empty() => format!("the server said {:?}", status.code()),
            None => status.message().to_owned(),
        };
        Self { kind, why, by_server: status.source().is_none() }
    }
}

/// Return the most precise text of an error and its sources: a TLS cause in plain words, or the
/// innermost error.
pub(crate) fn describe(error: &(dyn Error + 'static)) -> String {
    let mut innermost = error.to_string();
    let mut next = Some(error);
    while let Some(error) = next {
        if let Some(text) = error.downcast_ref::<rustls::Error>().and_then(tls_reason) {
            return text.into();
        }
        innermost = error.to_string();
        next = match error.downcast_ref::<std::io::Error>().and_then(std::io::Error::get_ref) {
            Some(inner) => Some(inner),
            None => error.source(),
        };
    }
    innermost
}

/// Plain words for the TLS errors that an operator can act on.
fn tls_reason(error: &rustls::Error) -> Option<&'static str> {
    Some(match error {
        rustls::Error::InvalidCertificate(reason) => match reason {
            CertificateError::UnknownIssuer | CertificateError::BadSignature => {
                "the server's certificate is not signed by this cluster's CA"
            }
            CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. } => {
                "the server's certificate is not for a server of this cluster"
            }
            CertificateError::Expired | CertificateError::ExpiredContext { .. } => {
                "the server's certificate has expired"
            }
            CertificateError::NotValidYet | CertificateError::NotValidYetContext { .. } => {
                "the server's certificate is not valid yet: compare the clocks"
            }
            CertificateError::InvalidPurpose | CertificateError::InvalidPurposeContext { .. } => {
                "the server's certificate is not for servers"
            }
            _ => "the server's certificate can't be accepted",
        },
        rustls::Error::AlertReceived(alert) => return alert_reason(*alert),
        rustls::Error::InvalidMessage(_) => "the server does not speak TLS",
        rustls::Error::PeerIncompatible(_) => "the server offers no TLS 1.3",
        rustls::Error::NoApplicationProtocol => "the server does not support HTTP/2",
        _ => return None,
    })
}

fn alert_reason(alert: AlertDescription) -> Option<&'static str> {
    Some(match alert {
        AlertDescription::CertificateExpired => {
            "the server refused this certificate: it has expired"
        }
        AlertDescription::UnknownCA => {
            "the server refused this certificate: it is not signed by the server's CA"
        }
        AlertDescription::BadCertificate
        | AlertDescription::UnsupportedCertificate
        | AlertDescription::CertificateRevoked
        | AlertDescription::CertificateUnknown
        | AlertDescription::AccessDenied
        | AlertDescription::DecryptError => "the server refused this certificate",
        AlertDescription::ProtocolVersion => "the server offers no TLS 1.3",
        AlertDescription::UnrecognisedName => "the server is of another cluster",
        AlertDescription::NoApplicationProtocol => "the server does not support HTTP/2",
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use std::io;

    use super::*;

    #[test]
    fn each_refusal_has_the_kind_that_fits_it() {
        for (refusal, kind) in [
            (SessionRefusal::Removed, FailureKind::Removed),
            (SessionRefusal::Unknown, FailureKind::Removed),
            (SessionRefusal::CertificateExpired, FailureKind::Lost),
            (SessionRefusal::WrongNode, FailureKind::Refused),
            (SessionRefusal::Protocol, FailureKind::Lost),
            (SessionRefusal::Feature, FailureKind::Refused),
            (SessionRefusal::TooFast, FailureKind::Lost),
            (SessionRefusal::Superseded, FailureKind::Superseded),
            (SessionRefusal::Copied, FailureKind::Copied),
            (SessionRefusal::InDoubt, FailureKind::Lost),
            (SessionRefusal::Full, FailureKind::Lost),
            (SessionRefusal::Stopping, FailureKind::Lost),
            (SessionRefusal::Aged, FailureKind::Aged),
            (SessionRefusal::Replaced, FailureKind::Aged),
            (SessionRefusal::TooManyConnections, FailureKind::Lost),
            (SessionRefusal::NoLeader, FailureKind::Lost),
            (SessionRefusal::TooLarge, FailureKind::Refused),
            (SessionRefusal::Malformed, FailureKind::Refused),
        ] {
            let failure = Failure::from_status(&refusal.status());
            assert_eq!(failure.kind, kind, "{refusal:?}");
            assert!(!failure.why.is_empty());
        }
        let denied = Failure::from_status(&Status::permission_denied("no"));
        assert_eq!(
            denied,
            Failure { kind: FailureKind::Refused, why: "no".into(), by_server: true }
        );
        assert_eq!(Failure::from_status(&Status::unavailable("x")).kind, FailureKind::Lost);
    }

    #[test]
    fn a_tls_reason_is_found_below_other_errors() {
        let unknown = rustls::Error::InvalidCertificate(CertificateError::UnknownIssuer);
        let wrapped = io::Error::new(io::ErrorKind::InvalidData, unknown);
        assert_eq!(
            describe(&wrapped),
            "the server's certificate is not signed by this cluster's CA"
        );
        let alert = rustls::Error::AlertReceived(AlertDescription::CertificateExpired);
        let wrapped = io::Error::other(io::Error::new(io::ErrorKind::InvalidData, alert));
        assert_eq!(describe(&wrapped), "the server refused this certificate: it has expired");
        assert_eq!(describe(&io::Error::other("innermost")), "innermost");
    }
}
