//! The identity of the other end: read from a certificate whose chain TLS has verified.
//!
//! TLS checks the chain, the validity and, where it is present, the extended key usage. This file
//! checks the profile: a key on the curve P-256, exactly the names of the cluster and role, and
//! exactly the usages of the role.

use rustls::pki_types::CertificateDer;
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::GeneralName;
use x509_parser::oid_registry::{OID_EC_P256, OID_KEY_TYPE_EC_PUBLIC_KEY};
use x509_parser::prelude::FromDer;
use zlayer_core::record::{FIRST_WORKER_ID, NodeId};
use zlayer_core::time::UnixMs;

use crate::tls;

/// Identity of a worker, a client or a replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct WorkerIdentity {
    /// Id in the certificate's URI; for a replica, that of its node.
    pub node_id: NodeId,
    /// Fence of the replica, if the certificate is a replica's. It has none of its node's rights.
    pub replica: Option<u64>,
    /// End of the certificate's validity.
    pub not_after: UnixMs,
}

/// Identity of a server.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ServerIdentity {
    /// Id in the certificate's URI.
    pub node_id: NodeId,
    /// End of the certificate's validity.
    pub not_after: UnixMs,
}

/// Why a verified certificate does not fit the expected role. The texts go to the server's log and
/// metrics only.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum PeerIdentityError {
    /// The peer presented no certificate.
    #[error("no client certificate")]
    Missing,
    /// The certificate can't be parsed.
    #[error("the certificate can't be parsed")]
    Malformed,
    /// The key is not on the curve P-256.
    #[error("the key is not on the curve P-256")]
    Key,
    /// The extended key usage does not match the role.
    #[error("the extended key usage does not match its role")]
    Usage,
    /// The subject alternative names do not match the role.
    #[error("the subject alternative names do not match its role")]
    Names,
    /// The URI belongs to another trust domain.
    #[error("the URI belongs to another trust domain")]
    TrustDomain,
    /// The URI has the wrong role.
    #[error("the URI has the wrong role")]
    Role,
    /// The URI's id is out of range.
    #[error("the URI's id is not a number within 1..=i64::MAX")]
    Id,
}

/// Read a worker's identity out of a verified chain, leaf first.
///
/// # Errors
/// [`PeerIdentityError`] when the leaf is not exactly what the cluster issues to workers.
pub fn worker_identity(
    chain: Option<&[CertificateDer<'_>]>,
    cluster_id: &str,
) -> Result<WorkerIdentity, PeerIdentityError> {
    let certificate = parse_leaf(chain)?;
    check_usage(&certificate, false)?;
    let node_id = parse_uri(single_uri(&certificate)?, cluster_id, "worker")?;
    Ok(WorkerIdentity { node_id, replica: None, not_after: not_after(&certificate) })
}

/// As [`worker_identity`], but a replica's certificate is accepted too.
///
/// # Errors
/// [`PeerIdentityError`] when the leaf is not exactly what the cluster issues to workers or to
/// replicas.
pub fn caller_identity(
    chain: Option<&[CertificateDer<'_>]>,
    cluster_id: &str,
) -> Result<WorkerIdentity, PeerIdentityError> {
    match worker_identity(chain, cluster_id) {
        // Only the role is wrong: the key, the usage and the trust domain have been checked.
        Err(PeerIdentityError::Role) => {}
        other => return other,
    }
    let certificate = parse_leaf(chain)?;
    let (node_id, fence) = parse_replica_uri(single_uri(&certificate)?, cluster_id)?;
    Ok(WorkerIdentity { node_id, replica: Some(fence), not_after: not_after(&certificate) })
}

/// Read a server's identity out of a verified chain, leaf first; of incoming and of outgoing
/// connections.
///
/// # Errors
/// [`PeerIdentityError`] when the leaf is not exactly what the cluster issues to servers.
pub fn server_identity(
    chain: Option<&[CertificateDer<'_>]>,
    cluster_id: &str,
) -> Result<ServerIdentity, PeerIdentityError> {
    let certificate = parse_leaf(chain)?;
    check_usage(&certificate, true)?;
    let node_id = parse_uri(server_uri(&certificate, cluster_id)?, cluster_id, "server")?;
    if node_id >= FIRST_WORKER_ID {
        return Err(PeerIdentityError::Id);
    }
    Ok(ServerIdentity { node_id, not_after: not_after(&certificate) })
}

fn parse_leaf<'a>(
    chain: Option<&'a [CertificateDer<'_>]>,
) -> Result<X509Certificate<'a>, PeerIdentityError> {
    let leaf = chain.and_then(<[_]>::first).ok_or(PeerIdentityError::Missing)?;
    let (rest, certificate) =
        X509Certificate::from_der(leaf).map_err(|_| PeerIdentityError::Malformed)?;
    if !rest.is_empty() {
        return Err(PeerIdentityError::Malformed);
    }
    if is_p256(&certificate) { Ok(certificate) } else { Err(PeerIdentityError::Key) }
}

fn is_p256(certificate: &X509Certificate<'_>) -> bool {
    let algorithm = &certificate.public_key().algorithm;
    let curve = algorithm.parameters.as_ref().and_then(|parameters| parameters.as_oid().ok());
    algorithm.algorithm == OID_KEY_TYPE_EC_PUBLIC_KEY && curve == Some(OID_EC_P256)
}

fn not_after(certificate: &X509Certificate<'_>) -> UnixMs {
    let seconds = certificate.validity().not_after.timestamp();
    UnixMs(u64::try_from(seconds).unwrap_or(0).saturating_mul(1000))
}

/// Check the extended key usage. webpki lets a leaf without the extension pass as a client, so
/// presence is checked.
fn check_usage(
    certificate: &X509Certificate<'_>,
    is_server: bool,
) -> Result<(), PeerIdentityError> {
    let usage = certificate
        .extended_key_usage()
        .map_err(|_| PeerIdentityError::Malformed)?
        .ok_or(PeerIdentityError::Usage)?
        .value;
    let others = [
        usage.any,
        usage.server_auth != is_server,
        usage.code_signing,
        usage.email_protection,
        usage.time_stamping,
        usage.ocsp_signing,
        !usage.other.is_empty(),
    ];
    let has_no_other_usage = !others.contains(&true);
    if usage.client_auth && has_no_other_usage { Ok(()) } else { Err(PeerIdentityError::Usage) }
}

fn single_uri<'a>(certificate: &'a X509Certificate<'_>) -> Result<&'a str, PeerIdentityError> {
    let names = certificate
        .subject_alternative_name()
        .map_err(|_| PeerIdentityError::Malformed)?
        .ok_or(PeerIdentityError::Names)?
        .value;
    match names.general_names.as_slice() {
        [GeneralName::URI(uri)] => Ok(uri),
        _ => Err(PeerIdentityError::Names),
    }
}

/// Return the URI of a server's certificate. The only other name in it is the TLS server name of
/// the cluster's servers.
fn server_uri<'a>(
    certificate: &'a X509Certificate<'_>,
    cluster_id: &str,
) -> Result<&'a str, PeerIdentityError> {
    let names = certificate
        .subject_alternative_name()
        .map_err(|_| PeerIdentityError::Malformed)?
        .ok_or(PeerIdentityError::Names)?
        .value;
    let expected = tls::server_name(cluster_id);
    match names.general_names.as_slice() {
        [GeneralName::URI(uri), GeneralName::DNSName(name)]
        | [GeneralName::DNSName(name), GeneralName::URI(uri)]
            if *name == expected =>
        {
            Ok(uri)
        }
        _ => Err(PeerIdentityError::Names),
    }
}

/// Parse `spiffe://<cluster>/<role>/<id>`, with the id in canonical decimal form.
fn parse_uri(uri: &str, cluster_id: &str, role: &str) -> Result<NodeId, PeerIdentityError> {
    let path = uri
        .strip_prefix("spiffe://")
        .and_then(|rest| rest.strip_prefix(cluster_id))
        .and_then(|rest| rest.strip_prefix('/'))
        .ok_or(PeerIdentityError::TrustDomain)?;
    let id = path
        .strip_prefix(role)
        .and_then(|rest| rest.strip_prefix('/'))
        .ok_or(PeerIdentityError::Role)?;
    parse_id(id)
}

/// Parse `spiffe://<cluster>/replica/<node>/<fence>`.
fn parse_replica_uri(uri: &str, cluster_id: &str) -> Result<(NodeId, u64), PeerIdentityError> {
    let (node, fence) = uri.rsplit_once('/').ok_or(PeerIdentityError::Role)?;
    Ok((parse_uri(node, cluster_id, "replica")?, parse_id(fence)?))
}

fn parse_id(id: &str) -> Result<u64, PeerIdentityError> {
    let canonical =
        id.bytes().all(|byte| byte.is_ascii_digit()) && !id.starts_with('0') && !id.is_empty();
    if !canonical {
        return Err(PeerIdentityError::Id);
    }
    let id: i64 = id.parse().map_err(|_| PeerIdentityError::Id)?;
    u64::try_from(id).map_err(|_| PeerIdentityError::Id)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_replicas_uri_names_its_node_and_its_fence() {
        let uri = "spiffe://c1/replica/1000/7";
        assert_eq!(parse_replica_uri(uri, "c1"), Ok((1000, 7)));
        assert_eq!(parse_uri(uri, "c1", "worker"), Err(PeerIdentityError::Role));
        for path in ["replica/1000", "replica/1000/07", "replica/1000/7/1", "server/1/7"] {
            assert!(parse_replica_uri(&format!("spiffe://c1/{path}"), "c1").is_err(), "{path}");
        }
    }

    #[test]
    fn only_the_canonical_uri_is_accepted() {
        assert_eq!(parse_uri("spiffe://c1/worker/1000", "c1", "worker"), Ok(1000));
        assert_eq!(
            parse_uri("spiffe://c1/worker/9223372036854775807", "c1", "worker"),
            Ok(9_223_372_036_854_775_807)
        );
        for (uri, error) in [
            ("spiffe://c2/worker/1000", PeerIdentityError::TrustDomain),
            ("spiffe://c1x/worker/1000", PeerIdentityError::TrustDomain),
            ("spiffe://C1/worker/1000", PeerIdentityError::TrustDomain),
            ("https://c1/worker/1000", PeerIdentityError::TrustDomain),
            ("spiffe://c1", PeerIdentityError::TrustDomain),
            ("spiffe://c1/server/1000", PeerIdentityError::Role),
            ("spiffe://c1/Worker/1000", PeerIdentityError::Role),
            ("spiffe://c1/worker/", PeerIdentityError::Id),
            ("spiffe://c1/worker/0", PeerIdentityError::Id),
            ("spiffe://c1/worker/01000", PeerIdentityError::Id),
            ("spiffe://c1/worker/+1000", PeerIdentityError::Id),
            ("spiffe://c1/worker/-1", PeerIdentityError::Id),
            ("spiffe://c1/worker/1000/x", PeerIdentityError::Id),
            ("spiffe://c1/worker/1000?x", PeerIdentityError::Id),
            ("spiffe://c1/worker/9223372036854775808", PeerIdentityError::Id),
        ] {
            assert_eq!(parse_uri(uri, "c1", "worker"), Err(error), "{uri}");
        }
        assert_eq!(parse_uri("spiffe://c1/server/3", "c1", "server"), Ok(3));
        let worker = parse_uri("spiffe://c1/worker/3", "c1", "server");
        assert_eq!(worker, Err(PeerIdentityError::Role));
    }
}
