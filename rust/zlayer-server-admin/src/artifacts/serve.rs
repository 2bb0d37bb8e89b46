//! Serves the artifact transfers that workers and other servers open.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::sync::{Arc, PoisonError};

use zlayer_core::project::project_of;
use zlayer_core::record::NodeId;
use zlayer_core::state::State;
use zlayer_net::artifacts::error::{ArtifactError, Reason};
use zlayer_net::artifacts::link::{Accepted, Answer, Link, Request, Verb};
use zlayer_net::artifacts::partial::{Partial, is_arriving};

use super::state::{Artifacts, SPARE_BYTES, spawn};

/// Number of open transfers at which a worker has to wait. They are enough to fill a network link;
/// each takes a thread and 1 MiB.
const TRANSFERS_MAX: usize = 16;

/// Maximum open transfers of one worker, so that a single worker can't occupy the server.
const PER_WORKER_MAX: usize = 4;

/// Maximum open transfers of another server, enough for a few concurrent uploads. Workers can't use
/// these up.
const PER_SERVER_MAX: usize = 8;

/// The peer that opened a transfer, as identified by its certificate and the port that it connected
/// to.
#[derive(Debug, Clone, Copy)]
pub enum Caller {
    /// A worker, on the worker port.
    Worker(NodeId),
    /// Another server, on the port for servers.
    Server(NodeId),
}

/// Counts a transfer as open until dropped.
struct TransferPermit(Arc<Artifacts>, NodeId);

impl Drop for TransferPermit {
    fn drop(&mut self) {
        let mut open = self.0.transfers.lock().unwrap_or_else(PoisonError::into_inner);
        open.entry(self.1).and_modify(|count| *count -= 1);
        open.retain(|_, count| *count > 0);
    }
}

impl Artifacts {
    /// Serve a connection on a new thread, or reject it. Does not block.
    pub(crate) fn serve(self: &Arc<Self>, accepted: Accepted, caller: Caller) {
        let Ok(mut link) = Link::accepted(accepted) else { return };
        match self.admit(caller) {
            // One short message always fits into the buffer of a new socket.
            Err(refusal) => drop(link.send(&Answer::Err(refusal))),
            Ok(slot) => spawn(move || {
                if let Err(error) = slot.0.serve_request(&mut link, caller) {
                    tracing::debug!(?caller, %error, "a transfer of an artifact failed");
                }
            }),
        }
    }

    fn admit(self: &Arc<Self>, caller: Caller) -> Result<TransferPermit, ArtifactError> {
        let (id, caller_max, total_max) = match caller {
            Caller::Worker(id) => {
                let has_work = |state: &State| {
                    state.assignments(id).is_some_and(|assigned| assigned.items().next().is_some())
                };
                if !self.common.state.with_state(has_work) {
                    return Err(not_assigned());
                }
                (id, PER_WORKER_MAX, TRANSFERS_MAX)
            }
            Caller::Server(id) => {
                if !self.holders().others.iter().any(|(member, _)| *member == id) {
                    let message = format!("server {id} is not a member");
                    return Err(ArtifactError::new(Reason::Refused, message));
                }
                (id, PER_SERVER_MAX, usize::MAX)
            }
        };
        let mut open = self.transfers.lock().unwrap_or_else(PoisonError::into_inner);
        if open.get(&id).is_some_and(|count| *count >= caller_max)
            || open.values().sum::<usize>() >= total_max
        {
            return Err(ArtifactError::new(Reason::Busy, "it is busy with other transfers"));
        }
        *open.entry(id).or_default() += 1;
        Ok(TransferPermit(Arc::clone(self), id))
    }

    fn serve_request(
        self: &Arc<Self>,
        link: &mut Link,
        caller: Caller,
    ) -> Result<(), ArtifactError> {
        link.send(&Answer::Ok(0))?;
        let Request { sha256, verb } = link.receive()?;
        if let (Caller::Worker(id), Verb::Keep { size, fence }) = (caller, verb) {
            let stored = self
                .admit_output(id, fence, size)
                .and_then(|()| self.receive_file(link, &sha256, size))
                .and_then(|()| self.replicate(&sha256, size, None));
            return link.send(&stored.map(|()| size));
        }
        if let Caller::Worker(id) = caller {
            let is_read = matches!(verb, Verb::Get { .. } | Verb::Check);
            if !is_read || !self.common.state.with_state(|state| is_assigned(state, id, &sha256)) {
                return link.send(&Answer::Err(not_assigned()));
            }
        }
        match verb {
            Verb::Find => link.send(&self.retain(&sha256).ok_or_else(missing)),
            Verb::Check => {
                self.verify(&sha256);
                link.send(&self.size(&sha256).ok_or_else(missing))
            }
            Verb::Put { size } | Verb::Keep { size, .. } => {
                let stored = self.receive_file(link, &sha256, size);
                link.send(&stored.map(|()| size))
            }
            Verb::Get { offset } => {
                let path = self.path(&sha256)?;
                if let Some(size) = self.size(&sha256) {
                    link.send(&Answer::Ok(size))?;
                    return link.send_file(&path, offset, &self.common.stopping);
                }
                // Only workers wait. Two servers that each have a partial copy would wait for each
                // other.
                if let Caller::Worker(_) = caller {
                    if is_arriving(&path) {
                        let busy =
                            ArtifactError::new(Reason::Busy, "it is still receiving the artifact");
                        return link.send(&Answer::Err(busy));
                    }
                    self.missed.notify_one();
                }
                link.send(&Answer::Err(missing()))
            }
        }
    }

    /// Check that a worker has this lane of a job with outputs or a checkpoint, and that the job
    /// and its project have enough quota.
    fn admit_output(&self, node: NodeId, fence: u64, size: u64) -> Result<(), ArtifactError> {
        let used = self.common.state.with_state(|state| {
            let lane = state.assignments(node)?.items().find(|item| item.fence == fence)?;
            let job = state.service_by_id(lane.service)?;
            let declared = job.spec(lane.version).ok()?.job.as_ref()?;
            // Runs share the outputs that carry over, and a task's next checkpoint replaces its
            // last.
            let mut sizes: BTreeMap<_, _> =
                job.outputs().map(|output| (&output.sha256, output.size)).collect();
            let tasks = lane.lane.as_ref()?;
            let running = tasks.tasks.first().map(|range| range.seq);
            if let Some((_, last)) =
                job.checkpoints_of(tasks).find(|(seq, _)| Some(*seq) == running)
            {
                sizes.remove(&last.sha256);
            }
            let project = project_of(&job.name).to_owned();
            (declared.archives_per_task() > 0).then(|| (sizes.values().sum::<u64>(), project))
        });
        let (used, project) = used.ok_or_else(not_assigned)?;
        let limit = self.options.outputs_bytes_max;
        if used.saturating_add(size) <= limit {
            return self.check_share(&project, size);
        }
        let message = format!(
            "{size} bytes beside the job's {used} exceed artifacts.max_outputs_per_job, which is {limit}"
        );
        Err(ArtifactError::new(Reason::TooLarge, message))
    }

    /// Receive the part of an artifact that this server is missing.
    fn receive_file(&self, link: &mut Link, sha256: &str, size: u64) -> Result<(), ArtifactError> {
        if self.retain(sha256) == Some(size) {
            return link.send(&Answer::Ok(size));
        }
        self.check_size(size)?;
        let mut partial = Partial::open(&self.path(sha256)?, (sha256, size), SPARE_BYTES)?;
        link.send(&Answer::Ok(partial.received()))?;
        partial.complete(|chunk| link.read_exact(chunk), &self.common.stopping)?;
        self.has_new.store(true, Ordering::Relaxed);
        Ok(())
    }
}

/// Whether a replica on this node needs the file: for its version or its successor's, as an output
/// of another job, or as a checkpoint.
fn is_assigned(state: &State, node: NodeId, sha256: &str) -> bool {
    state.assignments(node).into_iter().flat_map(|assigned| assigned.items()).any(|item| {
        let Some(service) = state.service_by_id(item.service) else { return false };
        let versions = [Some(item.version), item.successor].into_iter().flatten();
        let mut specs = versions.filter_map(|version| service.spec(version).ok());
        specs.any(|spec| spec.stored_artifacts().any(|(hash, _)| hash == sha256))
            || service.needed_outputs().any(|output| output.sha256 == sha256)
            || item
                .lane
                .iter()
                .flat_map(|lane| service.checkpoints_of(lane))
                .any(|(_, checkpoint)| checkpoint.sha256 == sha256)
    })
}

fn not_assigned() -> ArtifactError {
    ArtifactError::new(Reason::Refused, "no replica on this worker uses the artifact")
}

fn missing() -> ArtifactError {
    ArtifactError::new(Reason::Missing, "it does not have the artifact")
}
