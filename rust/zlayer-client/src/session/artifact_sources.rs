//! The servers that a worker fetches artifacts from and delivers streams to, and the identity that
//! it presents to them.

use std::sync::Arc;

use zlayer_net::artifacts::link::Source;

use super::driver::Prepared;
use super::identity::{Identity, Trust};

/// What a transfer needs of the session: its newest certificate and list of servers.
pub(super) struct ArtifactSources {
    pub(super) credential: (Trust, Identity),
    pub(super) learned: Vec<String>,
    configured: Vec<String>,
}

impl ArtifactSources {
    pub(super) fn new(prepared: &Prepared) -> Self {
        Self {
            credential: (prepared.trust.clone(), prepared.identity.clone()),
            learned: prepared.config.learned.clone(),
            configured: prepared.config.servers.clone(),
        }
    }

    /// Return each server once. The session's server comes first: it is up, and sessions are spread
    /// evenly.
    pub(super) fn list(&self, current: Option<&str>) -> Vec<Source> {
        let (trust, identity) = &self.credential;
        let known = self.learned.iter().chain(&self.configured).map(String::as_str);
        let mut sources: Vec<Source> = Vec::new();
        for address in current.into_iter().chain(known) {
            if sources.iter().all(|source| source.label != address) {
                sources.push(Source {
                    label: address.to_owned(),
                    addresses: vec![address.to_owned()],
                    expected: None,
                    name: trust.name.clone(),
                    tls: Arc::clone(&identity.0),
                });
            }
        }
        sources
    }
}
