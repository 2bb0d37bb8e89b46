//! The server's core, which `_bridge/server.py` wraps. `model/generated/` has the types of its JSON
//! documents.

use std::os::fd::IntoRawFd;
use std::path::PathBuf;
use std::time::Duration;

use pyo3::prelude::*;
use pyo3::types::PyTuple;
use zlayer_client::locks::LockRequest;
use zlayer_core::access::scope::Scope;
use zlayer_core::command::HeldLock;
use zlayer_core::state::{EventsQuery, ValueReading};
use zlayer_requests::options::ServerOptions;
use zlayer_requests::{NodesQuery, TokensQuery, admin_request_from_json, command_from_json};
use zlayer_server::{ScopedServer, ServerNode as Node};

use crate::completion::{CompletionTuple, completion_tuples};
use crate::errors::{CoreError, LoadError};
use crate::key_value::key_value;
use crate::owner_process::OwnerProcess;
use crate::response::ExpectedResponse;
use crate::session::duration;
use crate::values::{reading, send_writes, value_read};

/// Core of a server: worker port, sessions, leases and control log, all on Rust threads.
#[pyclass(frozen, module = "zlayer_native._native")]
pub(crate) struct ServerNode {
    owner: OwnerProcess,
    node: Node,
}

impl ServerNode {
    /// Returns the server's view for one project, or for the whole cluster if `project` is `None`.
    fn scoped(&self, project: Option<&str>) -> ScopedServer<'_> {
        self.node.scoped(Scope::new(project))
    }
}

#[pymethods]
impl ServerNode {
    #[staticmethod]
    fn start(py: Python<'_>, options_json: &[u8]) -> PyResult<Self> {
        let options: ServerOptions = serde_json::from_slice(options_json)
            .map_err(|error| CoreError::new_err(format!("server options: {error}")))?;
        let owner = OwnerProcess::current();
        let node = py
            .detach(|| Node::start(&options))
            .map_err(|error| CoreError::new_err(error.to_string()))?;
        Ok(Self { owner, node })
    }

    #[allow(clippy::needless_pass_by_value, reason = "PyO3 converts a path to an owned one")]
    fn admit_guests(&self, socket: PathBuf) -> PyResult<()> {
        self.owner.check()?;
        Ok(self.node.admit_guests(&socket)?)
    }

    fn local_addr(&self) -> String {
        self.node.local_addr().to_string()
    }

    #[pyo3(signature = (ticket, command_json, timeout_ms=None))]
    fn submit(&self, ticket: u64, command_json: &[u8], timeout_ms: Option<u64>) -> PyResult<()> {
        self.owner.check()?;
        let command = command_from_json(command_json)
            .map_err(|error| CoreError::new_err(format!("command: {error}")))?;
        self.node.submit_within(ticket, command, timeout_ms.map(Duration::from_millis));
        Ok(())
    }

    #[pyo3(signature = (ticket, timeout_ms=None))]
    fn read_barrier(&self, ticket: u64, timeout_ms: Option<u64>) -> PyResult<()> {
        self.owner.check()?;
        self.node.read_barrier(ticket, timeout_ms.map(Duration::from_millis));
        Ok(())
    }

    #[pyo3(signature = (writes, timeout_ms=None))]
    fn write(
        &self,
        writes: Vec<(u64, Bound<'_, PyTuple>)>,
        timeout_ms: Option<u64>,
    ) -> PyResult<Vec<(u64, String)>> {
        self.owner.check()?;
        Ok(send_writes(writes, |writes| {
            self.node.write(writes, timeout_ms.map(Duration::from_millis));
        }))
    }

    fn raft_addr(&self) -> Option<String> {
        self.node.raft_addr().map(|address| address.to_string())
    }

    #[pyo3(signature = (ticket, request_json, project=None))]
    fn admin_request(
        &self,
        ticket: u64,
        request_json: &[u8],
        project: Option<&str>,
    ) -> PyResult<()> {
        self.owner.check()?;
        let request = admin_request_from_json(request_json)
            .map_err(|error| CoreError::new_err(format!("request: {error}")))?;
        self.scoped(project).admin_request(ticket, request);
        Ok(())
    }

    fn acquire_lock(&self, ticket: u64, ended: u64, wanted_json: &[u8]) -> PyResult<()> {
        self.owner.check()?;
        let wanted: LockRequest = serde_json::from_slice(wanted_json)
            .map_err(|error| CoreError::new_err(format!("lock: {error}")))?;
        self.node.acquire_lock(ticket, ended, wanted);
        Ok(())
    }

    fn cancel_acquire(&self, ticket: u64) -> PyResult<()> {
        self.owner.check()?;
        self.node.cancel_acquire(ticket);
        Ok(())
    }

    fn forget_lock(&self, name: String, fence: u64, reports_end: bool) -> PyResult<()> {
        self.owner.check()?;
        self.node.forget_lock(&HeldLock { name, fence }, reports_end);
        Ok(())
    }

    fn holds_lock(&self, name: String, fence: u64) -> PyResult<bool> {
        self.owner.check()?;
        Ok(self.node.holds_lock(&HeldLock { name, fence }))
    }

    fn close_locks(&self, py: Python<'_>) -> PyResult<bool> {
        self.owner.run_detached(py, || Ok::<_, PyErr>(self.node.close_locks()))
    }

    fn is_closing(&self) -> PyResult<bool> {
        self.owner.check()?;
        Ok(self.node.is_closing())
    }

    fn release(&self, ticket: u64, name: String, fence: u64) -> PyResult<()> {
        self.owner.check()?;
        self.node.release_lock(ticket, HeldLock { name, fence });
        Ok(())
    }

    fn await_lock(&self, ticket: u64, name: String, fence: u64, wait_ms: u64) -> PyResult<()> {
        self.owner.check()?;
        let limit = Duration::from_millis(wait_ms);
        self.node.await_lock(ticket, HeldLock { name, fence }, limit);
        Ok(())
    }

    fn next_values(
        &self,
        ticket: u64,
        watch: u64,
        prefix: String,
        seen: u64,
        mark: u64,
    ) -> PyResult<()> {
        self.owner.check()?;
        self.node.next_values(ticket, watch, prefix, (seen, mark), true);
        Ok(())
    }

    fn next_changes(&self, ticket: u64, watch: u64, prefix: String, seen: u64) -> PyResult<()> {
        self.owner.check()?;
        self.node.next_values(ticket, watch, prefix, (seen, 0), false);
        Ok(())
    }

    fn read_value<'py>(&self, py: Python<'py>, key: &str) -> PyResult<Option<Bound<'py, PyAny>>> {
        self.owner.check()?;
        self.node.stored_value(key).map(|stored| key_value(py, &stored)).transpose()
    }

    fn read_values<'py>(&self, py: Python<'py>, read_json: &[u8]) -> PyResult<Bound<'py, PyAny>> {
        self.owner.check()?;
        reading(py, self.node.read_values(&value_read(read_json)?))
    }

    fn has_due_values(&self) -> PyResult<bool> {
        self.owner.check()?;
        Ok(self.node.has_due_values())
    }

    fn must_expire_before(&self, read_json: &[u8]) -> PyResult<bool> {
        self.owner.check()?;
        Ok(self.node.must_expire_before(&value_read(read_json)?))
    }

    fn is_always_current(&self) -> PyResult<bool> {
        self.owner.check()?;
        Ok(self.node.is_always_current())
    }

    fn close_watch(&self, watch: u64) {
        // In a forked child, the watches belong to the parent.
        if self.owner.check().is_ok() {
            self.node.close_watch(watch);
        }
    }

    fn members(&self) -> PyResult<Vec<u8>> {
        self.owner.check()?;
        Ok(self.node.members_json())
    }

    fn expect_response(&self, ticket: u64) -> PyResult<ExpectedResponse> {
        self.owner.check()?;
        Ok(ExpectedResponse(self.node.expect_response(ticket)))
    }

    fn forget_response(&self, ticket: u64) -> PyResult<()> {
        self.owner.check()?;
        self.node.forget_response(ticket);
        Ok(())
    }

    fn wake_fd(&self) -> i32 {
        self.node.wake_fd()
    }

    #[pyo3(signature = (max=1024))]
    fn drain<'py>(&self, py: Python<'py>, max: usize) -> PyResult<Vec<CompletionTuple<'py>>> {
        self.owner.check()?;
        completion_tuples(py, self.node.drain(max))
    }

    #[pyo3(signature = (query_json, project=None))]
    fn nodes(&self, py: Python<'_>, query_json: &[u8], project: Option<&str>) -> PyResult<Vec<u8>> {
        let query: NodesQuery = serde_json::from_slice(query_json)
            .map_err(|error| CoreError::new_err(format!("query: {error}")))?;
        self.owner.run_detached(py, || Ok::<_, PyErr>(self.scoped(project).nodes_json(&query)))
    }

    #[pyo3(signature = (node_id, project=None))]
    fn node(&self, node_id: u64, project: Option<&str>) -> PyResult<Option<Vec<u8>>> {
        self.owner.check()?;
        Ok(self.scoped(project).node_json(node_id))
    }

    fn clients(&self, py: Python<'_>, after: u64, limit: usize) -> PyResult<Vec<u8>> {
        self.owner.run_detached(py, || Ok::<_, PyErr>(self.node.clients_json(after, limit)))
    }

    fn tokens(&self, py: Python<'_>, query_json: &[u8]) -> PyResult<Vec<u8>> {
        let query: TokensQuery = serde_json::from_slice(query_json)
            .map_err(|error| CoreError::new_err(format!("query: {error}")))?;
        self.owner.run_detached(py, || Ok::<_, PyErr>(self.node.tokens_json(&query)))
    }

    fn token(&self, jti: &str) -> PyResult<Option<Vec<u8>>> {
        self.owner.check()?;
        Ok(self.node.token_json(jti))
    }

    fn api_tokens(&self) -> PyResult<Vec<u8>> {
        self.owner.check()?;
        Ok(self.node.api_tokens_json())
    }

    #[pyo3(signature = (name))]
    fn projects(&self, py: Python<'_>, name: Option<&str>) -> PyResult<Vec<u8>> {
        self.owner.run_detached(py, || Ok::<_, PyErr>(self.node.projects_json(name)))
    }

    fn has_project(&self, name: &str) -> PyResult<bool> {
        self.owner.check()?;
        Ok(self.node.has_project(name))
    }

    fn project_count(&self) -> PyResult<usize> {
        self.owner.check()?;
        Ok(self.node.project_count())
    }

    #[pyo3(signature = (owner, project=None))]
    fn owned_work(&self, py: Python<'_>, owner: &str, project: Option<&str>) -> PyResult<Vec<u8>> {
        self.owner.run_detached(py, || Ok::<_, PyErr>(self.scoped(project).owned_work_json(owner)))
    }

    #[pyo3(signature = (name, fence, token, user, project=None))]
    fn member_access(
        &self,
        py: Python<'_>,
        name: &str,
        fence: Option<u64>,
        token: &str,
        user: Option<&str>,
        project: Option<&str>,
    ) -> PyResult<Vec<u8>> {
        let member = zlayer_core::project::Member { name: token, user };
        self.owner.run_detached(py, || {
            Ok::<_, PyErr>(self.scoped(project).access_json(name, fence, member))
        })
    }

    #[pyo3(signature = (project=None))]
    fn secrets(&self, py: Python<'_>, project: Option<&str>) -> PyResult<Vec<u8>> {
        self.owner.run_detached(py, || Ok::<_, PyErr>(self.scoped(project).secrets_json()))
    }

    #[pyo3(signature = (project=None))]
    fn volumes(&self, py: Python<'_>, project: Option<&str>) -> PyResult<Vec<u8>> {
        self.owner.run_detached(py, || Ok::<_, PyErr>(self.scoped(project).volumes_json()))
    }

    #[pyo3(signature = (project=None))]
    fn routes(&self, py: Python<'_>, project: Option<&str>) -> PyResult<Vec<u8>> {
        self.owner.run_detached(py, || Ok::<_, PyErr>(self.scoped(project).routes_json()))
    }

    fn next_material_request(&self, ticket: u64) -> PyResult<()> {
        self.owner.check()?;
        self.node.next_material_request(ticket);
        Ok(())
    }

    #[pyo3(signature = (ticket, name, project=None))]
    fn open_secret(&self, ticket: u64, name: &str, project: Option<&str>) -> PyResult<()> {
        self.owner.check()?;
        self.node.open_secret(ticket, Scope::new(project).qualify(name));
        Ok(())
    }

    fn answer_material(&self, id: u64, content: &[u8], error: Option<String>) -> PyResult<()> {
        self.owner.check()?;
        self.node.answer_material(id, error.map_or_else(|| Ok(content.to_vec()), Err));
        Ok(())
    }

    fn expect_stream(&self, node_id: u64, id: u64) -> PyResult<i32> {
        self.owner.check()?;
        Ok(self.node.expect_stream(node_id, id)?.into_raw_fd())
    }

    fn secret_holder(&self, hash: &str) -> PyResult<Option<Vec<u8>>> {
        self.owner.check()?;
        Ok(self.node.secret_holder_json(hash))
    }

    #[pyo3(signature = (name, version, project=None))]
    fn service_spec(
        &self,
        name: &str,
        version: u64,
        project: Option<&str>,
    ) -> PyResult<Option<Vec<u8>>> {
        self.owner.check()?;
        Ok(self.scoped(project).service_spec_json(name, version))
    }

    fn ca(&self) -> PyResult<Vec<u8>> {
        self.owner.check()?;
        Ok(self.node.ca_json())
    }

    fn ca_waiting(&self, py: Python<'_>) -> PyResult<Vec<u8>> {
        self.owner.run_detached(py, || Ok::<_, PyErr>(self.node.ca_waiting_json()))
    }

    fn token_nodes(
        &self,
        py: Python<'_>,
        jti: &str,
        after: u64,
        limit: usize,
    ) -> PyResult<Option<Vec<u8>>> {
        self.owner
            .run_detached(py, || Ok::<_, PyErr>(self.node.token_nodes_json(jti, after, limit)))
    }

    fn node_count(&self) -> PyResult<usize> {
        self.owner.check()?;
        Ok(self.node.node_count())
    }

    fn token_node(&self, jti: &str, key_hash: &str) -> PyResult<Option<u64>> {
        self.owner.check()?;
        Ok(self.node.token_node(jti, key_hash))
    }

    fn value(&self, key: &str) -> PyResult<Option<Vec<u8>>> {
        self.owner.check()?;
        Ok(self.node.value_json(key))
    }

    fn values(&self, py: Python<'_>, prefix: &str, after: &str, limit: usize) -> PyResult<Vec<u8>> {
        self.owner.run_detached(py, || Ok::<_, PyErr>(self.node.values_json(prefix, after, limit)))
    }

    fn values_document(&self, py: Python<'_>, read_json: &[u8]) -> PyResult<Vec<u8>> {
        let read = value_read(read_json)?;
        self.owner.run_detached(py, || match self.node.read_values(&read) {
            ValueReading::Values(listing) => Ok(self.node.listing_json(&listing)),
            _ => Err(CoreError::new_err("read: its result is a number")),
        })
    }

    fn lock(&self, name: &str) -> PyResult<Option<Vec<u8>>> {
        self.owner.check()?;
        Ok(self.node.lock_json(name))
    }

    fn locks(&self, py: Python<'_>) -> PyResult<Vec<u8>> {
        self.owner.run_detached(py, || Ok::<_, PyErr>(self.node.locks_json()))
    }

    #[pyo3(signature = (query_json, project=None))]
    fn events(
        &self,
        py: Python<'_>,
        query_json: &[u8],
        project: Option<&str>,
    ) -> PyResult<Vec<u8>> {
        let query: EventsQuery = serde_json::from_slice(query_json)
            .map_err(|error| CoreError::new_err(format!("query: {error}")))?;
        self.owner.run_detached(py, || Ok::<_, PyErr>(self.scoped(project).events_json(&query)))
    }

    fn revision(&self) -> PyResult<u64> {
        self.owner.check()?;
        Ok(self.node.revision())
    }

    fn was_copied(&self) -> PyResult<bool> {
        self.owner.check()?;
        Ok(self.node.was_copied())
    }

    fn was_removed(&self) -> PyResult<bool> {
        self.owner.check()?;
        Ok(self.node.was_removed())
    }

    fn stopped(&self) -> PyResult<Option<String>> {
        self.owner.check()?;
        Ok(self.node.stopped())
    }

    #[pyo3(signature = (project=None))]
    fn status(&self, project: Option<&str>) -> PyResult<Vec<u8>> {
        self.owner.check()?;
        Ok(self.scoped(project).status_json())
    }

    fn cluster_time_ms(&self) -> PyResult<u64> {
        self.owner.check()?;
        Ok(self.node.cluster_time_ms())
    }

    fn metrics(&self) -> PyResult<Vec<u8>> {
        self.owner.check()?;
        Ok(self.node.metrics_json())
    }

    fn load_commits(&self, py: Python<'_>, options_json: &[u8]) -> PyResult<Vec<u8>> {
        let log = self.node.log();
        self.owner.run_detached(py, || {
            zlayer_load::run_commits(&log, options_json)
                .map_err(|error| LoadError::new_err(error.to_string()))
        })
    }

    fn set_identity(
        &self,
        py: Python<'_>,
        certificate_pem: &str,
        key_pem: &str,
        ca_pem: &str,
    ) -> PyResult<()> {
        self.owner.run_detached(py, || {
            self.node
                .set_identity(certificate_pem, key_pem, ca_pem)
                .map_err(|error| CoreError::new_err(error.to_string()))
        })
    }

    fn hand_over(&self, py: Python<'_>, timeout_s: f64) -> PyResult<bool> {
        let timeout = duration(timeout_s)?;
        self.owner.run_detached(py, || Ok::<_, PyErr>(self.node.hand_over(timeout)))
    }

    fn shutdown(&self, py: Python<'_>, timeout_s: f64) -> PyResult<()> {
        let timeout = duration(timeout_s)?;
        self.owner.run_detached(py, || {
            self.node.shutdown(timeout);
            Ok::<_, PyErr>(())
        })
    }
}
