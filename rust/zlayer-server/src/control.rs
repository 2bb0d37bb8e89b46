//! The control thread: accepts connections, runs the ticker, and shuts the server down in order.

use std::convert::Infallible;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use tokio::runtime::Runtime;

use tokio::time::{Instant, sleep};
use zlayer_net::accept::{BoundListener, Listener};
use zlayer_net::port_metrics::RejectionLog;
use zlayer_net::refusal::SessionRefusal;
use zlayer_net::task::boxed;
use zlayer_peers::PeerNet;
use zlayer_server_sessions::session::service::control_plane;

use super::coordination::handlers::coordination;
use super::lead::ticker::Ticker;
use super::port::connection_service::PortServices;
use super::port::guests::GuestAcceptor;
use super::port::serve::serve;
use super::port::shards::Shards;
use super::relay::forward::Forwarder;
use super::shared::Shared;

/// Time for the final statuses to reach the workers at shutdown: twice the time that a connection
/// takes to close.
const DRAIN_TIMEOUT: Duration = Duration::from_millis(500);

/// Interval between log lines about rejected connections.
const LOG_INTERVAL: Duration = Duration::from_secs(60);

/// Interval between checks for connections that are still open at shutdown.
const DRAIN_POLL_INTERVAL: Duration = Duration::from_millis(10);

/// The resources that the control thread owns.
pub(super) struct ControlThread {
    pub(super) shared: Arc<Shared>,
    pub(super) forwarder: Arc<Forwarder>,
    pub(super) ticker: Ticker,
    pub(super) shards: Shards,
    pub(super) listener: BoundListener,
    pub(super) guests: GuestAcceptor,
    /// Connections to the other servers; `None` on a single server.
    pub(super) net: Option<Arc<PeerNet>>,
}

impl ControlThread {
    /// Run until the server stops, then shut down in order: port, proposals, sessions, log.
    pub(super) fn run(self, runtime: &Runtime) {
        let Self { shared, forwarder, ticker, shards, listener, guests, net } = self;
        runtime.block_on(async {
            let mut ticker = tokio::spawn(boxed(ticker.run()));
            let services = Arc::new(PortServices {
                control_plane: control_plane(&shared.sessions),
                coordination: coordination(&shared.services, &forwarder),
            });
            let accepting = accept(&shared, &services, &shards, listener);
            tokio::select! {
                Err(error) = accepting => shared.common.fail(format!("the worker port: {error}")),
                Err(error) = guests.run(&forwarder, &services, &shards, &shared.port) => {
                    shared.common.fail(format!("the socket for guests: {error}"));
                }
                never = log_rejections(&shared) => match never {},
                ticker_result = &mut ticker => fail_if_ticker_panicked(&shared, ticker_result),
                () = shared.common.stopping.cancelled() => {}
            }
            shared.common.stopping.cancel();
            if !ticker.is_finished() {
                fail_if_ticker_panicked(&shared, ticker.await);
            }
            // Proposals have stopped by now, so no worker is recorded as lost because its server
            // stopped.
            shared.sessions.registry.end_all(SessionRefusal::Stopping);
            let until = Instant::now() + DRAIN_TIMEOUT;
            while shared.port.connections.used() > 0 && Instant::now() < until {
                sleep(DRAIN_POLL_INTERVAL).await;
            }
        });
        drop(shards);
        shared.port.direct_threads.stop();
        shared.common.log.shutdown();
        if let Some(net) = net {
            net.close();
        }
        shared.common.wake.wake();
    }
}

/// Stop the server if the ticker has panicked, because the liveness engine's decisions can't be
/// trusted then.
fn fail_if_ticker_panicked(shared: &Shared, result: Result<(), tokio::task::JoinError>) {
    if let Err(error) = result {
        shared.common.fail(format!("the liveness engine: {error}"));
    }
}

/// Log each port's new rejections once a minute.
async fn log_rejections(shared: &Shared) -> Infallible {
    let metrics = &shared.sessions.metrics;
    let mut ports =
        [("worker", &metrics.port), ("raft", &*metrics.raft_port), ("DNS", &metrics.dns_port)]
            .map(|(port, metrics)| (port, metrics, RejectionLog::default()));
    loop {
        sleep(LOG_INTERVAL).await;
        for (port, metrics, turned_away) in &mut ports {
            if let Some(counts) = turned_away.summarize_new_rejections(metrics) {
                tracing::warn!(%counts, "the {port} port rejected connections");
            }
        }
    }
}

/// Accept connections for ever. Fails only if the listener can't be registered with the runtime.
async fn accept(
    shared: &Shared,
    services: &Arc<PortServices>,
    shards: &Shards,
    listener: BoundListener,
) -> io::Result<()> {
    let mut listener = Listener::new(listener)?;
    loop {
        let (socket, address) = listener.accept(&shared.sessions.metrics.port).await;
        shared.sessions.metrics.accepted.add(1);
        let handshake = shared.port.admit(address.ip());
        let port = Arc::clone(&shared.port);
        let services = Arc::clone(services);
        shards.spawn(|load| serve(port, services, socket, address, handshake, load));
    }
}
