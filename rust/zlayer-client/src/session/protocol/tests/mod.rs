//! Tests of the protocol, with a harness that simulates the clock, the network and the server.

#![allow(clippy::unwrap_used)] // A test fails by panicking.

mod leaving;
mod random;
mod recovery;
mod session;

use std::sync::Arc;

use zlayer_core::time::MonoMs;
use zlayer_wire::v1::{ReportStatusRequest, ReportStatusResponse, Resources};

use super::primary::BEAT_MIN_MS;
use super::{Effect, Input, LinkId, Protocol, SessionConfig};
use crate::session::backoff::Jitter;
use crate::session::event::{SessionEvent, SessionState};
use crate::session::failure::{Failure, FailureKind};
use crate::session::options::Timing;

/// TTL and grace period of the simulated server.
const TTL_MS: u64 = 10_000;
const GRACE_MS: u64 = 10_000;

/// A protocol, the simulated time, and the effects that the test has not consumed yet.
struct Harness {
    protocol: Protocol,
    now: MonoMs,
    pending: Vec<Effect>,
}

impl Harness {
    fn new(servers: usize, seed: u64) -> Self {
        Self::with(servers, seed, Timing::default())
    }

    fn with(servers: usize, seed: u64, timing: Timing) -> Self {
        let servers = (0..servers).map(|n| format!("s{n}:1")).collect();
        let learned = Vec::new();
        let config = SessionConfig {
            servers,
            learned,
            incarnation: 7,
            version: "1.2.3".into(),
            inventory: None,
            machine: None,
            timing,
        };
        let mut harness = Self {
            protocol: Protocol::new(MonoMs(1_000), config, seed),
            now: MonoMs(1_000),
            pending: Vec::new(),
        };
        harness.feed(Input::Tick);
        harness
    }

    fn feed(&mut self, input: Input) {
        self.protocol.handle(self.now, input, &mut self.pending);
        if let Some(at) = self.protocol.next_wakeup() {
            assert!(at > self.now, "a wake-up in the past would spin");
        }
    }

    /// Let time pass, with a tick at each wake-up, up to `at`.
    fn sleep_to(&mut self, at: MonoMs) {
        while let Some(wakeup) = self.protocol.next_wakeup().filter(|wakeup| *wakeup <= at) {
            self.now = wakeup;
            self.feed(Input::Tick);
        }
        self.now = at;
        self.feed(Input::Tick);
    }

    fn sleep(&mut self, ms: u64) {
        self.sleep_to(self.now.plus(ms));
    }

    /// Sleep for at most `ms`, until the protocol produces an effect; return how long that took.
    fn sleep_until_effect(&mut self, ms: u64) -> Option<u64> {
        let from = self.now;
        while self.pending.is_empty() {
            let wakeup = self.protocol.next_wakeup().filter(|at| at.since(from) <= ms)?;
            self.now = wakeup;
            self.feed(Input::Tick);
        }
        Some(self.now.since(from))
    }

    fn take(&mut self) -> Vec<Effect> {
        std::mem::take(&mut self.pending)
    }

    /// Take the one dial that was asked for.
    fn take_dial(&mut self) -> (LinkId, usize) {
        match self.take().as_slice() {
            [Effect::Dial(link, server)] => (*link, number(server)),
            other => panic!("not one dial: {other:?}"),
        }
    }

    /// Take the one report that was asked for.
    fn take_report(&mut self) -> (LinkId, ReportStatusRequest) {
        match self.take().as_slice() {
            [Effect::Send(link, report)] => (*link, ReportStatusRequest::clone(report)),
            other => panic!("not one report: {other:?}"),
        }
    }

    fn ack(&mut self, link: LinkId, seq: u64, next_beat_in_ms: u64) {
        self.feed(Input::Acked(link, ack(seq, next_beat_in_ms)));
    }

    /// Dial, send the hello and be answered; return the link and its server.
    fn connect(&mut self, next_beat_in_ms: u64) -> (LinkId, usize) {
        let (link, server) = self.take_dial();
        self.feed(Input::Opened(link));
        let (_, hello) = self.take_report();
        assert!(hello.hello.is_some());
        self.ack(link, 1, next_beat_in_ms);
        (link, server)
    }

    /// Return a connected harness without pending effects.
    fn connected(servers: usize, seed: u64, next_beat_in_ms: u64) -> (Self, LinkId, usize) {
        let mut harness = Self::new(servers, seed);
        let (link, server) = harness.connect(next_beat_in_ms);
        harness.take();
        (harness, link, server)
    }

    fn state(&self) -> SessionState {
        self.protocol.status().state
    }
}

/// Address of the simulated server with this number.
fn address(number: usize) -> Arc<str> {
    format!("s{number}:1").into()
}

fn number(address: &str) -> usize {
    address.strip_prefix('s').unwrap().strip_suffix(":1").unwrap().parse().unwrap()
}

fn ack(seq: u64, next_beat_in_ms: u64) -> ReportStatusResponse {
    ReportStatusResponse {
        seq,
        ttl_ms: TTL_MS,
        grace_ms: GRACE_MS,
        next_beat_in_ms,
        reconnect_spread_ms: 4_000,
        draining: false,
        move_to: String::new(),
        may_report_at_once: false,
        reads_healthy: false,
    }
}

fn failure(kind: FailureKind) -> Failure {
    Failure { kind, why: format!("{kind:?}"), by_server: true }
}

fn events(effects: &[Effect]) -> Vec<&SessionEvent> {
    effects
        .iter()
        .filter_map(|effect| match effect {
            Effect::Emit(event) => Some(event),
            _ => None,
        })
        .collect()
}
