//! Report of a run. Every figure that was not measured is null.

use serde::Serialize;

use crate::histogram::Histogram;
use crate::process::Machine;
use crate::turn_driver::TurnFigures;

/// The result of every kind.
#[derive(Debug, Serialize)]
pub struct Report {
    /// Connections.
    pub(crate) workers: usize,
    /// Of the in-turn phase if it ran, else of the paced one; so are the next two and the two latencies.
    pub(crate) heartbeats: u64,
    pub(crate) server_cpu_seconds: f64,
    pub(crate) heartbeats_per_cpu_second: Option<f64>,
    /// Growth of the server's resident memory from before the first connection to after the last.
    pub(crate) server_rss_bytes_per_worker: f64,
    pub(crate) ack_p50_ms: Option<f64>,
    pub(crate) ack_p99_ms: Option<f64>,
    /// Most beats sent in one second of the paced phase. Hellos don't count.
    pub(crate) peak_beats_per_second: Option<u64>,
    /// Longest time that a beat of the paced phase can have been sent after the time that the server meant: the way of
    /// the answer that gave the time, and the worker's own lateness. Beats bunch by no more than that.
    pub(crate) beat_lag_max_ms: Option<u64>,
    /// Sessions that lost their connection, or their answers, by no doing of the swarm.
    pub(crate) false_suspects: u64,
    /// Sessions that were refused, or sent a report after their lease could have ended.
    pub(crate) false_expiries: u64,
    /// What came back by itself, from the first session on until the swarm ended them.
    pub(crate) reconnects: Reconnects,
    pub(crate) enroll: Option<Stage>,
    pub(crate) connect: Stage,
    pub(crate) paced: Option<Beats>,
    pub(crate) in_turn: Option<Beats>,
    /// Of workers that run replicas.
    pub(crate) assigned: Option<Assigned>,
    pub(crate) machine: Machine,
}

/// Sessions that were lost and reconnected. Times are from the loss, as the worker noticed it, to the answer of the next
/// server.
#[derive(Debug, Clone, Copy, Default, Serialize)]
pub(crate) struct Reconnects {
    pub(crate) count: u64,
    /// Lost, and not back when the swarm ended.
    pub(crate) missing: u64,
    pub(crate) p50_ms: Option<f64>,
    pub(crate) p99_ms: Option<f64>,
    pub(crate) max_ms: Option<f64>,
    /// Most hellos of sessions after the first that were sent in one second.
    pub(crate) peak_hellos_per_second: Option<u64>,
}

/// Replicas that the workers were assigned.
#[derive(Debug, Clone, Copy, Serialize)]
pub(crate) struct Assigned {
    /// Growth of the server's resident memory by opening the watches, on connections with an open session.
    pub(crate) server_rss_bytes_per_watch: f64,
    #[serde(flatten)]
    pub(crate) received: Received,
}

/// When workers knew of their replicas, on the clock that all processes of a machine share.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize)]
pub(crate) struct Received {
    pub(crate) replicas: usize,
    /// When half of the replicas were known.
    pub(crate) p50_ns: Option<u64>,
    pub(crate) p99_ns: Option<u64>,
    pub(crate) last_ns: Option<u64>,
}

impl Received {
    /// Summarize times and how many replicas were received at each.
    pub(crate) fn new(mut at: Vec<(u64, usize)>) -> Self {
        at.sort_unstable();
        let replicas = at.iter().map(|(_, count)| count).sum();
        let when = |percent: usize| {
            let mut seen = 0;
            let reached = at.iter().find(|(_, count)| {
                seen += count;
                seen * 100 >= replicas * percent
            });
            reached.map(|(ns, _)| *ns)
        };
        Self { replicas, p50_ns: when(50), p99_ns: when(99), last_ns: when(100) }
    }
}

/// Something that was done once for each worker.
#[derive(Debug, Clone, Copy, Serialize)]
pub struct Stage {
    pub(crate) count: usize,
    pub(crate) seconds: f64,
    pub(crate) per_second: f64,
    pub(crate) server_cpu_seconds: f64,
}

impl Stage {
    pub(crate) fn new(count: usize, seconds: f64, server_cpu_seconds: f64) -> Self {
        Self { count, seconds, per_second: count as f64 / seconds, server_cpu_seconds }
    }
}

/// A phase of beats.
#[derive(Debug, Clone, Serialize)]
pub(crate) struct Beats {
    pub(crate) heartbeats: u64,
    pub(crate) seconds: f64,
    pub(crate) heartbeats_per_second: f64,
    pub(crate) server_cpu_seconds: f64,
    /// Null when the server used less than one tick of its clock.
    pub(crate) heartbeats_per_cpu_second: Option<f64>,
    pub(crate) ack_p50_ms: Option<f64>,
    pub(crate) ack_p99_ms: Option<f64>,
    pub(crate) ack_max_ms: Option<f64>,
}

impl Beats {
    pub(crate) fn new(seconds: f64, server_cpu_seconds: f64, latencies: &Histogram) -> Self {
        let heartbeats = latencies.total();
        let used = server_cpu_seconds > 0.0;
        Self {
            heartbeats,
            seconds,
            heartbeats_per_second: heartbeats as f64 / seconds,
            server_cpu_seconds,
            heartbeats_per_cpu_second: used.then(|| heartbeats as f64 / server_cpu_seconds),
            ack_p50_ms: latencies.quantile_ms(0.5),
            ack_p99_ms: latencies.quantile_ms(0.99),
            ack_max_ms: latencies.quantile_ms(1.0),
        }
    }
}

impl From<&TurnFigures> for Beats {
    fn from(figures: &TurnFigures) -> Self {
        Self::new(figures.seconds, figures.cpu_seconds, &figures.latencies)
    }
}

impl Report {
    /// Make the report of a run that has the in-turn phase alone.
    pub fn of_turns(
        workers: usize,
        figures: &TurnFigures,
        rss_growth_bytes: f64,
        connect: Stage,
    ) -> Self {
        let beats = Beats::from(figures);
        let report = Self::new(workers, &beats, rss_growth_bytes, connect);
        Self { in_turn: Some(beats), ..report }
    }

    /// A report whose headline is `beats`.
    pub(crate) fn new(
        workers: usize,
        beats: &Beats,
        rss_growth_bytes: f64,
        connect: Stage,
    ) -> Self {
        Self {
            workers,
            heartbeats: beats.heartbeats,
            server_cpu_seconds: beats.server_cpu_seconds,
            heartbeats_per_cpu_second: beats.heartbeats_per_cpu_second,
            server_rss_bytes_per_worker: rss_growth_bytes / workers as f64,
            ack_p50_ms: beats.ack_p50_ms,
            ack_p99_ms: beats.ack_p99_ms,
            peak_beats_per_second: None,
            beat_lag_max_ms: None,
            false_suspects: 0,
            false_expiries: 0,
            reconnects: Reconnects::default(),
            enroll: None,
            connect,
            paced: None,
            in_turn: None,
            assigned: None,
            machine: Machine::here(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_count_by_the_replicas_that_came_then() {
        assert_eq!(Received::new(Vec::new()), Received::default());
        let received = Received::new(vec![(30, 1), (10, 98), (20, 1)]);
        let expected =
            Received { replicas: 100, p50_ns: Some(10), p99_ns: Some(20), last_ns: Some(30) };
        assert_eq!(received, expected);
    }
}
