//! An in-memory network for tests. The link between any two servers can be cut in one or both
//! directions, slowed, or made lossy.

use std::collections::BTreeMap;
use std::future::ready;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

use bytes::Bytes;
use futures_util::{StreamExt, stream};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use crate::Replicated;
use crate::replicated::rpc::transport::{
    AppendAnswers, AppendRequests, RequestKind, Target, Transport, TransportError, TransportFuture,
};

/// Quality of the link from one server to another.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub struct LinkQuality {
    /// Whether messages block without an error until the link is restored.
    pub is_cut: bool,
    /// Delay of each message.
    pub delay: Duration,
    /// Share of the messages that are lost, 0 to 1. A stream breaks at the first lost one.
    pub loss: f64,
}

#[derive(Default)]
struct NetworkState {
    servers: BTreeMap<u64, Weak<Replicated>>,
    links: BTreeMap<(u64, u64), LinkQuality>,
    /// State of the random numbers that decide which messages are lost.
    seed: u64,
    calls: BTreeMap<RequestKind, u64>,
    /// Number of append streams that were opened, by sender and receiver.
    streams: BTreeMap<(u64, u64), u64>,
    /// The only server whose requests for votes get through; `None` for all.
    candidate: Option<u64>,
}

/// A network in memory that connects servers of one process.
pub struct MemoryNetwork {
    state: Mutex<NetworkState>,
    changed: watch::Sender<u64>,
}

impl Default for MemoryNetwork {
    fn default() -> Self {
        Self { state: Mutex::default(), changed: watch::channel(0).0 }
    }
}

impl MemoryNetwork {
    fn state(&self) -> MutexGuard<'_, NetworkState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the transport of one server.
    pub fn transport(self: &Arc<Self>, from: u64) -> Arc<dyn Transport> {
        Arc::new(MemoryTransport { network: Arc::clone(self), from })
    }

    /// Makes a server reachable, replacing any previous server with its id.
    pub fn connect(&self, id: u64, server: &Arc<Replicated>) {
        self.state().servers.insert(id, Arc::downgrade(server));
    }

    /// Makes a server unreachable: connections are refused.
    pub fn disconnect(&self, id: u64) {
        self.state().servers.remove(&id);
    }

    /// Sets the quality of the link from one server to another.
    pub fn set(&self, from: u64, to: u64, quality: LinkQuality) {
        self.state().links.insert((from, to), quality);
        self.changed.send_modify(|count| *count += 1);
    }

    /// Cuts these servers off from all others, both ways.
    pub fn isolate(&self, island: &[u64], all: &[u64]) {
        for a in all {
            for b in all {
                if a != b && island.contains(a) != island.contains(b) {
                    self.set(*a, *b, LinkQuality { is_cut: true, ..LinkQuality::default() });
                }
            }
        }
    }

    /// Lets only this server request votes. The other servers still respond to it.
    pub fn keep_elections_for(&self, id: u64) {
        self.state().candidate = Some(id);
    }

    /// Restores all links.
    pub fn heal(&self) {
        self.state().links.clear();
        self.changed.send_modify(|count| *count += 1);
    }

    fn link(&self, from: u64, to: u64) -> LinkQuality {
        self.state().links.get(&(from, to)).copied().unwrap_or_default()
    }

    /// Returns the number of append streams that one server opened to another, whether or not they
    /// got through.
    pub fn streams(&self, from: u64, to: u64) -> u64 {
        self.state().streams.get(&(from, to)).copied().unwrap_or_default()
    }

    /// Returns the number of calls of a kind that were started.
    pub fn calls(&self, kind: RequestKind) -> u64 {
        self.state().calls.get(&kind).copied().unwrap_or_default()
    }

    fn server(&self, id: u64) -> Result<Arc<Replicated>, TransportError> {
        let server = self.state().servers.get(&id).and_then(Weak::upgrade);
        server.ok_or_else(|| TransportError::Unreachable(format!("nobody listens at {id}")))
    }

    /// Returns an error if a server was stopped after it received a request. Its response must be
    /// discarded, even if a new server has its id by now.
    fn check_still_running(
        &self,
        id: u64,
        server: &Weak<Replicated>,
    ) -> Result<(), TransportError> {
        match self.state().servers.get(&id) {
            Some(current) if current.ptr_eq(server) => Ok(()),
            _ => Err(TransportError::Broken(format!("server {id} has ended"))),
        }
    }

    /// Returns a random number from 0 to 1: a step of `SplitMix64` (Steele, Lea, Flood 2014).
    fn random_fraction(&self) -> f64 {
        let mut network = self.state();
        network.seed = network.seed.wrapping_add(0x9E37_79B9_7F4A_7C15);
        let mut word = network.seed;
        word = (word ^ (word >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
        word = (word ^ (word >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
        (word ^ (word >> 31)) as f64 / u64::MAX as f64
    }

    /// Delivers one message: waits while the link is cut, delays it, or loses it.
    async fn pass(&self, from: u64, to: u64) -> Result<(), TransportError> {
        let mut changed = self.changed.subscribe();
        loop {
            let quality = self.link(from, to);
            if !quality.is_cut {
                if !quality.delay.is_zero() {
                    sleep(quality.delay).await;
                }
                if quality.loss > 0.0 && self.random_fraction() < quality.loss {
                    return Err(TransportError::Broken("a message was lost".into()));
                }
                return Ok(());
            }
            if changed.changed().await.is_err() {
                return Err(TransportError::Broken("the network is gone".into()));
            }
        }
    }
}

struct MemoryTransport {
    network: Arc<MemoryNetwork>,
    from: u64,
}

impl Transport for MemoryTransport {
    fn call(
        &self,
        target: &Target,
        kind: RequestKind,
        request: Bytes,
        deadline: Duration,
    ) -> TransportFuture {
        let network = Arc::clone(&self.network);
        let from = self.from;
        let to = target.id;
        *network.state().calls.entry(kind).or_default() += 1;
        if matches!(kind, RequestKind::PreVote | RequestKind::Vote)
            && network.state().candidate.is_some_and(|only| only != from)
        {
            return Box::pin(ready(Err(TransportError::Broken("a message was lost".into()))));
        }
        Box::pin(async move {
            let ask = async {
                network.pass(from, to).await?;
                // Hold no reference while the server handles the request, because a test may stop
                // it meanwhile.
                let server = network.server(to)?;
                let receiver = Arc::downgrade(&server);
                let answer = server.handle(from, request);
                drop(server);
                let answer = answer.await;
                network.pass(to, from).await?;
                network.check_still_running(to, &receiver)?;
                Ok(answer)
            };
            timeout(deadline, ask).await.unwrap_or(Err(TransportError::TimedOut))
        })
    }

    /// This works even across a cut link, because tests cut the links of a server that they stop.
    fn is_gone(&self, target: &Target) -> Pin<Box<dyn Future<Output = bool> + Send>> {
        Box::pin(ready(self.network.server(target.id).is_err()))
    }

    fn appends(&self, target: &Target, requests: AppendRequests) -> AppendAnswers {
        let network = Arc::clone(&self.network);
        let from = self.from;
        let to = target.id;
        *network.state().streams.entry((from, to)).or_default() += 1;
        let server = match network.server(to) {
            Ok(server) => server,
            Err(error) => return Box::pin(stream::once(async { Err(error) })),
        };
        let (broke, broken) = watch::channel(None);
        let there = Arc::clone(&network);
        let arriving = stream::unfold(Some((requests, broke)), move |state| {
            let network = Arc::clone(&there);
            async move {
                let (mut requests, broke) = state?;
                let request = requests.next().await?;
                match network.pass(from, to).await {
                    Ok(()) => Some((request, Some((requests, broke)))),
                    Err(error) => {
                        broke.send_replace(Some(error));
                        None
                    }
                }
            }
        });
        let answers = server.handle_appends(from, Box::pin(arriving));
        let receiver = Arc::downgrade(&server);
        drop(server);
        Box::pin(stream::unfold(Some((answers, broken)), move |state| {
            let network = Arc::clone(&network);
            let receiver = receiver.clone();
            async move {
                let (mut answers, broken) = state?;
                let Some(answer) = answers.next().await else {
                    let error = broken.borrow().clone()?;
                    return Some((Err(error), None));
                };
                let passed = network.pass(to, from).await;
                match passed.and_then(|()| network.check_still_running(to, &receiver)) {
                    Ok(()) => Some((Ok(answer), Some((answers, broken)))),
                    Err(error) => Some((Err(error), None)),
                }
            }
        }))
    }
}
