//! Starting a server: opens the control log and the ports, and starts the threads.

use std::net::SocketAddr;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError, channel};
use std::thread::JoinHandle;
use std::time::Duration;

use tokio::runtime::{Builder, Handle, Runtime};
use zlayer_client::completions::{Completions, RuntimeLoan};
use zlayer_client::locks::{HoldClock, LockClient};
use zlayer_core::liveness::LivenessLimits;
use zlayer_core::state::State;
use zlayer_net::clock::Clock;
use zlayer_net::error::NodeError;
use zlayer_net::tls;
use zlayer_net::wake_fd::WakeFd;
use zlayer_net::{accept, client_verifier};
use zlayer_peers::PeerNet;
use zlayer_raft::{
    ControlLog, Environment, LogOptions, Replicated, ReplicatedLimits, ReplicatedOptions,
    SingleVoter, Timers,
};
use zlayer_requests::options::{MemberOptions, RaftOptions, ServerOptions};
use zlayer_server_admin::admin::members;
use zlayer_server_admin::artifacts::serve::Caller;
use zlayer_server_admin::dns::DnsPort;
use zlayer_server_admin::services::scheduler::Scheduler;
use zlayer_server_admin::static_cluster;
use zlayer_server_admin::static_cluster::cluster::StaticCluster;
use zlayer_server_admin::static_cluster::copying::OnAdopted;
use zlayer_server_sessions::cluster_clock::ClusterClock;
use zlayer_server_sessions::common::Common;
use zlayer_server_sessions::leases::engine::SharedLiveness;
use zlayer_server_sessions::session::metrics::Metrics;
use zlayer_server_sessions::supervision::{self, panic_text};

use super::control::ControlThread;
use super::coordination::lock_calls::ServerLocks;
use super::lead::clock_sync::ClockSync;
use super::lead::lease_inheritance::LeaseInheritance;
use super::lead::level_sync::LevelSync;
use super::lead::membership_sync::MembershipSync;
use super::lead::migration::migrate_alone;
use super::lead::node_retention::NodeRetention;
use super::lead::own_membership::OwnMembership;
use super::lead::ticker::Ticker;
use super::lead::value_expiry;
use super::port::guests::Guests;
use super::port::shards::Shards;
use super::relay::address_watch::AddressWatch;
use super::relay::claim_relay::ClaimRelay;
use super::relay::feed_filler::FeedFiller;
use super::relay::forward::Forwarder;
use super::relay::leader_relay::LeaderRelay;
use super::relay::peer_rpc::PeerRpc;
use super::relay::report_relay::ReportRelay;
use super::relay::software_relay::SoftwareRelay;
use super::relay::static_rpc::StaticRpc;
use super::shared::Shared;

/// Bytes of log after which a single voter saves a snapshot, unless its state is large.
const SNAPSHOT_BYTES: u64 = 2 << 20;

/// The same for a replicated log, in which a follower that is two snapshots behind needs a whole
/// snapshot. It keeps those entries in memory, where small ones take 1.5 times their size.
const REPLICATED_SNAPSHOT_BYTES: u64 = 8 << 20;

/// A server that has been started.
pub(super) struct Started {
    pub(super) parts: ServerParts,
    pub(super) running: RunningControl,
}

/// The handles that the methods of [`super::ServerNode`] use.
pub(super) struct ServerParts {
    pub(super) shared: Arc<Shared>,
    pub(super) completions: Arc<Completions>,
    pub(super) local_addr: SocketAddr,
    /// Connections to the other servers; `None` on a single server.
    pub(super) net: Option<Arc<PeerNet>>,
    /// The Raft log; `None` on a single server and in mode `static`.
    pub(super) replicated: Option<Arc<Replicated>>,
    pub(super) forwarder: Arc<Forwarder>,
    pub(super) lock_client: Arc<LockClient>,
    pub(super) guests: Guests,
    /// Runtime of the control thread.
    pub(super) control: Handle,
    /// Runtime for commands and read barriers. It is the Raft thread's if there is one, because they
    /// pass through that thread anyway: this saves two hand-overs.
    pub(super) commands: Handle,
}

/// The connections to the other servers, and the Raft log that uses them.
struct OtherServers {
    /// Declared first so that it is dropped first, because it runs on a thread of `net`.
    replicated: Arc<Replicated>,
    net: Arc<PeerNet>,
}

/// A handle to the control thread, which a shutdown joins.
pub(super) struct RunningControl {
    thread: JoinHandle<()>,
    /// Disconnects when the thread has ended.
    ended: Receiver<()>,
}

impl RunningControl {
    /// Wait at most `timeout` for the thread to exit.
    pub(super) fn join(self, timeout: Duration) {
        // Disconnects also if the thread panicked; the only other error is the timeout.
        if self.ended.recv_timeout(timeout) == Err(RecvTimeoutError::Timeout) {
            tracing::warn!("the server's threads did not stop in time; abandoning them");
        } else {
            let _ = self.thread.join();
        }
    }
}

/// Start a server; return once the worker port listens.
///
/// # Errors
/// [`NodeError`] when an option, the identity, the address or the control log can't be used. No
/// thread is left running then.
pub(super) fn start(
    options: &ServerOptions,
    clock: Clock,
    hold_clock: Arc<HoldClock>,
) -> Result<Started, NodeError> {
    options.check()?;
    let tls = tls::server_config(
        &options.cluster_id,
        &options.certificate_pem,
        &options.key_pem,
        client_verifier::for_workers(&options.cluster_id, &options.ca_pem)?,
    )?;
    let listener = accept::bind(&options.listen)?;
    let local_addr = listener.local_addr();
    let dns = options.dns.as_deref().map(DnsPort::bind).transpose()?;
    let options = with_worker_port(options, local_addr.port());
    let cluster_clock = Arc::new(ClusterClock::new(options.node_id, clock));
    let environment =
        Environment { levels: options.levels(), ..environment_with_clock(&cluster_clock) };
    let others = options
        .raft
        .as_ref()
        .map(|raft| open_replicated(&options, raft, environment.clone()))
        .transpose()?;
    let log: Arc<dyn ControlLog> = match &others {
        Some(others) => Arc::clone(&others.replicated) as Arc<dyn ControlLog>,
        None => Arc::new(open_single(&options, environment)?),
    };
    let static_net = options.static_cluster.as_ref();
    let static_net = static_net.map(|others| PeerNet::start(&options, &others.listen));
    let static_net = static_net.transpose()?.map(Arc::new);
    cluster_clock.record_log_timestamp(log.state().with_state(State::stamp));
    if others.is_none() {
        migrate_alone(&*log, options.feature_level_max)?;
    }
    let (engine, effects) = SharedLiveness::new(clock, options.ttl, liveness_limits(&options));
    let confirming = Arc::clone(&log);
    let engine = engine.confirmed_by(move || confirming.is_confirmed());
    if others.is_some() {
        engine.end_leadership();
    }
    let wake = Arc::new(WakeFd::new()?);
    let completions = Completions::new(options.limits.commands_max, Arc::clone(&wake));
    let net = others.as_ref().map(|others| Arc::clone(&others.net)).or(static_net);
    let raft_port = net.as_ref().map_or_default(|net| net.metrics());
    let metrics = Metrics { raft_port, ..Metrics::default() };
    let common = Common::new(&options, cluster_clock, log, wake);
    let shared = Arc::new(Shared::new(&options, common, tls, engine, metrics));
    let thread_error = |error| NodeError::io("start threads", error);
    let shards = Shards::start(options.limits.threads).map_err(thread_error)?;
    let runtime = Builder::new_current_thread().enable_all().build().map_err(thread_error)?;
    let control = runtime.handle().clone();
    let forwarder = Arc::new(Forwarder {
        static_cluster: shared.static_cluster.clone(),
        admin: Arc::clone(&shared.admin),
        others: others
            .as_ref()
            .map(|others| (Arc::clone(&others.replicated), others.net.transport())),
    });
    let (guests, guest_acceptor) = Guests::new();
    let control_loop = ControlThread {
        forwarder: Arc::clone(&forwarder),
        ticker: Ticker::new(Arc::clone(&shared.port), effects),
        shared: Arc::clone(&shared),
        shards,
        listener,
        guests: guest_acceptor,
        net: net.clone(),
    };
    // With other servers, a request has to pass through the Raft thread anyway.
    let loan = others.is_none().then(|| completions.lend_runtime());
    let running = start_control_thread(control_loop, runtime, dns, loan).map_err(thread_error)?;
    if let (Some(others), Some(raft)) = (&others, &options.raft) {
        others.begin(&shared, &forwarder, raft, &options);
    }
    if let (Some(cluster), Some(net)) = (&shared.static_cluster, &net) {
        start_static_tasks(cluster, net, &shared);
    }
    start_transfers(&shared, &forwarder, net.as_deref(), &control);
    start_tasks(&shared, &forwarder, &control, &options);
    let commands = others.as_ref().map_or(&control, |others| &others.net.threads().raft).clone();
    start_read_barriers(&shared, &commands);
    start_delayed_leadership(&shared.common, &commands);
    let (lock_client, renewal_task) =
        LockClient::new(Arc::new(ServerLocks::new(&forwarder)), hold_clock);
    supervision::supervise(&control, &shared.common, "the renewal of locks", renewal_task);
    let replicated = others.map(|others| others.replicated);
    let parts = ServerParts {
        shared,
        completions,
        local_addr,
        net,
        replicated,
        forwarder,
        lock_client,
        guests,
        control,
        commands,
    };
    Ok(Started { parts, running })
}

fn start_control_thread(
    control_loop: ControlThread,
    runtime: Runtime,
    dns: Option<DnsPort>,
    loan: Option<RuntimeLoan>,
) -> std::io::Result<RunningControl> {
    let (ending, ended) = channel();
    let thread = std::thread::Builder::new().name("zlayer-control".into()).spawn(move || {
        let _ending = ending;
        let _loan = loan;
        let shared = Arc::clone(&control_loop.shared);
        let _dns = dns.map(|port| port.start(&shared.services));
        let running = AssertUnwindSafe(|| control_loop.run(&runtime));
        if let Err(panic) = catch_unwind(running) {
            shared.common.fail(format!("the control thread panicked: {}", panic_text(&*panic)));
        }
    })?;
    Ok(RunningControl { thread, ended })
}

/// Start the tasks of a node in mode `static`.
fn start_static_tasks(cluster: &Arc<StaticCluster>, net: &PeerNet, shared: &Shared) {
    let rpc = StaticRpc { cluster: Arc::clone(cluster), admin: Arc::downgrade(&shared.admin) };
    let services = Arc::clone(&shared.services);
    let on_adopted: OnAdopted = Arc::new(move || services.planner.reload());
    static_cluster::begin(cluster, net, &shared.sessions, Arc::new(rpc), &on_adopted);
}

/// Start exchanging artifacts and streams with the other servers, and collecting unused artifacts.
fn start_transfers(
    shared: &Shared,
    forwarder: &Forwarder,
    net: Option<&PeerNet>,
    control: &Handle,
) {
    let artifacts = Arc::clone(&forwarder.admin.artifacts);
    if let Some(net) = net {
        artifacts.connect(&net.transport(), forwarder.others.as_ref().map(|(log, _)| log));
        let serving = Arc::downgrade(&shared.port.streams);
        net.serve_transfers(Box::new(move |accepted, from| {
            if let Some(streams) = serving.upgrade() {
                streams.serve(accepted, Caller::Server(from), ());
            }
        }));
    }
    let common = &forwarder.admin.common;
    supervision::supervise(control, common, "the upkeep of artifacts", artifacts.run_upkeep());
}

/// Start the task that confirms the control state for linearizable reads.
fn start_read_barriers(shared: &Shared, runtime: &Handle) {
    let sessions = Arc::clone(&shared.sessions);
    let cluster = shared.static_cluster.clone();
    let confirm = async move {
        let Common { clock, log, migration, stopping, .. } = &sessions.common;
        stopping.run_until_cancelled(migration.wait()).await;
        if let Some(cluster) = cluster
            && stopping.run_until_cancelled(cluster.caught_up(*clock)).await.is_none()
        {
            return;
        }
        sessions.freshness.run(&**log, stopping).await;
    };
    supervision::supervise(
        runtime,
        &shared.common,
        "the confirmation of the control state",
        confirm,
    );
}

/// Start the task that announces the leader to the tasks that began during a migration.
fn start_delayed_leadership(common: &Common, runtime: &Handle) {
    let (migration, stopping) = (Arc::clone(&common.migration), common.stopping.clone());
    supervision::supervise(runtime, common, "the announcement of the leader", async move {
        stopping.run_until_cancelled(migration.publish_leadership()).await;
    });
}

/// Start the tasks that every server has.
fn start_tasks(
    shared: &Shared,
    forwarder: &Arc<Forwarder>,
    control: &Handle,
    options: &ServerOptions,
) {
    let level_sync = LevelSync {
        common: shared.common.clone(),
        forwarder: Arc::clone(forwarder),
        replicated: forwarder.others.as_ref().map(|(replicated, _)| Arc::clone(replicated)),
        own_levels: options.levels(),
    };
    if options.node_retention_ms > 0 {
        let sessions = Arc::clone(&shared.sessions);
        let retention = NodeRetention { sessions, keep_ms: options.node_retention_ms };
        supervision::supervise(control, &shared.common, "the retention of nodes", retention.run());
    }
    if shared.static_cluster.is_none() {
        let expiry = value_expiry::start(shared.common.clone());
        supervision::supervise(control, &shared.common, "the expiry of keys", expiry);
    }
    let claims = ClaimRelay { forwarder: Arc::clone(forwarder) };
    supervision::supervise(control, &shared.common, "the claims of machines", claims.run());
    let software = SoftwareRelay { forwarder: Arc::clone(forwarder) };
    supervision::supervise(control, &shared.common, "the recording of versions", software.run());
    supervision::supervise(control, &shared.common, "the sync of feature levels", level_sync.run());
    let scheduler = Scheduler { services: Arc::clone(&shared.services) };
    supervision::supervise(control, &shared.common, "the scheduler of services", scheduler.run());
    let reports =
        ReportRelay { services: Arc::clone(&shared.services), forwarder: Arc::clone(forwarder) };
    supervision::supervise(control, &shared.common, "the relay of workers' reports", reports.run());
    let addresses = AddressWatch { services: Arc::clone(&shared.services) };
    supervision::supervise(control, &shared.common, "the watch of addresses", addresses.run());
    let feed =
        FeedFiller { services: Arc::clone(&shared.services), forwarder: Arc::clone(forwarder) };
    supervision::supervise(control, &shared.common, "the feed of services", feed.run());
}

impl OtherServers {
    /// Start the tasks that deal with the other servers; form the cluster if the options say that
    /// this server does.
    fn begin(
        &self,
        shared: &Shared,
        forwarder: &Arc<Forwarder>,
        raft: &RaftOptions,
        options: &ServerOptions,
    ) {
        let node_id = options.node_id;
        self.net.serve(Arc::new(PeerRpc {
            replicated: Arc::downgrade(&self.replicated),
            admin: Arc::downgrade(&shared.admin),
            transport: Arc::downgrade(&self.net.transport()),
        }));
        let supervise = |name, task: Pin<Box<dyn Future<Output = ()> + Send>>| {
            supervision::supervise(&self.net.threads().others, &shared.common, name, task);
        };
        if let Some(accepting) = self.net.take_accepting() {
            supervision::watch(
                &self.net.threads().others,
                &shared.common,
                "the raft port",
                accepting,
            );
        }
        for MemberOptions { id, raft_addr, .. } in &raft.members {
            self.net.transport().addresses().configure(*id, raft_addr.clone());
        }
        let own_membership = OwnMembership {
            sessions: Arc::clone(&shared.sessions),
            replicated: Arc::clone(&self.replicated),
            transport: self.net.transport(),
            forwarder: Arc::clone(forwarder),
            name: options.name.clone(),
            own_member: MemberOptions {
                id: node_id,
                raft_addr: raft.advertise.clone(),
                api_addr: raft.api_addr.clone(),
            },
        };
        supervise("the check of the own membership", Box::pin(own_membership.run()));
        let relay = LeaderRelay {
            sessions: Arc::clone(&shared.sessions),
            replicated: Arc::clone(&self.replicated),
            transport: self.net.transport(),
        };
        supervise("the relay of sessions to the leader", Box::pin(relay.run()));
        let membership_sync = MembershipSync {
            sessions: Arc::clone(&shared.sessions),
            replicated: Arc::clone(&self.replicated),
        };
        supervise("the sync of the membership", Box::pin(membership_sync.run()));
        let clocks = ClockSync {
            common: shared.common.clone(),
            replicated: Arc::clone(&self.replicated),
            transport: self.net.transport(),
        };
        supervise("the comparison of the servers' clocks", Box::pin(clocks.run()));
        let inheritance = LeaseInheritance {
            forwarder: Arc::clone(forwarder),
            replicated: Arc::clone(&self.replicated),
        };
        supervise("the inheritance of locks' leases", Box::pin(inheritance.run()));
        if raft.forms(node_id) {
            let form = members::form(Arc::clone(&self.replicated), raft.members.clone());
            supervise("the forming of the cluster", Box::pin(form));
        }
    }
}

/// Return the options, with port 0 in the address for workers replaced by the port that was bound.
fn with_worker_port(options: &ServerOptions, port: u16) -> ServerOptions {
    let mut options = options.clone();
    if let Some(raft) = &mut options.raft {
        for address in [&mut raft.worker_addr, &mut raft.worker_fallback_addr] {
            if let Some(host) = address.strip_suffix(":0") {
                *address = format!("{host}:{port}");
            }
        }
    }
    options
}

/// The limits of the liveness engine. In mode `static`, a node must respond within the failure
/// threshold.
fn liveness_limits(options: &ServerOptions) -> LivenessLimits {
    let mut limits = LivenessLimits::default();
    if let Some(others) = &options.static_cluster {
        limits.reconnect_window_ms = others.threshold_ms;
        // Disable the hold on mass expiry: each node is probed, so many silent nodes really are
        // down.
        limits.expiry_hold.leases_min = u64::MAX;
    }
    limits
}

/// The environment of a log whose entries are stamped with the cluster's time.
fn environment_with_clock(cluster_clock: &Arc<ClusterClock>) -> Environment {
    let cluster_clock = Arc::clone(cluster_clock);
    Environment { clock: Arc::new(move || cluster_clock.now()), ..Environment::default() }
}

/// Open the control log of a single server.
fn open_single(
    options: &ServerOptions,
    environment: Environment,
) -> Result<SingleVoter, NodeError> {
    let log = LogOptions {
        dir: options.control_dir.clone(),
        cluster_id: options.cluster_id.clone(),
        node_id: options.node_id,
        snapshot_bytes: SNAPSHOT_BYTES,
    };
    SingleVoter::open_on(log, environment).map_err(|error| NodeError::Log(error.to_string()))
}

/// Return the Raft timers for a heartbeat interval in milliseconds; 0 selects the defaults.
fn timers(heartbeat_ms: u64) -> Timers {
    let mut timers = Timers::default();
    if heartbeat_ms != 0 {
        timers.heartbeat = Duration::from_millis(heartbeat_ms);
        // Keep the proportions of the defaults, so that configuring the default value changes
        // nothing.
        timers.election_min = timers.heartbeat * 2;
        timers.election_max = timers.heartbeat * 7 / 2;
    }
    timers
}

/// The address at which the other servers reach this server.
fn advertised_address(raft: &RaftOptions, net: &PeerNet) -> String {
    match raft.advertise.as_str() {
        "" => net.local_addr().to_string(),
        address => address.to_owned(),
    }
}

/// Open the port for the other servers, and the log that is replicated to them.
fn open_replicated(
    options: &ServerOptions,
    raft: &RaftOptions,
    environment: Environment,
) -> Result<OtherServers, NodeError> {
    let net = Arc::new(PeerNet::start(options, &raft.listen)?);
    let raft_addr = advertised_address(raft, &net);
    let log = ReplicatedOptions {
        dir: options.control_dir.clone(),
        cluster_id: options.cluster_id.clone(),
        node_id: options.node_id,
        raft_addr,
        api_addr: raft.api_addr.clone(),
        snapshot_bytes: REPLICATED_SNAPSHOT_BYTES,
        timers: timers(raft.heartbeat_ms),
        limits: ReplicatedLimits::default(),
    };
    let environment = Environment { runtime: Some(net.threads().raft.clone()), ..environment };
    let replicated = Replicated::open_on(log, net.transport(), environment)
        .map_err(|error| NodeError::Log(error.to_string()))?;
    Ok(OtherServers { net, replicated: Arc::new(replicated) })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn configuring_the_default_heartbeat_gives_the_default_timers() {
        let default = Timers::default();
        assert_eq!(timers(0), default);
        assert_eq!(timers(u64::try_from(default.heartbeat.as_millis()).unwrap_or(0)), default);
        assert_eq!(timers(200).election_max, default.election_max * 2);
    }
}
