//! The verdict of a replica's health probe.

use std::collections::BTreeMap;
use std::net::IpAddr;

use serde::{Deserialize, Serialize};

/// The kind and target of a probe. Without an `address`, a port is probed at the addresses that it
/// listens on.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "snake_case", deny_unknown_fields)]
pub(crate) enum Probe {
    /// `GET path`; a status of 200 to 399 is healthy.
    Http { port: u16, path: String, address: Option<IpAddr> },
    /// `GET path` over TLS, which the guard does not implement. The guard runs `client` with the
    /// address, the port, the path and, if there are headers, the whole request as further
    /// arguments: exit code 0 is healthy, and otherwise the output says why.
    Https { port: u16, path: String, address: Option<IpAddr>, client: Vec<String> },
    /// A successful TCP connection is healthy.
    Tcp { port: u16, address: Option<IpAddr> },
    /// A program in the replica's environment; exit code 0 is healthy.
    Exec { argv: Vec<String> },
}

/// How and how often a replica is probed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct HealthSpec {
    pub(crate) probe: Probe,
    /// Milliseconds between the starts of two probes.
    #[serde(default = "default_every_ms")]
    pub(crate) every_ms: u64,
    /// Milliseconds after which a probe without an answer has failed.
    #[serde(default = "default_timeout_ms")]
    pub(crate) timeout_ms: u64,
    /// Milliseconds after the start within which the first probe must succeed; failures until then
    /// do not count.
    #[serde(default = "default_start_within_ms")]
    pub(crate) start_within_ms: u64,
    /// Failures in a row that make a healthy replica unhealthy.
    #[serde(default = "default_failures")]
    pub(crate) failures: u32,
    /// Headers of an HTTP request; they replace the default ones of the same name.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) headers: BTreeMap<String, String>,
    /// A status of 400 to 499 is healthy too. The `client` of an HTTPS probe decides that itself.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) allow_4xx: bool,
}

const fn default_every_ms() -> u64 {
    5_000
}
const fn default_timeout_ms() -> u64 {
    2_000
}
const fn default_start_within_ms() -> u64 {
    120_000
}
const fn default_failures() -> u32 {
    3
}

/// What is known of a replica's health.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Verdict {
    /// No probe has succeeded yet.
    Starting,
    /// Probes succeed.
    Healthy,
    /// Too many probes failed in a row, or none succeeded in time.
    Unhealthy,
}

/// The health check step that is due.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Due {
    /// Send a probe.
    Probe,
    /// The probe in flight has timed out: cancel it.
    TimedOut,
    /// The replica did not become healthy in time.
    StartExpired,
}

/// The probes of one run of a replica.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Health {
    pub(crate) verdict: Verdict,
    /// Failures in a row.
    pub(crate) failures: u32,
    /// The error of the last probe, if it failed.
    pub(crate) detail: Option<String>,
    /// The last probe could not be started, so the verdict may be out of date.
    #[serde(default)]
    pub(crate) is_unprobed: bool,
    next_at: u64,
    in_flight_until: Option<u64>,
    start_until: u64,
}

impl Health {
    /// Schedules the first probe immediately, so that a fast replica is healthy without delay.
    pub(crate) const fn new(now: u64, spec: &HealthSpec) -> Self {
        Self {
            verdict: Verdict::Starting,
            failures: 0,
            detail: None,
            is_unprobed: false,
            next_at: now,
            in_flight_until: None,
            start_until: now.saturating_add(spec.start_within_ms),
        }
    }

    /// When `due` next returns a step.
    pub(crate) fn deadline(&self) -> u64 {
        let probe = self.in_flight_until.unwrap_or(self.next_at);
        if self.verdict == Verdict::Starting { probe.min(self.start_until) } else { probe }
    }

    /// Whether the probe in flight has timed out.
    pub(crate) fn is_overdue(&self, now: u64) -> bool {
        self.in_flight_until.is_some_and(|until| now >= until)
    }

    /// Returns the step that is due at `now`. A caller that can't finish a probe in flight must
    /// call `forget`.
    pub(crate) fn due(&mut self, now: u64, spec: &HealthSpec) -> Option<Due> {
        if self.is_overdue(now) {
            return Some(Due::TimedOut);
        }
        if self.verdict == Verdict::Starting && now >= self.start_until {
            return Some(Due::StartExpired);
        }
        if self.in_flight_until.is_none() && now >= self.next_at {
            self.in_flight_until = Some(now.saturating_add(spec.timeout_ms));
            // Probe a starting replica up to ten times as often, to detect readiness early.
            let every = if self.verdict == Verdict::Starting {
                (spec.every_ms / 10).clamp(100.min(spec.every_ms), spec.every_ms)
            } else {
                spec.every_ms
            };
            self.next_at = now.saturating_add(every);
            return Some(Due::Probe);
        }
        None
    }

    /// Records a probe's result; true when it turned the replica unhealthy.
    pub(crate) fn result(
        &mut self,
        now: u64,
        spec: &HealthSpec,
        result: Result<(), String>,
    ) -> bool {
        self.in_flight_until = None;
        self.is_unprobed = false;
        match result {
            Ok(()) => {
                if self.verdict != Verdict::Healthy {
                    self.next_at = now.saturating_add(spec.every_ms);
                }
                self.verdict = Verdict::Healthy;
                self.failures = 0;
                self.detail = None;
                false
            }
            Err(detail) => {
                self.detail = Some(detail);
                self.failures = self.failures.saturating_add(1);
                if self.verdict == Verdict::Healthy && self.failures >= spec.failures {
                    self.verdict = Verdict::Unhealthy;
                    return true;
                }
                false
            }
        }
    }

    /// Records a probe that could not be started. That says nothing about the replica, so it is no
    /// failure.
    pub(crate) fn not_probed(&mut self, reason: &str) {
        self.in_flight_until = None;
        self.detail = Some(format!("its health check can't start: {reason}"));
        self.is_unprobed = true;
    }

    /// Marks the replica unhealthy because it did not become healthy in time.
    pub(crate) fn start_expired(&mut self) {
        self.verdict = Verdict::Unhealthy;
    }

    /// Drops the probe in flight without a result, as after an upgrade of the guard.
    pub(crate) fn forget(&mut self, now: u64) {
        if self.in_flight_until.take().is_some() {
            self.next_at = now;
        }
    }
}
