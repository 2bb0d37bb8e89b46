//! Executes what the protocol decides: dials, sends, sets the timer.

use std::future::{pending, poll_fn};
use std::hash::{BuildHasher, RandomState};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use tokio::time::{Instant, sleep};
use zlayer_core::assignment::UpdateError;
use zlayer_core::time::MonoMs;
use zlayer_net::clock::Clock;
use zlayer_net::error::NodeError;
use zlayer_net::task::boxed;
use zlayer_net::wire_records::inventory_to_wire;
use zlayer_wire::v1::watch_assignments_response::Kind;
use zlayer_wire::v1::{RenewalRequest, StreamRequest, WatchAssignmentsResponse};

use super::control::{Control, ControlRequests};
use super::dial::Transport;
use super::event::{SessionEvent, SessionStatus};
use super::failure::Failure;
use super::h2_client::H2Client;
use super::identity::{Identity, Trust, check_worker};
use super::link::Link;
use super::link_event::LinkEvent;
use super::options::{SessionOptions, parse_server};
use super::protocol::{Effect, Input, LinkId, Protocol, SessionConfig};

/// Receives a session's events. It runs on the session's own task, so it must be quick and must not
/// block.
pub trait Observer: Send {
    /// An event for the owner.
    fn event(&mut self, event: SessionEvent);
    /// The status may have changed.
    fn status(&mut self, status: &SessionStatus) {
        let _ = status;
    }
    /// A report was sent, `late` after it was due. `hello` is true for the first report of a
    /// session.
    fn sent(&mut self, hello: bool, late: Duration) {
        let _ = (hello, late);
    }
    /// A watch of the assignments begins, after the revision that the last one led to.
    fn watch_begins(&mut self) {}
    /// The watch delivered assignments. Returns the resulting revision; `None` while parts are
    /// missing.
    ///
    /// # Errors
    /// [`UpdateError`]: the response does not follow the known revision; the watch is restarted.
    fn assigned(&mut self, response: WatchAssignmentsResponse) -> Result<Option<u64>, UpdateError> {
        Ok((!response.more).then_some(response.revision))
    }
    /// The connection that other requests are to be made on has changed; there may be none.
    fn connected(&mut self, connection: Option<(H2Client, http::Uri)>) {
        let _ = connection;
    }
    /// A report was answered.
    fn acked(&mut self, round_trip: Duration) {
        let _ = round_trip;
    }

    /// The server has chosen this IP address for the worker; empty if the server is too old to
    /// report one.
    fn addressed(&mut self, _address: &str) {}
}

/// A session that is ready to run: its options are checked and its certificates read.
#[derive(Clone)]
pub struct Prepared {
    pub(crate) config: SessionConfig,
    pub(crate) trust: Trust,
    pub(crate) identity: Identity,
    /// Seed of the random waits.
    pub seed: u64,
    /// The transport to ask servers for.
    pub transport: Transport,
}

impl Prepared {
    /// Check the options and read the certificates.
    ///
    /// # Errors
    /// [`NodeError::Option`] or [`NodeError::Identity`].
    pub fn new(options: &SessionOptions) -> Result<Self, NodeError> {
        let trust = Trust::of_servers(&options.cluster_id, &options.ca_pem)?;
        let servers = options.check()?;
        check_worker(&options.cluster_id, options.node_id, &options.certificate_pem)?;
        let identity = trust.client(&options.certificate_pem, &options.key_pem)?;
        let config = SessionConfig {
            servers,
            learned: options
                .learned
                .iter()
                .filter_map(|server| parse_server(server).ok())
                .collect(),
            incarnation: options.incarnation,
            version: options.version.clone(),
            inventory: options.inventory.as_ref().map(|inventory| zlayer_wire::v1::Inventory {
                feature_level: zlayer_core::feature_level::MAX,
                ..inventory_to_wire(inventory)
            }),
            machine: options.machine.clone().map(Into::into),
            timing: options.timing,
        };
        Ok(Self::from_parts(trust, identity, config))
    }

    /// Build a session from parts that many sessions may share. Nothing checks that the identity is
    /// a worker's.
    pub fn from_parts(trust: Trust, identity: Identity, config: SessionConfig) -> Self {
        let seed = RandomState::new().hash_one(config.incarnation);
        Self { config, trust, identity, seed, transport: Transport::default() }
    }
}

/// Run a session until it has left or is stopped; true if the server has confirmed that the worker
/// left. Needs a tokio runtime with network and time; any number of sessions can share one.
pub async fn run(
    session: Prepared,
    clock: Clock,
    control: Control,
    observer: impl Observer,
) -> bool {
    let protocol = Protocol::new(clock.now(), session.config.clone(), session.seed);
    let mut driver = Driver {
        protocol,
        session,
        clock,
        observer,
        links: Vec::new(),
        effects: Vec::new(),
        last_sent: None,
        late: Duration::ZERO,
    };
    driver.input(Input::Tick).await;
    while !driver.protocol.is_over() {
        let wakeup = driver.protocol.next_wakeup();
        tokio::select! {
            biased; // A request that precedes the start takes effect before the first hello.
            requests = control.next() => driver.requested(requests).await,
            (link, update) = poll_fn(|cx| driver.poll_links(cx)) => driver.updated(link, update).await,
            () = sleep_to(clock, wakeup) => driver.input(Input::Tick).await,
        }
    }
    driver.protocol.status().left
}

async fn sleep_to(clock: Clock, at: Option<MonoMs>) {
    match at {
        Some(at) => sleep(clock.until(at)).await,
        None => pending().await,
    }
}

fn late(now: MonoMs, due: MonoMs) -> Duration {
    Duration::from_millis(now.since(due))
}

type Dial = Pin<Box<dyn Future<Output = Result<Link, Failure>> + Send>>;

/// A dial, or the link that it led to.
enum Stage {
    Dialling(Dial),
    Open(Box<Link>),
}

/// A result of polling a dial or a link.
enum Update {
    Opened(Box<Link>),
    Event(LinkEvent),
}

struct Driver<O> {
    protocol: Protocol,
    session: Prepared,
    clock: Clock,
    observer: O,
    /// Dials and links, at most two.
    links: Vec<(LinkId, Stage)>,
    effects: Vec<Effect>,
    /// The newest report without an answer.
    last_sent: Option<(LinkId, u64, Instant)>,
    /// How late the current input is handled, relative to its due time.
    late: Duration,
}

impl<O: Observer> Driver<O> {
    fn poll_links(&mut self, cx: &mut Context<'_>) -> Poll<(LinkId, Update)> {
        for (id, stage) in &mut self.links {
            let update = match stage {
                Stage::Dialling(dial) => dial.as_mut().poll(cx).map(|dialled| match dialled {
                    Ok(link) => Update::Opened(Box::new(link)),
                    Err(failure) => Update::Event(LinkEvent::Ended(failure)),
                }),
                Stage::Open(link) => link.poll_event(cx).map(Update::Event),
            };
            if let Poll::Ready(update) = update {
                return Poll::Ready((*id, update));
            }
        }
        Poll::Pending
    }

    async fn updated(&mut self, id: LinkId, update: Update) {
        let input = match update {
            Update::Opened(link) => {
                if let Some((_, stage)) = self.links.iter_mut().find(|(other, _)| *other == id) {
                    *stage = Stage::Open(link);
                }
                self.publish_connection();
                Input::Opened(id)
            }
            Update::Event(LinkEvent::Ack(ack)) => {
                if let Some((.., at)) =
                    self.last_sent.take_if(|(link, seq, _)| *link == id && *seq == ack.seq)
                {
                    self.observer.acked(at.elapsed());
                }
                Input::Acked(id, ack)
            }
            Update::Event(LinkEvent::Assignments(event)) => match event.kind {
                Some(Kind::Servers(list)) => {
                    self.observer.addressed(&event.source_address);
                    Input::ServerList(id, list.addresses)
                }
                Some(Kind::Beat(_)) => Input::BeatRequested,
                Some(Kind::Logs(request)) => {
                    return self.observer.event(SessionEvent::Logs {
                        id: request.id,
                        service: request.service,
                        slot: request.slot,
                        fence: request.fence,
                        cursor: request.cursor,
                        since_ms: request.since_ms,
                        task: request.task,
                    });
                }
                Some(Kind::Stream(StreamRequest { server, id })) => {
                    return self.observer.event(SessionEvent::Stream { server, id });
                }
                Some(Kind::Renewal(RenewalRequest { within_ms })) => {
                    return self.observer.event(SessionEvent::Renewal { within_ms });
                }
                _ => match self.observer.assigned(event) {
                    Ok(Some(revision)) => Input::Assigned(id, revision),
                    Ok(None) => return,
                    Err(error) => Input::WatchEnded(id, Failure::lost(error.to_string())),
                },
            },
            Update::Event(LinkEvent::WatchEnded(failure)) => Input::WatchEnded(id, failure),
            Update::Event(LinkEvent::Ended(failure)) => {
                self.links.retain(|(other, _)| *other != id);
                self.publish_connection();
                Input::Ended(id, failure)
            }
        };
        self.input(input).await;
    }

    async fn requested(&mut self, requests: ControlRequests) {
        if requests.stop {
            return self.input(Input::Stop).await;
        }
        if let Some(resources) = requests.resources {
            self.input(Input::Resources(resources)).await;
        }
        for answer in requests.logs {
            // Use any open connection: the server matches the response by its request id alone.
            if let Some((_, Stage::Open(link))) =
                self.links.iter_mut().find(|(_, stage)| matches!(stage, Stage::Open(_)))
            {
                link.send_logs(answer);
            }
        }
        if let Some(replicas) = requests.replicas {
            self.input(Input::Replicas(replicas)).await;
        }
        if let Some((trust, identity)) = requests.identity {
            self.session.trust = trust;
            self.session.identity = identity;
            self.input(Input::NewIdentity).await;
        }
        if let Some(support) = requests.containers {
            self.input(Input::Containers(support)).await;
        }
        if requests.is_server_silent {
            self.input(Input::ServerSilent).await;
        }
        if requests.leave {
            self.input(Input::Leave).await;
        }
    }

    async fn input(&mut self, input: Input) {
        let mut effects = std::mem::take(&mut self.effects);
        let now = self.clock.now();
        self.late = self.protocol.next_wakeup().map_or(Duration::ZERO, |due| late(now, due));
        self.protocol.handle(now, input, &mut effects);
        // Publish the status before the events, since an event's receiver may read the status.
        self.observer.status(&self.protocol.status());
        for effect in effects.drain(..) {
            self.execute(effect).await;
        }
        self.effects = effects;
    }

    async fn execute(&mut self, effect: Effect) {
        match effect {
            Effect::Dial(id, server) => self.dial(id, server),
            Effect::Send(id, mut report) => {
                self.last_sent = Some((id, report.seq, Instant::now()));
                let hello = report.hello.is_some();
                if let Some(link) = self.link(id) {
                    if let (Some(hello), Some(local_address)) =
                        (&mut report.hello, link.local_address)
                    {
                        hello.local_address = local_address.to_string();
                    }
                    link.send(*report);
                }
                self.observer.sent(hello, self.late);
            }
            Effect::Watch(id, last_revision) => {
                self.observer.watch_begins();
                if let Some(link) = self.link(id) {
                    link.watch(last_revision);
                }
            }
            Effect::Close(id) => self.close(id).await,
            Effect::Emit(event) => self.observer.event(event),
        }
    }

    fn dial(&mut self, id: LinkId, server: Arc<str>) {
        let Prepared { config, trust, identity, .. } = &self.session;
        let trust = trust.clone();
        let identity = identity.clone();
        let user_timeout = Duration::from_millis(config.timing.tcp_user_timeout_ms);
        let transport = self.session.transport;
        let dial =
            async move { Link::open(&server, &trust, &identity, user_timeout, transport).await };
        self.links.push((id, Stage::Dialling(Box::pin(dial))));
    }

    /// Tell the observer of the newest open connection.
    fn publish_connection(&mut self) {
        let open = self.links.iter().rev().find_map(|(_, stage)| match stage {
            Stage::Open(link) => Some(link.requests()),
            Stage::Dialling(_) => None,
        });
        let origin = self.session.trust.origin();
        self.observer.connected(open.map(|requests| (requests, origin)));
    }

    fn link(&mut self, id: LinkId) -> Option<&mut Link> {
        self.links.iter_mut().find_map(|(other, stage)| match stage {
            Stage::Open(link) if *other == id => Some(link.as_mut()),
            _ => None,
        })
    }

    /// Abort a dial, or close a link gracefully: in the background, unless the session is over.
    async fn close(&mut self, id: LinkId) {
        let Some(index) = self.links.iter().position(|(other, _)| *other == id) else { return };
        let (_, stage) = self.links.swap_remove(index);
        self.publish_connection();
        if let Stage::Open(link) = stage {
            if self.protocol.is_over() {
                link.close().await;
            } else {
                tokio::spawn(boxed(link.close()));
            }
        }
    }
}
