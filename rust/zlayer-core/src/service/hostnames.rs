//! The host names of replicas in private networks.

use super::record::ServiceRecord;
use super::spec::Spec;
use crate::level_range::FeatureLevel;
use crate::names::hash::stable_hash;
use crate::names::qualified::local_name;

/// Feature level that introduced the key `hostname`.
pub(crate) const HOSTNAME_LEVEL: FeatureLevel = 8;

/// Maximum length of the service's name within a generated host name. With any slot number and the
/// hash, the result fits into the 63 bytes of a DNS label.
const STEM_MAX: usize = 45;

impl Spec {
    /// Return the value of the key `hostname`.
    pub fn hostname(&self) -> Option<&str> {
        self.network.as_ref()?.hostname.as_deref()
    }
}

impl ServiceRecord {
    /// Return the name by which peers resolve a slot's replica. It is also the replica's host name,
    /// unless [`crate::state::State::keeps_node_hostname`].
    ///
    /// A generated name ends in a hash of the service's name, so that slot 1 of `kafka` does not
    /// hide a service `kafka-1`. Programs store these names, so the format must not change.
    pub fn replica_name(&self, spec: &Spec, slot: u32) -> String {
        if let Some(declared) = spec.hostname() {
            return declared.to_owned();
        }
        let mut stem = local_name(&self.name).to_ascii_lowercase().replace(['_', '.'], "-");
        stem.truncate(STEM_MAX);
        let hash = stable_hash(&self.name) & 0xff_ffff;
        format!("{stem}-{slot}-{hash:06x}")
    }
}
