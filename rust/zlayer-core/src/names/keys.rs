//! The format of keys, of the names of locks, and of the prefixes in grants.

use crate::level_range::FeatureLevel;

/// Feature level from which keys are Unicode text and can expire, and the store has its full size.
pub const STORE_LEVEL: FeatureLevel = 10;

/// Return whether a key may consist of these characters from [`STORE_LEVEL`] on.
pub fn is_key_text(text: &str) -> bool {
    !text.contains(char::is_control)
}

/// Return whether a key may consist of these characters at every feature level.
pub fn is_ascii_key_text(text: &str) -> bool {
    text.bytes().all(|byte| byte.is_ascii_graphic())
}
