//! Resource limits that the daemon changed for itself, and that its replicas must not inherit.

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// Holds the soft limits that the daemon was started with, such as `core=0,nofile=1024`; -1 is no
/// limit.
const VARIABLE: &str = "ZLAYER_GUARD_SOFT_LIMITS";

/// Gives this process the limits that [`VARIABLE`] names.
pub(crate) fn restore() -> Result<(), String> {
    for item in std::env::var(VARIABLE).unwrap_or_default().split_terminator(',') {
        let wrong = || format!("{VARIABLE}: expected core=N or nofile=N, got {item:?}");
        let (resource, soft) = match item.split_once('=') {
            Some(("core", soft)) => (Resource::Core, soft),
            Some(("nofile", soft)) => (Resource::Nofile, soft),
            _ => return Err(wrong()),
        };
        let soft =
            if soft == "-1" { None } else { Some(soft.parse::<u64>().map_err(|_| wrong())?) };
        let maximum = getrlimit(resource).maximum;
        let current = soft.into_iter().chain(maximum).min();
        setrlimit(resource, Rlimit { current, maximum })
            .map_err(|error| format!("{VARIABLE}: {item}: {error}"))?;
    }
    Ok(())
}
