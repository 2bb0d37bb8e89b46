//! The client for locks, values and watches, which `_bridge/client.py` wraps.

use std::path::PathBuf;
use std::time::Duration;

use pyo3::prelude::*;
use pyo3::types::PyTuple;
use zlayer_client::client::{ClientRequest, ClusterClient as Client, Watched};
use zlayer_client::locks::LockRequest;
use zlayer_core::command::HeldLock;

use crate::completion::{CompletionTuple, completion_tuples};
use crate::direct_reads::DirectReads;
use crate::errors::CoreError;
use crate::owner_process::OwnerProcess;
use crate::response::ExpectedResponse;
use crate::values::send_writes;

/// A connection to the cluster for locks, values and nodes, in a process that is not a server.
#[pyclass(frozen, module = "zlayer_native._native")]
pub(crate) struct ClusterClient {
    pub(crate) owner: OwnerProcess,
    pub(crate) client: Client,
}

#[pymethods]
impl ClusterClient {
    #[staticmethod]
    fn start(options_json: &[u8]) -> PyResult<Self> {
        let options = serde_json::from_slice(options_json)
            .map_err(|error| CoreError::new_err(format!("client options: {error}")))?;
        let client =
            Client::start(&options).map_err(|error| CoreError::new_err(error.to_string()))?;
        Ok(Self { owner: OwnerProcess::current(), client })
    }

    #[staticmethod]
    fn start_guest(socket: PathBuf) -> PyResult<Self> {
        let client =
            Client::start_guest(socket).map_err(|error| CoreError::new_err(error.to_string()))?;
        Ok(Self { owner: OwnerProcess::current(), client })
    }

    fn wait_connected(&self, ticket: u64, wanted: bool) -> PyResult<()> {
        self.owner.check()?;
        self.client.wait_connected(ticket, wanted);
        Ok(())
    }

    #[pyo3(signature = (ticket, request_json, timeout_ms=None))]
    fn request(&self, ticket: u64, request_json: &[u8], timeout_ms: Option<u64>) -> PyResult<()> {
        self.owner.check()?;
        let request: ClientRequest = serde_json::from_slice(request_json)
            .map_err(|error| CoreError::new_err(format!("request: {error}")))?;
        self.client.request(ticket, request, timeout_ms.map(Duration::from_millis));
        Ok(())
    }

    /// As `request` for one value, without the detour through JSON.
    fn get_value(
        &self,
        ticket: u64,
        key: String,
        stale: bool,
        timeout_ms: Option<u64>,
    ) -> PyResult<()> {
        self.owner.check()?;
        let request = ClientRequest::GetValue { key, stale };
        self.client.request(ticket, request, timeout_ms.map(Duration::from_millis));
        Ok(())
    }

    fn direct_reads(&self, limit_us: u64, loop_thread: libc::pthread_t) -> PyResult<DirectReads> {
        self.owner.check()?;
        let reads = self.client.direct_reads(Duration::from_micros(limit_us));
        Ok(DirectReads { owner: self.owner, reads, loop_thread })
    }

    #[pyo3(signature = (writes, timeout_ms=None))]
    fn write(
        &self,
        writes: Vec<(u64, Bound<'_, PyTuple>)>,
        timeout_ms: Option<u64>,
    ) -> PyResult<Vec<(u64, String)>> {
        self.owner.check()?;
        Ok(send_writes(writes, |writes| {
            self.client.write(writes, timeout_ms.map(Duration::from_millis));
        }))
    }

    fn next(&self, ticket: u64, watch: u64, watched_json: &[u8]) -> PyResult<()> {
        self.owner.check()?;
        let watched: Watched = serde_json::from_slice(watched_json)
            .map_err(|error| CoreError::new_err(format!("watch: {error}")))?;
        self.client.next(ticket, watch, watched);
        Ok(())
    }

    fn next_servers(&self, ticket: u64, known: Vec<String>) -> PyResult<()> {
        self.owner.check()?;
        self.client.next_servers(ticket, known);
        Ok(())
    }

    /// Ask to be told, in the response to `ticket`, when the cluster next wants this client to
    /// renew its certificate.
    fn next_renewal(&self, ticket: u64) -> PyResult<()> {
        self.owner.check()?;
        self.client.next_renewal(ticket);
        Ok(())
    }

    fn close_watch(&self, watch: u64) -> PyResult<()> {
        self.owner.check()?;
        self.client.close_watch(watch);
        Ok(())
    }

    fn acquire_lock(&self, ticket: u64, ended: u64, wanted_json: &[u8]) -> PyResult<()> {
        self.owner.check()?;
        let wanted: LockRequest = serde_json::from_slice(wanted_json)
            .map_err(|error| CoreError::new_err(format!("lock: {error}")))?;
        self.client.acquire_lock(ticket, ended, wanted);
        Ok(())
    }

    fn cancel_acquire(&self, ticket: u64) -> PyResult<()> {
        self.owner.check()?;
        self.client.cancel_acquire(ticket);
        Ok(())
    }

    fn forget_lock(&self, name: String, fence: u64, reports_end: bool) -> PyResult<()> {
        self.owner.check()?;
        self.client.forget_lock(&HeldLock { name, fence }, reports_end);
        Ok(())
    }

    fn holds_lock(&self, name: String, fence: u64) -> PyResult<bool> {
        self.owner.check()?;
        Ok(self.client.holds_lock(&HeldLock { name, fence }))
    }

    fn close_locks(&self, py: Python<'_>) -> PyResult<bool> {
        self.owner.run_detached(py, || Ok::<_, PyErr>(self.client.close_locks()))
    }

    fn is_closing(&self) -> PyResult<bool> {
        self.owner.check()?;
        Ok(self.client.is_closing())
    }

    fn release(&self, ticket: u64, name: String, fence: u64) -> PyResult<()> {
        self.owner.check()?;
        self.client.release_lock(ticket, HeldLock { name, fence });
        Ok(())
    }

    fn expect_response(&self, ticket: u64) -> PyResult<ExpectedResponse> {
        self.owner.check()?;
        Ok(ExpectedResponse(self.client.expect_response(ticket)))
    }

    fn forget_response(&self, ticket: u64) -> PyResult<()> {
        self.owner.check()?;
        self.client.forget_response(ticket);
        Ok(())
    }

    fn wake_fd(&self) -> i32 {
        self.client.wake_fd()
    }

    #[pyo3(signature = (max=1024))]
    fn drain<'py>(&self, py: Python<'py>, max: usize) -> PyResult<Vec<CompletionTuple<'py>>> {
        self.owner.check()?;
        completion_tuples(py, self.client.drain(max))
    }

    fn last_error(&self) -> String {
        self.client.last_error()
    }

    fn set_identity(
        &self,
        py: Python<'_>,
        certificate_pem: &str,
        key_pem: &str,
        ca_pem: &str,
    ) -> PyResult<()> {
        self.owner.run_detached(py, || {
            self.client
                .set_identity(certificate_pem, key_pem, ca_pem)
                .map_err(|error| CoreError::new_err(error.to_string()))
        })
    }

    fn set_servers(&self, py: Python<'_>, servers_json: &[u8]) -> PyResult<()> {
        let servers: Vec<String> = serde_json::from_slice(servers_json)
            .map_err(|error| CoreError::new_err(error.to_string()))?;
        self.owner.run_detached(py, || {
            self.client.set_servers(&servers).map_err(|error| CoreError::new_err(error.to_string()))
        })
    }

    fn stop(&self) -> PyResult<()> {
        self.owner.check()?;
        self.client.stop();
        Ok(())
    }
}
