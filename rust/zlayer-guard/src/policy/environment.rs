//! The environment of a replica, packed: it is kept for as long as the replica, and read only when
//! a process starts.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// Variables in the order of their names. A map of strings takes several times the memory.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "BTreeMap<String, String>", into = "BTreeMap<String, String>")]
pub(crate) struct Environment {
    /// Each name, followed by its value.
    text: Box<str>,
    /// Bytes of each name and of its value.
    lengths: Box<[(usize, usize)]>,
}

impl Environment {
    /// Return each name with its value.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        self.lengths.iter().scan(&*self.text, |rest, &(name, value)| {
            let (variable, after) = rest.split_at(name + value);
            *rest = after;
            Some(variable.split_at(name))
        })
    }

    /// Return the variables as a map.
    pub(crate) fn to_map(&self) -> BTreeMap<String, String> {
        self.iter().map(|(name, value)| (name.to_owned(), value.to_owned())).collect()
    }
}

impl From<BTreeMap<String, String>> for Environment {
    fn from(map: BTreeMap<String, String>) -> Self {
        let parts: Vec<&str> = map.iter().flat_map(|(name, value)| [&**name, &**value]).collect();
        let lengths = map.iter().map(|(name, value)| (name.len(), value.len())).collect();
        Self { text: parts.concat().into(), lengths }
    }
}

impl From<Environment> for BTreeMap<String, String> {
    fn from(environment: Environment) -> Self {
        environment.to_map()
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)] // A test fails by panicking.

    use super::*;

    #[test]
    fn names_and_values_survive_a_round_trip() {
        let json = r#"{"":"","A":"","B=":"x=\u0000y","Ü":"größe"}"#;
        let environment: Environment = serde_json::from_str(json).unwrap();
        let variables: Vec<_> = environment.iter().collect();
        assert_eq!(variables, [("", ""), ("A", ""), ("B=", "x=\0y"), ("Ü", "größe")]);
        assert_eq!(serde_json::to_string(&environment).unwrap(), json);
    }
}
