//! Tests of a connection's task: its size, and wake-ups that come while it is being polled.

#![allow(clippy::unwrap_used)] // A test fails by panicking.

use std::future::poll_fn;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::Wake;

use hyper::rt::Executor;
use zlayer_server_sessions::session::connection::{CallSource, NodeUsage};
use zlayer_server_sessions::session::meter::Metered;
use zlayer_server_sessions::session::service::control_plane;
use zlayer_server_sessions::session::watch::AssignmentStream;

use super::*;
use crate::coordination::handlers::coordination;
use crate::port::compact::Compact;
use crate::port::connection_service::{ConnectionService, PortServices};
use crate::port::grpc::Grpc;
use crate::port::tls_socket::tests::{connected_over, pair};
use crate::relay::forward::Forwarder;
use crate::shared::Shared;
use crate::tests::Fixture;

fn services(shared: &Shared) -> PortServices {
    let forwarder = Arc::new(Forwarder {
        admin: Arc::clone(&shared.admin),
        others: None,
        static_cluster: None,
    });
    let control_plane = control_plane(&shared.sessions);
    let coordination = coordination(&shared.services, &forwarder);
    PortServices { control_plane, coordination }
}

/// Counts the wake-ups of the connection's task.
#[derive(Default)]
struct WakeCount(AtomicUsize);

impl Wake for WakeCount {
    fn wake(self: Arc<Self>) {
        self.0.fetch_add(1, Ordering::Relaxed);
    }
}

/// These sizes are paid for every worker. State that few connections need, or need only at their
/// start, belongs in a box.
#[test]
fn the_state_of_a_quiet_connection_stays_small() {
    // tokio rounds a task up to a multiple of 128 bytes: this is the most that fits in 1,920.
    let driver = size_of::<ConnectionDriver<Compact>>();
    assert!(driver <= 1_808, "{driver}");
    let connection = size_of::<Connection>();
    let watch = size_of::<AssignmentStream>();
    assert!(connection <= 168, "{connection}");
    assert!(watch <= 104, "{watch}");
}

#[tokio::test]
async fn an_ack_during_a_poll_does_not_consume_the_next_wake_up() {
    let (fixture, _effects) = Fixture::new();
    let shared = &fixture.shared;
    let (accepted, dialled) = pair().await;
    let metered = |socket| Metered::new(socket, shared.common.clock, 0);
    // The worker's end is kept open, and silent.
    let (socket, _worker) = connected_over(metered(accepted), metered(dialled)).await;
    let connection = fixture.connect(1_000);
    let caller =
        CallSource { connection: Arc::clone(&connection), usage: Arc::<NodeUsage>::default() };
    let service = ConnectionService::new(Arc::new(services(shared)), caller);
    let permit = shared.port.connections.admit(connection.address.ip()).unwrap();
    let mut driver = Box::pin(ConnectionDriver::new(
        Arc::clone(&shared.sessions),
        Arc::clone(&connection),
        Grpc::new(&shared.sessions, socket, service),
        permit,
    ));

    let answered = Arc::clone(&connection);
    let rounds = Arc::new(AtomicUsize::new(0));
    let counted = Arc::clone(&rounds);
    driver.transport.new_streams.execute(poll_fn(move |_| {
        if counted.fetch_add(1, Ordering::Relaxed) == 0 {
            // Simulate another thread that delivers an ack from the leader.
            Connection::wake(&answered);
        }
        Poll::<()>::Pending
    }));
    let woken = Arc::new(WakeCount::default());
    let waker = Waker::from(Arc::clone(&woken));
    assert!(driver.as_mut().poll(&mut Context::from_waker(&waker)).is_pending());
    assert!(rounds.load(Ordering::Relaxed) > 1, "the answer had a round of its own");
    let before = woken.0.load(Ordering::Relaxed);
    connection.mark_left();
    assert_eq!(woken.0.load(Ordering::Relaxed), before + 1, "the task sleeps, and is woken");
}
