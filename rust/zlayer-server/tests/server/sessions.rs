//! Life cycle of a session: watched, superseded, aged, lost, and ended by leaving or by removal.

use std::time::{Duration, Instant};

use zlayer_net::refusal::SessionRefusal;
use zlayer_requests::options::ServerLimits;
use zlayer_wire::v1::watch_assignments_response::Kind;

use crate::cluster::Cluster;
use crate::paused_time::PausedTime;
use crate::transports::over_both;
use crate::worker::{Session, Worker, hello, refusal, soon};

over_both!(
    a_departure_is_acknowledged_once_it_is_committed,
    the_first_report_may_announce_a_departure,
    a_lost_connection_makes_the_node_suspect_while_its_lease_lasts,
    a_silent_worker_is_unreachable_once_its_lease_has_ended_and_recovers_on_the_same_stream,
    another_process_with_the_same_identity_is_reported_and_the_older_session_closed,
    a_reconnecting_process_replaces_its_session_silently,
    a_late_report_on_an_older_stream_is_refused,
    a_connection_beyond_the_nodes_limit_closes_its_oldest,
    a_connection_at_its_maximum_age_is_replaced_without_making_the_node_suspect,
    a_worker_that_does_not_come_back_after_a_hand_over_is_suspect,
    s12_a_removed_node_loses_its_streams_within_5_s_and_cannot_reconnect,
    s12_a_node_that_is_removed_while_it_connects_gets_no_session,
);

/// Time between two beats of a test's worker.
const PAUSE: Duration = Duration::from_millis(5);

/// The value for server timeouts that a test sets. It lets even a busy machine open a session and a
/// watch.
const TIMEOUT_MS: u64 = 2_000;

/// Send beats until the server ends the session; return its status.
async fn beat_until_refused(session: &mut Session) -> SessionRefusal {
    loop {
        match session.beat().await {
            Ok(_) => tokio::time::sleep(PAUSE).await,
            Err(ended) => return refusal(&ended),
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_watch_starts_with_an_empty_snapshot_and_lasts_as_long_as_the_connection() {
    let cluster = Cluster::start();
    let (_, leaf) = cluster.enrol();
    let (worker, mut session) = Worker::join(&cluster, &leaf).await;
    let mut watches = Vec::new();
    // A first watch, a repeated watch, and watches from revisions that never existed all get a
    // snapshot.
    for last_revision in [0, 0, 1, u64::MAX] {
        let mut watch = worker.watch(last_revision).await.unwrap();
        let event = soon("a snapshot", watch.message()).await.unwrap().unwrap();
        assert_eq!(event.revision, 0);
        assert!(matches!(event.kind, Some(Kind::Snapshot(_))));
        watches.push(watch);
    }
    // The watches stay silent, and heartbeats still work.
    for watch in &mut watches {
        let more = tokio::time::timeout(Duration::from_millis(20), watch.message()).await;
        assert!(more.is_err(), "{more:?}");
    }
    session.beat().await.unwrap();
    cluster.node.shutdown(crate::cluster::PATIENCE);
    for mut watch in watches {
        let ended = soon("the end", watch.message()).await.unwrap_err();
        assert_eq!(refusal(&ended), SessionRefusal::Stopping);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_watch_without_a_session_changes_nothing_and_outlives_the_first_request_timeout() {
    let cluster = Cluster::limited(|limits| limits.first_request_timeout_ms = TIMEOUT_MS);
    let (id, leaf) = cluster.enrol();
    let worker = Worker::dial(&cluster, &leaf).await.unwrap();
    let mut watch = worker.watch(0).await.unwrap();
    watch.message().await.unwrap().unwrap();
    tokio::time::sleep(Duration::from_millis(TIMEOUT_MS * 3 / 2)).await;
    let mut session = worker.open().await.unwrap();
    session.ask(hello(7)).await.unwrap();
    cluster.wait_state(id, "Ready");
    // A connection without any stream is closed.
    drop((watch, session));
    cluster.wait_metric("connections_closed_total", 1);
}

async fn a_departure_is_acknowledged_once_it_is_committed() {
    let cluster = Cluster::start();
    let (id, leaf) = cluster.enrol();
    let (worker, mut session) = Worker::join(&cluster, &leaf).await;
    session.leave().await.unwrap();
    assert_eq!(cluster.show(id)["state"], "Left", "the answer came first");
    cluster.wait_event_kinds(id, &["joined", "left"]);
    let ended = session.next().await.unwrap_err();
    assert_eq!(ended.code(), tonic::Code::Ok, "{ended:?}");
    drop(worker);
    cluster.wait_metric("connections_closed_total", 1);
    cluster.wait_event_kinds(id, &["joined", "left"]);
    assert_eq!(cluster.metric("leases"), 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_worker_that_left_may_come_back_and_leave_again_on_the_same_connection() {
    let cluster = Cluster::start();
    let (id, leaf) = cluster.enrol();
    let (worker, mut session) = Worker::join(&cluster, &leaf).await;
    for round in 1..=5 {
        session.leave().await.unwrap();
        assert_eq!(cluster.show(id)["state"], "Left", "round {round}: the answer came first");
        session.next().await.unwrap_err();
        session = worker.open().await.unwrap();
        session.ask(hello(7)).await.unwrap();
        cluster.wait_state(id, "Ready");
    }
}

async fn the_first_report_may_announce_a_departure() {
    let cluster = Cluster::start();
    let (id, leaf) = cluster.enrol();
    let worker = Worker::dial(&cluster, &leaf).await.unwrap();
    let mut session = worker.open().await.unwrap();
    session.ask(zlayer_wire::v1::ReportStatusRequest { leaving: true, ..hello(7) }).await.unwrap();
    assert_eq!(cluster.show(id)["state"], "Left");
}

async fn a_lost_connection_makes_the_node_suspect_while_its_lease_lasts() {
    let cluster = Cluster::start();
    let (id, leaf) = cluster.enrol();
    let (worker, session) = Worker::join(&cluster, &leaf).await;
    cluster.wait_state(id, "Ready");
    drop((worker, session));
    cluster.wait_state(id, "Suspect");
    assert_eq!(cluster.show(id)["reason"], "connection_lost");
    assert!(cluster.show(id)["lease_remaining_ms"].as_u64().unwrap() > 300_000);
    // The same worker process reconnects.
    let _joined = Worker::join(&cluster, &leaf).await;
    cluster.wait_state(id, "Ready");
    cluster.wait_event_kinds(id, &["joined", "suspect", "recovered"]);
}

async fn a_silent_worker_is_unreachable_once_its_lease_has_ended_and_recovers_on_the_same_stream() {
    let time = PausedTime::new();
    let cluster = Cluster::with_clock(time.clock(), |options| {
        options.ttl.min_ttl_secs = 1;
        options.ttl.grace_secs = 1;
    });
    let (id, leaf) = cluster.enrol();
    let (_worker, mut session) = Worker::join(&cluster, &leaf).await;
    cluster.wait_state(id, "Ready");
    cluster.wait("Unreachable", |cluster| {
        time.step([&cluster.node]);
        cluster.show(id)["state"] == "Unreachable"
    });
    let silent = Duration::from_millis(cluster.clock.now().0);
    assert!(silent >= Duration::from_secs(2), "expired early: {silent:?}");
    assert_eq!(cluster.show(id)["connected"], false);
    session.beat().await.unwrap();
    cluster.wait_state(id, "Ready");
    cluster.wait_event_kinds(id, &["joined", "unreachable", "recovered"]);
}

async fn another_process_with_the_same_identity_is_reported_and_the_older_session_closed() {
    let cluster = Cluster::start();
    let (id, leaf) = cluster.enrol();
    let (first, mut old) = Worker::join(&cluster, &leaf).await;
    let mut watch = first.watch(0).await.unwrap();
    watch.message().await.unwrap();
    cluster.wait_state(id, "Ready");
    let second = Worker::dial(&cluster, &leaf).await.unwrap();
    let mut new = second.open().await.unwrap();
    new.ask(hello(8)).await.unwrap();
    assert_eq!(refusal(&old.next().await.unwrap_err()), SessionRefusal::Superseded);
    let ended = soon("the watch", watch.message()).await.unwrap_err();
    assert_eq!(refusal(&ended), SessionRefusal::Superseded);
    new.beat().await.unwrap();
    cluster.wait_metric("duplicate_sessions_total", 1);
    cluster.wait("the new process is recorded", |c| c.show(id)["incarnation"] == "8");
    cluster.wait_event_kinds(id, &["joined", "joined"]);
    assert_eq!(cluster.show(id)["state"], "Ready");
}

async fn a_reconnecting_process_replaces_its_session_silently() {
    let cluster = Cluster::start();
    let (id, leaf) = cluster.enrol();
    let (_first, mut old) = Worker::join(&cluster, &leaf).await;
    let (_second, mut new) = Worker::join(&cluster, &leaf).await;
    new.beat().await.unwrap();
    // The old session can no longer renew the lease, and its next heartbeat is refused.
    assert_eq!(refusal(&old.beat().await.unwrap_err()), SessionRefusal::Replaced);
    new.beat().await.unwrap();
    cluster.wait_event_kinds(id, &["joined"]);
    assert_eq!(cluster.metric("sessions_replaced_total"), 1);
    assert_eq!(cluster.metric("duplicate_sessions_total"), 0);
    assert_eq!(cluster.metric("connected_workers"), 1);
}

async fn a_late_report_on_an_older_stream_is_refused() {
    let cluster = Cluster::start();
    let (id, leaf) = cluster.enrol();
    let late = Worker::dial(&cluster, &leaf).await.unwrap();
    let mut slow = late.open().await.unwrap();
    let (_worker, mut session) = Worker::join(&cluster, &leaf).await;
    assert_eq!(refusal(&slow.ask(hello(7)).await.unwrap_err()), SessionRefusal::Replaced);
    session.beat().await.unwrap();
    cluster.wait_event_kinds(id, &["joined"]);
}

async fn a_connection_beyond_the_nodes_limit_closes_its_oldest() {
    let cluster = Cluster::limited(|limits| limits.connections_per_node_max = 2);
    let (id, leaf) = cluster.enrol();
    let (_, of_another) = cluster.enrol();
    let (_other, mut other) = Worker::join(&cluster, &of_another).await;
    let (first, mut oldest) = Worker::join(&cluster, &leaf).await;
    let second = Worker::dial(&cluster, &leaf).await.unwrap();
    let mut watch = second.watch(0).await.unwrap();
    watch.message().await.unwrap();
    oldest.beat().await.unwrap();
    let (_third, mut newest) = Worker::join(&cluster, &leaf).await;
    let why = SessionRefusal::TooManyConnections;
    assert_eq!(refusal(&oldest.next().await.unwrap_err()), why, "a client must not end for good");
    drop(first);
    newest.beat().await.unwrap();
    other.beat().await.unwrap();
    cluster.wait("two are left", |cluster| cluster.metric("open_connections") == 3);
    cluster.wait_state(id, "Ready");
}

async fn a_connection_at_its_maximum_age_is_replaced_without_making_the_node_suspect() {
    let cluster = Cluster::limited(|limits| {
        limits.connection_age_ms = TIMEOUT_MS;
        limits.beats_per_second_per_worker = 0;
    });
    let (id, leaf) = cluster.enrol();
    let (mut worker, mut session) = Worker::join(&cluster, &leaf).await;
    for opened in 2..=4 {
        let mut watch = worker.watch(0).await.unwrap();
        watch.message().await.unwrap();
        assert_eq!(beat_until_refused(&mut session).await, SessionRefusal::Aged);
        let ended = soon("the watch", watch.message()).await.unwrap_err();
        assert_eq!(refusal(&ended), SessionRefusal::Aged);
        assert_eq!(cluster.show(id)["state"], "Ready", "before it is back");
        (worker, session) = Worker::join(&cluster, &leaf).await;
        cluster.wait_metric("connections_opened_total", opened);
        cluster.wait_metric("connections_closed_total", opened - 1);
    }
    session.beat().await.unwrap();
    cluster.wait_event_kinds(id, &["joined"]);
    assert_eq!(cluster.metric("suspects_total"), 0);
}

async fn a_worker_that_does_not_come_back_after_a_hand_over_is_suspect() {
    let cluster = Cluster::limited(|limits| limits.connection_age_ms = TIMEOUT_MS);
    let (id, leaf) = cluster.enrol();
    let dialled = Instant::now();
    let (_worker, mut session) = Worker::join(&cluster, &leaf).await;
    assert_eq!(refusal(&session.next().await.unwrap_err()), SessionRefusal::Aged);
    cluster.wait_event_kinds(id, &["joined", "suspect"]);
    assert_eq!(cluster.show(id)["state"], "Suspect");
    // With jitter, a connection lives up to 10 % longer than its maximum age.
    let least = Duration::from_millis(TIMEOUT_MS * 11 / 10) + Duration::from_secs(1);
    assert!(dialled.elapsed() > least, "it had no time to come back");
}

async fn s12_a_removed_node_loses_its_streams_within_5_s_and_cannot_reconnect() {
    let cluster = Cluster::start();
    let (id, leaf) = cluster.enrol();
    let (_, of_another) = cluster.enrol();
    let (_other, mut other) = Worker::join(&cluster, &of_another).await;
    let (first, mut session) = Worker::join(&cluster, &leaf).await;
    let second = Worker::dial(&cluster, &leaf).await.unwrap();
    let mut watches = vec![first.watch(0).await.unwrap(), second.watch(0).await.unwrap()];
    for watch in &mut watches {
        watch.message().await.unwrap();
    }
    let idle = Worker::dial(&cluster, &leaf).await.unwrap();
    // A client is done with the handshake before the server is.
    cluster.wait_metric("connections_opened_total", 4);
    cluster.wait_event_kinds(id, &["joined"]); // The answer to a hello does not wait for the log.
    cluster.remove(id);
    assert_eq!(refusal(&session.next().await.unwrap_err()), SessionRefusal::Removed);
    for mut watch in watches {
        let ended = soon("a watch", watch.message()).await.unwrap_err();
        assert_eq!(refusal(&ended), SessionRefusal::Removed);
    }
    cluster.wait("its connections are closed", |c| c.metric("open_connections") == 1);
    // The maximum age is too long to have closed these connections, so the removal did.
    let limits = ServerLimits::default();
    let patience_ms = crate::cluster::PATIENCE.as_millis() as u64;
    assert!(limits.connection_age_ms > patience_ms);
    idle.open().await.unwrap_err();
    let again = Worker::dial(&cluster, &leaf).await.unwrap();
    assert_eq!(again.refused().await, SessionRefusal::Removed);
    other.beat().await.unwrap();
    assert!(cluster.node.node_json(id).is_none());
    cluster.wait_event_kinds(id, &["joined", "removed"]);
    assert_eq!((cluster.metric("nodes"), cluster.metric("leases")), (1, 1));
}

async fn s12_a_node_that_is_removed_while_it_connects_gets_no_session() {
    let cluster = Cluster::start();
    for _ in 0..10 {
        let (id, leaf) = cluster.enrol();
        let dialling = Worker::dial(&cluster, &leaf);
        let removing = async { cluster.remove(id) };
        let (dialled, ()) = tokio::join!(dialling, removing);
        if let Ok(worker) = dialled
            && let Ok(mut session) = worker.open().await
        {
            session.ask(hello(7)).await.unwrap_err();
        }
    }
    cluster.wait("all are closed", |cluster| cluster.metric("open_connections") == 0);
    assert_eq!((cluster.metric("nodes"), cluster.metric("leases")), (0, 0));
}
