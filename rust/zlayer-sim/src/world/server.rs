//! The server's process and its state.

use std::collections::VecDeque;
use std::sync::Arc;

use zlayer_core::command::Transition;
use zlayer_core::liveness::{BeatPath, LivenessEngine, LivenessLimits, SessionId};
use zlayer_core::record::NodeId;
use zlayer_core::time::MonoMs;
use zlayer_lease::ttl::AdaptiveTtlConfig;

use super::SimEvent;
use crate::Ms;
use crate::planted_bug::PlantedBug;

/// State of the server's process.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ProcessState {
    Up,
    /// Stopped; its kernel still runs.
    Paused {
        since: Ms,
    },
    /// No process. If the host is up, its kernel refuses dials.
    Down {
        host: bool,
    },
}

/// The server and its engine.
pub(crate) struct Server {
    pub(crate) state: ProcessState,
    /// Number of processes so far.
    pub(crate) boots: u64,
    /// World time at which the server's monotonic clock reads 0; usually before the world began.
    origin: i64,
    engine: Option<(LivenessEngine, Arc<BeatPath>)>,
    last_session: u64,
    /// Transitions to be proposed with the next batch.
    pub(crate) waiting: VecDeque<Transition>,
    /// A batch is being written.
    pub(crate) in_flight: bool,
    /// Events that are buffered while the process is stopped.
    pub(crate) inbox: Vec<SimEvent>,
    /// Sessions whose worker was asked to reconnect, and when they count as lost.
    pub(crate) handovers: VecDeque<(Ms, NodeId, SessionId)>,
    pub(crate) handshakes: u32,
    /// Time at which the CPU is free for another handshake.
    pub(crate) busy_until: Ms,
    /// End of slow commits.
    pub(crate) disk_slow_until: Ms,
    /// Longest time of a slow commit.
    pub(crate) commit_ms_max: Ms,
    /// Proposals are rejected until this time.
    pub(crate) overloaded_until: Ms,
    /// The answer to the next batch gets lost.
    pub(crate) loses_answer: bool,
    /// The host is suspended until this time, and no packet passes.
    pub(crate) suspended_until: Ms,
}

impl Server {
    pub(crate) fn new() -> Self {
        Self {
            state: ProcessState::Down { host: false },
            boots: 0,
            origin: 0,
            engine: None,
            last_session: 0,
            waiting: VecDeque::new(),
            in_flight: false,
            inbox: Vec::new(),
            handovers: VecDeque::new(),
            handshakes: 0,
            busy_until: 0,
            disk_slow_until: 0,
            commit_ms_max: 0,
            overloaded_until: 0,
            loses_answer: false,
            suspended_until: 0,
        }
    }

    /// Start a new process whose monotonic clock reads `clock` now. Each process has a different
    /// origin.
    pub(crate) fn boot(
        &mut self,
        now: Ms,
        clock: u64,
        config: AdaptiveTtlConfig,
        mut limits: LivenessLimits,
        bug: Option<PlantedBug>,
    ) {
        if let Some(bug) = bug {
            bug.apply_to(&mut limits);
        }
        #[cfg(feature = "planted-bugs")]
        let engine = LivenessEngine::with_bug(config, limits, bug.and_then(PlantedBug::in_core));
        #[cfg(not(feature = "planted-bugs"))]
        let engine = LivenessEngine::new(config, limits);
        *self = Self {
            state: ProcessState::Up,
            boots: self.boots + 1,
            origin: now as i64 - clock as i64,
            engine: Some(engine),
            disk_slow_until: self.disk_slow_until,
            commit_ms_max: self.commit_ms_max,
            overloaded_until: self.overloaded_until,
            ..Self::new()
        };
    }

    /// End the process, and its host too if `with_host`.
    pub(crate) fn die(&mut self, with_host: bool) {
        *self = Self {
            state: ProcessState::Down { host: !with_host },
            boots: self.boots,
            ..Self::new()
        };
    }

    pub(crate) fn is_up(&self) -> bool {
        self.state == ProcessState::Up
    }

    /// Return the reading of its monotonic clock.
    pub(crate) fn clock(&self, now: Ms) -> MonoMs {
        MonoMs((now as i64 - self.origin) as u64)
    }

    /// Convert a reading of its clock to world time.
    pub(crate) fn world_time(&self, at: MonoMs) -> Ms {
        (at.0 as i64 + self.origin) as u64
    }

    pub(crate) fn engine(&self) -> Option<&LivenessEngine> {
        self.engine.as_ref().map(|(engine, _)| engine)
    }

    pub(crate) fn engine_mut(&mut self) -> Option<&mut LivenessEngine> {
        self.engine.as_mut().map(|(engine, _)| engine)
    }

    pub(crate) fn beats(&self) -> Option<Arc<BeatPath>> {
        self.engine.as_ref().map(|(_, beats)| Arc::clone(beats))
    }

    pub(crate) fn next_session(&mut self) -> SessionId {
        self.last_session += 1;
        SessionId(self.last_session)
    }
}
