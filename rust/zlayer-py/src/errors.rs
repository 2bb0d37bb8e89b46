//! Maps the core's errors to the classes of `zlayer_native.errors`. The matches have no wildcard
//! arm, so a new error does not compile until it has a Python class.

use std::path::Path;

use pyo3::exceptions::PyValueError;
use pyo3::types::PyString;
use pyo3::{PyTypeInfo, import_exception, prelude::*};
use zlayer_lease::lease;
use zlayer_raft::{MembershipError, ProposeError};
use zlayer_raft::{StandaloneError, WalError};
use zlayer_requests::AdminError;

use crate::host_call;

import_exception!(zlayer_native.errors, Closed);
import_exception!(zlayer_native.errors, ConfigError);
import_exception!(zlayer_native.errors, CoreError);
import_exception!(zlayer_native.errors, CoreStopped);
import_exception!(zlayer_native.errors, EntryTooLarge);
import_exception!(zlayer_native.errors, FolderNotEmpty);
import_exception!(zlayer_native.errors, ForkedProcess);
import_exception!(zlayer_native.errors, LeaseTableFull);
import_exception!(zlayer_native.errors, LoadError);
import_exception!(zlayer_native.errors, NotARaftLog);
import_exception!(zlayer_native.errors, RaftLogDamaged);
import_exception!(zlayer_native.errors, RaftLogFailed);
import_exception!(zlayer_native.errors, RaftLogFull);
import_exception!(zlayer_native.errors, RaftLogGap);
import_exception!(zlayer_native.errors, RaftLogInUse);
import_exception!(zlayer_native.errors, RaftLogReadOnly);
import_exception!(zlayer_native.errors, StaleLease);

/// Creates an exception whose class has an `__init__` in Python.
fn exception<E: PyTypeInfo>(py: Python<'_>, message: &str) -> PyErr {
    let created =
        host_call::call(py.get_type::<E>().as_any(), &[PyString::new(py, message).as_any()]);
    created.map_or_else(|error| error, PyErr::from_value)
}

fn with_attribute<'py>(
    py: Python<'py>,
    error: PyErr,
    name: &str,
    value: impl IntoPyObject<'py>,
) -> PyErr {
    // A failure to set the attribute must not hide the error itself.
    let _ = error.value(py).setattr(name, value);
    error
}

/// Converts the error of a lease call.
pub(crate) fn lease_error(py: Python<'_>, error: lease::LeaseError) -> PyErr {
    match error {
        lease::LeaseError::Full { .. } => LeaseTableFull::new_err(error.to_string()),
        lease::LeaseError::Stale(handle) => {
            let stale = exception::<StaleLease>(py, &error.to_string());
            with_attribute(py, stale, "handle", handle.as_u64())
        }
    }
}

/// Converts the error of the Raft log in `folder`.
pub(crate) fn raft_log_error(py: Python<'_>, folder: &Path, error: &StandaloneError) -> PyErr {
    let folder = folder.display();
    let message = format!("{folder}: {error}");
    match error {
        StandaloneError::Open(error) => open_error(error, "opened"),
        StandaloneError::Repair(error @ (WalError::WrongOwner { .. } | WalError::NoLog { .. })) => {
            NotARaftLog::new_err(format!(
                "{error}: `repair` only accepts the folder of a RaftLog, and never a server's"
            ))
        }
        StandaloneError::Repair(error) => open_error(error, "repaired"),
        StandaloneError::Backup(WalError::NotEmpty { dir, name }) => FolderNotEmpty::new_err(
            format!("{} already has {name}: back up into a new or empty folder", dir.display()),
        ),
        StandaloneError::Backup(error) => RaftLogFailed::new_err(format!(
            "{error}. No backup was made: free space there, or choose another folder"
        )),
        StandaloneError::Storage(WalError::ShutDown) => {
            exception::<Closed>(py, &format!("the log in {folder} is closed: open it again"))
        }
        StandaloneError::Storage(error) if error.is_final() => {
            let failed = RaftLogFailed::new_err(format!(
                "{error}. The log has stopped: free or repair the disk, and restart this process"
            ));
            with_attribute(py, failed, "is_final", true)
        }
        StandaloneError::Storage(error) => RaftLogFailed::new_err(format!(
            "{error}. Nothing was stored: free disk space or purge entries, and try again"
        )),
        StandaloneError::ReadOnly => RaftLogReadOnly::new_err(message),
        StandaloneError::Gap(_) => RaftLogGap::new_err(message),
        StandaloneError::TooLarge(_) => EntryTooLarge::new_err(message),
        StandaloneError::Full { .. } => RaftLogFull::new_err(message),
        StandaloneError::Invalid(_) => PyValueError::new_err(message),
    }
}

/// Converts an error that kept a log from being opened or repaired; `action` is one of those two
/// words.
fn open_error(error: &WalError, action: &str) -> PyErr {
    match error {
        WalError::Locked { .. } => RaftLogInUse::new_err(format!(
            "{error}: close the log there, or end that process if its log has failed"
        )),
        WalError::WrongOwner { file, found, .. } => NotARaftLog::new_err(format!(
            "{} is the log of a server, {found}: choose a new or empty folder",
            file.display()
        )),
        WalError::NotEmpty { .. } => {
            NotARaftLog::new_err(format!("{error}: choose a new or empty folder"))
        }
        WalError::NoLog { .. } => {
            NotARaftLog::new_err(format!("{error}: to create one, leave out read_only=True"))
        }
        WalError::Unsupported { .. } => {
            NotARaftLog::new_err(format!("{error}: open it with the version that wrote it"))
        }
        WalError::Corrupt { .. } | WalError::Missing { .. } | WalError::Unreadable { .. } => {
            RaftLogDamaged::new_err(format!(
                "{error}. Restore the folder from a backup, or keep what is intact with RaftLog.repair"
            ))
        }
        WalError::Io { .. }
        | WalError::NotWritten(_)
        | WalError::Panicked(_)
        | WalError::ShutDown => {
            RaftLogFailed::new_err(format!("the log can't be {action}: {error}"))
        }
    }
}

/// Converts an invalid TTL configuration or selector.
pub(crate) fn config_error(py: Python<'_>, error: &impl ToString) -> PyErr {
    exception::<ConfigError>(py, &error.to_string())
}

/// Describes the error of a command or an admin request as JSON: code, message, and the leader if
/// known.
pub(crate) fn request_error(error: &AdminError) -> serde_json::Value {
    let (code, leader) = match error {
        AdminError::Alone => ("alone", None),
        AdminError::Artifact(error) => (error.code(), None),
        AdminError::Backup { .. } => ("backup", None),
        AdminError::Log(error) => match error {
            ProposeError::Overloaded | ProposeError::LogFull { .. } => ("overloaded", None),
            ProposeError::NotLeader { leader } => ("not_leader", Some(leader)),
            ProposeError::NoLeader => ("no_leader", None),
            ProposeError::Unknown { .. } => ("unknown", None),
            ProposeError::Stopped { .. } => ("stopped", None),
        },
        AdminError::Members(error) => match error {
            MembershipError::NotLeader { leader } => ("not_leader", Some(leader)),
            MembershipError::NoLeader => ("no_leader", None),
            MembershipError::AlreadyFormed => ("already_formed", None),
            MembershipError::NoServerId { .. } => ("no_server_id", None),
            MembershipError::Retired { .. } => ("server_retired", None),
            MembershipError::AlreadyMember { .. } => ("already_member", None),
            MembershipError::NotMember { .. } => ("not_member", None),
            MembershipError::NoLearner { .. } => ("no_learner", None),
            MembershipError::NoVoter { .. } => ("no_voter", None),
            MembershipError::LastVoter => ("last_voter", None),
            MembershipError::TooFewAnswer { .. } => ("too_few_answer", None),
            MembershipError::NoQuorum { .. } => ("no_quorum", None),
            MembershipError::FeatureLevel { .. } => ("feature_level_not_spoken", None),
            MembershipError::TooMany { .. } => ("too_many_servers", None),
            MembershipError::Unreachable { .. } => ("server_unreachable", None),
            MembershipError::Refused { .. } => ("server_refuses", None),
            MembershipError::Elsewhere { .. } => ("server_elsewhere", None),
            MembershipError::Behind { .. } => ("server_behind", None),
            MembershipError::InProgress => ("change_in_progress", None),
            MembershipError::Unknown { .. } => ("unknown", None),
            MembershipError::Stopped { .. } => ("stopped", None),
        },
    };
    serde_json::json!({"code": code, "message": error.to_string(), "leader_id": leader})
}
