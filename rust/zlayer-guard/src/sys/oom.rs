//! Makes the kernel's OOM killer choose a replica before the guard or its daemon.

use std::fs;
use std::sync::LazyLock;

const FILE: &str = "/proc/self/oom_score_adj";

/// How much a replica's OOM score is raised above the guard's, in thousandths of the machine's
/// memory. Raising needs no privilege.
const MARGIN: i32 = 500;

/// Return the OOM score adjustment for replicas. It is never negative, so replicas do not inherit a
/// systemd unit's protection.
pub(super) fn replica_adjustment() -> &'static str {
    static TEXT: LazyLock<String> = LazyLock::new(|| {
        let guard_score = fs::read_to_string(FILE).ok().and_then(|text| text.trim().parse().ok());
        (guard_score.unwrap_or(0) + MARGIN).clamp(0, 1_000).to_string()
    });
    &TEXT
}

/// Set this process's adjustment, unless a sandbox refuses that.
pub(super) fn adjust(value: &str) {
    let _ = fs::write(FILE, value);
}
