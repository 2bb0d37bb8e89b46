//! One requirement of a selector.

use std::collections::BTreeSet;
use std::fmt;

use crate::record::Labels;

/// Condition on the label of one key.
#[derive(Debug, Clone, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Requirement {
    /// Key of the label.
    pub key: String,
    /// What holds for the label.
    pub condition: ValueRule,
}

/// The condition that a requirement puts on its label.
#[derive(Debug, Clone, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum ValueRule {
    /// The label exists.
    Exists,
    /// The label does not exist.
    NotExists,
    /// The label has one of these values. The set is never empty.
    In(BTreeSet<String>),
    /// The label has none of these values, or does not exist. The set is never empty.
    NotIn(BTreeSet<String>),
}

impl Requirement {
    /// Whether these labels meet the requirement.
    pub fn matches(&self, labels: &Labels) -> bool {
        let value = labels.get(&self.key);
        match &self.condition {
            ValueRule::Exists => value.is_some(),
            ValueRule::NotExists => value.is_none(),
            ValueRule::In(values) => value.is_some_and(|value| values.contains(value)),
            ValueRule::NotIn(values) => value.is_none_or(|value| !values.contains(value)),
        }
    }
}

impl fmt::Display for Requirement {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let key = &self.key;
        match &self.condition {
            ValueRule::Exists => f.write_str(key),
            ValueRule::NotExists => write!(f, "!{key}"),
            ValueRule::In(values) => write_values(f, key, values, "=", "in"),
            ValueRule::NotIn(values) => write_values(f, key, values, "!=", "notin"),
        }
    }
}

fn write_values(
    f: &mut fmt::Formatter<'_>,
    key: &str,
    values: &BTreeSet<String>,
    sign: &str,
    word: &str,
) -> fmt::Result {
    let mut rest = values.iter();
    match (rest.next(), values.len()) {
        (Some(value), 1) => write!(f, "{key}{sign}{value}"),
        (first, _) => {
            write!(f, "{key} {word} ({}", first.map_or("", String::as_str))?;
            rest.try_for_each(|value| write!(f, ",{value}"))?;
            f.write_str(")")
        }
    }
}
