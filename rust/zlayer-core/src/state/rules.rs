//! Validation of names, labels, hashes and other input from users and workers.

use crate::access::grant::{GRANTS_MAX, Grant};
use crate::command::Refusal;
use crate::names::labels::{
    KEY_RULE, LABELS_MAX, NAME_RULE, RESERVED_PREFIX, VALUE_RULE, is_dns_label, is_label_key,
    is_label_value, is_name,
};
use crate::record::{CertificateRecord, LAST_SERVER_ID, Labels, NodeId, Profile};

use super::key_index::{self, KeyHash};
use super::limits::NODES_MAX;

/// Maximum number of uses of one token, which equals the maximum number of nodes.
pub const USES_MAX_LIMIT: u32 = NODES_MAX as u32;

/// Maximum size in bytes of one string in a profile.
pub const PROFILE_TEXT_MAX: usize = 128;

/// Hex digits of a serial number: 20 octets, by RFC 5280 section 4.1.2.2.
const SERIAL_DIGITS_MAX: usize = 40;

/// Maximum size in bytes of the name of an actor.
const ACTOR_BYTES_MAX: usize = 128;

/// Maximum size in bytes of a reason that a person gives. An event's detail has room for it.
const REASON_BYTES_MAX: usize = 240;

/// Maximum size in bytes of a refused key that the error repeats.
const ECHO_MAX: usize = 64;

pub(super) fn invalid(field: impl Into<String>, reason: impl Into<String>) -> Refusal {
    Refusal::Invalid { field: field.into(), why: reason.into() }
}

/// Truncate a string to at most `max` bytes, at a character boundary.
pub(super) fn cut(text: &str, max: usize) -> &str {
    let mut end = max.min(text.len());
    while !text.is_char_boundary(end) {
        end -= 1;
    }
    &text[..end]
}

fn is_hex(text: &str) -> bool {
    text.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'))
}

/// Check the id of a cluster, which is part of host names.
pub(super) fn check_cluster_id(id: &str) -> Result<(), Refusal> {
    if is_dns_label(id) { Ok(()) } else { Err(invalid("cluster_id", "1 to 63 of a-z, 0-9, '-'")) }
}

/// Check a display name. Empty is allowed.
pub(super) fn check_name(name: &str) -> Result<(), Refusal> {
    if name.is_empty() || is_name(name) { Ok(()) } else { Err(invalid("name", NAME_RULE)) }
}

/// Check the id of a server, or of a node that is not a worker.
pub(super) fn check_server_id(id: NodeId) -> Result<(), Refusal> {
    if (1..=LAST_SERVER_ID).contains(&id) {
        Ok(())
    } else {
        Err(invalid("id", format!("1 to {LAST_SERVER_ID}, got {id}")))
    }
}

pub(super) fn check_jti(jti: &str) -> Result<(), Refusal> {
    if jti.len() == 32 && is_hex(jti) {
        Ok(())
    } else {
        Err(invalid("jti", "32 lower-case hex digits"))
    }
}

/// Check the name of an actor.
pub(super) fn check_actor(actor: &str) -> Result<(), Refusal> {
    if (1..=ACTOR_BYTES_MAX).contains(&actor.len()) && !actor.chars().any(char::is_control) {
        return Ok(());
    }
    Err(invalid("actor", format!("1 to {ACTOR_BYTES_MAX} bytes, no control characters")))
}

/// Check a reason that a person gives. Empty is allowed.
pub(super) fn check_reason(reason: &str) -> Result<(), Refusal> {
    if reason.len() <= REASON_BYTES_MAX && !reason.chars().any(char::is_control) {
        return Ok(());
    }
    Err(invalid("reason", format!("at most {REASON_BYTES_MAX} bytes, no control characters")))
}

/// Check a certificate's fields and return its key hash.
pub(super) fn check_certificate(certificate: &CertificateRecord) -> Result<KeyHash, Refusal> {
    let serial = &certificate.serial;
    if serial.is_empty() || serial.len() > SERIAL_DIGITS_MAX || !is_hex(serial) {
        return Err(invalid("certificate.serial", "1 to 40 lower-case hex digits"));
    }
    key_index::parse(&certificate.key_hash)
        .ok_or_else(|| invalid("certificate.key_hash", "64 lower-case hex digits"))
}

/// Check a string that a machine reports about itself.
pub(super) fn check_text(field: &str, text: &str) -> Result<(), Refusal> {
    if text.len() > PROFILE_TEXT_MAX || text.chars().any(char::is_control) {
        let reason = format!("at most {PROFILE_TEXT_MAX} bytes, no control characters");
        return Err(invalid(field, reason));
    }
    Ok(())
}

pub(super) fn check_profile(profile: &Profile) -> Result<(), Refusal> {
    let texts = [
        ("profile.os", &profile.os),
        ("profile.arch", &profile.arch),
        ("profile.version", &profile.version),
        ("profile.commit", &profile.commit),
    ];
    texts.iter().try_for_each(|(field, text)| check_text(field, text))
}

fn not_permitted(key: &str, reason: &str) -> Refusal {
    Refusal::LabelNotPermitted { key: cut(key, ECHO_MAX).to_owned(), why: reason.to_owned() }
}

/// Check one label's key.
fn check_label_key(key: &str) -> Result<(), Refusal> {
    if key.starts_with(RESERVED_PREFIX) {
        return Err(not_permitted(key, "the prefix zlayer.io/ is reserved"));
    }
    if is_label_key(key) { Ok(()) } else { Err(invalid("labels", format!("a key is {KEY_RULE}"))) }
}

/// Check the number of labels, and their keys and values.
pub(super) fn check_labels(labels: &Labels) -> Result<(), Refusal> {
    check_count("labels", labels.len())?;
    for (key, value) in labels {
        check_label_key(key)?;
        if !is_label_value(value) {
            return Err(invalid("labels", format!("the value of {key} is {VALUE_RULE}")));
        }
    }
    Ok(())
}

/// Check the label keys that a token allows.
pub(super) fn check_allowed(keys: &[String]) -> Result<(), Refusal> {
    check_count("labels_allowed", keys.len())?;
    keys.iter().try_for_each(|key| check_label_key(key))
}

/// Check the number of grants of a token or an identity. Their syntax is checked when they are
/// parsed.
pub(super) fn check_grants(grants: &[Grant]) -> Result<(), Refusal> {
    if grants.len() <= GRANTS_MAX {
        return Ok(());
    }
    Err(invalid("grants", format!("at most {GRANTS_MAX}, got {}", grants.len())))
}

fn check_count(field: &str, count: usize) -> Result<(), Refusal> {
    if count <= LABELS_MAX {
        Ok(())
    } else {
        Err(invalid(field, format!("at most {LABELS_MAX}, got {count}")))
    }
}

/// Return the labels of a node: those that the token forces, and the requested ones that it allows.
pub(super) fn admit_labels(
    forced: &Labels,
    allowed: &[String],
    requested: &Labels,
) -> Result<Labels, Refusal> {
    check_labels(requested)?;
    let mut labels = forced.clone();
    for (key, value) in requested {
        match forced.get(key) {
            Some(same) if same == value => {}
            Some(_) => return Err(not_permitted(key, "the join token sets a different value")),
            None if allowed.contains(key) => {
                labels.insert(key.clone(), value.clone());
            }
            None => return Err(not_permitted(key, "the token does not allow this key")),
        }
    }
    check_count("labels", labels.len())?;
    Ok(labels)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)] // A failed unwrap is a failed test.

    use super::*;

    /// Test cases that are shared with the Python implementation of these rules.
    const TABLE: &str = include_str!("../../../../tests/contract/golden/labels.json");

    fn check_table(kind: &str, rule: impl Fn(&str) -> bool) {
        let table: serde_json::Value = serde_json::from_str(TABLE).unwrap();
        for (verdict, wanted) in [("good", true), ("bad", false)] {
            let texts = table[kind][verdict].as_array().unwrap();
            assert!(texts.len() > 9);
            for text in texts {
                assert_eq!(rule(text.as_str().unwrap()), wanted, "{kind}: {text}");
            }
        }
    }

    #[test]
    fn names_keys_and_values_are_those_of_the_shared_table() {
        check_table("names", is_name);
        check_table("label_keys", |text| check_label_key(text).is_ok());
        check_table("label_values", is_label_value);
    }

    #[test]
    fn the_prefix_of_a_key_has_a_limit() {
        let prefix = |count| vec!["a".repeat(49); count].join(".");
        assert_eq!(prefix(5).len(), 249);
        assert!(is_label_key(&format!("{}.abc/x", prefix(5))));
        assert!(!is_label_key(&format!("{}.abcd/x", prefix(5))));
    }
}
