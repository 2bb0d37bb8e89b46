//! Attributes a replica's failure to its version or its node, based on the worker's report.

use zlayer_core::resources::Demand;
use zlayer_core::rollout::Cause;

use super::report::{ReplicaCause, ReplicaState, ReplicaStatus};

/// Decide whether the version or the node is to blame. `demand` is that of the replica's version.
pub(super) fn cause_of(status: &ReplicaStatus, demand: &Demand) -> Cause {
    match reported_cause(status) {
        ReplicaCause::Version
        | ReplicaCause::NoProgram
        | ReplicaCause::Network
        | ReplicaCause::Probe => Cause::Version,
        ReplicaCause::PortTaken(port) if !has_fixed_port(demand, port) => Cause::Passing,
        ReplicaCause::Node
        | ReplicaCause::Unsupported
        | ReplicaCause::PortTaken(_)
        | ReplicaCause::OutputsWait
        | ReplicaCause::NeedsGone
        | ReplicaCause::CheckpointGone => Cause::Node,
    }
}

/// Whether the version may be the real cause of a fault that was blamed on the node. If the fault
/// occurs on every node, the version asks for a user, key or port that no node can provide.
/// `former` is the demand of the previous version.
pub(super) fn may_be_version_fault(status: &ReplicaStatus, former: Option<&Demand>) -> bool {
    match reported_cause(status) {
        ReplicaCause::Unsupported => true,
        ReplicaCause::PortTaken(port) => !former.is_some_and(|former| has_fixed_port(former, port)),
        ReplicaCause::Version
        | ReplicaCause::NoProgram
        | ReplicaCause::Network
        | ReplicaCause::Probe
        | ReplicaCause::Node
        | ReplicaCause::OutputsWait
        | ReplicaCause::NeedsGone
        | ReplicaCause::CheckpointGone => false,
    }
}

/// Whether a replica's program is missing or not executable: its worker could not start it, or a
/// shell could not.
pub(super) fn lacks_program(status: &ReplicaStatus) -> bool {
    status.cause == Some(ReplicaCause::NoProgram)
        || status.detail.starts_with("could not start: ")
        || matches!(status.detail.as_str(), "exit code 126" | "exit code 127")
}

/// Count how often a replica's program has exited, by its worker's report.
pub(super) fn exit_count(status: &ReplicaStatus) -> u32 {
    let is_down = matches!(status.state, ReplicaState::Unhealthy | ReplicaState::Ended)
        && !status.detail.is_empty()
        && matches!(reported_cause(status), ReplicaCause::Version | ReplicaCause::NoProgram);
    status.restarts.saturating_add(is_down.into())
}

fn has_fixed_port(demand: &Demand, port: u16) -> bool {
    demand.ports.iter().any(|wanted| wanted.port == port)
}

/// Return the cause that a worker reports, or else the one that `docs/protocol.md` infers from the
/// detail.
fn reported_cause(status: &ReplicaStatus) -> ReplicaCause {
    const UNSUPPORTED_PREFIXES: [&str; 3] = [
        "there is no user ",
        "only a worker that runs as root",
        "this worker's version does not know",
    ];
    let detail = &status.detail;
    let taken_port = || {
        detail.strip_prefix("port ")?.strip_suffix(" is in use by another process")?.parse().ok()
    };
    match status.cause.or_else(|| taken_port().map(ReplicaCause::PortTaken)) {
        Some(cause) => cause,
        None if UNSUPPORTED_PREFIXES.iter().any(|prefix| detail.starts_with(prefix)) => {
            ReplicaCause::Unsupported
        }
        None if detail.starts_with("stopped") => ReplicaCause::Node,
        None => ReplicaCause::Version,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use zlayer_core::resources::PortDemand;

    fn status(detail: &str, cause: Option<ReplicaCause>) -> ReplicaStatus {
        let state = ReplicaState::Ended;
        let detail = detail.to_owned();
        ReplicaStatus { fence: 1, state, restarts: 0, detail, cause, successor: None }
    }

    #[test]
    fn the_reported_cause_decides_whatever_the_detail_says() {
        let port = |name: &str, port| PortDemand { name: name.to_owned(), port };
        let demand = Demand { ports: vec![port("a", 80), port("b", 0)], ..Demand::default() };
        for (worker_cause, cause, may_be_version) in [
            (ReplicaCause::Version, Cause::Version, false),
            (ReplicaCause::NoProgram, Cause::Version, false),
            (ReplicaCause::Node, Cause::Node, false),
            (ReplicaCause::Unsupported, Cause::Node, true),
            (ReplicaCause::PortTaken(80), Cause::Node, true),
            (ReplicaCause::PortTaken(20_001), Cause::Passing, true),
        ] {
            for detail in ["exit code 1", "stopped", "there is no user www", ""] {
                let status = status(detail, Some(worker_cause));
                assert_eq!(cause_of(&status, &demand), cause, "{status:?}");
                assert_eq!(may_be_version_fault(&status, None), may_be_version, "{status:?}");
            }
        }
        assert!(!may_be_version_fault(
            &status("", Some(ReplicaCause::PortTaken(80))),
            Some(&demand)
        ));
    }

    #[test]
    fn missing_program_is_recognised_by_cause_or_by_detail() {
        let missing = status("in other words", Some(ReplicaCause::NoProgram));
        assert_eq!((lacks_program(&missing), exit_count(&missing)), (true, 1));
        assert!(lacks_program(&status("exit code 127", Some(ReplicaCause::Version))));
        assert!(!lacks_program(&status("exit code 1", Some(ReplicaCause::Version))));
    }

    #[test]
    fn the_details_of_a_worker_without_causes_are_recognised() {
        for (detail, cause) in [
            ("exit code 1", ReplicaCause::Version),
            ("unhealthy: port 80 is in use by another process", ReplicaCause::Version),
            ("node fault: No space left on device", ReplicaCause::Version),
            ("", ReplicaCause::Version),
            ("port 80 is in use by another process", ReplicaCause::PortTaken(80)),
            ("there is no user www", ReplicaCause::Unsupported),
            ("stopped", ReplicaCause::Node),
            ("stopped: the worker's lease has ended", ReplicaCause::Node),
        ] {
            assert_eq!(reported_cause(&status(detail, None)), cause, "{detail}");
        }
    }
}
