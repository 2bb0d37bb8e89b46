//! Options of a swarm of workers.

use std::path::PathBuf;

use serde::Deserialize;
use zlayer_client::session::Transport;

use super::fields::{
    count, default_connect_in_flight, default_connect_timeout_seconds, default_in_flight,
    default_seconds, default_warm_up_seconds, seconds,
};
use super::one_or_more::OneOrMore;
use crate::error::LoadError;

/// Which phases run after all are connected.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Phase {
    /// Each worker beats when the server says so.
    Paced,
    /// Each connection beats in turn, as fast as the server answers.
    #[serde(alias = "in-turn")]
    InTurn,
    /// Paced, then in turn.
    Both,
}

impl Phase {
    pub(crate) fn is_paced(self) -> bool {
        self != Self::InTurn
    }

    pub(crate) fn is_in_turn(self) -> bool {
        self != Self::Paced
    }
}

/// A swarm of workers.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SwarmOptions {
    /// `host:port` of the worker port, or a list of those of several servers of one cluster.
    pub server: OneOrMore,
    /// Id of the cluster.
    pub cluster_id: String,
    /// Certificate of its CA.
    pub ca_pem: String,
    /// Bootstrap token that admits `workers` more nodes. This or `identities`.
    #[serde(default)]
    pub token: Option<String>,
    /// Sign the certificates here, for nodes that the cluster knows already. This or `token`.
    #[serde(default)]
    pub identities: Option<Identities>,
    /// Number of workers.
    pub workers: usize,
    /// Length of the paced phase.
    #[serde(default = "default_seconds")]
    pub seconds: f64,
    /// The paced phase ends early once this file is there. Default none.
    #[serde(default)]
    pub until_file: Option<PathBuf>,
    /// Phases to run. Default both.
    #[serde(default = "default_phase")]
    pub phase: Phase,
    /// Transport of the sessions. Default that of workers.
    #[serde(default)]
    pub transport: Transport,
    /// Beats without an answer in the in-turn phase, over all connections. Default 64.
    #[serde(default = "default_in_flight")]
    pub in_flight: usize,
    /// Length of the in-turn phase. Default 10.
    #[serde(default = "default_seconds")]
    pub in_turn_seconds: f64,
    /// In-turn beats before the measured ones. Default 1.
    #[serde(default = "default_warm_up_seconds")]
    pub warm_up_seconds: f64,
    /// Process whose CPU time and memory are read.
    pub server_pid: u32,
    /// New connections a second; 0 (default) sets no limit.
    #[serde(default)]
    pub connect_rate: f64,
    /// Connections that are opened at once. Default 32: below a server's limit on handshakes of one source.
    #[serde(default = "default_connect_in_flight")]
    pub connect_in_flight: usize,
    /// Each worker connects as soon as it has enrolled, before its first lease can end. Time and memory are then those of
    /// both steps. Only with a token, in the phase `paced`.
    #[serde(default)]
    pub connect_as_enrolled: bool,
    /// Join connections at once. Default 4.
    #[serde(default = "default_enroll_connections")]
    pub enroll_connections: usize,
    /// Register calls at once on each of them. Default 8.
    #[serde(default = "default_enroll_in_flight")]
    pub enroll_in_flight: usize,
    /// Time for all workers to enrol, and again for all to connect. Default 120.
    #[serde(default = "default_connect_timeout_seconds")]
    pub timeout_seconds: f64,
    /// Workers leave at the end, so that the server does not see them as lost. Default true.
    #[serde(default = "default_leave")]
    pub leave: bool,
    /// Workers have room for replicas, and report those that they are assigned as healthy. Only in the phase `paced`.
    #[serde(default)]
    pub replicas: bool,
    /// Threads of the swarm; 0 (default) takes one for each core, two at most.
    #[serde(default)]
    pub threads: usize,
}

/// Nodes that exist, and the CA key that signs for them.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Identities {
    /// Private key of the CA.
    pub ca_key_pem: String,
    /// One id for each worker.
    pub node_ids: Vec<u64>,
}

// Written by hand, so that neither token nor key gets into a log.
impl std::fmt::Debug for SwarmOptions {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SwarmOptions")
            .field("server", &self.server)
            .field("workers", &self.workers)
            .field("phase", &self.phase)
            .finish_non_exhaustive()
    }
}

fn default_phase() -> Phase {
    Phase::Both
}

fn default_enroll_connections() -> usize {
    4
}

fn default_enroll_in_flight() -> usize {
    8
}

fn default_leave() -> bool {
    true
}

impl SwarmOptions {
    pub(super) fn check(&self) -> Result<(), LoadError> {
        count("workers", self.workers)?;
        count("in_flight", self.in_flight)?;
        count("connect_in_flight", self.connect_in_flight)?;
        count("enroll_connections", self.enroll_connections)?;
        count("enroll_in_flight", self.enroll_in_flight)?;
        seconds("seconds", self.seconds)?;
        seconds("in_turn_seconds", self.in_turn_seconds)?;
        seconds("warm_up_seconds", self.warm_up_seconds)?;
        seconds("timeout_seconds", self.timeout_seconds)?;
        if self.server.first().is_none() {
            return Err(LoadError::Options("server: is an empty list".into()));
        }
        if !self.connect_rate.is_finite() || self.connect_rate < 0.0 {
            return Err(LoadError::Options("connect_rate: is not within 0..".into()));
        }
        if self.replicas && self.phase != Phase::Paced {
            return Err(LoadError::Options("replicas: needs the phase `paced`".into()));
        }
        if self.connect_as_enrolled && (self.phase != Phase::Paced || self.token.is_none()) {
            return Err(LoadError::Options(
                "connect_as_enrolled: needs a token and the phase `paced`".into(),
            ));
        }
        match (&self.token, &self.identities) {
            (Some(_), None) => Ok(()),
            (None, Some(identities)) if identities.node_ids.len() == self.workers => Ok(()),
            (None, Some(_)) => {
                Err(LoadError::Options("identities.node_ids: needs one id for each worker".into()))
            }
            _ => Err(LoadError::Options("token, identities: exactly one of them is needed".into())),
        }
    }
}
