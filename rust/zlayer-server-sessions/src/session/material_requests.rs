//! Requests for the private material of replicas, queued for the embedding program, which has the
//! keys.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::{Notify, oneshot};
use tokio::time::timeout;
use zlayer_core::record::NodeId;
use zlayer_requests::answers::material::{MaterialOrder, MaterialRequest};

/// Maximum number of pending requests. Each holds up to 64 KiB, and takes the event loop well under
/// a millisecond.
const WAITING_MAX: usize = 1_024;

/// Maximum number of pending requests per worker, so that one worker can't starve the others.
const PER_WORKER_MAX: usize = 32;

/// Timeout for the embedding program's response. It is shorter than the worker's own timeout.
const RESPONSE_LIMIT: Duration = Duration::from_secs(5);

/// The content, or why the embedding program can't produce it.
pub(crate) type Produced = Result<Vec<u8>, String>;

/// Requests that have no answer yet.
#[derive(Default)]
pub struct MaterialRequests {
    queue: Mutex<Queue>,
    arrived: Notify,
}

#[derive(Default)]
struct Queue {
    last_id: u64,
    waiting: BTreeMap<u64, Waiting>,
}

struct Waiting {
    node_id: NodeId,
    /// `None` once the embedding program has taken the request.
    request: Option<MaterialRequest>,
    answer: oneshot::Sender<Produced>,
}

impl MaterialRequests {
    fn queue(&self) -> MutexGuard<'_, Queue> {
        self.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Request material from the embedding program; `None` if too many requests are pending, or on
    /// a timeout.
    pub async fn ask(&self, node_id: NodeId, fence: u64, order: MaterialOrder) -> Option<Produced> {
        let (answer, answered) = oneshot::channel();
        {
            let mut queue = self.queue();
            queue.waiting.retain(|_, waiting| !waiting.answer.is_closed());
            let node_pending =
                queue.waiting.values().filter(|waiting| waiting.node_id == node_id).count();
            if node_pending >= PER_WORKER_MAX || queue.waiting.len() >= WAITING_MAX {
                return None;
            }
            queue.last_id += 1;
            let id = queue.last_id;
            let request = Some(MaterialRequest { id, node_id, fence, order });
            queue.waiting.insert(id, Waiting { node_id, request, answer });
        }
        self.arrived.notify_one();
        timeout(RESPONSE_LIMIT, answered).await.ok()?.ok()
    }

    /// Wait for the oldest request that was not taken yet.
    pub async fn next(&self) -> MaterialRequest {
        loop {
            let oldest =
                self.queue().waiting.values_mut().find_map(|waiting| waiting.request.take());
            if let Some(request) = oldest {
                return request;
            }
            self.arrived.notified().await;
        }
    }

    /// Deliver the response to a request. It is dropped if no request waits for it.
    pub fn answer(&self, id: u64, produced: Produced) {
        if let Some(waiting) = self.queue().waiting.remove(&id) {
            let _ = waiting.answer.send(produced);
        }
    }
}
