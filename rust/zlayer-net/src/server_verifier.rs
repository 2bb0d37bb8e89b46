//! Checks a server's certificate during the handshake: that the cluster's CA itself signed it.

use std::sync::Arc;

use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::{DigitallySignedStruct, Error, SignatureScheme};

use crate::error::NodeError;
use crate::tls;

/// Verifies the certificates of servers.
#[derive(Debug)]
pub struct ServerVerifier(Arc<WebPkiServerVerifier>);

impl ServerVerifier {
    /// Trust this CA.
    ///
    /// # Errors
    /// [`NodeError::Identity`] when the CA can't be used.
    pub fn new(ca_pem: &str) -> Result<Self, NodeError> {
        WebPkiServerVerifier::builder_with_provider(tls::roots(ca_pem)?, tls::provider())
            .build()
            .map(Self)
            .map_err(|error| NodeError::Identity(error.to_string()))
    }
}

impl ServerCertVerifier for ServerVerifier {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        _intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        // Ignore intermediates, for the same reason as in `client_verifier`.
        self.0.verify_server_cert(leaf, &[], name, ocsp_response, now)
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.0.verify_tls12_signature(message, cert, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.0.verify_tls13_signature(message, cert, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.supported_verify_schemes()
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)] // A test fails by panicking.

    use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};

    use super::*;

    const NAME: &str = "server.zl-test";

    fn ca(name: &str) -> CertificateParams {
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, name);
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params
    }

    #[test]
    fn a_certificate_below_an_intermediate_is_refused() {
        let root = CertifiedIssuer::self_signed(
            ca("root"),
            KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap(),
        )
        .unwrap();
        let between = CertifiedIssuer::signed_by(
            ca("between"),
            KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap(),
            &root,
        )
        .unwrap();
        let leaf = || CertificateParams::new([NAME.to_owned()]).unwrap();
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
        let direct = leaf().signed_by(&key, &root).unwrap();
        let below = leaf().signed_by(&key, &between).unwrap();
        let verifier = ServerVerifier::new(&root.pem()).unwrap();
        let name = ServerName::try_from(NAME).unwrap();
        let verify = |leaf: &CertificateDer<'_>| {
            let sent = [between.der().clone()];
            verifier.verify_server_cert(leaf, &sent, &name, &[], UnixTime::now())
        };
        assert!(verify(direct.der()).is_ok());
        assert!(verify(below.der()).is_err());
    }
}
