//! A server's folder of artifacts, and the servers that it exchanges them with.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::path::PathBuf;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex, OnceLock, Weak};
use std::time::{Duration, SystemTime};

use tokio::sync::{Notify, oneshot};
use tokio::time::Instant;
use zlayer_core::record::NodeId;
use zlayer_core::service::is_sha256;
use zlayer_core::state::State;
use zlayer_net::artifacts::error::{ArtifactError, Reason};
use zlayer_net::artifacts::fetch::{THREAD_NAME, Wanted, fetch};
use zlayer_net::artifacts::link::Source;
use zlayer_net::artifacts::partial::file_sha256;
use zlayer_peers::PeerTransport;
use zlayer_raft::{Replicated, Target};
use zlayer_requests::options::{ArtifactOptions, ServerOptions, StaticOptions};
use zlayer_server_sessions::common::Common;

/// Bytes that artifacts leave free on the disk, which usually also holds the control log and its
/// snapshots.
pub(super) const SPARE_BYTES: u64 = 256 << 20;

/// The artifacts of one server.
pub struct Artifacts {
    pub(super) common: Common,
    pub(super) folder: PathBuf,
    pub(super) options: ArtifactOptions,
    pub(super) static_cluster: Option<StaticOptions>,
    /// How to reach the other servers, and the log that lists them; unset on a single server.
    others: OnceLock<(Weak<PeerTransport>, Weak<Replicated>)>,
    /// Number of open incoming transfers, by caller.
    pub(super) transfers: Mutex<BTreeMap<NodeId, usize>>,
    /// Signalled when an artifact turns out to be missing.
    pub(super) missed: Notify,
    /// Set when a worker or a server has uploaded a file.
    pub(super) has_new: AtomicBool,
    /// When the artifacts were last listed, as a backup does before it downloads them.
    pub(super) listed: Mutex<Option<Instant>>,
}

/// The servers that store artifacts.
pub(super) struct Holders {
    /// All servers but this one, learners included.
    pub(super) others: Vec<(NodeId, Source)>,
    /// The servers whose copies count toward a majority.
    pub(super) voters: BTreeSet<NodeId>,
    /// In mode `static`, the number of copies that suffices when a majority is unreachable.
    pub(super) act_with: Option<usize>,
}

impl Holders {
    pub(super) fn majority(&self) -> usize {
        self.voters.len() / 2 + 1
    }
}

/// The artifacts that retained versions and runs refer to, by hash, each with its size and the
/// services that use it.
pub(super) type InUse = BTreeMap<String, (u64, BTreeSet<String>)>;

impl Artifacts {
    /// Create the store, without connections to other servers.
    pub fn new(common: &Common, options: &ServerOptions) -> Self {
        Self {
            common: common.clone(),
            folder: options.control_dir.with_file_name("artifacts"),
            options: options.artifacts,
            static_cluster: options.static_cluster.clone(),
            others: OnceLock::new(),
            transfers: Mutex::default(),
            missed: Notify::new(),
            has_new: AtomicBool::new(false),
            listed: Mutex::default(),
        }
    }

    /// Set the transport to the other servers. Only the first call has an effect.
    pub fn connect(&self, transport: &Arc<PeerTransport>, log: Option<&Arc<Replicated>>) {
        let _ = self.others.set((Arc::downgrade(transport), log.map_or_default(Arc::downgrade)));
    }

    pub(super) fn holders(&self) -> Holders {
        let own_id = self.common.node_id;
        let (transport, log) = self.others.get().cloned().unwrap_or_default();
        let mut servers = BTreeMap::new();
        let mut voters = BTreeSet::from([own_id]);
        if let Some(log) = log.upgrade() {
            let members = log.members();
            servers.extend(members.peers.into_iter().map(|(id, peer)| (id, peer.raft_addr)));
            voters = members.voters.into_iter().collect();
        } else if let Some(cluster) = &self.static_cluster {
            servers.extend(cluster.peers.iter().map(|peer| (peer.id, peer.api_addr.clone())));
            voters.extend(servers.keys());
        }
        servers.remove(&own_id);
        let source =
            |(id, addr)| Some((id, transport.upgrade()?.artifact_source(&Target { id, addr })));
        let others = servers.into_iter().filter_map(source).collect();
        Holders {
            others,
            voters,
            act_with: self.static_cluster.as_ref().map(|options| options.act_with),
        }
    }

    /// Return the connection details of another server.
    pub(crate) fn source_of(&self, server: NodeId) -> Option<Source> {
        self.holders().others.into_iter().find(|(id, _)| *id == server).map(|(_, source)| source)
    }

    /// Return the path of an artifact. Rejects anything but a hash, because other strings could
    /// name any file.
    pub(super) fn path(&self, sha256: &str) -> Result<PathBuf, ArtifactError> {
        if is_sha256(sha256) {
            return Ok(self.folder.join(sha256));
        }
        Err(ArtifactError::new(Reason::Missing, "a SHA-256 has 64 lower-case hexadecimal digits"))
    }

    /// Return the size of this server's copy, if it has one.
    pub(super) fn size(&self, sha256: &str) -> Option<u64> {
        Some(self.path(sha256).ok()?.metadata().ok()?.len())
    }

    /// As [`Self::size`], but also postpone garbage collection of the copy, because a service is
    /// about to refer to it.
    pub(super) fn retain(&self, sha256: &str) -> Option<u64> {
        File::open(self.path(sha256).ok()?).ok()?.set_modified(SystemTime::now()).ok()?;
        self.size(sha256)
    }

    pub(super) fn check_size(&self, size: u64) -> Result<(), ArtifactError> {
        let limit = self.options.bytes_max;
        if size <= limit {
            return Ok(());
        }
        let message =
            format!("the artifact has {size} bytes, and artifacts.max_size allows {limit}");
        Err(ArtifactError::new(Reason::TooLarge, message))
    }

    /// Download an artifact unless this server has it. Each other server is tried once.
    pub(super) fn fetch(&self, sha256: &str, size: u64) -> Result<(), ArtifactError> {
        let path = &self.path(sha256)?;
        let wanted =
            Wanted { sha256, size, path, spare_bytes: SPARE_BYTES, patience: Duration::ZERO };
        let sources = || self.holders().others.into_iter().map(|(_, source)| source).collect();
        fetch(&wanted, sources, &self.common.stopping)
    }

    /// Verify this server's copy, and delete it if it is damaged; another server's copy then
    /// replaces it.
    pub(super) fn verify(&self, sha256: &str) {
        let Ok(path) = self.path(sha256) else { return };
        if file_sha256(&path).is_ok_and(|actual| actual != sha256) && fs::remove_file(&path).is_ok()
        {
            tracing::warn!(sha256, "deleted a damaged copy of an artifact");
            self.missed.notify_one();
        }
    }

    /// Run blocking work on a new thread.
    pub(super) async fn on_thread<T: Send + 'static>(
        self: &Arc<Self>,
        work: impl FnOnce(&Arc<Self>) -> Result<T, ArtifactError> + Send + 'static,
    ) -> Result<T, ArtifactError> {
        let this = Arc::clone(self);
        let (done, result) = oneshot::channel();
        spawn(move || drop(done.send(work(&this))));
        result.await.unwrap_or_else(|_| Err(ArtifactError::cancelled()))
    }
}

/// Start a thread for a transfer. If that fails, `work` is dropped, and the caller sees its channel
/// close.
pub(super) fn spawn(work: impl FnOnce() + Send + 'static) {
    if let Err(error) = std::thread::Builder::new().name(THREAD_NAME.into()).spawn(work) {
        tracing::warn!(%error, "can't start a thread to transfer an artifact");
    }
}

pub(super) fn in_use(state: &State) -> InUse {
    let mut artifacts = InUse::new();
    for service in state.services_after("") {
        for (sha256, bytes) in service.stored_artifacts() {
            let (size, services) = artifacts.entry(sha256.to_owned()).or_default();
            *size = bytes;
            services.insert(service.name.clone());
        }
    }
    for app in state.applications() {
        for (member, (sha256, bytes)) in app.stored_artifacts() {
            let (size, services) = artifacts.entry(sha256.to_owned()).or_default();
            *size = bytes;
            services.insert(zlayer_core::names::qualified::sibling(&app.name, member));
        }
    }
    artifacts
}
