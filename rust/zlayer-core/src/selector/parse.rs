//! The parser of selectors.

use std::collections::BTreeSet;

use crate::names::labels::{
    GPU_MODEL, KEY_RULE, RESERVED_PREFIX, VALUE_RULE, is_label_key, is_label_value,
};

use super::error::SelectorError;
use super::requirement::{Requirement, ValueRule};

/// Maximum length of a selector in bytes, enough for about twenty requirements with long names.
pub const SELECTOR_BYTES_MAX: usize = 2_048;

/// Maximum number of characters of the selector, and of the offending word, that an error quotes.
const ECHO_MAX: usize = 80;

/// Parse all requirements in a text.
pub(super) fn requirements(text: &str) -> Result<Vec<Requirement>, SelectorError> {
    let mut reader = Reader { text, at: 0 };
    if text.len() > SELECTOR_BYTES_MAX {
        let reason = format!("it has {} bytes; at most {SELECTOR_BYTES_MAX} are read", text.len());
        return Err(reader.error(0, reason));
    }
    let mut requirements = Vec::new();
    if reader.peek().is_none() {
        return Ok(requirements);
    }
    loop {
        requirements.push(reader.requirement()?);
        match reader.peek() {
            None => return Ok(requirements),
            Some(',') => reader.take(1),
            Some(_) => return Err(reader.unexpected("expected ',' or the end")),
        }
    }
}

/// A cursor in the selector's text.
struct Reader<'a> {
    text: &'a str,
    at: usize,
}

/// Whether a character ends a word.
fn ends_word(character: char) -> bool {
    character.is_whitespace() || matches!(character, ',' | '(' | ')' | '=' | '!')
}

impl<'a> Reader<'a> {
    fn requirement(&mut self) -> Result<Requirement, SelectorError> {
        if self.peek() == Some('!') {
            self.take(1);
            return Ok(Requirement { key: self.key()?, condition: ValueRule::NotExists });
        }
        let key = self.key()?;
        let condition = match self.peek() {
            None | Some(',') => ValueRule::Exists,
            Some('=') => {
                self.take(1);
                ValueRule::In(BTreeSet::from([self.value()?]))
            }
            Some('!') => {
                if !self.rest().starts_with("!=") {
                    return Err(self.unexpected("expected '!='"));
                }
                self.take(2);
                ValueRule::NotIn(BTreeSet::from([self.value()?]))
            }
            Some(_) => match self.word() {
                "in" => ValueRule::In(self.values()?),
                "notin" => ValueRule::NotIn(self.values()?),
                word => {
                    self.at -= word.len();
                    return Err(self.unexpected("expected '=', '!=', 'in', 'notin' or ','"));
                }
            },
        };
        Ok(Requirement { key, condition })
    }

    fn key(&mut self) -> Result<String, SelectorError> {
        self.peek();
        let start = self.at;
        let word = self.word();
        if is_label_key(word) && !word.starts_with(RESERVED_PREFIX) || word == GPU_MODEL {
            return Ok(word.to_owned());
        }
        self.at = start;
        if word.starts_with(RESERVED_PREFIX) {
            return Err(
                self.unexpected(&format!("the only label of the prefix zlayer.io/ is {GPU_MODEL}"))
            );
        }
        Err(self.unexpected(&format!("expected a key: {KEY_RULE}")))
    }

    /// Read a value, which may be empty.
    fn value(&mut self) -> Result<String, SelectorError> {
        self.peek();
        let start = self.at;
        let word = self.word();
        let empty_by_mistake = word.is_empty() && !matches!(self.peek(), None | Some(',' | ')'));
        if is_label_value(word) && !empty_by_mistake {
            return Ok(word.to_owned());
        }
        self.at = start;
        Err(self.unexpected(&format!("expected a value: {VALUE_RULE}")))
    }

    fn values(&mut self) -> Result<BTreeSet<String>, SelectorError> {
        if self.peek() != Some('(') {
            return Err(self.unexpected("expected '(' and values"));
        }
        self.take(1);
        if self.peek() == Some(')') {
            return Err(self.unexpected("expected at least one value"));
        }
        let mut values = BTreeSet::new();
        loop {
            values.insert(self.value()?);
            match self.peek() {
                Some(',') => self.take(1),
                Some(')') => {
                    self.take(1);
                    return Ok(values);
                }
                _ => return Err(self.unexpected("expected ',' or ')'")),
            }
        }
    }

    /// Skip whitespace, and return the next character without consuming it.
    fn peek(&mut self) -> Option<char> {
        let rest = self.rest();
        self.at += rest.len() - rest.trim_start().len();
        self.rest().chars().next()
    }

    /// Consume this many single-byte characters.
    fn take(&mut self, bytes: usize) {
        self.at += bytes;
    }

    /// Take the word that begins here; it may be empty.
    fn word(&mut self) -> &'a str {
        let rest = self.rest();
        let word = &rest[..rest.find(ends_word).unwrap_or(rest.len())];
        self.at += word.len();
        word
    }

    fn rest(&self) -> &'a str {
        &self.text[self.at..]
    }

    /// Build an error that says what was expected at this position, and what was found.
    fn unexpected(&self, expected: &str) -> SelectorError {
        let rest = self.rest();
        let end = rest.find(ends_word).unwrap_or(rest.len());
        let found: String = match rest.chars().next() {
            None => "the end".to_owned(),
            Some(character) if end == 0 => format!("'{}'", character.escape_debug()),
            Some(_) => {
                let word: String = rest[..end].chars().take(ECHO_MAX).collect();
                format!("'{}'", word.escape_debug())
            }
        };
        self.error(self.at, format!("{expected}; found {found}"))
    }

    fn error(&self, offset: usize, reason: String) -> SelectorError {
        SelectorError {
            text: self.text.chars().take(ECHO_MAX).collect(),
            character: self.text[..offset].chars().count() + 1,
            why: reason,
        }
    }
}
