//! Partitions, features and GPU types: requirements on labels that a selector can't express.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::names::labels::{GPU_MODEL, is_label_key, is_label_value};
use crate::record::Labels;

/// The label that lists a node's partitions, joined by dots because a value can't contain commas.
const PARTITION: &str = "partition";

/// The label that names the cluster's default partition. It says nothing about its own node.
const DEFAULT_PARTITION: &str = "default-partition";

/// Labels that name a node's GPUs: the cluster sets the first, and operators may set the second.
const GPU_LABELS: [&str; 2] = [GPU_MODEL, "gpu"];

/// Maximum number of partitions, and of features including their alternatives.
const TRAIT_NAMES_MAX: usize = 64;

/// The kind of node that a replica needs. It is matched against the nodes' current labels.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub struct NodeTraits {
    /// The node must be in at least one of these partitions; empty for any node.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub partitions: BTreeSet<String>,
    /// The node must have each feature as the key or the value of a label. `a|b` accepts either.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub features: BTreeSet<String>,
    /// Words of the node's GPU model, such as `a100_80gb`; empty for any node.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub gpu_type: String,
}

impl NodeTraits {
    /// Whether nothing is required.
    pub fn is_empty(&self) -> bool {
        self.partitions.is_empty() && self.features.is_empty() && self.gpu_type.is_empty()
    }

    /// Describe the first requirement that these labels do not meet, and return the value that the
    /// node has instead.
    pub fn unmet<'a>(&self, labels: &'a Labels) -> Option<(String, Option<&'a String>)> {
        let Self { partitions, features, gpu_type } = self;
        if !partitions.is_empty() && !partitions.iter().any(|name| is_in_partition(labels, name)) {
            let names: Vec<&str> = partitions.iter().map(String::as_str).collect();
            return Some((format!("partition {}", names.join(" or ")), labels.get(PARTITION)));
        }
        let is_missing = |names: &&String| !names.split('|').any(|name| has_feature(labels, name));
        if let Some(names) = features.iter().find(is_missing) {
            return Some((format!("feature {}", names.replace('|', " or ")), None));
        }
        let models = || GPU_LABELS.iter().filter_map(|key| labels.get(*key));
        (!gpu_type.is_empty() && !models().any(|model| is_of_type(model, gpu_type)))
            .then(|| (format!("GPU type {gpu_type}"), models().next()))
    }

    /// Return the first invalid field, and what it must be.
    pub(super) fn problem(&self) -> Option<(&'static str, String)> {
        let fields: [(_, Vec<&str>); 3] = [
            ("partitions", self.partitions.iter().map(String::as_str).collect()),
            ("features", self.features.iter().flat_map(|names| names.split('|')).collect()),
            ("gpu_type", [&*self.gpu_type].into_iter().filter(|name| !name.is_empty()).collect()),
        ];
        fields.into_iter().find_map(|(field, names)| {
            if names.len() > TRAIT_NAMES_MAX {
                return Some((
                    field,
                    format!("at most {TRAIT_NAMES_MAX} names, got {}", names.len()),
                ));
            }
            let is_valid = |name: &str| {
                !name.is_empty() && is_label_value(name)
                    || field == "features" && is_label_key(name)
            };
            let name = names.into_iter().find(|name| !is_valid(name))?;
            Some((
                field,
                format!("a name has 1 to 63 of A-Z, a-z, 0-9, '-', '_', '.'; got {name:.80?}"),
            ))
        })
    }
}

fn is_in_partition(labels: &Labels, name: &str) -> bool {
    // Matching between dots also finds a partition whose own name contains dots.
    labels.get(PARTITION).is_some_and(|names| format!(".{names}.").contains(&format!(".{name}.")))
}

fn has_feature(labels: &Labels, name: &str) -> bool {
    labels.iter().any(|(key, value)| key == name || value == name && key != DEFAULT_PARTITION)
}

/// Whether each word of `wanted` is a word of `model`, or several consecutive words joined. So
/// `rtx3090` matches `GeForce-RTX-3090`, but `a10` does not match `A100-SXM4-80GB`.
fn is_of_type(model: &str, wanted: &str) -> bool {
    let model = words(model);
    words(wanted).iter().filter(|word| *word != "nvidia").all(|word| {
        (1..=model.len()).flat_map(|count| model.windows(count)).any(|run| run.concat() == *word)
    })
}

fn words(text: &str) -> Vec<String> {
    text.split(['-', '_', '.'])
        .filter(|word| !word.is_empty())
        .map(str::to_ascii_lowercase)
        .collect()
}
