//! How a worker runs and watches the processes of a replica.

use std::collections::BTreeMap;
use std::net::IpAddr;

use serde::{Deserialize, Serialize};

use super::error::{ServiceError, invalid};

/// Highest number of a signal.
const SIGNAL_MAX: u8 = 64;

/// Minimum size of a log file that a worker accepts, in bytes.
const LOG_BYTES_MIN: u64 = 128 << 10;

/// Maximum number of files of a replica's log.
const LOG_FILES_MAX: u32 = 1_000;

/// Maximum size in bytes of a probe's headers. The request is sent in one write.
const HEADERS_MAX: usize = 2 << 10;

/// Whether the resources that a replica was granted are also its limits.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum Limit {
    /// The replica may use more while the node has spare resources.
    #[default]
    None,
    /// The kernel enforces the limits, if the worker has the necessary cgroup controllers.
    Hard,
}

/// How a replica's health is checked.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct Health {
    /// The probe to run.
    pub probe: Probe,
    /// Time between the starts of two probes, milliseconds.
    #[serde(default = "every_ms")]
    pub every_ms: u64,
    /// Time after which a probe without an answer has failed, milliseconds.
    #[serde(default = "timeout_ms")]
    pub timeout_ms: u64,
    /// Time from the start within which the first probe has to succeed, milliseconds.
    #[serde(default = "start_within_ms")]
    pub start_within_ms: u64,
    /// Failures in a row that make a healthy replica unhealthy.
    #[serde(default = "failures")]
    pub failures: u32,
    /// Headers of an HTTP probe.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub headers: BTreeMap<String, String>,
    /// Whether an HTTP probe also accepts a status of 400 to 499.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub allow_4xx: bool,
}

fn every_ms() -> u64 {
    5_000
}

fn timeout_ms() -> u64 {
    2_000
}

fn start_within_ms() -> u64 {
    120_000
}

fn failures() -> u32 {
    3
}

/// A health probe. Ports are named as in [`crate::resources::PortDemand`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum Probe {
    /// `GET path`; a status of 200 to 399 is healthy.
    Http {
        /// Name of the port.
        port: String,
        /// Path, from the `/` on.
        path: String,
    },
    /// A TCP connection attempt.
    Tcp {
        /// Name of the port.
        port: String,
    },
    /// A program in the replica's environment; exit code 0 is healthy.
    Exec(Vec<String>),
    /// A probe over TLS, or at a given address. It is a separate variant so that an older worker
    /// rejects the replica, instead of probing something else.
    Endpoint {
        /// The protocol.
        scheme: Scheme,
        /// Name of the port.
        port: String,
        /// Path, from the `/` on; empty for TCP.
        path: String,
        /// Address to probe; none for the address on which the port listens.
        address: Option<IpAddr>,
    },
}

/// The protocol of a [`Probe::Endpoint`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum Scheme {
    /// As [`Probe::Tcp`].
    Tcp,
    /// As [`Probe::Http`].
    Http,
    /// An HTTP request over TLS. The certificate is not checked.
    Https,
}

/// When a replica that has exited is restarted on its node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub struct Restart {
    /// Which exits cause a restart.
    pub on: RestartOn,
    /// Time before the first restart, milliseconds.
    pub delay_ms: u64,
    /// Factor of the delay after each further failure, thousandths.
    pub factor_thousandths: u32,
    /// Longest delay, milliseconds.
    pub max_delay_ms: u64,
    /// Share by which a delay varies, thousandths.
    pub jitter_thousandths: u32,
    /// Run time after which the restart delay is reset, in milliseconds.
    pub reset_after_ms: u64,
    /// Consecutive restarts without a good run after which the replica has failed; none for no
    /// limit.
    pub give_up_after: Option<u32>,
}

/// Which exits cause a replica to be restarted on its node.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum RestartOn {
    /// Restart after every exit.
    #[default]
    Always,
    /// Restart after every exit except with code 0.
    Failure,
    /// Never restart.
    Never,
}

impl Default for Restart {
    fn default() -> Self {
        Self {
            on: RestartOn::Always,
            delay_ms: 1_000,
            factor_thousandths: 2_000,
            max_delay_ms: 60_000,
            jitter_thousandths: 200,
            reset_after_ms: 600_000,
            give_up_after: None,
        }
    }
}

/// How much of a replica's output is kept.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub struct Logs {
    /// Size at which a log file is rotated, bytes.
    pub max_bytes: u64,
    /// Number of log files that are kept.
    pub files: u32,
    /// Time for which the output is kept after the replica's end, milliseconds.
    pub keep_stopped_ms: u64,
}

impl Default for Logs {
    fn default() -> Self {
        Self { max_bytes: 10 << 20, files: 5, keep_stopped_ms: 86_400_000 }
    }
}

impl Health {
    /// Whether the probe is an HTTP request.
    pub(super) fn is_http(&self) -> bool {
        matches!(
            self.probe,
            Probe::Http { .. } | Probe::Endpoint { scheme: Scheme::Http | Scheme::Https, .. }
        )
    }

    fn check_headers(&self) -> Result<(), ServiceError> {
        let is_header = |(name, value): (&String, &String)| {
            !name.is_empty()
                && name.chars().all(|c| c.is_ascii_alphanumeric() || "-_".contains(c))
                && value.bytes().all(|byte| matches!(byte, b' '..=b'~'))
        };
        let bytes: usize = self.headers.iter().map(|(name, text)| name.len() + text.len()).sum();
        if bytes > HEADERS_MAX || !self.headers.iter().all(is_header) {
            let reason = format!("at most {HEADERS_MAX} bytes of printable ASCII");
            return invalid("health.headers", reason);
        }
        if bytes > 0 && !self.is_http() {
            return invalid("health.headers", "only with an http or https probe");
        }
        Ok(())
    }

    /// Check the probe. `ports` are the names of the ports that a replica has.
    pub(super) fn check(&self, ports: &[&str]) -> Result<(), ServiceError> {
        self.check_headers()?;
        if self.allow_4xx && !self.is_http() {
            return invalid("health.allow_4xx", "only with an http or https probe");
        }
        if self.every_ms < 10 || self.timeout_ms == 0 || self.failures == 0 {
            return invalid("health", "every at least 10 ms, timeout and failures at least 1");
        }
        match &self.probe {
            Probe::Http { path, .. } if !is_path(path) => {
                return invalid("health.probe.http.path", "a path that begins with /");
            }
            Probe::Exec(words) if !is_command(words) => {
                return invalid("health.probe.exec", "a program and its arguments");
            }
            Probe::Endpoint { scheme: Scheme::Tcp, path, .. } if !path.is_empty() => {
                return invalid("health.probe.endpoint.path", "empty for tcp");
            }
            Probe::Endpoint { scheme: Scheme::Http | Scheme::Https, path, .. }
                if !is_path(path) =>
            {
                return invalid("health.probe.endpoint.path", "a path that begins with /");
            }
            Probe::Http { .. } | Probe::Tcp { .. } | Probe::Exec(_) | Probe::Endpoint { .. } => {}
        }
        match &self.probe {
            Probe::Http { port, .. } | Probe::Tcp { port } | Probe::Endpoint { port, .. }
                if !ports.contains(&port.as_str()) =>
            {
                let reason =
                    format!("one of the service's ports ({}), got {port:?}", ports.join(", "));
                invalid("health.probe.port", reason)
            }
            _ => Ok(()),
        }
    }
}

impl Restart {
    pub(super) fn check(&self) -> Result<(), ServiceError> {
        if self.factor_thousandths < 1_000 {
            return invalid("restart.factor_thousandths", "at least 1,000");
        }
        if self.jitter_thousandths > 1_000 {
            return invalid("restart.jitter_thousandths", "at most 1,000");
        }
        Ok(())
    }
}

impl Logs {
    pub(super) fn check(&self) -> Result<(), ServiceError> {
        if self.max_bytes < LOG_BYTES_MIN {
            return invalid("logs.max_bytes", format!("at least {LOG_BYTES_MIN}"));
        }
        if !(1..=LOG_FILES_MAX).contains(&self.files) {
            return invalid("logs.files", format!("1 to {LOG_FILES_MAX}"));
        }
        Ok(())
    }
}

pub(super) fn check_signal(signal: u8) -> Result<(), ServiceError> {
    if (1..=SIGNAL_MAX).contains(&signal) {
        Ok(())
    } else {
        invalid("stop_signal", format!("1 to {SIGNAL_MAX}, got {signal}"))
    }
}

fn is_path(text: &str) -> bool {
    text.starts_with('/') && text.bytes().all(|byte| byte.is_ascii_graphic())
}

/// Whether the words form a valid command: a non-empty program name, and no NUL characters.
pub(super) fn is_command(words: &[String]) -> bool {
    words.first().is_some_and(|program| !program.is_empty())
        && words.iter().all(|word| !word.contains('\0'))
}
