//! Counts over all sessions of a swarm.

use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::{Duration, Instant};

use tokio::sync::{Notify, OwnedSemaphorePermit, watch};
use zlayer_client::session::{H2Client, Observer, SessionEvent, SessionStatus};
use zlayer_core::assignment::UpdateError;
use zlayer_wire::v1::WatchAssignmentsResponse;

use crate::assigned_replicas::AssignedReplicas;
use crate::clock::monotonic_ns;
use crate::histogram::Histogram;
use crate::report::{Received, Reconnects};

/// What makes requests on a session's connection, and their origin; none while there is no connection.
pub(crate) type Connection = Option<(H2Client, http::Uri)>;

/// Counts of all sessions.
#[derive(Default)]
pub(crate) struct SessionCounts {
    connected: AtomicUsize,
    changed: Notify,
    last_error: Mutex<String>,
    suspects: AtomicU64,
    expiries: AtomicU64,
    /// Sessions that are lost now.
    missing: AtomicU64,
    outages: Mutex<Histogram>,
    /// The swarm ends sessions by itself from now on.
    ending: AtomicBool,
    /// When workers received replicas, and how many.
    received: Mutex<Vec<(u64, usize)>>,
    paced: OnceLock<Paced>,
}

/// Counts of the paced phase.
struct Paced {
    started: Instant,
    ended: AtomicBool,
    /// Beats of each second.
    seconds: Vec<AtomicU32>,
    /// Hellos of each second; they are no beats.
    hellos: Vec<AtomicU32>,
    latencies: Mutex<Histogram>,
    /// Longest time that a beat can have been sent after the time that the server meant.
    lag_max_ms: AtomicU64,
}

impl Paced {
    /// Counts into the current second.
    fn count(&self, of: &[AtomicU32]) {
        if let Some(count) = of.get(self.started.elapsed().as_secs() as usize) {
            count.fetch_add(1, Ordering::Relaxed);
        }
    }
}

/// Return the highest count of any second.
fn peak(of: &[AtomicU32]) -> u64 {
    of.iter().map(|count| count.load(Ordering::Relaxed)).max().map_or(0, u64::from)
}

impl SessionCounts {
    /// Sessions that have stood at least once.
    pub(crate) fn connected(&self) -> usize {
        self.connected.load(Ordering::Acquire)
    }

    /// Waits until so many sessions have stood.
    pub(crate) async fn all_connected(&self, wanted: usize) {
        loop {
            let changed = self.changed.notified();
            if self.connected() >= wanted {
                return;
            }
            changed.await;
        }
    }

    pub(crate) fn last_error(&self) -> String {
        self.last_error.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    pub(crate) fn suspects(&self) -> u64 {
        self.suspects.load(Ordering::Relaxed)
    }

    pub(crate) fn expiries(&self) -> u64 {
        self.expiries.load(Ordering::Relaxed)
    }

    /// Return the number of reconnects and their times.
    pub(crate) fn reconnects(&self) -> Reconnects {
        let outages = self.outages.lock().unwrap_or_else(PoisonError::into_inner);
        Reconnects {
            count: outages.total(),
            missing: self.missing.load(Ordering::Relaxed),
            p50_ms: outages.quantile_ms(0.5),
            p99_ms: outages.quantile_ms(0.99),
            max_ms: outages.quantile_ms(1.0),
            peak_hellos_per_second: self.paced.get().map(|paced| peak(&paced.hellos)),
        }
    }

    /// Return how many replicas the workers were assigned, and when they knew of them.
    pub(crate) fn received(&self) -> Received {
        Received::new(self.received.lock().unwrap_or_else(PoisonError::into_inner).clone())
    }

    /// Note that the swarm ends sessions by itself from now on.
    pub(crate) fn note_ending(&self) {
        self.ending.store(true, Ordering::Relaxed);
    }

    /// Beats count from now on, for at most so long.
    pub(crate) fn start_paced(&self, length: Duration) {
        // Rounded up, and one for the beats between the end and its note.
        let zeros = || (0..length.as_secs() + 2).map(|_| AtomicU32::new(0)).collect();
        let (seconds, hellos) = (zeros(), zeros());
        let (ended, latencies, lag_max_ms) = Default::default();
        // A second call would be another phase; there is one.
        let started = Instant::now();
        let _ = self.paced.set(Paced { started, ended, seconds, hellos, latencies, lag_max_ms });
    }

    /// Ends the count: latencies of all answered beats, and the beats of the fullest second.
    pub(crate) fn end_paced(&self) -> (Histogram, u64) {
        let Some(paced) = self.paced.get() else { return (Histogram::default(), 0) };
        paced.ended.store(true, Ordering::Relaxed);
        let latencies = paced.latencies.lock().unwrap_or_else(PoisonError::into_inner).clone();
        (latencies, peak(&paced.seconds))
    }

    /// Longest time in milliseconds that a beat can have been sent after the time that the server meant.
    pub(crate) fn lag_max_ms(&self) -> Option<u64> {
        self.paced.get().map(|paced| paced.lag_max_ms.load(Ordering::Relaxed))
    }

    fn note_outage(&self, lasted: Duration) {
        self.outages.lock().unwrap_or_else(PoisonError::into_inner).record(lasted);
    }

    fn paced(&self) -> Option<&Paced> {
        self.paced.get().filter(|paced| !paced.ended.load(Ordering::Relaxed))
    }
}

/// Counts the events of one session.
pub(crate) struct Counter {
    counts: Arc<SessionCounts>,
    /// Held until the session stands, so that not too many dial at once.
    dialling: Option<OwnedSemaphorePermit>,
    stood: bool,
    suspected: bool,
    expired: bool,
    /// Since when the session is lost.
    lost: Option<Instant>,
    /// How long the newest answer took. The server counts a beat's time from before it answered.
    answered_in: Duration,
    /// Of a worker that runs replicas.
    replicas: Option<AssignedReplicas>,
    connection: watch::Sender<Connection>,
}

impl Counter {
    pub(crate) fn new(
        counts: Arc<SessionCounts>,
        dialling: OwnedSemaphorePermit,
        replicas: Option<AssignedReplicas>,
    ) -> Self {
        let dialling = Some(dialling);
        Self {
            counts,
            dialling,
            stood: false,
            suspected: false,
            expired: false,
            lost: None,
            answered_in: Duration::ZERO,
            replicas,
            connection: watch::Sender::default(),
        }
    }

    /// Return the session's connection, as it is at any time.
    pub(crate) fn connection(&self) -> watch::Receiver<Connection> {
        self.connection.subscribe()
    }

    fn note_expiry(&mut self) {
        if !std::mem::replace(&mut self.expired, true) {
            self.counts.expiries.fetch_add(1, Ordering::Relaxed);
        }
    }

    fn note_error(&self, why: &str) {
        let mut last = self.counts.last_error.lock().unwrap_or_else(PoisonError::into_inner);
        why.clone_into(&mut last);
    }
}

impl Observer for Counter {
    fn event(&mut self, event: SessionEvent) {
        let ending = self.counts.ending.load(Ordering::Relaxed);
        match event {
            SessionEvent::Connected { .. } => {
                self.dialling = None;
                if !std::mem::replace(&mut self.stood, true) {
                    self.counts.connected.fetch_add(1, Ordering::Release);
                    self.counts.changed.notify_one();
                }
                if let Some(lost) = self.lost.take() {
                    self.counts.missing.fetch_sub(1, Ordering::Relaxed);
                    self.counts.note_outage(lost.elapsed());
                }
            }
            SessionEvent::Disconnected { why } => {
                self.note_error(&why);
                if ending {
                    return;
                }
                if self.lost.replace(Instant::now()).is_none() {
                    self.counts.missing.fetch_add(1, Ordering::Relaxed);
                }
                if !std::mem::replace(&mut self.suspected, true) {
                    self.counts.suspects.fetch_add(1, Ordering::Relaxed);
                }
            }
            SessionEvent::Refused { why, .. } => {
                self.note_error(&why);
                if !ending {
                    self.note_expiry();
                }
            }
            SessionEvent::Servers { .. }
            | SessionEvent::Assignments { .. }
            | SessionEvent::Renewal { .. }
            | SessionEvent::Stream { .. }
            | SessionEvent::Logs { .. } => {}
        }
    }

    fn status(&mut self, status: &SessionStatus) {
        if status.lapses > 0 {
            self.note_expiry();
        }
        if let Some(why) = &status.last_error
            && !self.stood
        {
            self.note_error(why);
        }
    }

    fn sent(&mut self, hello: bool, late: Duration) {
        let Some(paced) = self.counts.paced() else { return };
        if hello {
            return paced.count(&paced.hellos);
        }
        paced.count(&paced.seconds);
        let lag_ms = (self.answered_in + late).as_micros().div_ceil(1_000) as u64;
        paced.lag_max_ms.fetch_max(lag_ms, Ordering::Relaxed);
    }

    fn assigned(&mut self, response: WatchAssignmentsResponse) -> Result<Option<u64>, UpdateError> {
        let revision = (!response.more).then_some(response.revision);
        let started = self.replicas.as_mut().and_then(|replicas| replicas.take(response));
        if let Some(count @ 1..) = started {
            let mut received = self.counts.received.lock().unwrap_or_else(PoisonError::into_inner);
            received.push((monotonic_ns(), count));
        }
        Ok(revision)
    }

    fn connected(&mut self, connection: Connection) {
        self.connection.send_replace(connection);
    }

    fn acked(&mut self, round_trip: Duration) {
        self.answered_in = round_trip;
        if let Some(paced) = self.counts.paced() {
            let mut latencies = paced.latencies.lock().unwrap_or_else(PoisonError::into_inner);
            latencies.record(round_trip);
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)] // A test fails by panicking.

    use tokio::sync::Semaphore;

    use super::*;

    fn counter(counts: &Arc<SessionCounts>) -> Counter {
        Counter::new(
            Arc::clone(counts),
            Arc::new(Semaphore::new(1)).try_acquire_owned().unwrap(),
            None,
        )
    }

    fn connected() -> SessionEvent {
        SessionEvent::Connected { server: "a:1".into() }
    }

    fn disconnected() -> SessionEvent {
        SessionEvent::Disconnected { why: "gone".into() }
    }

    #[test]
    fn what_is_lost_is_missing_until_it_stands_again() {
        let counts = Arc::new(SessionCounts::default());
        let (mut first, mut second) = (counter(&counts), counter(&counts));
        first.event(connected());
        second.event(connected());
        assert_eq!((counts.connected(), counts.reconnects().count), (2, 0));

        first.event(disconnected());
        second.event(disconnected());
        first.event(connected());
        let seen = counts.reconnects();
        assert_eq!((seen.count, seen.missing, counts.connected()), (1, 1, 2));
        assert!(seen.max_ms.is_some());

        second.event(connected());
        counts.note_ending();
        first.event(disconnected());
        let seen = counts.reconnects();
        assert_eq!((seen.count, seen.missing), (2, 0), "what the swarm ends is not lost");
    }

    #[test]
    fn a_hello_is_no_beat() {
        let counts = Arc::new(SessionCounts::default());
        let mut counter = counter(&counts);
        counter.sent(true, Duration::ZERO);
        counts.start_paced(Duration::from_secs(60));
        counter.sent(false, Duration::ZERO);
        counter.sent(true, Duration::ZERO);
        counter.sent(true, Duration::ZERO);
        assert_eq!(counts.reconnects().peak_hellos_per_second, Some(2));
        assert_eq!(counts.end_paced().1, 1);
    }

    #[test]
    fn a_beat_lags_by_its_answers_way_and_its_workers_lateness() {
        let counts = Arc::new(SessionCounts::default());
        let (mut first, mut second) = (counter(&counts), counter(&counts));
        assert_eq!(counts.lag_max_ms(), None);
        // Also when the answer that gave its time came before the phase.
        first.acked(Duration::from_millis(30));
        counts.start_paced(Duration::from_secs(60));
        first.sent(false, Duration::from_micros(7_500));
        second.sent(false, Duration::from_millis(20));
        second.sent(true, Duration::from_secs(1));
        assert_eq!(counts.lag_max_ms(), Some(38));
    }
}
