//! Records when snapshots are saved, sent and installed, and computes the commit latency in each
//! phase.

use std::time::Instant;

use serde::Serialize;

use crate::cluster::POLL_INTERVAL;
use crate::load::Commit;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Phase {
    /// The baseline: no server is saving, sending or installing a snapshot.
    Before,
    /// A voter saves a snapshot, or several do.
    Saving,
    /// The leader sends a snapshot to a new server.
    Sending,
    /// The new server has all pieces and installs the snapshot.
    Installing,
}

impl Phase {
    pub(crate) const ALL: [Self; 4] = [Self::Before, Self::Saving, Self::Sending, Self::Installing];
}

struct Span {
    phase: Phase,
    began: Instant,
    ended: Instant,
}

pub(crate) struct Phases {
    spans: Vec<Span>,
    at: Instant,
}

/// Latency statistics of the commits in one phase.
#[derive(Debug, Serialize)]
pub(crate) struct Latency {
    seconds: f64,
    commits: usize,
    p50_us: u64,
    pub(crate) p99_us: u64,
    max_us: u64,
}

impl Phases {
    pub(crate) fn begin() -> Self {
        Self { spans: Vec::new(), at: Instant::now() }
    }

    /// Waits for a moment, and notes that the time since the last call belongs to a phase.
    pub(crate) fn note(&mut self, phase: Phase) {
        std::thread::sleep(POLL_INTERVAL);
        let (began, ended) = (self.at, Instant::now());
        self.at = ended;
        match self.spans.last_mut().filter(|last| last.phase == phase && last.ended == began) {
            Some(last) => last.ended = ended,
            None => self.spans.push(Span { phase, began, ended }),
        }
    }

    /// Excludes the time since the last call from all phases.
    pub(crate) fn skip(&mut self) {
        self.at = Instant::now();
    }

    /// Returns the times of the commits that overlap a phase.
    pub(crate) fn latency(&self, phase: Phase, commits: &[Commit]) -> Latency {
        let spans: Vec<&Span> = self.spans.iter().filter(|span| span.phase == phase).collect();
        let overlaps = |commit: &&Commit| {
            spans.iter().any(|span| commit.due <= span.ended && commit.answered >= span.began)
        };
        let time = |commit: &Commit| (commit.answered - commit.due).as_micros() as u64;
        let mut us: Vec<u64> = commits.iter().filter(overlaps).map(time).collect();
        us.sort_unstable();
        let at = |percent: usize| us.get(us.len() * percent / 100).copied().unwrap_or(0);
        let seconds: f64 = spans.iter().map(|span| (span.ended - span.began).as_secs_f64()).sum();
        Latency {
            seconds: (seconds * 10.0).round() / 10.0,
            commits: us.len(),
            p50_us: at(50),
            p99_us: at(99),
            max_us: us.last().copied().unwrap_or(0),
        }
    }
}
