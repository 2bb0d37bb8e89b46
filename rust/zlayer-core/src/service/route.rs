//! Routes: the hosts and paths for which a proxy forwards requests to a service.

use serde::{Deserialize, Serialize};

use super::error::{ServiceError, invalid};
use crate::level_range::FeatureLevel;

/// Maximum number of hosts of a route.
const HOSTS_MAX: usize = 16;

/// Maximum number of middlewares of a route.
const MIDDLEWARES_MAX: usize = 16;

/// Feature level of [`Route::middlewares`].
pub(crate) const MIDDLEWARES_LEVEL: FeatureLevel = 6;

/// Maximum length in bytes of a host (by RFC 1035), a path and a middleware.
const TEXT_MAX: usize = 253;

/// The requests that a proxy forwards to a service. No field may contain a character that is
/// special in a proxy's rules.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct Route {
    /// Host names, in lower case.
    pub hosts: Vec<String>,
    /// `/`, or a path without a final slash. All paths below it are included.
    pub path: String,
    /// Name of the port that gets the requests.
    pub port: String,
    /// Middlewares of the proxy that requests pass, in this order: `NAME` or `NAME@PROVIDER`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub middlewares: Vec<String>,
}

impl Route {
    /// Return the first host that this route shares with `other`.
    pub(crate) fn common_host(&self, other: &Self) -> Option<&String> {
        self.hosts.iter().find(|host| other.hosts.contains(host))
    }

    /// Whether the route matches a request for this host and path.
    pub(crate) fn matches(&self, host: &str, path: &str) -> bool {
        let rest = path.strip_prefix(self.path.trim_end_matches('/'));
        self.hosts.iter().any(|declared| declared == host)
            && rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
    }

    /// Whether the route's requests pass through this middleware. `NAME` is short for `NAME@file`.
    pub(crate) fn passes(&self, middleware: &str) -> bool {
        let name = middleware.trim_end_matches("@file");
        self.middlewares.iter().any(|declared| declared.trim_end_matches("@file") == name)
    }

    /// Check the route. `ports` are the names of the ports that a replica has.
    pub(super) fn check(&self, ports: &[&str]) -> Result<(), ServiceError> {
        let Self { hosts, path, port, middlewares } = self;
        if !(1..=HOSTS_MAX).contains(&hosts.len()) || !hosts.iter().all(|host| is_host(host)) {
            return invalid("route.host", format!("1 to {HOSTS_MAX} DNS names in lower case"));
        }
        if path != "/" && !is_path(path) {
            return invalid("route.path", "a path of letters, digits and -._~, such as /api");
        }
        if !ports.contains(&port.as_str()) {
            let reason = format!("one of the service's ports ({})", ports.join(", "));
            return invalid("route.port", reason);
        }
        if middlewares.len() > MIDDLEWARES_MAX
            || !middlewares.iter().all(|middleware| is_middleware(middleware))
        {
            let reason = format!(
                "at most {MIDDLEWARES_MAX}, each NAME or NAME@PROVIDER, and none of the provider internal"
            );
            return invalid("route.middlewares", reason);
        }
        Ok(())
    }
}

fn is_middleware(text: &str) -> bool {
    let is_word = |word: &str| {
        !word.is_empty() && word.chars().all(|c| c.is_ascii_alphanumeric() || "-._".contains(c))
    };
    let (name, provider) = text.split_once('@').unwrap_or((text, "file"));
    text.len() <= TEXT_MAX
        && is_word(name)
        && is_word(provider)
        && !provider.eq_ignore_ascii_case("internal")
}

fn is_host(text: &str) -> bool {
    let is_label = |label: &str| {
        (1..=63).contains(&label.len())
            && label.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-'))
    };
    text.len() <= TEXT_MAX && text.split('.').all(is_label)
}

fn is_path(text: &str) -> bool {
    let is_segment = |segment: &str| {
        !matches!(segment, "" | "." | "..")
            && segment.chars().all(|c| c.is_ascii_alphanumeric() || "-._~".contains(c))
    };
    text.len() <= TEXT_MAX
        && text.strip_prefix('/').is_some_and(|rest| rest.split('/').all(is_segment))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hosts_and_paths_reject_injection_and_non_canonical_forms() {
        assert!(is_host("shop.example.com") && is_path("/.well-known/a_b"));
        for host in ["", "a`) || Host(`b", "a.", "A", "a:80", "*.a", "a\r\nX: y", "é"] {
            assert!(!is_host(host), "{host:?}");
        }
        for path in ["", "a", "/a/", "//a", "/a/..", "/a`", "/{a}", "/%2f"] {
            assert!(!is_path(path), "{path:?}");
        }
    }

    #[test]
    fn a_middleware_is_a_name_with_any_provider_but_the_internal_one() {
        assert!(is_middleware("staff") && is_middleware("shop-auth_1@kubernetescrd"));
        for text in ["", "@file", "a@", "a@b@c", "a@internal", "a@Internal", "a,b", "a b", "{{a}}"]
        {
            assert!(!is_middleware(text), "{text:?}");
        }
    }
}
