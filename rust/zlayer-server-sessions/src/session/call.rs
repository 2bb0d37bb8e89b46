//! Checks of a call before its method sees it: the method, the content type and the deadline.

use std::pin::Pin;
use std::task::Context;
use std::time::Duration;

use http::header::CONTENT_TYPE;
use http::{HeaderMap, Request, Response, StatusCode};
use tokio::time::{Instant, Sleep, sleep_until, timeout_at};
use tonic::body::Body;
use tonic::{Code, Status};
use zlayer_net::refusal::{Refused, SessionRefusal};
use zlayer_wire::v1::{control_plane_service_server, coordination_service_server};

use super::connection::{CallSource, Connection};
use super::state::Sessions;

/// A service of the port.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CalledService {
    /// Sessions of workers.
    ControlPlane,
    /// Locks, values and watches.
    Coordination,
}

/// The services by name, with their methods.
const SERVICES: [(&str, CalledService, &[&str]); 2] = [
    (
        control_plane_service_server::SERVICE_NAME,
        CalledService::ControlPlane,
        &["ReportStatus", "WatchAssignments", "SendLogs"],
    ),
    (
        coordination_service_server::SERVICE_NAME,
        CalledService::Coordination,
        &[
            "AcquireLock",
            "AcquireInMode",
            "RenewLocks",
            "AwaitLocks",
            "ReleaseLock",
            "GetLock",
            "GetValue",
            "ListValues",
            "Transact",
            "TransactBatch",
            "TransactIfHeld",
            "DeletePrefix",
            "UpdateValues",
            "ReadValues",
            "SnapshotValues",
            "WatchValues",
            "ListServers",
            "ListNodes",
            "WatchEvents",
            "WatchServices",
            "GetReplicaMaterial",
            "FindUnlistedLanes",
        ],
    ),
];

/// Content type of gRPC; `+proto` and parameters may follow.
const GRPC: &[u8] = b"application/grpc";

/// The header that carries the caller's timeout.
const TIMEOUT_KEY: &str = "grpc-timeout";

/// Maximum length, in characters, of a caller's string that an error quotes.
pub(crate) const QUOTED_MAX: usize = 100;

/// The deadline that the caller has set for a call.
#[derive(Debug, Clone, Copy)]
pub struct Deadline(Instant);

impl Deadline {
    /// Return a timer that fires at the deadline.
    pub fn sleep(self) -> Pin<Box<Sleep>> {
        Box::pin(sleep_until(self.0))
    }
}

/// Whether the deadline of a call has passed. If not, the task is woken at the deadline.
pub fn is_over(deadline: &mut Option<Pin<Box<Sleep>>>, cx: &mut Context<'_>) -> bool {
    deadline.as_mut().is_some_and(|deadline| deadline.as_mut().poll(cx).is_ready())
}

/// Wait for the response of a call, but not beyond its deadline. A stream continues after its
/// initial response.
///
/// # Errors
/// The call's own error. A missed deadline is a response with that status.
pub async fn until_deadline<E>(
    answer: impl Future<Output = Result<Response<Body>, E>>,
    deadline: Deadline,
) -> Result<Response<Body>, E> {
    timeout_at(deadline.0, answer).await.unwrap_or_else(|_| Ok(deadline_exceeded().into_http()))
}

/// Make the status that ends a call at its deadline.
pub fn deadline_exceeded() -> Status {
    Status::deadline_exceeded("the call's grpc-timeout is over")
}

/// Why a call is refused.
#[derive(Debug)]
pub enum CallError {
    /// The content type is not gRPC's.
    ContentType,
    /// There is no such method here; the text names it.
    Unimplemented(String),
    /// The `grpc-timeout` header can't be parsed.
    Timeout,
}

impl CallError {
    /// Return the response that refuses the call.
    pub fn response(self) -> Response<Body> {
        match self {
            // HTTP 415 is what gRPC asks for.
            Self::ContentType => {
                let mut response = Response::new(Body::default());
                *response.status_mut() = StatusCode::UNSUPPORTED_MEDIA_TYPE;
                response
            }
            Self::Unimplemented(text) => Status::unimplemented(text).into_http(),
            Self::Timeout => {
                let text = "the header grpc-timeout has to be 1 to 8 digits and one of HMSmun";
                SessionRefusal::Malformed.with_text(text).status().into_http()
            }
        }
    }
}

/// Extract the caller from a request.
///
/// # Errors
/// The caller's connection is refusing all requests.
pub fn caller<T>(
    sessions: &Sessions,
    request: &mut tonic::Request<T>,
) -> Result<CallSource, Status> {
    let caller = source(request)?;
    check_served(sessions, &caller.connection)?;
    Ok(caller)
}

/// Extract the caller from a request, without checking its connection.
///
/// # Errors
/// The request did not come through the port.
pub(crate) fn source<T>(request: &mut tonic::Request<T>) -> Result<CallSource, Status> {
    let source = request.extensions_mut().remove::<CallSource>();
    source.ok_or_else(|| Status::internal("a request without its connection"))
}

/// Check that a connection's requests are served.
///
/// # Errors
/// The connection is refusing all requests.
pub fn check_served(sessions: &Sessions, connection: &Connection) -> Result<(), Status> {
    connection.refused().map_or(Ok(()), |refusal| Err(refuse(sessions, refusal.into())))
}

/// Count a refusal, and return its status.
pub(crate) fn refuse(sessions: &Sessions, refused: Refused) -> Status {
    sessions.metrics.sessions_refused.add(refused.why.name());
    refused.status()
}

/// Check a call; return the service that it is for, and its deadline if it has one.
///
/// # Errors
/// [`CallError`] if the content type, the method or the timeout is invalid.
pub fn check<B>(request: &Request<B>) -> Result<(CalledService, Option<Deadline>), CallError> {
    if !is_grpc(request.headers()) {
        return Err(CallError::ContentType);
    }
    let called = find_method(request.uri().path()).map_err(CallError::Unimplemented)?;
    let Some(timeout) = request.headers().get(TIMEOUT_KEY) else { return Ok((called, None)) };
    let wait = parse_timeout(timeout.as_bytes()).ok_or(CallError::Timeout)?;
    // A deadline that overflows the clock counts as no deadline.
    Ok((called, Instant::now().checked_add(wait).map(Deadline)))
}

fn is_grpc(headers: &HeaderMap) -> bool {
    let kind = headers.get(CONTENT_TYPE).map_or(&b""[..], |value| value.as_bytes());
    let Some((start, rest)) = kind.split_at_checked(GRPC.len()) else { return false };
    start.eq_ignore_ascii_case(GRPC) && matches!(rest.first(), None | Some(b'+' | b';'))
}

fn find_method(path: &str) -> Result<CalledService, String> {
    let (service, method) = path.trim_start_matches('/').rsplit_once('/').unwrap_or((path, ""));
    let quoted = |name: &str| name.chars().take(QUOTED_MAX).collect::<String>();
    let Some((name, called, methods)) = SERVICES.iter().find(|(name, ..)| *name == service) else {
        let served = SERVICES.map(|(name, ..)| name).join(" and ");
        return Err(format!(
            "{} is not served at this TLS server name, only {served} are; enrolment, health and reflection are at \
             join.<cluster id>.zlayer.internal",
            quoted(service)
        ));
    };
    if methods.contains(&method) {
        Ok(*called)
    } else {
        Err(format!("{name} has no method {}", quoted(method)))
    }
}

/// Parse the value of `grpc-timeout`.
fn parse_timeout(text: &[u8]) -> Option<Duration> {
    let (unit, digits) = text.split_last()?;
    if !(1..=8).contains(&digits.len()) || !digits.iter().all(u8::is_ascii_digit) {
        return None;
    }
    let count: u64 = std::str::from_utf8(digits).ok()?.parse().ok()?;
    Some(match unit {
        b'H' => Duration::from_secs(count * 3_600),
        b'M' => Duration::from_secs(count * 60),
        b'S' => Duration::from_secs(count),
        b'm' => Duration::from_millis(count),
        b'u' => Duration::from_micros(count),
        b'n' => Duration::from_nanos(count),
        _ => return None,
    })
}

/// Map tonic's status for an unreadable message to this protocol's refusal; `None` for any other
/// status.
pub fn unreadable(status: &Status) -> Option<Refused> {
    let text = status.message().to_owned();
    match status.code() {
        Code::OutOfRange => Some(SessionRefusal::TooLarge.with_text(text)),
        // The methods themselves never answer INTERNAL.
        Code::Internal => Some(SessionRefusal::Malformed.with_text(text)),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)] // A test fails by panicking.

    use super::*;

    #[test]
    fn a_timeout_is_digits_and_a_unit() {
        for (text, wait) in [
            ("1H", Some(Duration::from_secs(3_600))),
            ("2M", Some(Duration::from_secs(120))),
            ("99999999S", Some(Duration::from_secs(99_999_999))),
            ("250m", Some(Duration::from_millis(250))),
            ("7u", Some(Duration::from_micros(7))),
            ("0n", Some(Duration::ZERO)),
            ("", None),
            ("S", None),
            ("1", None),
            ("1s", None),
            ("+1S", None),
            ("-1S", None),
            ("1 S", None),
            ("100000000S", None),
        ] {
            assert_eq!(parse_timeout(text.as_bytes()), wait, "{text:?}");
        }
    }

    #[test]
    fn only_grpc_content_types_are_accepted() {
        for (kind, is_taken) in [
            ("application/grpc", true),
            ("Application/GRPC", true),
            ("application/grpc+proto", true),
            ("application/grpc;x=y", true),
            ("application/grpc-web", false),
            ("application/grp", false),
            ("text/plain", false),
            ("", false),
        ] {
            let mut headers = HeaderMap::new();
            headers.insert(CONTENT_TYPE, kind.parse().unwrap());
            assert_eq!(is_grpc(&headers), is_taken, "{kind}");
        }
        assert!(!is_grpc(&HeaderMap::new()));
    }
}
