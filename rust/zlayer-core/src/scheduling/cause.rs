//! What is to blame for a replica that does not run, by what its worker says.
//!
//! The beginnings of these details are part of the protocol: `docs/protocol.md` lists them.

use crate::placement::Demand;
use crate::rollout::Cause;

/// The machine is at fault. While that may pass, the worker tries again by itself.
const NODE_FAULT: &str = "node fault: ";

/// The replica was stopped on its node, and no server had asked for that.
const STOPPED: &str = "stopped";

/// The node lacks what the version asks for, and others may have it.
const LACKS: [&str; 3] =
    ["there is no user ", "only a worker that runs as root", "this worker's version does not know"];

/// Sort a replica's detail. `demand` is that of its version.
pub(super) fn cause_of(detail: &str, demand: &Demand) -> Cause {
    match taken_port(detail) {
        Some(port) if names_port(demand, port) => Cause::Node,
        Some(_) => Cause::Passing,
        None if detail.starts_with(NODE_FAULT) => Cause::Node,
        None if detail.starts_with(STOPPED) || lacks(detail) => Cause::Node,
        None => Cause::Version,
    }
}

/// Whether a node's fault is the version's after all if no node does better: it asks for a user, a key or a port that none
/// has to give. `former` is the demand of the version before.
pub(super) fn may_be_versions(detail: &str, former: Option<&Demand>) -> bool {
    let is_new = |port| !former.is_some_and(|former| names_port(former, port));
    lacks(detail) || taken_port(detail).is_some_and(is_new)
}

fn lacks(detail: &str) -> bool {
    LACKS.iter().any(|start| detail.starts_with(start))
}

fn names_port(demand: &Demand, port: u16) -> bool {
    demand.ports.iter().any(|wanted| wanted.port == port)
}

fn taken_port(detail: &str) -> Option<u16> {
    let (port, _) = detail.strip_prefix("port ")?.split_once(" is in use by another process")?;
    port.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::{Cause, Demand, cause_of, may_be_versions};
    use crate::placement::PortDemand;

    #[test]
    fn every_detail_of_a_worker_has_its_cause() {
        let port = |name: &str, port| PortDemand { name: name.to_owned(), port };
        let demand = Demand { ports: vec![port("a", 80), port("b", 0)], ..Demand::default() };
        for (detail, cause, is_open) in [
            ("exit code 1", Cause::Version, false),
            ("killed by SIGSEGV", Cause::Version, false),
            ("out of memory", Cause::Version, false),
            ("unhealthy: port 80 is in use by another process", Cause::Version, false),
            ("could not start: web: No such file or directory", Cause::Version, false),
            ("", Cause::Version, false),
            ("port 80 is in use by another process", Cause::Node, true),
            ("there is no user www", Cause::Node, true),
            ("stopped", Cause::Node, false),
            ("stopped: the worker's lease has ended", Cause::Node, false),
            ("node fault: No space left on device", Cause::Node, false),
        ] {
            assert_eq!(cause_of(detail, &demand), cause, "{detail}");
            assert_eq!(may_be_versions(detail, None), is_open, "{detail}");
        }
        assert_eq!(cause_of("port 20001 is in use by another process", &demand), Cause::Passing);
        assert!(!may_be_versions("port 80 is in use by another process", Some(&demand)));
    }
}
