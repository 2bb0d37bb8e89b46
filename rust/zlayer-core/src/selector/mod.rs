//! Selectors of labels, such as `gpu=a100,zone in (eu-1,eu-2),!spot`: the one grammar of services,
//! the API and the CLI.
//!
//! ```text
//! selector    = [ requirement { "," requirement } ]
//! requirement = key | "!" key | key "=" [ value ] | key "!=" [ value ]
//!             | key "in" "(" values ")" | key "notin" "(" values ")"
//! values      = value { "," [ value ] }
//! ```
//!
//! Whitespace between words is ignored. Keys and values obey [`crate::names::labels`]. All
//! requirements must hold; an empty selector selects everything. `!=` and `notin` also select what
//! lacks the key.

mod error;
mod parse;
mod requirement;

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::names::labels::GPU_MODEL;
use crate::record::Labels;

pub use error::SelectorError;
pub use parse::SELECTOR_BYTES_MAX;
pub use requirement::{Requirement, ValueRule};

/// Test of a node's labels: the conjunction of its requirements.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Selector {
    requirements: Vec<Requirement>,
}

impl Selector {
    /// Return the selector of the nodes that both select.
    ///
    /// # Errors
    /// The combined text would exceed the length limit of a selector.
    pub fn and(&self, other: &Self) -> Result<Self, SelectorError> {
        let additional = other
            .requirements
            .iter()
            .filter(|requirement| !self.requirements.contains(requirement));
        let requirements = self.requirements.iter().chain(additional).cloned().collect();
        Self { requirements }.to_string().parse()
    }

    /// Whether these labels meet every requirement.
    pub fn matches(&self, labels: &Labels) -> bool {
        self.requirements.iter().all(|requirement| requirement.matches(labels))
    }

    /// Whether no set of labels can match both selectors, because they contradict each other on
    /// some key.
    pub fn excludes(&self, other: &Self) -> bool {
        let both = || self.requirements.iter().chain(&other.requirements);
        self.keys().any(|key| {
            let rules = || both().filter(|requirement| requirement.key == key);
            let named = rules().flat_map(|requirement| match &requirement.condition {
                ValueRule::In(values) => values.iter().cloned().collect(),
                _ => Vec::new(),
            });
            // No selector can contain this value, so it represents every value that the two do not
            // mention.
            let values = named.chain(["?".to_owned()]);
            let labels = values.map(|value| [(key.to_owned(), value)].into_iter().collect());
            !labels
                .chain([Labels::new()])
                .any(|labels| rules().all(|requirement| requirement.matches(&labels)))
        })
    }

    /// The requirement that these labels do not meet, the first in order of the text.
    pub fn unmet(&self, labels: &Labels) -> Option<&Requirement> {
        self.requirements.iter().find(|requirement| !requirement.matches(labels))
    }

    /// Whether the selector has no requirements, and so selects everything.
    pub fn is_empty(&self) -> bool {
        self.requirements.is_empty()
    }

    /// Keys that the requirements name.
    pub fn keys(&self) -> impl Iterator<Item = &str> {
        self.requirements.iter().map(|requirement| requirement.key.as_str())
    }

    /// Whether the selector uses the label [`GPU_MODEL`], which releases before feature level 6
    /// reject.
    pub fn names_gpu_model(&self) -> bool {
        self.keys().any(|key| key == GPU_MODEL)
    }

    /// Rules that the requirements use.
    pub fn rules(&self) -> impl Iterator<Item = &ValueRule> {
        self.requirements.iter().map(|requirement| &requirement.condition)
    }
}

impl FromStr for Selector {
    type Err = SelectorError;

    fn from_str(text: &str) -> Result<Self, SelectorError> {
        parse::requirements(text).map(|requirements| Self { requirements })
    }
}

impl fmt::Display for Selector {
    /// Write the selector in its canonical form, which parses back to the same selector.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, requirement) in self.requirements.iter().enumerate() {
            if index > 0 {
                f.write_str(",")?;
            }
            requirement.fmt(f)?;
        }
        Ok(())
    }
}

impl Serialize for Selector {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for Selector {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        String::deserialize(deserializer)?.parse().map_err(serde::de::Error::custom)
    }
}

#[cfg(test)]
mod tests;
