//! TLS configuration of a client: which servers it trusts, and the certificate that it shows. TLS
//! 1.3 only.

use std::sync::Arc;

use rustls::ClientConfig;
use rustls::client::Resumption;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use zlayer_net::error::NodeError;
use zlayer_net::peer_identity;
use zlayer_net::server_verifier::ServerVerifier;
use zlayer_net::tls;

/// The servers that a client trusts: one CA, one server name. Cheap to clone; serves any number of
/// sessions.
#[derive(Clone)]
pub struct Trust {
    verifier: Arc<ServerVerifier>,
    /// Server name that is sent as SNI and must be in the server's certificate.
    pub name: ServerName<'static>,
    /// The server name as an HTTP origin.
    origin: http::Uri,
}

/// The TLS configuration of one client, with its certificate if it has one.
#[derive(Clone)]
pub struct Identity(pub Arc<ClientConfig>);

impl Trust {
    /// Trust servers with this name and a certificate of this CA.
    ///
    /// # Errors
    /// [`NodeError::Identity`] when the CA or the name can't be used.
    pub fn new(name: &str, ca_pem: &str) -> Result<Self, NodeError> {
        let verifier = Arc::new(ServerVerifier::new(ca_pem)?);
        let bad_name = || NodeError::option("server name", format!("{name:?} is not a DNS name"));
        let origin = format!("https://{name}").parse().map_err(|_| bad_name())?;
        let name = ServerName::try_from(name.to_owned()).map_err(|_| bad_name())?;
        Ok(Self { verifier, name, origin })
    }

    /// Trust the servers of a cluster.
    ///
    /// # Errors
    /// As [`Self::new`].
    pub fn of_servers(cluster_id: &str, ca_pem: &str) -> Result<Self, NodeError> {
        Self::new(&tls::server_name(cluster_id), ca_pem)
    }

    /// Trust the Enrollment service of a cluster.
    ///
    /// # Errors
    /// As [`Self::new`].
    pub fn of_join(cluster_id: &str, ca_pem: &str) -> Result<Self, NodeError> {
        Self::new(&tls::join_name(cluster_id), ca_pem)
    }

    /// Make the configuration of a client without a certificate.
    ///
    /// # Errors
    /// [`NodeError::Identity`] when TLS can't be set up.
    pub fn anonymous(&self) -> Result<Identity, NodeError> {
        let config = self.builder()?.with_no_client_auth();
        Ok(Self::finish(config))
    }

    /// Make the configuration of a client with a certificate.
    ///
    /// # Errors
    /// [`NodeError::Identity`] when the certificate and the key can't be used, or don't belong
    /// together.
    pub fn client(&self, certificate_pem: &str, key_pem: &str) -> Result<Identity, NodeError> {
        let chain = tls::certificates("certificate", certificate_pem)?;
        self.client_der(chain, tls::private_key(key_pem)?)
    }

    /// As [`Self::client`], with the certificate chain (leaf first) and the key as DER.
    ///
    /// # Errors
    /// As [`Self::client`].
    pub fn client_der(
        &self,
        chain: Vec<CertificateDer<'static>>,
        key: PrivateKeyDer<'static>,
    ) -> Result<Identity, NodeError> {
        let config = self
            .builder()?
            .with_client_auth_cert(chain, key)
            .map_err(|error| NodeError::Identity(error.to_string()))?;
        Ok(Self::finish(config))
    }

    /// Origin of requests to such a server: `https://` and its name.
    pub fn origin(&self) -> http::Uri {
        self.origin.clone()
    }

    fn builder(
        &self,
    ) -> Result<rustls::ConfigBuilder<ClientConfig, rustls::client::WantsClientCert>, NodeError>
    {
        Ok(ClientConfig::builder_with_provider(tls::provider())
            .with_protocol_versions(&[&rustls::version::TLS13])
            .map_err(|error| NodeError::Identity(error.to_string()))?
            // "Dangerous" is what rustls calls every verifier that is not its own; this one is
            // stricter.
            .dangerous()
            .with_custom_certificate_verifier(self.verifier.clone()))
    }

    fn finish(mut config: ClientConfig) -> Identity {
        config.alpn_protocols = vec![b"h2".to_vec()];
        // The servers issue no session tickets, so a ticket store would only waste memory.
        config.resumption = Resumption::disabled();
        config.enable_early_data = false;
        Identity(Arc::new(config))
    }
}

/// Check that a certificate is what the cluster issues to this worker, so that a mistake in the
/// files is an error at once and not a refusal at every dial.
///
/// # Errors
/// [`NodeError::Identity`], which says what the certificate is for instead.
pub(crate) fn check_worker(
    cluster_id: &str,
    node_id: u64,
    certificate_pem: &str,
) -> Result<(), NodeError> {
    let chain = tls::certificates("certificate", certificate_pem)?;
    let identity = peer_identity::worker_identity(Some(&chain), cluster_id)
        .map_err(|error| NodeError::Identity(format!("certificate: {error}")))?;
    if identity.node_id == node_id {
        return Ok(());
    }
    let id = identity.node_id;
    Err(NodeError::Identity(format!("the certificate is for worker {id}, not worker {node_id}")))
}

/// As [`check_worker`], but the certificate of a replica on that node is accepted too.
///
/// # Errors
/// [`NodeError::Identity`] when it is neither.
pub(crate) fn check_caller(
    cluster_id: &str,
    node_id: u64,
    certificate_pem: &str,
) -> Result<(), NodeError> {
    let chain = tls::certificates("certificate", certificate_pem)?;
    match peer_identity::caller_identity(Some(&chain), cluster_id) {
        Ok(identity) if identity.node_id == node_id => Ok(()),
        _ => check_worker(cluster_id, node_id, certificate_pem),
    }
}
