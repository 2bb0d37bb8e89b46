//! Answers the frequent methods of `CoordinationService`, for gRPC and for the compact transport.

use std::sync::Arc;

use futures_util::future::join_all;
use tonic::Status;
use zlayer_client::call_refusal;
use zlayer_client::value_messages::{mode_from_message, read_from_message};
use zlayer_core::access::grant::Grant;
use zlayer_core::command::{Command, Outcome, Refusal};
use zlayer_core::record::LockMode;
use zlayer_core::state::{State, ValueListing, ValueRead};
use zlayer_net::batcher;
use zlayer_requests::{AdminError, AdminResponse};
use zlayer_server_admin::control_request::ControlRequest;
use zlayer_server_admin::services::state::Services;
use zlayer_server_sessions::session::state::Sessions;
use zlayer_wire::v1;

use super::caller::Caller;
use super::values::{lock_from_message, transaction};
use super::watching::Watches;
use super::{lock_calls, values};
use crate::relay::forward::Forwarder;

/// Maximum number of locks with the prefix of one session.
const SESSION_LOCKS_MAX: usize = 256;

/// The implementation of `CoordinationService`, shared by all connections.
pub(crate) struct Coordination {
    pub(super) sessions: Arc<Sessions>,
    pub(super) services: Arc<Services>,
    pub(super) forwarder: Arc<Forwarder>,
    pub(super) watches: Watches,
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

pub(super) fn invalid(field: &str, reason: &impl ToString) -> Status {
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
    pub(super) async fn prepare_read(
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
    pub(super) async fn read<T>(
        &self,
        caller: &Caller,
        stale: bool,
        lookup: impl FnOnce(&State) -> T,
    ) -> Result<T, Status> {
        if !stale {
            caller.catch_up().await?;
        }
        Ok(self.sessions.common.state.with_state(lookup))
    }
}

/// The methods, by their names in the protocol. A response that has parts is encoded already.
impl Coordination {
    pub(super) async fn acquire_lock(
        &self,
        caller: &Caller,
        request: v1::AcquireLockRequest,
    ) -> Result<v1::AcquireLockResponse, Status> {
        self.acquire(caller, request, None).await
    }

    pub(super) async fn acquire_in_mode(
        &self,
        caller: &Caller,
        v1::AcquireInModeRequest { lock, mode }: v1::AcquireInModeRequest,
    ) -> Result<v1::AcquireInModeResponse, Status> {
        let mode = mode.map(mode_from_message).ok_or_else(|| invalid("mode", &"is required"))?;
        let lock = self.acquire(caller, lock.unwrap_or_default(), Some(mode)).await?;
        Ok(v1::AcquireInModeResponse { lock: Some(lock) })
    }

    pub(super) async fn release_lock(
        &self,
        caller: &Caller,
        request: v1::ReleaseLockRequest,
    ) -> Result<v1::ReleaseLockResponse, Status> {
        // A caller that has lost a grant may still release the locks that it acquired with it.
        if let Some(lock) = &request.lock
            && !caller.take_acquired(lock.fence)
        {
            caller.check_lock(&lock.name).await?;
        }
        let items = request.lock.into_iter().map(lock_from_message).collect();
        self.propose(Command::ReleaseLocks { items }).await?;
        Ok(v1::ReleaseLockResponse {})
    }

    pub(super) async fn get_lock(
        &self,
        caller: &Caller,
        v1::GetLockRequest { name }: v1::GetLockRequest,
    ) -> Result<v1::GetLockResponse, Status> {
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
        self.read(caller, false, lookup).await
    }

    pub(super) async fn get_value(
        &self,
        caller: &Caller,
        v1::GetValueRequest { key, stale }: v1::GetValueRequest,
    ) -> Result<v1::GetValueResponse, Status> {
        let read = ValueRead::Get { keys: vec![key] };
        self.prepare_read(caller, &read, stale).await?;
        let key = &read.scope()[0];
        let lookup = |state: &State| Some(values::message(state.value(key)?, state.expiry_time()));
        let value = self.sessions.common.state.with_state(lookup);
        Ok(v1::GetValueResponse { value })
    }

    pub(super) async fn update_values(
        &self,
        caller: &Caller,
        v1::UpdateValuesRequest { updates }: v1::UpdateValuesRequest,
    ) -> Result<v1::UpdateValuesResponse, Status> {
        if updates.len() > batcher::ITEMS_MAX {
            let reason = format!("at most {}, got {}", batcher::ITEMS_MAX, updates.len());
            return Err(invalid("updates", &reason));
        }
        let _permit = caller.reserve_transactions(updates.len()).await;
        let admitted =
            join_all(updates.into_iter().map(|update| Self::admit_update(caller, update))).await;
        let mut commands = Vec::with_capacity(admitted.len());
        let refusals: Vec<_> = admitted
            .into_iter()
            .map(|admitted| admitted.map(|command| commands.push(command)).err())
            .collect();
        let mut written = self.forwarder.submit_writes(commands).await.into_iter().map(outcome);
        let outcomes =
            refusals.into_iter().map_while(|refusal| refusal.map(Err).or_else(|| written.next()));
        let results = outcomes.map(values::update_result).collect();
        Ok(v1::UpdateValuesResponse { results })
    }

    pub(super) async fn transact_if_held(
        &self,
        caller: &Caller,
        request: v1::TransactIfHeldRequest,
    ) -> Result<v1::TransactIfHeldResponse, Status> {
        let lock = request.if_held.ok_or_else(|| invalid("if_held", &"is required"))?;
        let (needed, write) = transaction(caller, request.transaction.unwrap_or_default())
            .map_err(|refusal| call_refusal::status_from_refusal(&refusal))?;
        let locks = std::iter::once(lock).chain(request.also_held).collect();
        let revision = revision(self.write_if_held(caller, needed, write, locks).await?)?;
        Ok(v1::TransactIfHeldResponse { revision })
    }

    pub(super) async fn delete_prefix(
        &self,
        caller: &Caller,
        v1::DeletePrefixRequest { prefix, if_held, also_held }: v1::DeletePrefixRequest,
    ) -> Result<v1::DeletePrefixResponse, Status> {
        let locks = if_held.into_iter().chain(also_held).collect();
        let needed = vec![Grant::WriteValues(prefix.clone())];
        match self.write_if_held(caller, needed, Command::DeletePrefix { prefix }, locks).await? {
            Outcome::Deleted { count } => Ok(v1::DeletePrefixResponse { count }),
            other => Err(Status::internal(format!("{other:?}"))),
        }
    }

    pub(super) async fn transact(
        &self,
        caller: &Caller,
        request: v1::TransactRequest,
    ) -> Result<v1::TransactResponse, Status> {
        let revision = self.write(caller, request).await?;
        Ok(v1::TransactResponse { revision })
    }

    pub(super) async fn transact_batch(
        &self,
        caller: &Caller,
        v1::TransactBatchRequest { transactions }: v1::TransactBatchRequest,
    ) -> Result<v1::TransactBatchResponse, Status> {
        if transactions.len() > batcher::ITEMS_MAX {
            let reason = format!("at most {}, got {}", batcher::ITEMS_MAX, transactions.len());
            return Err(invalid("transactions", &reason));
        }
        let _permit = caller.reserve_transactions(transactions.len()).await;
        let written = self.write_all(caller, transactions).await;
        let results = written.into_iter().map(call_refusal::to_result).collect();
        Ok(v1::TransactBatchResponse { results })
    }

    pub(super) async fn snapshot_values(
        &self,
        caller: &Caller,
        v1::SnapshotValuesRequest { prefix, stale }: v1::SnapshotValuesRequest,
    ) -> Result<impl Iterator<Item = Vec<u8>> + Send + use<>, Status> {
        self.prepare_read(caller, &ValueRead::of_prefix(&prefix), stale).await?;
        let listing =
            self.sessions.common.state.with_state(|state| ValueListing::new(state, &prefix));
        Ok(values::parts(listing))
    }

    pub(super) async fn read_values(
        &self,
        caller: &Caller,
        v1::ReadValuesRequest { stale, kind }: v1::ReadValuesRequest,
    ) -> Result<impl Iterator<Item = Vec<u8>> + Send + use<>, Status> {
        let read = read_from_message(kind)
            .map_err(|refusal| call_refusal::status_from_refusal(&refusal))?;
        self.prepare_read(caller, &read, stale).await?;
        Ok(values::reading_parts(self.sessions.common.read_values(&read)))
    }
}
