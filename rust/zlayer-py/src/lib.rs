//! The Python extension, and the only crate that uses PyO3. It converts arguments and results, and
//! makes no decisions.
//!
//! A call either returns immediately, or releases the GIL while it works. Results of the core's
//! threads wait in bounded queues, which Python drains when an eventfd wakes its event loop. Those
//! threads never call Python.
//!
//! The doc comments of the public classes are their `help()` text. `tools/gen_stub.py` copies them
//! into `_native.pyi`.

// Needed for PyO3's generated code, calls into Python's C API, fork handlers and raw file
// descriptors.
#![allow(unsafe_code)]
#![allow(clippy::doc_markdown, reason = "many doc comments are Python docstrings")]

mod advice;
mod arguments;
mod backup;
mod client;
mod completion;
mod direct_reads;
mod errors;
mod fork_barrier;
mod grants;
mod host_call;
mod key_value;
mod lease;
mod load;
mod logs;
mod owner_process;
mod raft_log;
mod raft_log_repair;
mod response;
mod schedule;
mod selector;
mod server;
mod session;
mod spec;
mod syscalls;
mod ttl;
mod values;

/// Module `zlayer_native._native`; its stub is `_native.pyi`.
#[pyo3::pymodule(gil_used = false)]
mod _native {
    #[pymodule_export]
    use crate::advice::advice_in;
    #[pymodule_export]
    use crate::backup::{
        backup_header, backup_secrets, backup_trust, backup_work, inspect_backup, recover_alone,
        restore_backup, resume_backup, stopped_members,
    };
    #[pymodule_export]
    use crate::client::ClusterClient;
    #[pymodule_export]
    use crate::direct_reads::DirectReads;
    #[pymodule_export]
    use crate::grants::grants_allow;
    #[pymodule_export]
    use crate::lease::{ExpiredLease, LeaseTable};
    #[pymodule_export]
    use crate::load::run_load;
    #[pymodule_export]
    use crate::logs::{drain_logs, log_test_event, start_logs};
    #[pymodule_export]
    use crate::raft_log::RaftLog;
    #[pymodule_export]
    use crate::raft_log_repair::RaftLogRepair;
    #[pymodule_export]
    use crate::response::ExpectedResponse;
    #[pymodule_export]
    use crate::schedule::schedule_instants;
    #[pymodule_export]
    use crate::selector::Selector;
    #[pymodule_export]
    use crate::server::ServerNode;
    #[pymodule_export]
    use crate::session::{ArtifactFetch, WorkerSession, inherited_sockets};
    #[pymodule_export]
    use crate::spec::{fencing_deadlines, guard_fields, spec_keys};
    #[pymodule_export]
    use crate::syscalls::{memfd_create, pidfd_open};
    #[pymodule_export]
    use crate::ttl::AdaptiveTtlConfig;

    /// Return the JSON schemas of the types that cross to Python, for `tools/gen_bridge.py`. Only
    /// in development builds.
    #[cfg(feature = "as-in-tests")]
    #[pyo3::pyfunction]
    fn bridge_schemas() -> String {
        let mut schemas = zlayer_server::schema::Schemas::of_core();
        schemas
            .module("load", "Loads of commits, for benchmarks.")
            .takes::<zlayer_load::CommitLoad>();
        schemas.to_json().to_string()
    }

    /// Return the lowest and the highest feature level at which this version serves.
    #[pyo3::pyfunction]
    fn feature_levels() -> (u32, u32) {
        (zlayer_core::feature_level::MIN_RUNNING, zlayer_core::feature_level::MAX)
    }

    /// Return the names and values of the limits that all of the cluster's interfaces enforce.
    #[pyo3::pyfunction]
    fn limits() -> Vec<(&'static str, usize)> {
        zlayer_core::state::limits_by_name().into()
    }

    /// Return whether the core was built with optimisation; false for the development build.
    #[pyo3::pyfunction]
    fn is_optimised() -> bool {
        !cfg!(debug_assertions)
    }

    /// Return the version of the core, equal to the package's.
    #[pyo3::pyfunction]
    fn version() -> &'static str {
        env!("CARGO_PKG_VERSION")
    }
}
