//! The worker's session, which `_bridge/session.py` wraps.

use std::os::fd::IntoRawFd;
use std::path::PathBuf;
use std::time::Duration;

use pyo3::prelude::*;
use zlayer_client::session::{self, Resources, Running};

use crate::client::ClusterClient;
use crate::errors::CoreError;
use crate::owner_process::OwnerProcess;

/// Session of a worker: timer, reconnects and heartbeats on a Rust thread of this process.
#[pyclass(frozen, module = "zlayer_native._native")]
pub(crate) struct WorkerSession {
    owner: OwnerProcess,
    session: session::WorkerSession,
}

#[pymethods]
impl WorkerSession {
    #[staticmethod]
    fn start(py: Python<'_>, options_json: &[u8]) -> PyResult<Self> {
        let options = serde_json::from_slice(options_json)
            .map_err(|error| CoreError::new_err(format!("session options: {error}")))?;
        let owner = OwnerProcess::current();
        let session = py
            .detach(|| session::WorkerSession::start(options))
            .map_err(|error| CoreError::new_err(error.to_string()))?;
        Ok(Self { owner, session })
    }

    #[pyo3(signature = (cpu_millicores, memory_bytes, disk_bytes, disk_free_bytes = 0))]
    fn set_resources(
        &self,
        cpu_millicores: u32,
        memory_bytes: u64,
        disk_bytes: u64,
        disk_free_bytes: u64,
    ) -> PyResult<()> {
        self.owner.check()?;
        self.session.set_resources(Resources {
            cpu_millicores,
            memory_bytes,
            disk_bytes,
            disk_free_bytes,
        });
        Ok(())
    }

    fn set_replicas(&self, report_json: &[u8]) -> PyResult<()> {
        self.owner.check()?;
        let report = serde_json::from_slice(report_json)
            .map_err(|error| CoreError::new_err(format!("a report of replicas: {error}")))?;
        self.session.set_replicas(&report);
        Ok(())
    }

    fn feed_watchdog(&self) -> PyResult<()> {
        self.owner.check()?;
        self.session.feed_watchdog();
        Ok(())
    }

    fn send_logs(&self, answer_json: &[u8], data: &[u8]) -> PyResult<()> {
        self.owner.check()?;
        let answer = serde_json::from_slice(answer_json)
            .map_err(|error| CoreError::new_err(format!("an answer with logs: {error}")))?;
        self.session.send_logs(answer, data);
        Ok(())
    }

    fn plan(&self, running: Vec<u64>) -> PyResult<Vec<u8>> {
        self.owner.check()?;
        Ok(self.session.plan_json(&Running { fences: running.into_iter().collect() }))
    }

    fn set_containers(&self, support_json: &[u8]) -> PyResult<()> {
        self.owner.check()?;
        let support = serde_json::from_slice(support_json)
            .map_err(|error| CoreError::new_err(format!("containers: {error}")))?;
        self.session.set_containers(support);
        Ok(())
    }

    fn set_identity(
        &self,
        py: Python<'_>,
        certificate_pem: &str,
        key_pem: &str,
        ca_pem: &str,
    ) -> PyResult<()> {
        self.owner.run_detached(py, || {
            self.session
                .set_identity(certificate_pem, key_pem, ca_pem)
                .map_err(|error| CoreError::new_err(error.to_string()))
        })
    }

    fn fetch_artifact(
        &self,
        sha256: String,
        size: u64,
        path: PathBuf,
        patience_s: f64,
    ) -> PyResult<ArtifactFetch> {
        self.owner.check()?;
        let fetch = self.session.fetch_artifact(sha256, size, path, duration(patience_s)?);
        fetch.map(ArtifactFetch).map_err(|error| CoreError::new_err(error.to_string()))
    }

    fn keep_output(
        &self,
        sha256: String,
        size: u64,
        path: PathBuf,
        fence: u64,
    ) -> PyResult<ArtifactFetch> {
        self.owner.check()?;
        let transfer = self.session.keep_output(sha256, size, path, fence);
        transfer.map(ArtifactFetch).map_err(|error| CoreError::new_err(error.to_string()))
    }

    fn open_stream(&self, server: u64, id: u64) -> PyResult<i32> {
        self.owner.check()?;
        Ok(self.session.open_stream(server, id)?.into_raw_fd())
    }

    fn state(&self) -> PyResult<Vec<u8>> {
        self.owner.check()?;
        Ok(self.session.state_json())
    }

    fn client(&self) -> PyResult<ClusterClient> {
        self.owner.check()?;
        let client = zlayer_client::client::ClusterClient::of_worker(&self.session)
            .map_err(|error| CoreError::new_err(error.to_string()))?;
        Ok(ClusterClient { owner: OwnerProcess::current(), client })
    }

    fn wake_fd(&self) -> i32 {
        self.session.wake_fd()
    }

    #[pyo3(signature = (max=256))]
    fn drain(&self, max: usize) -> PyResult<Vec<Vec<u8>>> {
        self.owner.check()?;
        let events = self.session.drain(max);
        events
            .iter()
            .map(|event| {
                serde_json::to_vec(event).map_err(|error| CoreError::new_err(error.to_string()))
            })
            .collect()
    }

    fn leave(&self, py: Python<'_>, timeout_s: f64) -> PyResult<bool> {
        let timeout = duration(timeout_s)?;
        self.owner.run_detached(py, || Ok::<_, PyErr>(self.session.leave(timeout)))
    }

    fn stop(&self, py: Python<'_>) -> PyResult<()> {
        self.owner.run_detached(py, || {
            self.session.stop();
            Ok::<_, PyErr>(())
        })
    }
}

/// An artifact transfer in progress.
#[pyclass(frozen, module = "zlayer_native._native")]
pub(crate) struct ArtifactFetch(zlayer_net::artifacts::ArtifactFetch);

#[pymethods]
impl ArtifactFetch {
    fn wake_fd(&self) -> i32 {
        self.0.wake_fd()
    }

    fn error(&self) -> Option<(&'static str, String)> {
        self.0.error().map(|error| (error.code(), error.to_string()))
    }

    fn cancel(&self) {
        self.0.cancel();
    }
}

/// Return the descriptors that a forked child must close.
#[pyfunction]
pub(crate) fn inherited_sockets() -> Vec<i32> {
    zlayer_net::inherited::inherited_sockets()
}

/// Converts a timeout in seconds.
pub(crate) fn duration(seconds: f64) -> PyResult<Duration> {
    Duration::try_from_secs_f64(seconds)
        .map_err(|error| pyo3::exceptions::PyValueError::new_err(format!("timeout_s: {error}")))
}
