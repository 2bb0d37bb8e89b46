//! The container image of a service.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::artifact::is_sha256;
use super::error::{ServiceError, invalid};
use crate::names::labels::{NAME_RULE, is_name};

/// Maximum length of a reference in bytes: the longest name and tag that registries accept, plus a
/// digest.
const REFERENCE_BYTES_MAX: usize = 456;

/// Maximum number of architectures of an image.
const ARCHES_MAX: usize = 16;

/// An image in a registry. A version has the same content on all nodes, even if the tag is moved.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct Image {
    /// The reference, as it was written.
    pub reference: String,
    /// What the tag resolved to: `sha256:…` by architecture. May be empty if the reference has a
    /// digest.
    pub digests: BTreeMap<String, String>,
    /// Name of the secret with the registry's login.
    pub secret: Option<String>,
    /// Whether the words of `run` are arguments of the image's entrypoint. If there are no words,
    /// the image's command is used.
    pub keeps_entrypoint: bool,
    /// Whether `user` is looked up in the image although the service is in a project. The leader
    /// sets this if neither the project nor the author's token has an account.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub resolves_user: bool,
}

impl Image {
    pub(super) fn check(&self) -> Result<(), ServiceError> {
        let text = &self.reference;
        let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"._-/:@".contains(&byte);
        if text.len() > REFERENCE_BYTES_MAX
            || !text.bytes().all(is_plain)
            || !text.starts_with(|first: char| first.is_ascii_alphanumeric())
        {
            return invalid("image", "a reference such as registry.example.com/redis:7");
        }
        let is_digest = |text: &str| text.strip_prefix("sha256:").is_some_and(is_sha256);
        let is_pinned =
            text.split_once('@').map_or(!self.digests.is_empty(), |(_, digest)| is_digest(digest));
        if !is_pinned
            || self.digests.len() > ARCHES_MAX
            || !self.digests.iter().all(|(arch, digest)| is_name(arch) && is_digest(digest))
        {
            return invalid(
                "image",
                format!("a digest for each of 1 to {ARCHES_MAX} architectures"),
            );
        }
        if self.secret.as_ref().is_some_and(|name| !is_name(name)) {
            return invalid("image_secret", format!("the name of a secret: {NAME_RULE}"));
        }
        Ok(())
    }
}
