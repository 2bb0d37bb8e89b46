//! Rules of names and labels. Python has the same ones (`model/scalars/labels.py`);
//! `tests/contract/golden/labels.json` tests both against the same cases.

/// Maximum number of labels of one node, and of keys that a token may allow.
pub const LABELS_MAX: usize = 32;

/// Prefix of the labels that only zlayer itself sets.
pub const RESERVED_PREFIX: &str = "zlayer.io/";

/// Key of the label that has the model of a node's GPUs. It follows from the node's inventory, and
/// is not stored.
pub const GPU_MODEL: &str = "zlayer.io/gpu-model";

/// The rule for names, for error messages.
pub const NAME_RULE: &str =
    "1 to 63 of A-Z, a-z, 0-9, '-', '_', '.', with a letter or digit at both ends and no '..'";

/// The rule for label keys, for error messages.
pub const KEY_RULE: &str = "1 to 63 of A-Z, a-z, 0-9, '-', '_', '.', with a letter or digit at both \
     ends, after an optional DNS name and '/'";

/// The rule for label values, for error messages.
pub const VALUE_RULE: &str = "at most 63 of A-Z, a-z, 0-9, '-', '_', '.'";

/// Maximum size in bytes of a name, of a label's key after its prefix, and of its value.
/// Kubernetes' limit.
const WORD_MAX: usize = 63;

/// Maximum size in bytes of the DNS name before a label's key, by RFC 1035.
const PREFIX_MAX: usize = 253;

/// Whether the text may be the name of a node or a service.
pub fn is_name(text: &str) -> bool {
    is_word(text) && !text.contains("..")
}

/// Whether the text is a valid label key, with any prefix.
pub fn is_label_key(text: &str) -> bool {
    match text.rsplit_once('/') {
        Some((prefix, name)) => is_dns_name(prefix) && is_word(name),
        None => is_word(text),
    }
}

/// Whether the text may be a label's value.
pub fn is_label_value(text: &str) -> bool {
    let allowed = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_' | b'.');
    text.len() <= WORD_MAX && text.bytes().all(allowed)
}

/// Whether the text has a letter or digit at both ends, and only letters, digits and `- _ .` in
/// between.
fn is_word(text: &str) -> bool {
    let bytes = text.as_bytes();
    is_label_value(text)
        && bytes.first().is_some_and(u8::is_ascii_alphanumeric)
        && bytes.last().is_some_and(u8::is_ascii_alphanumeric)
}

fn is_dns_name(text: &str) -> bool {
    text.len() <= PREFIX_MAX && text.split('.').all(is_dns_label)
}

/// Whether the text is one label of a DNS name, such as the id of a cluster.
pub fn is_dns_label(text: &str) -> bool {
    let allowed =
        |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || matches!(byte, b'-');
    (1..=WORD_MAX).contains(&text.len())
        && text.bytes().all(allowed)
        && !text.starts_with('-')
        && !text.ends_with('-')
}
