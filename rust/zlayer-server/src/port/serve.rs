//! Serves an accepted socket: routes it by its `ClientHello`, then either does the TLS handshake
//! and serves the worker, or splices it to the Enrollment service.

use std::net::{SocketAddr, TcpStream};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use zlayer_net::handshakes::{Handshake, HandshakeError};
use zlayer_net::peer_identity::{self, WorkerIdentity};
use zlayer_net::refusal::SessionRefusal;
use zlayer_net::{accept, client_verifier, tls};
use zlayer_server_sessions::session::connection::{CallSource, Connection};
use zlayer_server_sessions::session::meter::Metered;

use super::compact::Compact;
use super::connection_service::{ConnectionService, PortServices};
use super::drive::ConnectionDriver;
use super::grpc::Grpc;
use super::shards::Load;
use super::state::Port;
use super::tls_socket::TlsSocket;
use super::transport::WorkerSocket;
use super::{joins, transfer};
use crate::port::sni::{self, Route};
use crate::port::splice::{SpliceEnd, SpliceLimits, splice};

/// A connection after routing.
enum Routed {
    /// A worker, after the TLS handshake.
    Worker(Box<WorkerSocket>, WorkerIdentity),
    /// For the Enrollment service, with the bytes that were read.
    Join(tokio::net::TcpStream, Vec<u8>),
}

/// Serve one accepted socket until it is closed, or until a worker's connection has a task of its
/// own.
pub(crate) async fn serve(
    port: Arc<Port>,
    services: Arc<PortServices>,
    socket: TcpStream,
    address: SocketAddr,
    handshake: Handshake,
    load: Load,
) {
    // Boxed, because the futures of a handshake and of a join are both large, and never needed
    // together.
    match Box::pin(route_and_handshake(&port, socket, address, handshake)).await {
        Some(Routed::Worker(mut socket, identity)) if is_direct(&socket) => {
            Arc::clone(&port).direct_threads.spawn(|load| async move {
                if socket.get_mut().move_to_this_runtime().is_ok() {
                    admit(&port, services, socket, identity, address, load);
                }
            });
        }
        Some(Routed::Worker(socket, identity)) => {
            admit(&port, services, socket, identity, address, load);
        }
        Some(Routed::Join(socket, first)) => Box::pin(join(&port, socket, first, address)).await,
        None => {}
    }
}

/// Route a connection and do its handshake; `None` if it was refused and is closed, or was handed
/// to a transfer.
async fn route_and_handshake(
    port: &Port,
    socket: TcpStream,
    address: SocketAddr,
    mut handshake: Handshake,
) -> Option<Routed> {
    let user_timeout = Duration::from_millis(port.common.limits.tcp_user_timeout_ms);
    let refused = |error| record_rejection(port, address, error);
    let Ok(mut socket) = accept::set_up(&socket, user_timeout)
        .and_then(|()| tokio::net::TcpStream::from_std(socket))
    else {
        refused(HandshakeError::Failed("socket"));
        return None;
    };
    if let Err(error) = handshake.first_byte(&socket).await {
        refused(error);
        return None;
    }
    let hello_bytes_max = port.common.limits.hello_bytes_max;
    let routing = async {
        let routed = sni::route(&mut socket, &port.names, hello_bytes_max).await;
        routed.map_err(|error| error.kind())
    };
    let first = match handshake.step(routing).await {
        Ok(Route::Join(first)) => return Some(Routed::Join(socket, first)),
        Ok(Route::Server(first)) => first,
        Ok(Route::Transfer(first)) => {
            handshake.mark_hello_received();
            let accepting = Box::pin(transfer::accept(port, socket, first));
            handshake.step(accepting).await.unwrap_or_else(refused);
            return None;
        }
        Err(error) => {
            refused(error);
            if matches!(error, HandshakeError::Failed(_)) {
                handshake.linger(&mut socket).await;
            }
            return None;
        }
    };
    handshake.mark_hello_received();
    // Metered below TLS, so that everything the peer sends is counted.
    let rate = port.common.limits.bytes_per_second_per_worker;
    let socket = Metered::new(socket, port.common.clock, rate).attached();
    let mut socket = TlsSocket::new(socket, port.tls.load_full()).map(Box::new).ok()?;
    match handshake.step(tls_handshake(port, &mut socket, first)).await {
        Ok(identity) => Some(Routed::Worker(socket, identity)),
        Err(error) => {
            refused(error);
            if matches!(error, HandshakeError::Failed(_)) {
                handshake.linger(socket.get_mut()).await;
            }
            None
        }
    }
}

fn is_direct(socket: &WorkerSocket) -> bool {
    socket.alpn_protocol() == Some(tls::DIRECT_ALPN)
}

fn record_rejection(port: &Port, address: SocketAddr, error: HandshakeError) {
    port.sessions.metrics.port.record_failure(error);
    tracing::debug!(%address, why = error.name(), "connection refused");
}

async fn tls_handshake(
    port: &Port,
    socket: &mut WorkerSocket,
    first: Vec<u8>,
) -> Result<WorkerIdentity, &'static str> {
    socket.handshake(first).await.map_err(|error| {
        tracing::debug!(%error, "TLS handshake");
        client_verifier::cause(&error)
    })?;
    if !matches!(
        socket.alpn_protocol(),
        Some(b"h2" | tls::COMPACT_ALPN | tls::CALLS_ALPN | tls::DIRECT_ALPN)
    ) {
        return Err("alpn");
    }
    peer_identity::caller_identity(socket.peer_certificates(), &port.common.cluster_id).map_err(
        |error| {
            tracing::debug!(%error, "client certificate");
            "identity"
        },
    )
}

/// Register a worker's connection, if the limits allow one more, and start the task that drives it.
fn admit(
    port: &Port,
    services: Arc<PortServices>,
    socket: Box<WorkerSocket>,
    identity: WorkerIdentity,
    address: SocketAddr,
    load: Load,
) {
    let Some(permit) = port.connections.admit(address.ip()) else {
        port.sessions.metrics.port.refused_connections.add("connections");
        return;
    };
    let id = port.sessions.registry.next_id();
    let state = socket.get_ref().state();
    let mut connection = Connection::new(id, identity, address, state);
    connection.set_direct(is_direct(&socket));
    if connection.is_direct() {
        // Its caller has just made calls, and expects it to stay open for as long as such a caller's.
        connection.record_call();
    }
    let connection = Arc::new(connection);
    let is_client = port.common.state.with_state(|state| {
        if identity.replica.is_some() {
            let rate = port.common.limits.bytes_per_second_with_grants;
            connection.socket.budget.raise_for_grants(rate);
            return true;
        }
        // Raise the budget now: many large calls may be in flight before the first one is checked.
        if state.identity(identity.node_id).is_some_and(|record| !record.grants.is_empty()) {
            connection
                .socket
                .budget
                .raise_for_grants(port.common.limits.bytes_per_second_with_grants);
        }
        connection.expect_reports(state, &port.common.limits);
        state.is_client(identity.node_id)
    });
    if connection.is_direct() && !is_client {
        return; // A worker would exceed its limit of connections this way.
    }
    let connections_max = if is_client {
        port.common.limits.connections_per_client_max
    } else {
        port.common.limits.connections_per_node_max
    };
    let usage = port.sessions.registry.insert(&connection, connections_max);
    // Check after registering, so that no change is missed: an earlier change is seen here, and a
    // later change reaches the connection through the registry.
    if let Err(refusal) = port.sessions.prepare(&connection) {
        connection.refuse_all(refusal);
    }
    if port.sessions.has_outage() {
        connection.refuse_all(SessionRefusal::NoLeader);
    }
    port.sessions.metrics.connections_opened.add(1);
    let caller = CallSource { connection: Arc::clone(&connection), usage };
    let service = ConnectionService::new(services, caller);
    let sessions = Arc::clone(&port.sessions);
    if socket.alpn_protocol() == Some(b"h2") {
        let grpc = Grpc::new(&sessions, *socket, service);
        load.continue_with(ConnectionDriver::new(sessions, connection, grpc, permit));
    } else {
        sessions.metrics.compact_connections.add(1);
        let compact = Compact::new(&sessions, *socket, service);
        load.continue_with(ConnectionDriver::new(sessions, connection, compact, permit));
    }
}

/// Splice a connection to the Enrollment service, if the limits allow.
async fn join(port: &Port, socket: tokio::net::TcpStream, first: Vec<u8>, address: SocketAddr) {
    if !port.join_open.load(Ordering::Relaxed) {
        port.sessions.metrics.port.refused_connections.add("join_closed");
        return;
    }
    let Some(mut place) = port.joins.admit(address.ip(), &port.connections) else {
        port.sessions.metrics.port.refused_connections.add("join_rate");
        return;
    };
    port.sessions.metrics.join_connections.add(1);
    let limits = SpliceLimits {
        bytes_max: port.common.limits.splice_bytes_max,
        idle: Duration::from_millis(port.common.limits.splice_idle_ms),
        total: Duration::from_millis(port.common.limits.splice_total_ms),
    };
    let ended = tokio::select! {
        ended = splice(socket, first, &port.join_socket, limits) => ended,
        limit = place.closed() => {
            port.sessions.metrics.port.refused_connections.add(joins::reason(limit));
            SpliceEnd::Limit
        }
    };
    port.sessions.metrics.joins_ended.add(ended.kind());
    match ended {
        SpliceEnd::Done => tracing::debug!(%address, "join connection done"),
        SpliceEnd::Unavailable => tracing::warn!(
            "refused an enrolment connection: the Enrollment service is not listening"
        ),
        other => {
            tracing::info!(%address, why = other.kind(), "an enrolment connection was aborted");
        }
    }
}
