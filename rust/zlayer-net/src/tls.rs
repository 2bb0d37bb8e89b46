//! rustls configurations of the worker port: TLS 1.3 only, mutual, without resumption, which would
//! skip checks.

use std::sync::Arc;

use rustls::client::verify_server_name;
use rustls::crypto::{CryptoProvider, ring};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::server::danger::ClientCertVerifier;
use rustls::server::{NoServerSessionStorage, ParsedCertificate};
use rustls::{RootCertStore, ServerConfig};

use crate::error::NodeError;

/// ALPN name of a connection that transfers an artifact.
pub const ARTIFACT_ALPN: &[u8] = b"zlayer-artifact/1";

/// ALPN name of a connection that carries a stream.
pub const STREAM_ALPN: &[u8] = b"zlayer-stream/1";

/// ALPN name of the compact transport of sessions.
pub const COMPACT_ALPN: &[u8] = b"zlayer-session/2";

/// The compact transport without a session, for clients.
pub const CALLS_ALPN: &[u8] = b"zlayer-calls/1";

/// As [`CALLS_ALPN`], for a direct connection, which carries one call at a time.
pub const DIRECT_ALPN: &[u8] = b"zlayer-direct/1";

/// Return the TLS server name for workers' sessions.
pub fn server_name(cluster_id: &str) -> String {
    format!("server.{cluster_id}.zlayer.internal")
}

/// Return the TLS server name for enrolment.
pub fn join_name(cluster_id: &str) -> String {
    format!("join.{cluster_id}.zlayer.internal")
}

/// Return the ring provider, named explicitly so that another crate's default can't change it.
///
/// AES-128-GCM comes first: its key schedule is the smallest and a heartbeat is one short record
/// each way.
///
/// P-384 is left out, because a rustls server chooses it whenever the client has it, whatever the
/// order. It triples the CPU time of a handshake, and the certificates have P-256 keys anyway.
#[expect(deprecated, reason = "ring has no post-quantum algorithms, but is far quicker to build")]
pub fn provider() -> Arc<CryptoProvider> {
    let mut provider = ring::default_provider();
    provider.cipher_suites = vec![
        ring::cipher_suite::TLS13_AES_128_GCM_SHA256,
        ring::cipher_suite::TLS13_AES_256_GCM_SHA384,
        ring::cipher_suite::TLS13_CHACHA20_POLY1305_SHA256,
    ];
    provider.kx_groups = vec![ring::kx_group::X25519, ring::kx_group::SECP256R1];
    Arc::new(provider)
}

/// Read one or more certificates from PEM text.
///
/// # Errors
/// [`NodeError::Identity`] when there is none or one is damaged.
pub fn certificates(label: &str, pem: &str) -> Result<Vec<CertificateDer<'static>>, NodeError> {
    let certificates: Vec<_> = CertificateDer::pem_slice_iter(pem.as_bytes())
        .collect::<Result<_, _>>()
        .map_err(|error| NodeError::Identity(format!("{label}: {error}")))?;
    if certificates.is_empty() {
        return Err(NodeError::Identity(format!("{label}: no certificate in the PEM text")));
    }
    Ok(certificates)
}

/// Read the private key from PEM text. The error never quotes it.
///
/// # Errors
/// [`NodeError::Identity`] when there is none.
pub fn private_key(pem: &str) -> Result<PrivateKeyDer<'static>, NodeError> {
    PrivateKeyDer::from_pem_slice(pem.as_bytes())
        .map_err(|_| NodeError::Identity("no private key in the PEM text".into()))
}

/// Read the CA certificates from PEM text.
///
/// # Errors
/// [`NodeError::Identity`] when there is none or one is unusable.
pub(crate) fn roots(ca_pem: &str) -> Result<Arc<RootCertStore>, NodeError> {
    let mut store = RootCertStore::empty();
    for certificate in certificates("CA", ca_pem)? {
        store.add(certificate).map_err(|error| NodeError::Identity(format!("CA: {error}")))?;
    }
    Ok(Arc::new(store))
}

/// Build the configuration of `server.<cluster>`: a client certificate is required, and resumption
/// is disabled. ALPN selects the compact transport, HTTP/2, an artifact transfer or a stream.
///
/// # Errors
/// [`NodeError::Identity`] when certificate and key don't fit each other or the cluster.
pub fn server_config(
    cluster_id: &str,
    certificate_pem: &str,
    key_pem: &str,
    clients: Arc<dyn ClientCertVerifier>,
) -> Result<Arc<ServerConfig>, NodeError> {
    let identity = |error: rustls::Error| NodeError::Identity(error.to_string());
    let chain = certificates("server certificate", certificate_pem)?;
    check_server_name(&chain, cluster_id)?;
    let mut config = ServerConfig::builder_with_provider(provider())
        .with_protocol_versions(&[&rustls::version::TLS13])
        .map_err(identity)?
        .with_client_cert_verifier(clients)
        .with_single_cert(chain, private_key(key_pem)?)
        .map_err(identity)?;
    config.alpn_protocols =
        [COMPACT_ALPN, DIRECT_ALPN, CALLS_ALPN, b"h2", ARTIFACT_ALPN, STREAM_ALPN]
            .map(Vec::from)
            .into();
    // A resumed connection would skip the certificate checks.
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.send_tls13_tickets = 0;
    config.max_early_data_size = 0;
    config.ignore_client_order = true;
    Ok(Arc::new(config))
}

/// Check that workers would accept the server certificate, so that a wrong one is an error at
/// start.
fn check_server_name(chain: &[CertificateDer<'static>], cluster_id: &str) -> Result<(), NodeError> {
    let name = server_name(cluster_id);
    let fail = |error: String| NodeError::Identity(format!("server certificate: {error}"));
    let expected = ServerName::try_from(name.as_str()).map_err(|error| fail(error.to_string()))?;
    let leaf = chain.first().ok_or_else(|| fail("empty chain".into()))?;
    let parsed = ParsedCertificate::try_from(leaf).map_err(|error| fail(error.to_string()))?;
    verify_server_name(&parsed, &expected).map_err(|_| fail(format!("is not for {name}")))
}

#[cfg(test)]
mod tests {
    use rustls::NamedGroup;

    use super::provider;

    #[test]
    fn only_cheap_key_exchanges_are_offered() {
        let groups: Vec<_> = provider().kx_groups.iter().map(|group| group.name()).collect();
        assert_eq!(groups, [NamedGroup::X25519, NamedGroup::secp256r1]);
    }
}
