//! A human-readable message, together with the commands that it suggests.

use std::fmt;

use super::piece::Advice;

/// A human-readable message, together with the commands that it suggests.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Explanation {
    /// The message, which includes the suggested commands.
    pub text: String,
    /// The same advice as data.
    pub advice: Vec<Advice>,
}

impl Explanation {
    /// Create an explanation without advice.
    pub fn new(text: impl Into<String>) -> Self {
        Self { text: text.into(), advice: Vec::new() }
    }

    /// Attach the structured form of a command that the text suggests.
    #[must_use]
    pub fn advising(mut self, advice: Advice) -> Self {
        self.advice.push(advice);
        self
    }

    /// Prepend a prefix to the text.
    #[must_use]
    pub fn after(mut self, prefix: &str) -> Self {
        self.text.insert_str(0, prefix);
        self
    }

    /// Join the explanations with semicolons, skipping `None`.
    pub fn joined(parts: impl IntoIterator<Item = Option<Self>>) -> Option<Self> {
        parts.into_iter().flatten().reduce(|mut joined, next| {
            joined.text = format!("{}; {}", joined.text, next.text);
            joined.advice.extend(next.advice);
            joined
        })
    }
}

impl From<String> for Explanation {
    fn from(text: String) -> Self {
        Self::new(text)
    }
}

impl fmt::Display for Explanation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}
