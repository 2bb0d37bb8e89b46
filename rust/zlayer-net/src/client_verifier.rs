//! Checks a client's certificate during the handshake: that the cluster's CA signed it, and that it
//! is what the cluster issues to the role.
//!
//! Within the handshake, a refusal reaches the client as a TLS alert. After it, the client would
//! only see the connection close.

use std::io;
use std::sync::Arc;

use rustls::client::danger::HandshakeSignatureValid;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::WebPkiClientVerifier;
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{CertificateError, DigitallySignedStruct, DistinguishedName, Error, SignatureScheme};

use crate::error::NodeError;
use crate::peer_identity::{self, PeerIdentityError};
use crate::tls;

/// Checks that a leaf is what the cluster with this id issues to a role.
type Profile = fn(&CertificateDer<'_>, &str) -> Result<(), PeerIdentityError>;

/// Verifies the certificates of one role.
#[derive(Debug)]
struct RoleVerifier {
    chain: Arc<dyn ClientCertVerifier>,
    cluster_id: String,
    profile: Profile,
}

/// Make the verifier of the certificates of workers, clients and replicas.
///
/// # Errors
/// [`NodeError::Identity`] when the CA can't be used.
pub fn for_workers(
    cluster_id: &str,
    ca_pem: &str,
) -> Result<Arc<dyn ClientCertVerifier>, NodeError> {
    for_role(cluster_id, ca_pem, |leaf, cluster_id| {
        peer_identity::caller_identity(Some(std::slice::from_ref(leaf)), cluster_id).map(drop)
    })
}

/// Make the verifier of servers' certificates.
///
/// # Errors
/// [`NodeError::Identity`] when the CA can't be used.
pub fn for_servers(
    cluster_id: &str,
    ca_pem: &str,
) -> Result<Arc<dyn ClientCertVerifier>, NodeError> {
    for_role(cluster_id, ca_pem, |leaf, cluster_id| {
        peer_identity::server_identity(Some(std::slice::from_ref(leaf)), cluster_id).map(drop)
    })
}

fn for_role(
    cluster_id: &str,
    ca_pem: &str,
    profile: Profile,
) -> Result<Arc<dyn ClientCertVerifier>, NodeError> {
    let chain = WebPkiClientVerifier::builder_with_provider(tls::roots(ca_pem)?, tls::provider())
        .build()
        .map_err(|error| NodeError::Identity(error.to_string()))?;
    Ok(Arc::new(RoleVerifier { chain, cluster_id: cluster_id.to_owned(), profile }))
}

/// Name the cause of a failed handshake: `identity` for a verified certificate of another role or
/// cluster, else `tls`.
pub fn cause(error: &io::Error) -> &'static str {
    let error = error.get_ref().and_then(|error| error.downcast_ref());
    match error {
        Some(Error::InvalidCertificate(CertificateError::ApplicationVerificationFailure)) => {
            "identity"
        }
        _ => "tls",
    }
}

impl ClientCertVerifier for RoleVerifier {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.chain.root_hint_subjects()
    }

    fn verify_client_cert(
        &self,
        leaf: &CertificateDer<'_>,
        _intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        // Ignore intermediates, since the cluster's CA signs every leaf itself. webpki does not
        // enforce the path length of a trust anchor, so it would accept a leaf that an intermediate
        // signed.
        let verified = self.chain.verify_client_cert(leaf, &[], now)?;
        (self.profile)(leaf, &self.cluster_id).map_err(|error| {
            tracing::debug!(%error, "client certificate");
            // The alert `access_denied`.
            Error::InvalidCertificate(CertificateError::ApplicationVerificationFailure)
        })?;
        Ok(verified)
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.chain.verify_tls12_signature(message, cert, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.chain.verify_tls13_signature(message, cert, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.chain.supported_verify_schemes()
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)] // A test fails by panicking.

    use rcgen::{
        BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer,
        KeyPair, PKCS_ECDSA_P384_SHA384, PKCS_RSA_SHA256, PublicKeyData, SanType,
        SignatureAlgorithm,
    };

    use super::*;

    /// A stub RSA key: only its algorithm matters.
    struct Rsa;

    impl PublicKeyData for Rsa {
        fn der_bytes(&self) -> &[u8] {
            &[0x30, 6, 2, 1, 77, 2, 1, 3]
        }

        fn algorithm(&self) -> &'static SignatureAlgorithm {
            &PKCS_RSA_SHA256
        }
    }

    fn authority(name: &str) -> CertificateParams {
        let mut params = CertificateParams::new(Vec::new()).unwrap();
        params.distinguished_name = rcgen::DistinguishedName::new();
        params.distinguished_name.push(DnType::CommonName, name);
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params
    }

    /// Sign a certificate of a worker or, for an id below 1,000, of a server.
    fn leaf(
        id: u64,
        key: &impl PublicKeyData,
        issuer: &Issuer<'_, KeyPair>,
    ) -> CertificateDer<'static> {
        let role = if id < 1_000 { "server" } else { "worker" };
        let uri = format!("spiffe://zl-test/{role}/{id}");
        let mut params = CertificateParams::new(Vec::new()).unwrap();
        params.subject_alt_names.push(SanType::URI(uri.as_str().try_into().unwrap()));
        params.extended_key_usages.push(ExtendedKeyUsagePurpose::ClientAuth);
        if role == "server" {
            let name = tls::server_name("zl-test").as_str().try_into().unwrap();
            params.subject_alt_names.push(SanType::DnsName(name));
            params.extended_key_usages.push(ExtendedKeyUsagePurpose::ServerAuth);
        }
        params.signed_by(key, issuer).unwrap().der().clone()
    }

    #[test]
    fn only_p256_leaves_signed_directly_by_the_ca_are_accepted() {
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
        let pem = authority("CA").self_signed(&key).unwrap().pem();
        let ca = Issuer::new(authority("CA"), key);
        let below = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
        let intermediate = authority("below").signed_by(&below, &ca).unwrap().der().clone();
        let below = Issuer::new(authority("below"), below);
        let good = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
        let p384 = KeyPair::generate_for(&PKCS_ECDSA_P384_SHA384).unwrap();
        let verifiers = [
            (1_000, for_workers("zl-test", &pem).unwrap()),
            (1, for_servers("zl-test", &pem).unwrap()),
        ];
        for (id, verifier) in verifiers {
            let verify = |leaf: &CertificateDer<'_>| {
                let sent = std::slice::from_ref(&intermediate);
                verifier.verify_client_cert(leaf, sent, UnixTime::now()).map(drop)
            };
            assert_eq!(verify(&leaf(id, &good, &ca)), Ok(()), "{id}");
            let unknown = Error::InvalidCertificate(CertificateError::UnknownIssuer);
            assert_eq!(verify(&leaf(id, &good, &below)), Err(unknown), "{id}");
            let refused =
                Error::InvalidCertificate(CertificateError::ApplicationVerificationFailure);
            assert_eq!(verify(&leaf(id, &p384, &ca)), Err(refused.clone()), "{id}: P-384");
            assert_eq!(verify(&leaf(id, &Rsa, &ca)), Err(refused), "{id}: RSA");
        }
    }
}
