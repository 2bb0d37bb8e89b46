//! The simulated operator's requests.

use zlayer_core::command::Command;
use zlayer_core::record::NodeId;
use zlayer_core::service::{ServiceVerb, Spec};
use zlayer_scheduler::scheduling::ServiceRequest;

use super::specs::{self, Flaw, NAMES};
use crate::rng::SimRng;

/// A request of the operator.
#[derive(Debug, Clone)]
pub(super) enum OperatorRequest {
    Service(ServiceRequest),
    Node(Command),
}

/// Build a request that changes a service.
pub(super) fn request(name: &str, verb: ServiceVerb) -> OperatorRequest {
    OperatorRequest::Service(ServiceRequest {
        name: name.to_owned(),
        verb,
        actor: String::new(),
        user: None,
        is_admin: false,
        force: false,
        dry_run: false,
        if_revision: None,
        submission: None,
    })
}

/// Declare a version of a service.
pub(super) fn declare(name: &str, spec: Spec, replicas: Option<u32>) -> OperatorRequest {
    let spec = Box::new(spec);
    request(name, ServiceVerb::Apply { replicas, spec })
}

/// Draw a random request.
pub(super) fn random_request(rng: &mut SimRng, number: u64, nodes: &[NodeId]) -> OperatorRequest {
    let name = NAMES[rng.below(NAMES.len() as u64) as usize];
    let node_id = nodes[rng.below(nodes.len() as u64) as usize];
    let spec = |flaw| specs::spec(name, number, flaw, specs::LARGE);
    let verb = match rng.below(20) {
        0..=4 => return declare(name, spec(Flaw::None), specs::replicas(name, rng)),
        5 => return declare(name, spec(Flaw::NeverHealthy), None),
        6 => return declare(name, spec(Flaw::Ends), None),
        7 | 8 => match specs::replicas(name, rng) {
            Some(replicas) => ServiceVerb::Scale { replicas },
            None => ServiceVerb::Restart,
        },
        9 => ServiceVerb::Rebalance { max_moves: 3 },
        10 => ServiceVerb::Pause,
        11 => ServiceVerb::Resume,
        12 => ServiceVerb::RollBack { to: None },
        13 => ServiceVerb::Stop,
        14 => ServiceVerb::Start,
        15 => ServiceVerb::Remove,
        16 | 17 => {
            let draining = rng.once_in(2);
            let force = rng.once_in(4);
            let reason = String::new();
            return OperatorRequest::Node(Command::SetDraining {
                node_id,
                draining,
                force,
                keep_serving: false,
                reason,
            });
        }
        _ => {
            return OperatorRequest::Node(Command::SetCordoned {
                node_id,
                cordoned: rng.once_in(2),
            });
        }
    };
    request(name, verb)
}
