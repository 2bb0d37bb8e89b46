//! The TLS handshake of a worker that fetches an artifact or delivers a stream. Afterwards the
//! connection moves off the port's I/O threads.

use tokio::net::TcpStream;
use tokio_rustls::TlsAcceptor;
use zlayer_net::{client_verifier, peer_identity};
use zlayer_server_admin::artifacts::serve::Caller;

use super::state::Port;

/// Finish the handshake that began with the bytes `first`, and hand the connection over.
pub(super) async fn accept(
    port: &Port,
    socket: TcpStream,
    first: Vec<u8>,
) -> Result<(), &'static str> {
    let accepting = TlsAcceptor::from(port.tls.load_full()).accept_with(socket, |session| {
        let mut rest = first.as_slice();
        // The session stores any error, and the handshake then fails with it.
        while !rest.is_empty()
            && session.read_tls(&mut rest).is_ok_and(|count| count > 0)
            && session.process_new_packets().is_ok()
        {}
    });
    let accepted = accepting.await.map_err(|error| client_verifier::cause(&error))?;
    let chain = accepted.get_ref().1.peer_certificates();
    let identity =
        peer_identity::worker_identity(chain, &port.common.cluster_id).map_err(|_| "identity")?;
    let address = accepted.get_ref().0.peer_addr().map_err(|_| "closed")?;
    let permit = port.connections.admit(address.ip()).ok_or("connections")?;
    port.streams.serve(accepted, Caller::Worker(identity.node_id), permit);
    Ok(())
}
