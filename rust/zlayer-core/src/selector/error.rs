//! The error of a selector that can't be read.

use std::fmt;

/// The reason and position of a syntax error in a selector.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub struct SelectorError {
    /// The selector's text, truncated for the message.
    pub text: String,
    /// Position of the first character that does not fit, from 1.
    pub character: usize,
    /// What was found there, and what was expected.
    pub why: String,
}

const ACCEPTED_FORMATS: &str = "a selector is key, !key, key=value, key!=value, key in (a,b) or key notin (a,b), joined by commas";

impl fmt::Display for SelectorError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { text, character, why } = self;
        write!(
            f,
            "selector '{}': character {character}: {why}; {ACCEPTED_FORMATS}",
            text.escape_debug()
        )
    }
}
