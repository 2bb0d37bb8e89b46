//! This server's certificate and the CA that it trusts, for connections between servers;
//! replaceable at run time.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use arc_swap::ArcSwap;
use rustls::ServerConfig;
use zlayer_client::session::{Identity, Trust};
use zlayer_net::client_verifier;
use zlayer_net::error::NodeError;
use zlayer_net::peer_identity;
use zlayer_net::tls;

/// One identity, for both directions.
pub(crate) struct Credential {
    /// Grows with every replacement.
    pub(crate) generation: u64,
    /// TLS configuration of incoming connections.
    pub(crate) server: Arc<ServerConfig>,
    /// Servers that outgoing connections trust.
    pub(crate) trust: Trust,
    /// TLS configuration of outgoing connections.
    pub(crate) identity: Identity,
}

/// Holds the newest identity.
pub(crate) struct Credentials {
    pub(crate) cluster_id: String,
    generations: AtomicU64,
    now: ArcSwap<Credential>,
}

impl Credentials {
    /// Read the first identity.
    ///
    /// # Errors
    /// [`NodeError::Identity`] when it is not a server's certificate of this cluster, with its key
    /// and CA.
    pub(crate) fn new(
        cluster_id: &str,
        certificate_pem: &str,
        key_pem: &str,
        ca_pem: &str,
    ) -> Result<Self, NodeError> {
        let first = read(cluster_id, 1, certificate_pem, key_pem, ca_pem)?;
        Ok(Self {
            cluster_id: cluster_id.to_owned(),
            generations: AtomicU64::new(1),
            now: ArcSwap::from_pointee(first),
        })
    }

    /// Return the newest identity.
    pub(crate) fn load(&self) -> Arc<Credential> {
        self.now.load_full()
    }

    /// Replace the identity for new connections.
    ///
    /// # Errors
    /// As [`Credentials::new`]; nothing has changed then.
    pub(crate) fn replace(
        &self,
        certificate_pem: &str,
        key_pem: &str,
        ca_pem: &str,
    ) -> Result<(), NodeError> {
        let generation = self.generations.fetch_add(1, Ordering::Relaxed) + 1;
        let new = read(&self.cluster_id, generation, certificate_pem, key_pem, ca_pem)?;
        self.now.store(Arc::new(new));
        Ok(())
    }
}

fn read(
    cluster_id: &str,
    generation: u64,
    certificate_pem: &str,
    key_pem: &str,
    ca_pem: &str,
) -> Result<Credential, NodeError> {
    let chain = tls::certificates("server certificate", certificate_pem)?;
    peer_identity::server_identity(Some(&chain), cluster_id)
        .map_err(|error| NodeError::Identity(format!("server certificate: {error}")))?;
    let servers = client_verifier::for_servers(cluster_id, ca_pem)?;
    let server = tls::server_config(cluster_id, certificate_pem, key_pem, servers)?;
    let trust = Trust::of_servers(cluster_id, ca_pem)?;
    let identity = trust.client(certificate_pem, key_pem)?;
    Ok(Credential { generation, server, trust, identity })
}
