//! The gRPC service of locks, values and watches. `handlers.rs` answers its frequent methods.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::stream;
use tokio::time::timeout;
use tonic::{Request, Response, Status};
use zlayer_client::call_refusal;
use zlayer_client::locks::LOCKS_PER_CALL;
use zlayer_client::value_messages::lock_message;
use zlayer_core::access::grant::Grant;
use zlayer_core::events::record::EventClass;
use zlayer_core::selector::Selector;
use zlayer_core::state::{State, TRANSACTION_BYTES_MAX, ValueRead};
use zlayer_requests::options::ServerLimits;
use zlayer_server_sessions::session::call;
use zlayer_wire::v1::coordination_service_server::{
    CoordinationService, CoordinationServiceServer,
};
use zlayer_wire::{Message, v1};

use super::caller::Caller;
use super::event_watch::{EventCursor, may_see_all_events};
use super::handlers::{Coordination, invalid};
use super::lock_calls::{self, Claim};
use super::message_budget::page;
use super::service_watch::{NAMES_MAX, ServiceCursor};
use super::thread_wakeups::mirror_on_this_thread;
use super::value_watch::ValueWatch;
use super::values::lock_from_message;
use super::watching::Responses;
use super::{material, nodes, unlisted_lanes, values};

/// Longest wait of one `AwaitLocks`.
const AWAIT_MAX: Duration = Duration::from_secs(60);

/// Wrap the service in its generated server, with the limit on message sizes.
pub(crate) fn generated_server(
    service: &Arc<Coordination>,
) -> CoordinationServiceServer<Coordination> {
    let limit = request_bytes_max(&service.sessions.common.limits);
    CoordinationServiceServer::from_arc(Arc::clone(service))
        .max_decoding_message_size(limit)
        .max_encoding_message_size(limit)
}

/// Return the maximum size of a request or a response, in bytes.
pub(crate) fn request_bytes_max(limits: &ServerLimits) -> usize {
    limits.message_bytes_max.max(TRANSACTION_BYTES_MAX)
}

/// Return a stream of encoded messages. The generated service can only send decoded ones.
fn streamed<T: Message + Default + 'static>(
    parts: impl Iterator<Item = Vec<u8>> + Send + 'static,
) -> Response<Responses<T>> {
    let decode =
        |part| T::decode(Bytes::from(part)).map_err(|error| Status::internal(error.to_string()));
    Response::new(Box::pin(stream::iter(parts.map(decode))))
}

impl Coordination {
    /// Split a request into its caller and its message.
    fn begin<T>(&self, mut request: Request<T>) -> Result<(Caller, T), Status> {
        let caller = Caller::from_request(&self.sessions, &mut request)?;
        Ok((caller, request.into_inner()))
    }

    /// Split the locks into those that the caller may hold and the others. A lock whose grant was
    /// revoked is lost, without affecting the rest.
    async fn split(
        &self,
        caller: &Caller,
        locks: Vec<v1::HeldLock>,
    ) -> Result<(Vec<v1::HeldLock>, Vec<v1::HeldLock>), Status> {
        if locks.len() > LOCKS_PER_CALL {
            let reason = format!("at most {LOCKS_PER_CALL}, got {}", locks.len());
            return Err(invalid("locks", &reason));
        }
        let mut allowed = Vec::new();
        let mut refused = Vec::new();
        for lock in locks {
            match caller.check_lock(&lock.name).await {
                Ok(()) => allowed.push(lock),
                Err(status) if call_refusal::is_not_granted(&status) => refused.push(lock),
                Err(status) => return Err(status),
            }
        }
        Ok((allowed, refused))
    }
}

#[tonic::async_trait]
impl CoordinationService for Coordination {
    async fn acquire_lock(
        &self,
        request: Request<v1::AcquireLockRequest>,
    ) -> Result<Response<v1::AcquireLockResponse>, Status> {
        let (caller, request) = self.begin(request)?;
        Coordination::acquire_lock(self, &caller, request).await.map(Response::new)
    }

    async fn acquire_in_mode(
        &self,
        request: Request<v1::AcquireInModeRequest>,
    ) -> Result<Response<v1::AcquireInModeResponse>, Status> {
        let (caller, request) = self.begin(request)?;
        Coordination::acquire_in_mode(self, &caller, request).await.map(Response::new)
    }

    async fn renew_locks(
        &self,
        request: Request<v1::RenewLocksRequest>,
    ) -> Result<Response<v1::RenewLocksResponse>, Status> {
        let (caller, request) = self.begin(request)?;
        let (locks, refused) = self.split(&caller, request.locks).await?;
        let locks = locks.into_iter().map(lock_from_message).collect();
        let gone = lock_calls::renew(&self.forwarder, locks).await.map_err(|reason| {
            let error = zlayer_raft::ProposeError::NoLeader;
            tracing::debug!(why = reason, "leases of locks were not renewed");
            call_refusal::status_from_error(&error.into())
        })?;
        let gone = gone.into_iter().map(lock_message).chain(refused).collect();
        Ok(Response::new(v1::RenewLocksResponse { gone }))
    }

    async fn await_locks(
        &self,
        request: Request<v1::AwaitLocksRequest>,
    ) -> Result<Response<v1::AwaitLocksResponse>, Status> {
        let (caller, v1::AwaitLocksRequest { locks, wait_ms }) = self.begin(request)?;
        let (locks, gone) = self.split(&caller, locks).await?;
        let wait = Duration::from_millis(wait_ms).min(AWAIT_MAX);
        let turn =
            self.sessions.common.state.lock_turn(locks.iter().map(|lock| lock.fence).collect());
        let decided_locks = async {
            loop {
                let mut response =
                    v1::AwaitLocksResponse { gone: gone.clone(), ..Default::default() };
                for lock in &locks {
                    match lock_calls::claim(&self.sessions.common, &lock_from_message(lock.clone()))
                    {
                        Claim::Held => response.held.push(lock.clone()),
                        Claim::Gone => response.gone.push(lock.clone()),
                        Claim::Waiting => {}
                    }
                }
                if !(response.held.is_empty() && response.gone.is_empty()) {
                    return response;
                }
                turn.decided().await;
            }
        };
        let response = caller.until_end(timeout(wait, decided_locks)).await?;
        Ok(Response::new(response.unwrap_or_default()))
    }

    async fn release_lock(
        &self,
        request: Request<v1::ReleaseLockRequest>,
    ) -> Result<Response<v1::ReleaseLockResponse>, Status> {
        let (caller, request) = self.begin(request)?;
        Coordination::release_lock(self, &caller, request).await.map(Response::new)
    }

    async fn get_lock(
        &self,
        request: Request<v1::GetLockRequest>,
    ) -> Result<Response<v1::GetLockResponse>, Status> {
        let (caller, request) = self.begin(request)?;
        Coordination::get_lock(self, &caller, request).await.map(Response::new)
    }

    async fn get_value(
        &self,
        request: Request<v1::GetValueRequest>,
    ) -> Result<Response<v1::GetValueResponse>, Status> {
        let (caller, request) = self.begin(request)?;
        Coordination::get_value(self, &caller, request).await.map(Response::new)
    }

    async fn list_values(
        &self,
        request: Request<v1::ListValuesRequest>,
    ) -> Result<Response<v1::ListValuesResponse>, Status> {
        let (caller, request) = self.begin(request)?;
        let v1::ListValuesRequest { prefix, after, limit, stale } = request;
        self.prepare_read(&caller, &ValueRead::of_prefix(&prefix), stale).await?;
        let lookup = |state: &State| {
            let message = |record| values::message(record, state.expiry_time());
            let values = page(state.values(&prefix, &after).map(message), limit);
            v1::ListValuesResponse { values, revision: state.applied_index() }
        };
        Ok(Response::new(self.sessions.common.state.with_state(lookup)))
    }

    type SnapshotValuesStream = Responses<v1::SnapshotValuesResponse>;

    async fn snapshot_values(
        &self,
        request: Request<v1::SnapshotValuesRequest>,
    ) -> Result<Response<Self::SnapshotValuesStream>, Status> {
        let (caller, request) = self.begin(request)?;
        Coordination::snapshot_values(self, &caller, request).await.map(streamed)
    }

    type ReadValuesStream = Responses<v1::ReadValuesResponse>;

    async fn read_values(
        &self,
        request: Request<v1::ReadValuesRequest>,
    ) -> Result<Response<Self::ReadValuesStream>, Status> {
        let (caller, request) = self.begin(request)?;
        Coordination::read_values(self, &caller, request).await.map(streamed)
    }

    async fn update_values(
        &self,
        request: Request<v1::UpdateValuesRequest>,
    ) -> Result<Response<v1::UpdateValuesResponse>, Status> {
        let (caller, request) = self.begin(request)?;
        Coordination::update_values(self, &caller, request).await.map(Response::new)
    }

    async fn transact_if_held(
        &self,
        request: Request<v1::TransactIfHeldRequest>,
    ) -> Result<Response<v1::TransactIfHeldResponse>, Status> {
        let (caller, request) = self.begin(request)?;
        Coordination::transact_if_held(self, &caller, request).await.map(Response::new)
    }

    async fn delete_prefix(
        &self,
        request: Request<v1::DeletePrefixRequest>,
    ) -> Result<Response<v1::DeletePrefixResponse>, Status> {
        let (caller, request) = self.begin(request)?;
        Coordination::delete_prefix(self, &caller, request).await.map(Response::new)
    }

    async fn transact(
        &self,
        request: Request<v1::TransactRequest>,
    ) -> Result<Response<v1::TransactResponse>, Status> {
        let (caller, request) = self.begin(request)?;
        Coordination::transact(self, &caller, request).await.map(Response::new)
    }

    async fn transact_batch(
        &self,
        request: Request<v1::TransactBatchRequest>,
    ) -> Result<Response<v1::TransactBatchResponse>, Status> {
        let (caller, request) = self.begin(request)?;
        Coordination::transact_batch(self, &caller, request).await.map(Response::new)
    }

    type WatchValuesStream = Responses<v1::WatchValuesResponse>;

    async fn watch_values(
        &self,
        request: Request<v1::WatchValuesRequest>,
    ) -> Result<Response<Self::WatchValuesStream>, Status> {
        let (caller, request) = self.begin(request)?;
        self.prepare_read(&caller, &ValueRead::of_prefix(&request.prefix), false).await?;
        let (cursor, changes) = ValueWatch::new(&self.sessions.common.state, request);
        Ok(Response::new(self.watches.begin(caller, cursor, changes)))
    }

    async fn list_servers(
        &self,
        mut request: Request<v1::ListServersRequest>,
    ) -> Result<Response<v1::ListServersResponse>, Status> {
        // This call does not mark the connection as in use, since clients make it periodically on
        // their own.
        let connection = call::caller(&self.sessions, &mut request)?.connection;
        let addresses = self.sessions.server_list.load().to_vec();
        let due = |state: &State| state.renewal_due(connection.node_id, connection.not_after);
        // A replica's certificate is renewed by its worker.
        let renew_within_ms =
            self.sessions.common.state.with_state(due).filter(|_| connection.replica.is_none());
        Ok(Response::new(v1::ListServersResponse { addresses, renew_within_ms }))
    }

    async fn list_nodes(
        &self,
        request: Request<v1::ListNodesRequest>,
    ) -> Result<Response<v1::ListNodesResponse>, Status> {
        let (caller, request) = self.begin(request)?;
        let v1::ListNodesRequest { selector, after_id, limit, stale } = request;
        caller.check(Grant::ReadNodes).await?;
        let selector: Selector = selector.parse().map_err(|error| invalid("selector", &error))?;
        let lookup = |state: &State| {
            let matching =
                state.nodes_after(after_id).filter(|node| selector.matches(&node.all_labels()));
            v1::ListNodesResponse {
                nodes: page(matching.map(|node| nodes::message(state, node)), limit),
                revision: state.revision(),
            }
        };
        self.read(&caller, stale, lookup).await.map(Response::new)
    }

    async fn get_replica_material(
        &self,
        request: Request<v1::GetReplicaMaterialRequest>,
    ) -> Result<Response<v1::GetReplicaMaterialResponse>, Status> {
        let (caller, request) = self.begin(request)?;
        let content = material::answer(&caller, &self.services, request).await?;
        Ok(Response::new(v1::GetReplicaMaterialResponse { content }))
    }

    async fn find_unlisted_lanes(
        &self,
        request: Request<v1::FindUnlistedLanesRequest>,
    ) -> Result<Response<v1::FindUnlistedLanesResponse>, Status> {
        let (caller, request) = self.begin(request)?;
        unlisted_lanes::answer(&caller, &request.lanes).await.map(Response::new)
    }

    type WatchEventsStream = Responses<v1::WatchEventsResponse>;

    async fn watch_events(
        &self,
        request: Request<v1::WatchEventsRequest>,
    ) -> Result<Response<Self::WatchEventsStream>, Status> {
        let (caller, request) = self.begin(request)?;
        let v1::WatchEventsRequest { after_revision, classes, after_mark } = request;
        if may_see_all_events(&caller).is_err() {
            caller.check(Grant::ReadNodes).await?;
        }
        let class = |name: &String| {
            let known = EventClass::ALL.into_iter().find(|class| class.name() == name);
            known.ok_or_else(|| {
                let names = EventClass::ALL.map(EventClass::name).join(", ");
                invalid("classes", &format!("{name:?} is none of {names}"))
            })
        };
        let classes = classes.iter().map(class).collect::<Result<_, _>>()?;
        caller.catch_up().await?;
        let cursor = EventCursor::new(after_revision, after_mark, classes);
        let changes = mirror_on_this_thread(self.sessions.common.log.watch());
        Ok(Response::new(self.watches.begin(caller, cursor, changes)))
    }

    type WatchServicesStream = Responses<v1::WatchServicesResponse>;

    async fn watch_services(
        &self,
        request: Request<v1::WatchServicesRequest>,
    ) -> Result<Response<Self::WatchServicesStream>, Status> {
        let (caller, v1::WatchServicesRequest { names }) = self.begin(request)?;
        caller.check(Grant::ReadServices).await?;
        if names.len() > NAMES_MAX {
            return Err(invalid("names", &format!("at most {NAMES_MAX}, got {}", names.len())));
        }
        caller.catch_up().await?;
        let cursor = ServiceCursor::new(Arc::clone(&self.services), caller.project()?, &names);
        let changes = mirror_on_this_thread(self.services.feed.subscribe());
        Ok(Response::new(self.watches.begin(caller, cursor, changes)))
    }
}
