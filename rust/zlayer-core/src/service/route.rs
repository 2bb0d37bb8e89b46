//! The requests that a proxy sends to a service.

use serde::{Deserialize, Serialize};

use super::error::{ServiceError, invalid};

/// Most hosts of a route. Chosen.
const HOSTS_MAX: usize = 16;

/// Most bytes of a host, by RFC 1035, and of a path.
const TEXT_MAX: usize = 253;

/// The requests that a proxy sends to a service. Its texts have no character that is special in a proxy's rules.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct Route {
    /// Host names, in lower case.
    pub hosts: Vec<String>,
    /// `/`, or a path without a final slash. All below it is included.
    pub path: String,
    /// Name of the port that gets the requests.
    pub port: String,
}

impl Route {
    /// Check the route. `ports` are the names of the ports that a replica has.
    pub(super) fn check(&self, ports: &[&str]) -> Result<(), ServiceError> {
        let Self { hosts, path, port } = self;
        if !(1..=HOSTS_MAX).contains(&hosts.len()) || !hosts.iter().all(|host| is_host(host)) {
            return invalid("route.host", format!("1 to {HOSTS_MAX} DNS names in lower case"));
        }
        if path != "/" && !is_path(path) {
            return invalid("route.path", "a path of letters, digits and -._~, such as /api");
        }
        if !ports.contains(&port.as_str()) {
            let why = format!("one of the service's ports ({})", ports.join(", "));
            return invalid("route.port", why);
        }
        Ok(())
    }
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
    fn no_text_can_leave_a_rule_or_have_two_spellings() {
        assert!(is_host("shop.example.com") && is_path("/.well-known/a_b"));
        for host in ["", "a`) || Host(`b", "a.", "A", "a:80", "*.a", "a\r\nX: y", "é"] {
            assert!(!is_host(host), "{host:?}");
        }
        for path in ["", "a", "/a/", "//a", "/a/..", "/a`", "/{a}", "/%2f"] {
            assert!(!is_path(path), "{path:?}");
        }
    }
}
