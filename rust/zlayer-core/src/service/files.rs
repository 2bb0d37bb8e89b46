//! The files and secrets that a service's replicas are given.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::error::{ServiceError, invalid};
use crate::names::labels::{NAME_RULE, is_name};
use crate::record::Value;

/// Maximum number of files, and of variables from secrets. A worker fetches each secret with a
/// separate call.
const ITEMS_MAX: usize = 64;

/// Maximum size in bytes of all files that are not secrets. The largest declaration still fits
/// into a message to a worker.
const CONTENT_BYTES_MAX: usize = 48 << 10;

/// Longest name of a file or a variable, bytes.
const NAME_BYTES_MAX: usize = 128;

/// A file in a replica's folder `REPLICA_FILES`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum ReplicaFile {
    /// These bytes, which anyone who may read the service can see.
    Content(Value),
    /// The value of the secret with this name.
    Secret(String),
}

/// One place where a spec names a secret.
#[derive(Debug, Clone, Copy)]
pub struct SecretUse<'a> {
    /// Name of the secret.
    pub secret: &'a str,
    /// Name of the variable or the file; empty for the login of an image.
    pub name: &'a str,
    /// Whether `name` is a variable, as opposed to a file.
    pub is_variable: bool,
}

impl SecretUse<'_> {
    /// Return the field of the spec, for errors.
    pub fn field(&self) -> String {
        if self.name.is_empty() {
            return "image_secret".into();
        }
        format!("{}.{}", if self.is_variable { "env_from_secret" } else { "files" }, self.name)
    }
}

/// Return each place where these variables and files name a secret.
pub(super) fn secret_uses<'a>(
    variables: &'a BTreeMap<String, String>,
    files: &'a BTreeMap<String, ReplicaFile>,
) -> impl Iterator<Item = SecretUse<'a>> {
    let variables =
        variables.iter().map(|(name, secret)| SecretUse { secret, name, is_variable: true });
    variables.chain(files.iter().filter_map(|(name, file)| match file {
        ReplicaFile::Secret(secret) => Some(SecretUse { secret, name, is_variable: false }),
        ReplicaFile::Content(_) => None,
    }))
}

pub(super) fn check(
    env: &BTreeMap<String, String>,
    variables: &BTreeMap<String, String>,
    files: &BTreeMap<String, ReplicaFile>,
) -> Result<(), ServiceError> {
    for (field, count) in [("env_from_secret", variables.len()), ("files", files.len())] {
        if count > ITEMS_MAX {
            return invalid(field, format!("at most {ITEMS_MAX}, got {count}"));
        }
    }
    for name in variables.keys() {
        if !is_word(name, b"_") {
            return invalid("env_from_secret", "names of letters, digits and '_'");
        }
        if env.contains_key(name) {
            return invalid(&format!("env_from_secret.{name}"), "is also set in env");
        }
    }
    // A worker appends these names to a directory's path.
    if files.keys().any(|name| !is_word(name, b"_-.") || name == "." || name == "..") {
        return invalid("files", "names of letters, digits, '_', '-' and '.', without a folder");
    }
    let size = |file: &ReplicaFile| match file {
        ReplicaFile::Content(content) => content.0.len(),
        ReplicaFile::Secret(_) => 0,
    };
    let bytes: usize = files.values().map(size).sum();
    if bytes > CONTENT_BYTES_MAX {
        let reason = format!(
            "at most {CONTENT_BYTES_MAX} bytes in all, got {bytes}: put large files in the artifact"
        );
        return invalid("files", reason);
    }
    match secret_uses(variables, files).find(|used| !is_name(used.secret)) {
        Some(used) => invalid(&used.field(), format!("the name of a secret: {NAME_RULE}")),
        None => Ok(()),
    }
}

pub(super) fn check_modes(
    modes: &BTreeMap<String, u16>,
    files: &BTreeMap<String, ReplicaFile>,
) -> Result<(), ServiceError> {
    for (name, mode) in modes {
        if !files.contains_key(name) {
            return invalid("files_mode", format!("{name:.80?} is not among its files"));
        }
        if *mode > 0o777 {
            return invalid(&format!("files.{name}.mode"), "permission bits, from 000 to 777");
        }
    }
    Ok(())
}

pub(super) fn check_certificates(
    certificates: &BTreeMap<String, String>,
    files: &BTreeMap<String, ReplicaFile>,
) -> Result<(), ServiceError> {
    let mut names = certificates.iter().flat_map(|(certificate, key)| [certificate, key]);
    match names.find(|name| !files.contains_key(*name)) {
        Some(name) => invalid("certificates", format!("{name:.80?} is not among its files")),
        None => Ok(()),
    }
}

fn is_word(text: &str, punctuation: &[u8]) -> bool {
    (1..=NAME_BYTES_MAX).contains(&text.len())
        && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || punctuation.contains(&byte))
}
