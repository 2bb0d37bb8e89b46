//! Plain TLS clients, on which a test sends arbitrary bytes.

use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::Arc;

use rustls::client::{ClientConfig, ClientConnection};
use rustls::crypto::ring::{self, kx_group};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::{RootCertStore, SupportedProtocolVersion};
use socket2::{Domain, Socket, Type};

use crate::cluster::{Cluster, PATIENCE};
use crate::pki::{CLUSTER, Leaf};

pub(crate) fn server_name() -> String {
    format!("server.{CLUSTER}.zlayer.internal")
}

pub(crate) fn join_name() -> String {
    format!("join.{CLUSTER}.zlayer.internal")
}

/// A client's configuration: trusts `ca`, offers HTTP/2, presents `leaf`.
pub(crate) fn config(ca: &str, leaf: Option<&Leaf>) -> ClientConfig {
    config_of(ca, leaf, &[&rustls::version::TLS13])
}

#[expect(deprecated, reason = "the product uses ring too")]
pub(crate) fn config_of(
    ca: &str,
    leaf: Option<&Leaf>,
    versions: &[&'static SupportedProtocolVersion],
) -> ClientConfig {
    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from_pem_slice(ca.as_bytes()).unwrap()).unwrap();
    let mut provider = ring::default_provider();
    // The groups of the workers of release f03197cd and before. Only the first has a key share.
    provider.kx_groups = vec![kx_group::X25519, kx_group::SECP256R1, kx_group::SECP384R1];
    let builder = ClientConfig::builder_with_provider(Arc::new(provider))
        .with_protocol_versions(versions)
        .unwrap()
        .with_root_certificates(roots);
    let mut config = match leaf {
        None => builder.with_no_client_auth(),
        Some(leaf) => {
            let chain = vec![CertificateDer::from_pem_slice(leaf.cert.as_bytes()).unwrap()];
            let key = PrivateKeyDer::from_pem_slice(leaf.key.as_bytes()).unwrap();
            builder.with_client_auth_cert(chain, key).unwrap()
        }
    };
    config.alpn_protocols = vec![b"h2".to_vec()];
    config
}

pub(crate) fn client(ca: &str, leaf: Option<&Leaf>, name: &str) -> ClientConnection {
    let name = ServerName::try_from(name.to_owned()).unwrap();
    ClientConnection::new(Arc::new(config(ca, leaf)), name).unwrap()
}

/// A TLS client and its `ClientHello`.
pub(crate) fn with_client_hello(mut client: ClientConnection) -> (ClientConnection, Vec<u8>) {
    let mut hello = Vec::new();
    client.write_tls(&mut hello).unwrap();
    (client, hello)
}

/// Connect a socket with a read time limit.
pub(crate) fn connect(address: SocketAddr) -> TcpStream {
    connect_from([127, 0, 0, 1], address)
}

/// Connect from this address of the loopback device.
pub(crate) fn connect_from(source: [u8; 4], address: SocketAddr) -> TcpStream {
    let socket = Socket::new(Domain::IPV4, Type::STREAM, None).unwrap();
    socket.bind(&SocketAddr::from((source, 0)).into()).unwrap();
    socket.connect(&address.into()).unwrap();
    let stream = TcpStream::from(socket);
    stream.set_read_timeout(Some(PATIENCE)).unwrap();
    stream.set_write_timeout(Some(PATIENCE)).unwrap();
    stream.set_nodelay(true).unwrap();
    stream
}

/// Send the bytes, and return everything received until the server closes.
pub(crate) fn say(stream: &mut TcpStream, words: &[u8]) -> Vec<u8> {
    // The server may close before all is sent.
    let _ = stream.write_all(words);
    answer(stream)
}

/// Read until the server closes.
pub(crate) fn answer(stream: &mut impl Read) -> Vec<u8> {
    let mut answer = Vec::new();
    match stream.read_to_end(&mut answer) {
        Ok(_) => {}
        Err(error) if error.kind() == io::ErrorKind::ConnectionReset => {}
        Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => {}
        Err(error) => panic!("the server did not close: {error}"),
    }
    answer
}

/// Finish the client's part of the handshake after its hello was sent.
pub(crate) fn finish_handshake(
    client: &mut ClientConnection,
    stream: &mut TcpStream,
) -> io::Result<()> {
    while client.is_handshaking() || client.wants_write() {
        client.complete_io(stream)?;
    }
    Ok(())
}

/// Open a worker's TLS connection.
pub(crate) fn open(
    cluster: &Cluster,
    leaf: &Leaf,
) -> rustls::StreamOwned<ClientConnection, TcpStream> {
    let mut stream = connect(cluster.address());
    let mut client = client(&cluster.ca.pem, Some(leaf), &server_name());
    finish_handshake(&mut client, &mut stream).unwrap();
    rustls::StreamOwned::new(client, stream)
}
