//! Workers of a zlayer cluster: enrol, connect, beat when told to, beat in turn, leave.

mod watches;
mod workers;

use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream;
use tokio::time::{interval, sleep, timeout};

pub(crate) use self::watches::watch;
use self::workers::{LEAVE_TIMEOUT, Session, Swarm, stop_after};
use crate::connect::{OpenPlan, open_all};
use crate::enroll::Worker;
use crate::error::LoadError;
use crate::meter::{Meter, settled_rss};
use crate::options::SwarmOptions;
use crate::report::{Assigned, Beats, Report};
use crate::report_turn::{ReportTurn, Target};
use crate::turn_driver::{TurnPlan, drive_in_turn};

/// Time between two checks for the file that ends the paced phase. Chosen.
const UNTIL_FILE_STEP: Duration = Duration::from_millis(100);

/// Sessions that are replaced together. Chosen.
pub(crate) const HANDED_OVER_AT_ONCE: usize = 256;

/// Enrol the workers and run the phases.
pub(crate) async fn enroll_and_run(options: SwarmOptions) -> Result<Report, LoadError> {
    let (swarm, enroll) = if options.connect_as_enrolled {
        (Swarm::new(options)?, None)
    } else {
        let (swarm, stage) = Swarm::enrol(options).await?;
        (swarm, Some(stage))
    };
    let rss_per_watch = if swarm.options.replicas && enroll.is_some() {
        Some(swarm.rss_per_watch().await?)
    } else {
        None
    };
    let rss_before = settled_rss(&[swarm.process]).await?;
    let mut report = if swarm.options.phase.is_paced() {
        swarm.paced_first(rss_before).await?
    } else {
        swarm.in_turn_only(rss_before).await?
    };
    report.assigned = rss_per_watch.map(|server_rss_bytes_per_watch| Assigned {
        server_rss_bytes_per_watch,
        received: swarm.counts.received(),
    });
    report.enroll = swarm.options.token.is_some().then_some(enroll.unwrap_or(report.connect));
    report.false_suspects = swarm.counts.suspects();
    report.false_expiries = swarm.counts.expiries();
    report.reconnects = swarm.counts.reconnects();
    Ok(report)
}

impl Swarm {
    async fn paced_first(&self, rss_before: u64) -> Result<Report, LoadError> {
        let meter = Meter::start(self.process)?;
        let sessions = if self.options.connect_as_enrolled {
            self.enrol_and_connect().await?
        } else {
            self.connect(&self.workers).await?
        };
        let connect = meter.stage(sessions.len())?;
        let rss_growth = self.rss_growth(rss_before).await?;

        let length = Duration::from_secs_f64(self.options.seconds);
        let meter = Meter::start(self.process)?;
        self.counts.start_paced(length);
        self.paced_over(length).await;
        let (latencies, peak) = self.counts.end_paced();
        let (seconds, cpu_seconds) = meter.read()?;
        let paced = Beats::new(seconds, cpu_seconds, &latencies);

        let mut report = Report::new(sessions.len(), &paced, rss_growth, connect);
        if self.options.phase.is_in_turn() {
            self.counts.note_ending();
            let connections = self.hand_over(sessions).await?;
            let beats = self.in_turn(connections).await?;
            report = Report::new(report.workers, &beats, rss_growth, connect);
            report.in_turn = Some(beats);
        } else {
            self.counts.note_ending();
            self.end_all(sessions).await;
        }
        report.peak_beats_per_second = Some(peak);
        report.beat_lag_max_ms = self.counts.lag_max_ms();
        report.paced = Some(paced);
        Ok(report)
    }

    async fn in_turn_only(&self, rss_before: u64) -> Result<Report, LoadError> {
        let meter = Meter::start(self.process)?;
        let connections = self.open(0, self.workers.len(), true).await?;
        let connect = meter.stage(connections.len())?;
        let rss_growth = self.rss_growth(rss_before).await?;
        let workers = connections.len();
        let beats = self.in_turn(connections).await?;
        let report = Report::new(workers, &beats, rss_growth, connect);
        Ok(Report { in_turn: Some(beats), ..report })
    }

    /// Wait for the length of the paced phase, or until the file exists that ends it.
    async fn paced_over(&self, length: Duration) {
        let Some(file) = &self.options.until_file else { return sleep(length).await };
        let mut looks = interval(UNTIL_FILE_STEP);
        let appears = async {
            while !file.exists() {
                looks.tick().await;
            }
        };
        // Without the file the length decides.
        let _ = timeout(length, appears).await;
    }

    async fn rss_growth(&self, before: u64) -> Result<f64, LoadError> {
        Ok(settled_rss(&[self.process]).await? as f64 - before as f64)
    }

    /// Opens a connection without pacing for each worker; it takes the session over before the old one goes. A few
    /// at a time, so that not all workers need two connections at once.
    async fn hand_over(&self, sessions: Vec<Session>) -> Result<Vec<ReportTurn>, LoadError> {
        let mut sessions = sessions.into_iter();
        let mut connections = Vec::with_capacity(self.workers.len());
        while connections.len() < self.workers.len() {
            let count = HANDED_OVER_AT_ONCE.min(self.workers.len() - connections.len());
            let opening = self.open(connections.len(), count, true);
            connections.extend(stop_after(sessions.by_ref().take(count).collect(), opening).await?);
        }
        Ok(connections)
    }

    /// Measure the server's memory for one more watch: the growth when sessions that stand open theirs.
    async fn rss_per_watch(&self) -> Result<f64, LoadError> {
        let mut connections = self.open(0, self.workers.len(), false).await?;
        let before = settled_rss(&[self.process]).await?;
        for connection in &mut connections {
            connection.watch().await.map_err(LoadError::Turn)?;
        }
        let growth = self.rss_growth(before).await?;
        self.leave_in_turn(connections).await;
        Ok(growth / self.workers.len() as f64)
    }

    /// Opens a connection without pacing for `count` workers.
    async fn open(
        &self,
        first: usize,
        count: usize,
        watch: bool,
    ) -> Result<Vec<ReportTurn>, LoadError> {
        let (addresses, trust) = (self.addresses.clone(), self.trust.clone());
        let (workers, transport) = (Arc::clone(&self.workers), self.options.transport);
        let plan = OpenPlan {
            count,
            in_flight: self.options.connect_in_flight,
            time: Duration::from_secs_f64(self.options.timeout_seconds),
        };
        let open = move |index: usize| {
            let Worker { node_id, identity } = &workers[first + index];
            ReportTurn::open(Target {
                address: addresses[(first + index) % addresses.len()].clone(),
                trust: trust.clone(),
                identity: identity.clone(),
                incarnation: *node_id,
                watch,
                transport,
            })
        };
        open_all(plan, open).await
    }

    async fn in_turn(&self, connections: Vec<ReportTurn>) -> Result<Beats, LoadError> {
        let plan = TurnPlan {
            in_flight: self.options.in_flight,
            warm_up: Duration::from_secs_f64(self.options.warm_up_seconds),
            measured: Duration::from_secs_f64(self.options.in_turn_seconds),
        };
        let (figures, connections) = drive_in_turn(connections, plan, &[self.process]).await?;
        if self.options.leave {
            self.leave_in_turn(connections).await;
        }
        Ok(Beats::from(&figures))
    }

    async fn leave_in_turn(&self, connections: Vec<ReportTurn>) {
        let leaving = stream::iter(connections)
            .map(ReportTurn::leave)
            .buffer_unordered(self.options.connect_in_flight)
            .for_each(|_| std::future::ready(()));
        // An unanswered goodbye is no figure of the run.
        let _ = timeout(LEAVE_TIMEOUT, leaving).await;
    }
}
