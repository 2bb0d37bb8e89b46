//! Reports on a worker's stream: valid ones, and those that the server refuses.

use futures_util::stream;
use http::StatusCode;
use tonic::Code;
use zlayer_core::command::{Command, Outcome};
use zlayer_net::refusal::SessionRefusal;
use zlayer_wire::v1::{Hello, ReportStatusRequest, Resources};

use crate::cluster::Cluster;
use crate::raw::{Frames, REPORT_STATUS, message};
use crate::transports::over_both;
use crate::worker::{Worker, hello, refusal, soon};

over_both!(
    each_report_is_answered_with_the_lease_and_the_next_beat,
    reported_resource_usage_is_shown,
    the_next_ack_reports_draining,
    s11_another_workers_id_in_a_report_ends_the_session_and_touches_no_lease,
    a_hello_belongs_in_the_first_report_and_only_there,
    a_report_out_of_sequence_is_refused_and_renews_nothing,
    a_process_without_an_incarnation_is_refused,
    s18_an_unknown_required_feature_is_refused_by_name,
    reports_above_the_rate_end_the_session_and_reconnecting_does_not_reset_the_burst,
);

async fn each_report_is_answered_with_the_lease_and_the_next_beat() {
    let cluster = Cluster::start();
    let (id, leaf) = cluster.enrol();
    let worker = Worker::dial(&cluster, &leaf).await.unwrap();
    let mut session = worker.open().await.unwrap();
    for beat in 1..=5 {
        let report = if beat == 1 { hello(7) } else { ReportStatusRequest::default() };
        let ack = session.ask(report).await.unwrap();
        assert_eq!((ack.seq, ack.ttl_ms, ack.grace_ms), (beat, 600_000, 10_000));
        assert!((1..=600_000).contains(&ack.next_beat_in_ms), "{ack:?}");
        assert!(!ack.draining);
    }
    cluster.wait_state(id, "Ready");
    let shown = cluster.show(id);
    assert_eq!(shown["connected"], true);
    assert_eq!(shown["incarnation"], "7");
    assert_eq!(shown["ttl_ms"], 600_000);
    assert!((1..=610_000).contains(&shown["lease_remaining_ms"].as_u64().unwrap()));
    assert!(shown["next_beat_in_ms"].as_u64().unwrap() <= 600_000);
    assert!(shown["address"].as_str().unwrap().starts_with("127.0.0.1:"));
    assert_eq!((cluster.metric("beats_total"), cluster.metric("acks_total")), (5, 5));
    cluster.wait_event_kinds(id, &["joined"]);
}

async fn reported_resource_usage_is_shown() {
    let cluster = Cluster::start();
    let (id, leaf) = cluster.enrol();
    let (_worker, mut session) = Worker::join(&cluster, &leaf).await;
    assert!(cluster.show(id)["resources"].is_null());
    let resources = Resources {
        cpu_millicores: u32::MAX,
        memory_bytes: u64::MAX,
        disk_bytes: 3,
        disk_free_bytes: 4,
    };
    let report =
        ReportStatusRequest { resources: Some(resources), ..ReportStatusRequest::default() };
    session.ask(report).await.unwrap();
    // A report without resources keeps the previous values.
    session.beat().await.unwrap();
    let shown = &cluster.show(id)["resources"];
    assert_eq!(shown["cpu_millicores"], u32::MAX);
    assert_eq!(shown["memory_bytes"], u64::MAX);
    assert_eq!(shown["disk_bytes"], 3);
}

async fn the_next_ack_reports_draining() {
    let cluster = Cluster::limited(|limits| limits.beats_per_second_per_worker = 0);
    let (id, leaf) = cluster.enrol();
    let (_worker, mut session) = Worker::join(&cluster, &leaf).await;
    for draining in [true, false] {
        cluster.propose(Command::SetDraining {
            node_id: id,
            draining,
            force: false,
            keep_serving: false,
            reason: String::new(),
        });
        cluster.wait_state(id, if draining { "Draining" } else { "Ready" });
        // Loop, because the connection is notified a moment after the command is applied.
        while session.beat().await.unwrap().draining != draining {}
    }
    // A new connection gets the draining flag with its first ack.
    cluster.propose(Command::SetDraining {
        node_id: id,
        draining: true,
        force: false,
        keep_serving: false,
        reason: String::new(),
    });
    let worker = Worker::dial(&cluster, &leaf).await.unwrap();
    let mut session = worker.open().await.unwrap();
    assert!(session.ask(hello(7)).await.unwrap().draining);
}

async fn s11_another_workers_id_in_a_report_ends_the_session_and_touches_no_lease() {
    let cluster = Cluster::limited(|limits| limits.beats_per_second_per_worker = 0);
    let (mine, leaf) = cluster.enrol();
    let (theirs, of_them) = cluster.enrol();
    let (_other, mut other) = Worker::join(&cluster, &of_them).await;
    let leases = |cluster: &Cluster| cluster.show(theirs)["last_beat_ago_ms"].as_u64().unwrap();
    for named in [theirs, 1, mine + 1_000, u64::MAX] {
        let (worker, mut session) = Worker::join(&cluster, &leaf).await;
        let mut watch = worker.watch(0).await.unwrap();
        // Read the snapshot now: none is sent once the connection has been refused.
        soon("the snapshot", watch.message()).await.unwrap().unwrap();
        // A report may name the worker's own id.
        session
            .ask(ReportStatusRequest { node_id: mine, ..ReportStatusRequest::default() })
            .await
            .unwrap();
        let (before, beats) = (leases(&cluster), cluster.metric("beats_total"));
        let lie =
            ReportStatusRequest { node_id: named, leaving: true, ..ReportStatusRequest::default() };
        assert_eq!(refusal(&session.ask(lie).await.unwrap_err()), SessionRefusal::WrongNode);
        // The connection's other streams end too.
        let ended = soon("the watch", watch.message()).await.unwrap_err();
        assert_eq!(refusal(&ended), SessionRefusal::WrongNode);
        assert_eq!(cluster.metric("beats_total"), beats);
        assert!(leases(&cluster) >= before, "the other's lease was renewed");
        // A wrong id in the hello is refused too.
        let worker = Worker::dial(&cluster, &leaf).await.unwrap();
        let mut session = worker.open().await.unwrap();
        let lie = ReportStatusRequest { node_id: named, ..hello(7) };
        assert_eq!(refusal(&session.ask(lie).await.unwrap_err()), SessionRefusal::WrongNode);
    }
    other.beat().await.unwrap();
    cluster.wait_event_kinds(theirs, &["joined"]);
    assert_eq!(cluster.metric("sessions_refused_total_wrong_node_id"), 8);
}

async fn a_hello_belongs_in_the_first_report_and_only_there() {
    let cluster = Cluster::start();
    let (id, leaf) = cluster.enrol();
    for first in [
        ReportStatusRequest::default(),
        ReportStatusRequest { leaving: true, ..Default::default() },
    ] {
        let worker = Worker::dial(&cluster, &leaf).await.unwrap();
        let mut session = worker.open().await.unwrap();
        assert_eq!(refusal(&session.ask(first).await.unwrap_err()), SessionRefusal::Protocol);
    }
    cluster.wait_event_kinds(id, &[""; 0]);
    let (_worker, mut session) = Worker::join(&cluster, &leaf).await;
    let refused = session.ask(hello(7)).await.unwrap_err();
    assert_eq!(refusal(&refused), SessionRefusal::Protocol);
    assert!(refused.message().contains("hello"), "{refused:?}");
}

async fn a_report_out_of_sequence_is_refused_and_renews_nothing() {
    let cluster = Cluster::start();
    let (id, leaf) = cluster.enrol();
    for first in [0, 2, u64::MAX] {
        let worker = Worker::dial(&cluster, &leaf).await.unwrap();
        let reports = stream::iter([ReportStatusRequest { seq: first, ..hello(7) }]);
        let mut acks = worker.report(reports).await.unwrap();
        let refused = soon("a refusal", acks.message()).await.unwrap_err();
        assert_eq!(refusal(&refused), SessionRefusal::Protocol, "{first}");
        assert!(refused.message().contains(&format!("seq {first}:")), "{refused:?}");
    }
    cluster.wait_event_kinds(id, &[""; 0]);
    for next in [0, 1, 3] {
        let worker = Worker::dial(&cluster, &leaf).await.unwrap();
        let second = ReportStatusRequest { seq: next, ..ReportStatusRequest::default() };
        let reports = stream::iter([ReportStatusRequest { seq: 1, ..hello(7) }, second]);
        let mut acks = Box::pin(worker.report(reports)).await.unwrap();
        assert_eq!(soon("an ack", acks.message()).await.unwrap().unwrap().seq, 1);
        let refused = soon("a refusal", acks.message()).await.unwrap_err();
        assert_eq!(refusal(&refused), SessionRefusal::Protocol, "{next}");
    }
    assert_eq!(cluster.metric("beats_total"), 3, "the hellos alone");
}

async fn a_process_without_an_incarnation_is_refused() {
    let cluster = Cluster::start();
    let (id, leaf) = cluster.enrol();
    let worker = Worker::dial(&cluster, &leaf).await.unwrap();
    let mut session = worker.open().await.unwrap();
    let refused = session.ask(hello(0)).await.unwrap_err();
    assert_eq!(refusal(&refused), SessionRefusal::Protocol);
    assert!(refused.message().contains("incarnation"), "{refused:?}");
    cluster.wait_event_kinds(id, &[""; 0]);
}

async fn s18_an_unknown_required_feature_is_refused_by_name() {
    let cluster = Cluster::start();
    let (id, leaf) = cluster.enrol();
    let worker = Worker::dial(&cluster, &leaf).await.unwrap();
    let mut session = worker.open().await.unwrap();
    let needs = Hello {
        incarnation: 7,
        version: "99".into(),
        required_features: vec!["assignments.v9".into()],
        ..Hello::default()
    };
    let report = ReportStatusRequest { hello: Some(needs), ..ReportStatusRequest::default() };
    let refused = session.ask(report).await.unwrap_err();
    assert_eq!(refusal(&refused), SessionRefusal::Feature);
    assert!(refused.message().contains("assignments.v9"), "{refused:?}");
    assert_eq!(cluster.show(id)["connected"], false);
    cluster.wait_event_kinds(id, &[""; 0]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn one_connection_carries_one_session_at_a_time() {
    let cluster = Cluster::start();
    let (id, leaf) = cluster.enrol();
    let (worker, mut session) = Worker::join(&cluster, &leaf).await;
    let refused = worker.open().await.unwrap_err();
    assert_eq!(refusal(&refused), SessionRefusal::Protocol);
    assert!(refused.message().contains("one ReportStatus at a time"), "{refused:?}");
    session.beat().await.unwrap();
    cluster.wait_state(id, "Ready");
    // A second stream is allowed once the first has ended.
    drop(session);
    cluster.wait_state(id, "Suspect");
    let mut session = worker.open().await.unwrap();
    session.ask(hello(7)).await.unwrap();
    cluster.wait_state(id, "Ready");
    cluster.wait_event_kinds(id, &["joined", "suspect", "recovered"]);
}

async fn reports_above_the_rate_end_the_session_and_reconnecting_does_not_reset_the_burst() {
    let cluster = Cluster::limited(|limits| limits.beats_per_second_per_worker = 1);
    let (_, leaf) = cluster.enrol();
    let (_, of_another) = cluster.enrol();
    let (_worker, mut session) = Worker::join(&cluster, &leaf).await;
    // The limit allows a burst of four seconds' worth of reports, including the hello, plus the
    // refill during this test.
    let mut taken = 1;
    let ended = loop {
        match session.beat().await {
            Ok(_) => taken += 1,
            Err(ended) => break ended,
        }
        assert!(taken < 100, "there is no limit");
    };
    assert_eq!(refusal(&ended), SessionRefusal::TooFast);
    assert!(taken >= 4, "{taken}");
    let mut tries = 0;
    while let Ok(worker) = Worker::dial(&cluster, &leaf).await {
        let mut session = worker.open().await.unwrap();
        match session.ask(hello(7)).await {
            Ok(_) => tries += 1,
            Err(ended) => {
                assert_eq!(refusal(&ended), SessionRefusal::TooFast);
                break;
            }
        }
        assert!(tries < 100, "a new connection starts a new burst");
    }
    let (_worker, mut session) = Worker::join(&cluster, &of_another).await;
    session.beat().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_stream_that_ends_without_a_departure_makes_the_node_suspect() {
    let cluster = Cluster::start();
    let (id, leaf) = cluster.enrol();
    let worker = Worker::dial(&cluster, &leaf).await.unwrap();
    let mut acks =
        worker.report(stream::iter([ReportStatusRequest { seq: 1, ..hello(7) }])).await.unwrap();
    assert_eq!(acks.message().await.unwrap().unwrap().seq, 1);
    assert_eq!(acks.message().await.unwrap(), None);
    cluster.wait("suspect", |cluster| cluster.event_kinds(id) == ["joined", "suspect"]);
    assert_eq!(cluster.show(id)["reason"], "connection_lost");
}

/// Messages that can't be decoded: the stream ends with a named reason, and the connection serves the next stream.
#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn s18_unreadable_messages_end_their_stream_with_a_named_reason() {
    let cluster = Cluster::start();
    let (id, leaf) = cluster.enrol();
    let limit = cluster.options.limits.message_bytes_max;
    let mut frames = Frames::open(&cluster, &leaf).await;
    let hello_message = [8, 1, 0x1a, 2, 8, 7];
    let (too_large, malformed) = (SessionRefusal::TooLarge, SessionRefusal::Malformed);
    let bad: [(&str, Vec<u8>, SessionRefusal); 8] = [
        ("a byte beyond the limit", message(0, &vec![0; limit + 1]), too_large),
        ("4 MiB announced", vec![0, 0, 0x40, 0, 0], too_large),
        ("4 GiB announced", vec![0, 0xff, 0xff, 0xff, 0xff], too_large),
        ("compressed", message(1, &hello_message), malformed),
        ("a flag that is none", message(7, &hello_message), malformed),
        ("a wrong wire type", message(0, &[0x1d, 0, 0, 0, 0]), malformed),
        ("a length beyond the end", message(0, &[0x1a, 100, 8, 7]), malformed),
        ("bad UTF-8", message(0, &[0x1a, 4, 0x12, 2, 0xff, 0xff]), malformed),
    ];
    for (what, body, why) in bad {
        let ended = frames.report(&body).await;
        assert_eq!(refusal(&ended), why, "{what}: {ended:?}");
        assert!(!ended.message().contains("panic"), "{what}: {ended:?}");
    }
    cluster.wait_event_kinds(id, &[""; 0]);
    // Unknown fields from a later version are ignored.
    let mut later = hello_message.to_vec();
    later.extend([0xf8, 7, 1, 0x82, 8, 3, 1, 2, 3]);
    let _open = frames.first_ack(&message(0, &later)).await;
    cluster.wait_state(id, "Ready");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn s18_an_unreadable_watch_request_is_refused_with_a_named_reason() {
    let cluster = Cluster::start();
    let (_, leaf) = cluster.enrol();
    let mut frames = Frames::open(&cluster, &leaf).await;
    let limit = cluster.options.limits.message_bytes_max;
    for (what, body, why) in [
        ("a byte beyond the limit", message(0, &vec![0; limit + 1]), SessionRefusal::TooLarge),
        ("4 GiB announced", vec![0, 0xff, 0xff, 0xff, 0xff], SessionRefusal::TooLarge),
        ("compressed", message(1, &[8, 1]), SessionRefusal::Malformed),
        ("a wrong wire type", message(0, &[0x0d, 0, 0, 0, 0]), SessionRefusal::Malformed),
    ] {
        let ended =
            frames.call("zlayer.cluster.v1.ControlPlaneService/WatchAssignments", &body).await;
        assert_eq!(refusal(&ended), why, "{what}: {ended:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn s29_an_unknown_service_or_method_is_named_in_its_refusal() {
    let cluster = Cluster::start();
    let (_, leaf) = cluster.enrol();
    let mut frames = Frames::open(&cluster, &leaf).await;
    for (path, named) in [
        ("zlayer.cluster.v1.EnrollmentService/Register", "zlayer.cluster.v1.EnrollmentService is"),
        ("zlayer.cluster.v1.ControlPlaneService/Other", "no method Other"),
        ("grpc.health.v1.Health/Check", "grpc.health.v1.Health is not served"),
        ("grpc.reflection.v1.ServerReflection/ServerReflectionInfo", "are at join."),
        ("x", "x is not served"),
    ] {
        let ended = frames.call(path, &message(0, &[])).await;
        assert_eq!(ended.code(), Code::Unimplemented, "{path}: {ended:?}");
        assert!(ended.message().contains(named), "{path}: {ended:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn non_grpc_requests_are_refused() {
    let cluster = Cluster::start();
    let (id, leaf) = cluster.enrol();
    let mut frames = Frames::open(&cluster, &leaf).await;
    let body = message(0, &[8, 1, 0x1a, 2, 8, 7]);
    for kind in ["text/plain", "application/json", "application/grpc-web"] {
        let response = frames.with_header(REPORT_STATUS, "content-type", kind, &body).await;
        assert_eq!(response.status(), StatusCode::UNSUPPORTED_MEDIA_TYPE, "{kind}");
    }
    cluster.wait_event_kinds(id, &[""; 0]);
    let response =
        frames.with_header(REPORT_STATUS, "content-type", "application/grpc+proto", &body);
    assert_eq!(response.await.status(), StatusCode::OK);
    cluster.wait_state(id, "Ready");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_call_ends_at_the_deadline_that_its_caller_gave_it() {
    let cluster = Cluster::start();
    let (id, leaf) = cluster.enrol();
    let mut frames = Frames::open(&cluster, &leaf).await;
    for (path, body) in [
        (REPORT_STATUS, message(0, &[8, 1, 0x1a, 2, 8, 7])),
        ("zlayer.cluster.v1.ControlPlaneService/WatchAssignments", message(0, &[])),
    ] {
        let response = frames.with_header(path, "grpc-timeout", "300m", &body).await;
        let ended = crate::raw::end_of(response.into_body()).await;
        assert_eq!(ended.code(), Code::DeadlineExceeded, "{path}: {ended:?}");
        let refused = frames.with_header(path, "grpc-timeout", "soon", &body).await;
        let refused = tonic::Status::from_header_map(refused.headers()).unwrap();
        assert_eq!(refusal(&refused), SessionRefusal::Malformed, "{path}");
    }
    cluster.wait_event_kinds(id, &["joined", "suspect"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_wait_for_a_lock_ends_at_its_deadline() {
    let cluster = Cluster::start();
    cluster.wait_metric("feature_level", 3);
    let (id, leaf) = cluster.enrol();
    let name = format!("session/{id}/a");
    let acquire = |holder: char| Command::AcquireLock {
        name: name.clone(),
        holder: holder.to_string().repeat(32),
        owner: String::new(),
        ttl_ms: 60_000,
        queue: true,
    };
    assert!(matches!(cluster.propose(acquire('a')), Outcome::Locked { .. }));
    let Outcome::Queued { fence, .. } = cluster.propose(acquire('b')) else { panic!("it is free") };
    // `AwaitLocksRequest` with this lock and `wait_ms` 60,000.
    let mut lock = vec![0x0a, name.len() as u8];
    lock.extend(name.as_bytes());
    lock.extend([0x10, u8::try_from(fence).unwrap()]);
    let body = [&[0x0a, lock.len() as u8], &lock[..], &[0x10, 0xe0, 0xd4, 0x03]].concat();
    let mut frames = Frames::open(&cluster, &leaf).await;
    let path = "zlayer.cluster.v1.CoordinationService/AwaitLocks";
    let response = frames.with_header(path, "grpc-timeout", "300m", &message(0, &body)).await;
    let ended = tonic::Status::from_header_map(response.headers()).unwrap();
    assert_eq!(ended.code(), Code::DeadlineExceeded, "{ended:?}");
}
