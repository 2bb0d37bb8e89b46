//! Reads and restores backups, and recovers a stopped server, for `_bridge/backup.py`.

use std::path::Path;

use pyo3::prelude::*;
use zlayer_core::record::ServerRecord;
use zlayer_raft::{backup, recover};
use zlayer_requests::answers::backup::BackupWork;
use zlayer_requests::answers::members::BackupTrust;

use crate::errors::CoreError;

/// Read and check a whole backup file; return its header as JSON.
#[pyfunction]
pub(crate) fn inspect_backup(py: Python<'_>, path: &str) -> PyResult<Vec<u8>> {
    let result = py.detach(|| backup::read(Path::new(path)));
    let (header, _) = result.map_err(|error| CoreError::new_err(error.to_string()))?;
    serde_json::to_vec(&header).map_err(|error| CoreError::new_err(error.to_string()))
}

/// Check only the checksum of a backup file of any version; return its header as JSON.
#[pyfunction]
pub(crate) fn backup_header(py: Python<'_>, path: &str) -> PyResult<Vec<u8>> {
    let result = py.detach(|| backup::read_header(Path::new(path)));
    let header = result.map_err(|error| CoreError::new_err(error.to_string()))?;
    serde_json::to_vec(&header).map_err(|error| CoreError::new_err(error.to_string()))
}

/// Create the control directory of a new cluster's first server from a backup.
#[pyfunction]
#[pyo3(signature = (path, control_dir, cluster_id, node_id, secrets_json = None))]
pub(crate) fn restore_backup(
    py: Python<'_>,
    path: &str,
    control_dir: &str,
    cluster_id: &str,
    node_id: u64,
    secrets_json: Option<&[u8]>,
) -> PyResult<()> {
    let path = Path::new(path);
    let dir = Path::new(control_dir);
    let secrets = secrets_json.map(serde_json::from_slice).transpose();
    let secrets = secrets.map_err(|error| CoreError::new_err(format!("secrets: {error}")))?;
    let restored = py.detach(|| backup::restore_with(path, dir, (cluster_id, node_id), secrets));
    restored.map(drop).map_err(|error| CoreError::new_err(error.to_string()))
}

/// Return the encrypted secrets of a backup, as JSON.
#[pyfunction]
pub(crate) fn backup_secrets(py: Python<'_>, path: &str) -> PyResult<Vec<u8>> {
    let result = py.detach(|| backup::read(Path::new(path)));
    let (_, state) = result.map_err(|error| CoreError::new_err(error.to_string()))?;
    let secrets: Vec<_> = state.secrets().collect();
    serde_json::to_vec(&secrets).map_err(|error| CoreError::new_err(error.to_string()))
}

/// Return as JSON what a backup's services and jobs depend on, and which work a restore may repeat or skip.
#[pyfunction]
pub(crate) fn backup_work(py: Python<'_>, path: &str) -> PyResult<Vec<u8>> {
    let result =
        py.detach(|| backup::read(Path::new(path)).map(|(_, state)| BackupWork::of(&state)));
    let work = result.map_err(|error| CoreError::new_err(error.to_string()))?;
    serde_json::to_vec(&work).map_err(|error| CoreError::new_err(error.to_string()))
}

/// Return the addresses of each server in a backup, and the certificates of the CAs that the cluster trusts, as JSON.
#[pyfunction]
pub(crate) fn backup_trust(py: Python<'_>, path: &str) -> PyResult<Vec<u8>> {
    let result = py.detach(|| backup::read(Path::new(path)));
    let (_, state) = result.map_err(|error| CoreError::new_err(error.to_string()))?;
    let servers = state.servers().filter(|server| !server.removed);
    let addresses = |server: &ServerRecord| {
        let known = [&server.raft_addr, &server.worker_addr, &server.worker_fallback_addr]
            .into_iter()
            .filter(|address| !address.is_empty());
        known.cloned().collect::<Vec<_>>()
    };
    let servers = servers.map(|server| (server.id.to_string(), addresses(server))).collect();
    let cas = match state.ca_rotation() {
        Some(rotation) => vec![rotation.previous.as_str(), rotation.next.as_str()],
        None => vec![state.ca_certificate()],
    };
    let trust = BackupTrust { servers, cas: cas.into_iter().map(str::to_owned).collect() };
    serde_json::to_vec(&trust).map_err(|error| CoreError::new_err(error.to_string()))
}

/// Create a control directory from a backup, so that the same cluster resumes on one of its servers.
#[pyfunction]
pub(crate) fn resume_backup(
    py: Python<'_>,
    path: &str,
    control_dir: &str,
    node_id: u64,
) -> PyResult<()> {
    let resumed = py.detach(|| backup::resume(Path::new(path), Path::new(control_dir), node_id));
    resumed.map(drop).map_err(|error| CoreError::new_err(error.to_string()))
}

/// Return the Raft address of each member that a stopped server knows, by id, as JSON.
#[pyfunction]
pub(crate) fn stopped_members(
    py: Python<'_>,
    control_dir: &str,
    cluster_id: &str,
    node_id: u64,
) -> PyResult<Vec<u8>> {
    let result = py.detach(|| recover::members(Path::new(control_dir), cluster_id, node_id));
    let members = result.map_err(|error| CoreError::new_err(error.to_string()))?;
    serde_json::to_vec(&members).map_err(|error| CoreError::new_err(error.to_string()))
}

/// Make a stopped server the only member of its cluster. Return the new path of the old control directory.
#[pyfunction]
#[pyo3(signature = (control_dir, cluster_id, node_id, is_copy = false))]
pub(crate) fn recover_alone(
    py: Python<'_>,
    control_dir: &str,
    cluster_id: &str,
    node_id: u64,
    is_copy: bool,
) -> PyResult<String> {
    let recovered =
        py.detach(|| recover::recover(Path::new(control_dir), cluster_id, node_id, is_copy));
    let old_dir = recovered.map_err(|error| CoreError::new_err(error.to_string()))?;
    Ok(old_dir.to_string_lossy().into_owned())
}
