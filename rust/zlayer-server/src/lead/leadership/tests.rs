//! Tests of a worker's departure that is committed late, or never.

#![allow(clippy::unwrap_used)] // A test fails by panicking.

use std::sync::Arc;

use futures_util::{FutureExt, StreamExt, stream};
use tokio::time::Instant;
use tonic::Streaming;
use tonic::codec::{Codec, EncodeBody};
use zlayer_core::liveness::{Event, SessionId};
use zlayer_core::record::Liveness;
use zlayer_net::refusal::SessionRefusal;
use zlayer_server_sessions::session::connection::{CallSource, Connection, NodeUsage};
use zlayer_server_sessions::session::report::{LEAVING_LIMIT, ReportStream};
use zlayer_wire::codec::SmallCodec;
use zlayer_wire::v1::{Hello, ReportStatusRequest};

use super::adopt_session;
use crate::tests::Fixture;

const NODE: u64 = 1_000;

/// The stream of a worker whose only report says that it leaves, its session and its connection.
fn goodbye(fixture: &Fixture) -> (ReportStream, SessionId, Arc<Connection>) {
    let liveness = Liveness::Suspect;
    let epoch = 0;
    fixture.shared.sessions.leases.engine.handle(Event::Enrolled { node: NODE, liveness, epoch });
    let hello = Some(Hello { incarnation: 7, ..Hello::default() });
    let report = ReportStatusRequest { seq: 1, hello, leaving: true, ..Default::default() };
    let mut codec = SmallCodec::<ReportStatusRequest, ReportStatusRequest>::default();
    let body = EncodeBody::new_client(codec.encoder(), stream::iter([Ok(report)]), None, None);
    let inbound = Streaming::new_request(codec.decoder(), body, None, None);
    let connection = fixture.connect(NODE);
    let caller =
        CallSource { connection: Arc::clone(&connection), usage: Arc::<NodeUsage>::default() };
    let session = SessionId(fixture.shared.sessions.registry.next_id());
    let sessions = Arc::clone(&fixture.shared.sessions);
    (ReportStream::new(sessions, caller, session, inbound, None), session, connection)
}

#[tokio::test(start_paused = true)]
async fn a_departure_that_is_never_committed_times_out() {
    let (fixture, _effects) = Fixture::new();
    // No ticker runs, so the engine's proposals are never committed.
    let (mut stream, ..) = goodbye(&fixture);
    let start = Instant::now();
    let refused = stream.next().await.unwrap().unwrap_err();
    // Time is paused, and advances only to the next timer.
    assert_eq!(start.elapsed().as_secs(), LEAVING_LIMIT.as_secs());
    assert_eq!(SessionRefusal::of(&refused), Some(SessionRefusal::NoLeader), "{refused:?}");
    assert!(SessionRefusal::NoLeader.retry_after_ms().is_some());
}

#[tokio::test]
async fn a_departure_reaches_a_leader_that_is_elected_concurrently() {
    let (fixture, _effects) = Fixture::new();
    let shared = &fixture.shared;
    let (mut stream, session, connection) = goodbye(&fixture);
    shared.sessions.leases.engine.end_leadership();
    assert!(stream.next().now_or_never().is_none(), "there is no leader");

    // Simulate that the sessions were listed just before the departure was recorded.
    let mut info = shared.sessions.local.all(shared.sessions.common.clock.now()).remove(0);
    info.flags.leaving = false;
    let liveness = Liveness::Ready;
    let epoch = 1;
    let loaded = Event::Loaded { node: NODE, liveness, epoch, incarnation: 7, ttl_ms: 1_000 };
    shared.sessions.leases.engine.begin_leadership([loaded]);
    adopt_session(&shared.sessions, info);
    assert_eq!(
        shared.sessions.leases.engine.stats().leaves,
        1,
        "the new leader knows that it leaves"
    );
    connection.mark_left();
    assert_eq!(stream.next().await.unwrap().unwrap().seq, 1);
    assert!(stream.next().await.is_none());
    assert!(shared.sessions.local.connection(session).is_none());
}
