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

    /// Whether the replicas have their node's host name. With a volume they do so by default,
    /// because programs such as `RabbitMQ` have named their data after it.
    pub fn keeps_node_hostname(&self) -> bool {
        self.network.is_none() || (self.hostname().is_none() && !self.volumes.is_empty())
    }
}

impl ServiceRecord {
    /// Return the name by which peers resolve a slot's replica. It is also the replica's host name,
    /// unless [`Spec::keeps_node_hostname`].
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

    /// Warn if the declaration of `after` changes the host name of replicas with a volume.
    pub(crate) fn hostname_warning(&self, after: &Self) -> Option<String> {
        let old = self.spec(self.rollout.target()).ok()?;
        let new = after.spec(after.declared()).ok()?;
        if new.volumes.is_empty() || after.job.is_some() {
            return None;
        }
        if old.volumes.is_empty() {
            let text = "with a volume, its replicas get their node's host name, which does not lead peers to them. If the program announces its host name, set `hostname`";
            let loses_name = !old.keeps_node_hostname() && new.keeps_node_hostname();
            return (loses_name && new.network.is_some()).then(|| text.to_owned());
        }
        let [from, to] = [old, new].map(|spec| spec.hostname().unwrap_or("its node's"));
        let fix = match old.hostname() {
            Some(name) => format!("set `hostname: {name}`"),
            None => "remove `hostname`".to_owned(),
        };
        (from != to).then(|| {
            format!(
                "its host name changes from {from} to {to}. A program that names its data after the host, such as RabbitMQ, will not find that data in its volume. To keep the name, {fix}"
            )
        })
    }
}
