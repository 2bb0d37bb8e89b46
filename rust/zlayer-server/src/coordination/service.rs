//! The gRPC service of locks, values and watches.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use tokio::time::timeout;
use tonic::{Request, Response, Status};
use zlayer_client::call_refusal;
use zlayer_client::locks::LOCKS_PER_CALL;
use zlayer_client::value_messages::{lock_message, mode_from_message, read_from_message};
use zlayer_core::access::grant::Grant;
use zlayer_core::command::{Command, Outcome, Refusal};
use zlayer_core::events::record::EventClass;
use zlayer_core::record::LockMode;
use zlayer_core::selector::Selector;
use zlayer_core::state::{State, TRANSACTION_BYTES_MAX, ValueListing, ValueRead};
use zlayer_net::batcher;
use zlayer_requests::options::ServerLimits;
use zlayer_requests::{AdminError, AdminResponse};
use zlayer_server_admin::control_request::ControlRequest;
use zlayer_server_admin::services::state::Services;
use zlayer_server_sessions::session::call;
use zlayer_server_sessions::session::state::Sessions;
use zlayer_wire::v1;
use zlayer_wire::v1::coordination_service_server::{
    CoordinationService, CoordinationServiceServer,
};

use super::caller::Caller;
use super::event_watch::{EventCursor, may_see_all_events};
use super::lock_calls::{self, Claim};
use super::message_budget::page;
use super::service_watch::{NAMES_MAX, ServiceCursor};
use super::thread_wakeups::mirror_on_this_thread;
use super::value_watch::ValueWatch;
use super::values::{lock_from_message, transaction};
use super::watching::{Responses, Watches};
use super::{material, nodes, unlisted_lanes, values};
use crate::relay::forward::Forwarder;

/// Maximum number of locks with the prefix of one session.
const SESSION_LOCKS_MAX: usize = 256;

/// Longest wait of one `AwaitLocks`.
const AWAIT_MAX: Duration = Duration::from_secs(60);

/// The implementation of `CoordinationService`, shared by all connections.
pub(crate) struct Coordination {
    sessions: Arc<Sessions>,
    services: Arc<Services>,
    forwarder: Arc<Forwarder>,
    watches: Watches,
}

/// Make the service.
pub(crate) fn coordination(
    services: &Arc<Services>,
    forwarder: &Arc<Forwarder>,
) -> Arc<Coordination> {
    let sessions = Arc::clone(&services.sessions);
    let services = Arc::clone(services);
    let forwarder = Arc::clone(forwarder);
    Arc::new(Coordination { sessions, services, forwarder, watches: Watches::default() })
}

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

fn invalid(field: &str, reason: &impl ToString) -> Status {
    call_refusal::status_from_refusal(&Refusal::Invalid {
        field: field.into(),
        why: reason.to_string(),
    })
}

/// Return the outcome of a command, or the status of its refusal or failure.
fn outcome(answer: Result<AdminResponse, AdminError>) -> Result<Outcome, Status> {
    match answer {
        Ok(AdminResponse::Outcome(Outcome::Refused { refusal })) => {
            Err(call_refusal::status_from_refusal(&refusal))
        }
        Ok(AdminResponse::Outcome(outcome)) => Ok(outcome),
        Ok(_) => Err(Status::internal("unexpected response to a command")),
        Err(error) => Err(call_refusal::status_from_error(&error)),
    }
}

fn revision(outcome: Outcome) -> Result<u64, Status> {
    match outcome {
        Outcome::Written { revision } => Ok(revision),
        other => Err(Status::internal(format!("{other:?}"))),
    }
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

    /// Check that a caller is within its limit for another lock of its own session, which needs no
    /// grant.
    fn check_session_locks(
        &self,
        caller: &Caller,
        wanted: &v1::AcquireLockRequest,
    ) -> Result<(), Status> {
        let prefix = caller.session_prefix();
        let held = self.sessions.common.state.with_state(|state| {
            // Don't count the lock itself, so that a retry of the call that acquired it gets the
            // same response.
            let others = state.locks().filter(|lock| lock.name != wanted.name);
            others.filter(|lock| lock.name.starts_with(&prefix)).count()
        });
        if wanted.queue || held >= SESSION_LOCKS_MAX {
            let reason = format!("{prefix} has at most {SESSION_LOCKS_MAX} locks, and no queues");
            return Err(invalid("name", &reason));
        }
        Ok(())
    }

    /// Acquire a lock that the caller's grants allow, or join its queue.
    async fn acquire(
        &self,
        caller: &Caller,
        request: v1::AcquireLockRequest,
        mode: Option<LockMode>,
    ) -> Result<v1::AcquireLockResponse, Status> {
        caller.check_lock(&request.name).await?;
        if caller.grant_for_lock(&request.name).is_none() {
            if mode.is_some() {
                return Err(invalid("name", &"the locks of a session are exclusive"));
            }
            self.check_session_locks(caller, &request)?;
        }
        let response = match self.propose(lock_calls::acquire_command(request, mode)).await? {
            Outcome::Locked { fence } => v1::AcquireLockResponse { fence, queued: false, ahead: 0 },
            Outcome::Queued { fence, ahead } => {
                v1::AcquireLockResponse { fence, queued: true, ahead }
            }
            other => return Err(Status::internal(format!("{other:?}"))),
        };
        caller.record_acquired(response.fence);
        Ok(response)
    }

    /// Have the leader commit a command.
    async fn propose(&self, command: Command) -> Result<Outcome, Status> {
        outcome(self.forwarder.submit(ControlRequest::Command(command)).await)
    }

    /// Check a transaction against the caller's grants, and return its command; `None` if the
    /// transaction is empty.
    async fn admit(
        caller: &Caller,
        request: v1::TransactRequest,
    ) -> Result<Option<Command>, Status> {
        let (needed, command) = transaction(caller, request)
            .map_err(|refusal| call_refusal::status_from_refusal(&refusal))?;
        if needed.is_empty() {
            caller.catch_up().await?;
            return Ok(None);
        }
        for needed in needed {
            caller.check(needed).await?;
        }
        Ok(Some(command))
    }

    /// Carry out a transaction that the caller's grants allow; return its revision.
    async fn write(&self, caller: &Caller, request: v1::TransactRequest) -> Result<u64, Status> {
        match Self::admit(caller, request).await? {
            Some(command) => revision(self.propose(command).await?),
            None => Ok(self.sessions.common.state.with_state(State::applied_index)),
        }
    }

    /// Carry out a write if the caller has the `needed` grants. The caller also needs the grant
    /// for each of `locks`, which must be held.
    async fn write_if_held(
        &self,
        caller: &Caller,
        needed: Vec<Grant>,
        write: Command,
        locks: Vec<v1::HeldLock>,
    ) -> Result<Outcome, Status> {
        for needed in needed {
            caller.check(needed).await?;
        }
        for lock in &locks {
            caller.check_lock(&lock.name).await?;
        }
        self.propose(write.if_held(locks.into_iter().map(lock_from_message))).await
    }

    /// As [`Coordination::write`] for each transaction. Those that are allowed go to the leader
    /// together.
    async fn write_all(
        &self,
        caller: &Caller,
        requests: Vec<v1::TransactRequest>,
    ) -> Vec<Result<u64, Status>> {
        let mut commands = Vec::with_capacity(requests.len());
        let admitted =
            join_all(requests.into_iter().map(|request| Self::admit(caller, request))).await;
        let applied_index = self.sessions.common.state.with_state(State::applied_index);
        let decide = |admitted| match admitted {
            Ok(Some(command)) => {
                commands.push(command);
                None
            }
            Ok(None) => Some(Ok(applied_index)),
            Err(status) => Some(Err(status)),
        };
        let decided: Vec<_> = admitted.into_iter().map(decide).collect();
        let written = self.forwarder.submit_writes(commands).await.into_iter();
        let mut written = written.map(|answer| outcome(answer).and_then(revision));
        decided.into_iter().map_while(|decided| decided.or_else(|| written.next())).collect()
    }

    /// Check a write against the caller's grants, and return its command.
    async fn admit_update(caller: &Caller, update: v1::ValueUpdate) -> Result<Command, Status> {
        for lock in &update.if_held {
            caller.check_lock(&lock.name).await?;
        }
        let (needed, command) = values::update(caller, update)
            .map_err(|refusal| call_refusal::status_from_refusal(&refusal))?;
        if needed.is_empty() {
            // Otherwise a caller without any grant could fill the log.
            return Err(invalid("transaction", &"is empty"));
        }
        for needed in needed {
            caller.check(needed).await?;
        }
        Ok(command)
    }

    /// Check the caller's grants for a read of values. Unless `stale` is set, also wait for every
    /// write that was acknowledged before the call, and for the expiry of the keys that are due.
    async fn prepare_read(
        &self,
        caller: &Caller,
        read: &ValueRead,
        stale: bool,
    ) -> Result<(), Status> {
        caller.check_reads(read.scope()).await?;
        if stale {
            return Ok(());
        }
        caller.catch_up().await?;
        if self.sessions.common.must_expire_before(read) {
            Box::pin(self.propose(Command::ExpireValues { now_ms: 0, skew_ms: 0 })).await?;
            caller.catch_up().await?;
        }
        Ok(())
    }

    /// Read the state. Unless `stale` is set, first wait for every write that was acknowledged
    /// before the call.
    async fn read<T>(
        &self,
        caller: &Caller,
        stale: bool,
        lookup: impl FnOnce(&State) -> T,
    ) -> Result<Response<T>, Status> {
        if !stale {
            caller.catch_up().await?;
        }
        Ok(Response::new(self.sessions.common.state.with_state(lookup)))
    }
}

#[tonic::async_trait]
impl CoordinationService for Coordination {
    async fn acquire_lock(
        &self,
        request: Request<v1::AcquireLockRequest>,
    ) -> Result<Response<v1::AcquireLockResponse>, Status> {
        let (caller, request) = self.begin(request)?;
        self.acquire(&caller, request, None).await.map(Response::new)
    }

    async fn acquire_in_mode(
        &self,
        request: Request<v1::AcquireInModeRequest>,
    ) -> Result<Response<v1::AcquireInModeResponse>, Status> {
        let (caller, v1::AcquireInModeRequest { lock, mode }) = self.begin(request)?;
        let mode = mode.map(mode_from_message).ok_or_else(|| invalid("mode", &"is required"))?;
        let lock = self.acquire(&caller, lock.unwrap_or_default(), Some(mode)).await?;
        Ok(Response::new(v1::AcquireInModeResponse { lock: Some(lock) }))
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
        // A caller that has lost a grant may still release the locks that it acquired with it.
        if let Some(lock) = &request.lock
            && !caller.take_acquired(lock.fence)
        {
            caller.check_lock(&lock.name).await?;
        }
        let items = request.lock.into_iter().map(lock_from_message).collect();
        self.propose(Command::ReleaseLocks { items }).await?;
        Ok(Response::new(v1::ReleaseLockResponse {}))
    }

    async fn get_lock(
        &self,
        request: Request<v1::GetLockRequest>,
    ) -> Result<Response<v1::GetLockResponse>, Status> {
        let (caller, v1::GetLockRequest { name }) = self.begin(request)?;
        caller.check_lock(&name).await?;
        let lookup = |state: &State| {
            let holder =
                state.lock(&name).filter(|lock| lock.holders > 0).map(|lock| v1::LockHolder {
                    owner: lock.owner.clone(),
                    fence: lock.fence,
                    since_ms: lock.since_ms.0,
                    waiters: lock.waiter_count() as u64,
                    other_holders: lock.holders as u64 - 1,
                });
            v1::GetLockResponse { holder }
        };
        self.read(&caller, false, lookup).await
    }

    async fn get_value(
        &self,
        request: Request<v1::GetValueRequest>,
    ) -> Result<Response<v1::GetValueResponse>, Status> {
        let (caller, v1::GetValueRequest { key, stale }) = self.begin(request)?;
        self.prepare_read(&caller, &ValueRead::Get { keys: vec![key.clone()] }, stale).await?;
        let lookup = |state: &State| Some(values::message(state.value(&key)?, state.expiry_time()));
        let value = self.sessions.common.state.with_state(lookup);
        Ok(Response::new(v1::GetValueResponse { value }))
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
        let (caller, v1::SnapshotValuesRequest { prefix, stale }) = self.begin(request)?;
        self.prepare_read(&caller, &ValueRead::of_prefix(&prefix), stale).await?;
        let listing =
            self.sessions.common.state.with_state(|state| ValueListing::new(state, &prefix));
        Ok(Response::new(values::snapshot_parts(listing)))
    }

    type ReadValuesStream = Responses<v1::ReadValuesResponse>;

    async fn read_values(
        &self,
        request: Request<v1::ReadValuesRequest>,
    ) -> Result<Response<Self::ReadValuesStream>, Status> {
        let (caller, v1::ReadValuesRequest { stale, kind }) = self.begin(request)?;
        let read = read_from_message(kind)
            .map_err(|refusal| call_refusal::status_from_refusal(&refusal))?;
        self.prepare_read(&caller, &read, stale).await?;
        Ok(Response::new(values::reading_parts(self.sessions.common.read_values(&read))))
    }

    async fn update_values(
        &self,
        request: Request<v1::UpdateValuesRequest>,
    ) -> Result<Response<v1::UpdateValuesResponse>, Status> {
        let (caller, v1::UpdateValuesRequest { updates }) = self.begin(request)?;
        if updates.len() > batcher::ITEMS_MAX {
            let reason = format!("at most {}, got {}", batcher::ITEMS_MAX, updates.len());
            return Err(invalid("updates", &reason));
        }
        let _permit = caller.reserve_transactions(updates.len()).await;
        let admitted =
            join_all(updates.into_iter().map(|update| Self::admit_update(&caller, update))).await;
        let mut commands = Vec::with_capacity(admitted.len());
        let refusals: Vec<_> = admitted
            .into_iter()
            .map(|admitted| admitted.map(|command| commands.push(command)).err())
            .collect();
        let mut written = self.forwarder.submit_writes(commands).await.into_iter().map(outcome);
        let outcomes =
            refusals.into_iter().map_while(|refusal| refusal.map(Err).or_else(|| written.next()));
        let results = outcomes.map(values::update_result).collect();
        Ok(Response::new(v1::UpdateValuesResponse { results }))
    }

    async fn transact_if_held(
        &self,
        request: Request<v1::TransactIfHeldRequest>,
    ) -> Result<Response<v1::TransactIfHeldResponse>, Status> {
        let (caller, request) = self.begin(request)?;
        let lock = request.if_held.ok_or_else(|| invalid("if_held", &"is required"))?;
        let (needed, write) = transaction(&caller, request.transaction.unwrap_or_default())
            .map_err(|refusal| call_refusal::status_from_refusal(&refusal))?;
        let locks = std::iter::once(lock).chain(request.also_held).collect();
        let revision = revision(self.write_if_held(&caller, needed, write, locks).await?)?;
        Ok(Response::new(v1::TransactIfHeldResponse { revision }))
    }

    async fn delete_prefix(
        &self,
        request: Request<v1::DeletePrefixRequest>,
    ) -> Result<Response<v1::DeletePrefixResponse>, Status> {
        let (caller, v1::DeletePrefixRequest { prefix, if_held, also_held }) =
            self.begin(request)?;
        let locks = if_held.into_iter().chain(also_held).collect();
        let needed = vec![Grant::WriteValues(prefix.clone())];
        match self.write_if_held(&caller, needed, Command::DeletePrefix { prefix }, locks).await? {
            Outcome::Deleted { count } => Ok(Response::new(v1::DeletePrefixResponse { count })),
            other => Err(Status::internal(format!("{other:?}"))),
        }
    }

    async fn transact(
        &self,
        request: Request<v1::TransactRequest>,
    ) -> Result<Response<v1::TransactResponse>, Status> {
        let (caller, request) = self.begin(request)?;
        let revision = self.write(&caller, request).await?;
        Ok(Response::new(v1::TransactResponse { revision }))
    }

    async fn transact_batch(
        &self,
        request: Request<v1::TransactBatchRequest>,
    ) -> Result<Response<v1::TransactBatchResponse>, Status> {
        let (caller, v1::TransactBatchRequest { transactions }) = self.begin(request)?;
        if transactions.len() > batcher::ITEMS_MAX {
            let reason = format!("at most {}, got {}", batcher::ITEMS_MAX, transactions.len());
            return Err(invalid("transactions", &reason));
        }
        let _permit = caller.reserve_transactions(transactions.len()).await;
        let written = self.write_all(&caller, transactions).await;
        let results = written.into_iter().map(call_refusal::to_result).collect();
        Ok(Response::new(v1::TransactBatchResponse { results }))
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
        self.read(&caller, stale, lookup).await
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
