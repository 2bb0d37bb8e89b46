//! The workers of a swarm: their identities, and their sessions, a task each.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::{Stream, StreamExt, stream};
use tokio::sync::{Semaphore, mpsc, oneshot, watch};
use tokio::task::JoinHandle;
use tokio::time::{Interval, MissedTickBehavior, interval, timeout};
use zlayer_client::session::{Control, Prepared, SessionConfig, Timing, Trust, parse_server, run};
use zlayer_net::clock::Clock;

use crate::assigned_replicas::{AssignedReplicas, inventory};
use crate::enroll::{Worker, identities};
use crate::error::LoadError;
use crate::meter::Meter;
use crate::options::SwarmOptions;
use crate::process::Process;
use crate::report::Stage;
use crate::session_counts::{Connection, Counter, SessionCounts};

/// Time for all workers to leave. Chosen: connections without an answer by then are closed.
pub(super) const LEAVE_TIMEOUT: Duration = Duration::from_secs(30);

/// Workers of a cluster, and what their sessions have in common.
pub(super) struct Swarm {
    pub(super) options: SwarmOptions,
    /// `host:port` of each server.
    pub(super) addresses: Vec<String>,
    pub(super) trust: Trust,
    pub(super) workers: Arc<Vec<Worker>>,
    pub(super) process: Process,
    pub(super) counts: Arc<SessionCounts>,
    clock: Clock,
    /// Limits the sessions that dial at once.
    dialling: Arc<Semaphore>,
}

/// A running session.
pub(super) struct Session {
    control: Control,
    /// Ends with the session, or returns it unfinished when it is told to `pause`.
    task: JoinHandle<Option<BoxFuture<'static, bool>>>,
    pause: oneshot::Sender<()>,
    /// For requests beside the session, as a worker makes them.
    pub(super) connection: watch::Receiver<Connection>,
}

impl Swarm {
    /// Obtain an identity for each worker.
    pub(super) async fn enrol(options: SwarmOptions) -> Result<(Self, Stage), LoadError> {
        let mut swarm = Self::new(options)?;
        let meter = Meter::start(swarm.process)?;
        let workers = identities(&swarm.options, &swarm.addresses, &swarm.trust, None).await?;
        let stage = meter.stage(workers.len())?;
        swarm.workers = Arc::new(workers);
        Ok((swarm, stage))
    }

    /// Make a swarm whose workers have not enrolled.
    pub(super) fn new(options: SwarmOptions) -> Result<Self, LoadError> {
        let process = Process::new(options.server_pid)?;
        let trust = Trust::of_servers(&options.cluster_id, &options.ca_pem)?;
        let servers = options.server.all().iter();
        let addresses =
            servers.map(|server| parse_server(server)).collect::<Result<Vec<_>, _>>()?;
        Ok(Self {
            addresses,
            trust,
            workers: Arc::default(),
            process,
            counts: Arc::default(),
            clock: Clock::new(),
            dialling: Arc::new(Semaphore::new(options.connect_in_flight)),
            options,
        })
    }

    /// Enrol the workers, and connect each as soon as it has its certificate.
    pub(super) async fn enrol_and_connect(&self) -> Result<Vec<Session>, LoadError> {
        let (enrolled, mut workers) = mpsc::unbounded_channel();
        let enrolling = identities(&self.options, &self.addresses, &self.trust, Some(enrolled));
        let workers = stream::poll_fn(|context| workers.poll_recv(context));
        Ok(tokio::try_join!(enrolling, self.connect_each(workers, self.options.workers))?.1)
    }

    /// Start a session for each of these workers, and wait until all stand.
    pub(super) async fn connect(&self, workers: &[Worker]) -> Result<Vec<Session>, LoadError> {
        self.connect_each(stream::iter(workers.to_vec()), workers.len()).await
    }

    async fn connect_each(
        &self,
        mut workers: impl Stream<Item = Worker> + Unpin,
        wanted: usize,
    ) -> Result<Vec<Session>, LoadError> {
        let time = Duration::from_secs_f64(self.options.timeout_seconds);
        let connecting = async {
            let mut pace = self.pace();
            let mut sessions = Vec::with_capacity(wanted);
            while let Some(worker) = workers.next().await {
                if let Some(pace) = &mut pace {
                    pace.tick().await;
                }
                sessions.extend(self.start_session(&worker, worker.node_id).await);
            }
            self.counts.all_connected(wanted).await;
            sessions
        };
        timeout(time, connecting).await.map_err(|_| LoadError::Connect {
            connected: self.counts.connected(),
            wanted,
            why: self.counts.last_error(),
        })
    }

    /// Start the session of a worker as soon as there is room for another dial.
    pub(super) async fn start_session(&self, worker: &Worker, incarnation: u64) -> Option<Session> {
        // The semaphore is never closed.
        let permit = Arc::clone(&self.dialling).acquire_owned().await.ok()?;
        let control = Control::default();
        let replicas = self.options.replicas.then(|| AssignedReplicas::new(control.clone()));
        let counter = Counter::new(Arc::clone(&self.counts), permit, replicas);
        let connection = counter.connection();
        let session = run(self.prepare(worker, incarnation), self.clock, control.clone(), counter);
        let (pause, paused) = oneshot::channel();
        let task = tokio::spawn(async move {
            let mut session: BoxFuture<'static, bool> = Box::pin(session);
            tokio::select! {
                Ok(()) = paused => Some(session),
                _ = &mut session => None,
            }
        });
        Some(Session { control, task, pause, connection })
    }

    /// End sessions in the way that the options ask for.
    pub(super) async fn end_all(&self, sessions: Vec<Session>) {
        if self.options.leave {
            leave_all(sessions).await;
        } else {
            stop_all(sessions).await;
        }
    }

    fn pace(&self) -> Option<Interval> {
        let rate = self.options.connect_rate;
        (rate > 0.0).then(|| {
            let mut pace = interval(Duration::from_secs_f64(1.0 / rate));
            pace.set_missed_tick_behavior(MissedTickBehavior::Delay);
            pace
        })
    }

    fn prepare(&self, worker: &Worker, incarnation: u64) -> Prepared {
        let config = SessionConfig {
            servers: self.addresses.clone(),
            learned: Vec::new(),
            incarnation,
            version: env!("CARGO_PKG_VERSION").into(),
            inventory: self.options.replicas.then(inventory),
            machine: Some(zlayer_wire::v1::Machine {
                boot_id: "load".into(),
                ..zlayer_wire::v1::Machine::default()
            }),
            timing: Timing::default(),
        };
        let mut session = Prepared::from_parts(self.trust.clone(), worker.identity.clone(), config);
        session.transport = self.options.transport;
        session
    }
}

/// End the sessions of workers that leave.
async fn leave_all(sessions: Vec<Session>) {
    for session in &sessions {
        session.control.leave();
    }
    let leaving = async {
        for session in sessions {
            let _ = session.task.await;
        }
    };
    // An unanswered goodbye is no figure of the run.
    let _ = timeout(LEAVE_TIMEOUT, leaving).await;
}

/// Keep the sessions connected but silent during `work`, then end them without a word to the servers.
///
/// A session that went on would be told that its successor has replaced it, dial again and replace that one.
pub(super) async fn stop_after<T>(sessions: Vec<Session>, work: impl Future<Output = T>) -> T {
    let mut paused = Vec::with_capacity(sessions.len());
    for Session { control, task, pause, .. } in sessions {
        let _ = pause.send(()); // It may have ended.
        paused.extend(task.await.ok().flatten());
        control.stop();
    }
    let outcome = work.await;
    for session in paused {
        session.await;
    }
    outcome
}

/// End sessions without a word to the servers.
pub(super) async fn stop_all(sessions: Vec<Session>) {
    for session in &sessions {
        session.control.stop();
    }
    for session in sessions {
        let _ = session.task.await;
    }
}
