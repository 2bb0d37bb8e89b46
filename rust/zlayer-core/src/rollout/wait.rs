//! What a rollout waits for.

use std::fmt;

use crate::advice::{Advice, AdviceVerb, Explanation};
use crate::names::qualified::local_name;
use crate::record::NodeId;
use crate::record::node_names::NodeNames;
use crate::time::MonoMs;

use super::reach::Barrier;
use super::record::HoldReason;

/// Seconds from which a wait for a private network comes with the command that overrides it. Every
/// change in a network has a shorter wait, in which the nodes load their maps.
const NETWORK_ADVICE_SECS: u64 = 3;

/// One thing that a rollout waits for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Wait {
    /// What the rollout waits for.
    pub what: WaitFor,
    /// When the wait started.
    pub since: MonoMs,
    /// Deadline of the wait; none if only an operator, a worker or a new node can end it.
    pub deadline: Option<MonoMs>,
}

/// What is waited for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum WaitFor {
    /// A node with room for a new replica.
    Place {
        /// Slot of the replica.
        slot: u32,
    },
    /// A worker fetches and installs the new version, before it stops the old one.
    Preparation {
        /// Slot of the replica.
        slot: u32,
        /// Node of the old replica.
        node: NodeId,
    },
    /// The node with a slot's volumes has to be able to take the new version.
    Volumes {
        /// Slot of the replica.
        slot: u32,
        /// Node of the old replica.
        node: NodeId,
    },
    /// The first success of a new replica's probe.
    Health {
        /// Slot of the replica.
        slot: u32,
        /// Node of the replica.
        node: NodeId,
    },
    /// The time for which a new replica has to be healthy.
    Settled {
        /// Slot of the replica.
        slot: u32,
        /// Node of the replica.
        node: NodeId,
    },
    /// The exit of a stopping replica.
    Stop {
        /// Slot of the replica.
        slot: u32,
        /// Node of the replica.
        node: NodeId,
    },
    /// More replicas have to serve before this one may stop.
    OtherReplicas {
        /// Slot of the replica.
        slot: u32,
        /// Replicas that serve.
        serving: u32,
        /// How a user can force the stop.
        insist: Override,
    },
    /// A remaining slot has to serve before a surplus replica may stop.
    Remaining {
        /// Slot of the surplus replica.
        slot: u32,
    },
    /// A worker has to report before a replica of this slot may stop, or may count as settled.
    Report {
        /// The slot.
        slot: u32,
    },
    /// A node in the service's private networks has to be able to follow before a replica may stop.
    Network {
        /// Slot of the replica.
        slot: u32,
        /// What keeps the node from following.
        barrier: Barrier,
    },
    /// A needed service has to run with a new address or secret before this service restarts.
    Need {
        /// Local name of the needed service.
        name: String,
    },
    /// A dependant has to restart with the address of a replica's successor before that replica
    /// may stop.
    Dependant {
        /// Slot of the replica.
        slot: u32,
        /// Fence of the replica.
        fence: u64,
        /// Local name of the dependant.
        name: String,
    },
    /// Another node for a slot that has returned, because its successor failed.
    OtherDestination {
        /// The slot.
        slot: u32,
        /// A node on which the successor failed.
        failed_on: NodeId,
    },
    /// The other work has to leave a draining node before a `per_node` service does.
    OtherWork {
        /// The node.
        node: NodeId,
    },
    /// The first run of the new version: none of its replicas has run, and no slot can get one now.
    FirstRun,
    /// The return of a lost node. At the deadline its replica is replaced.
    Node {
        /// Slot of the replica.
        slot: u32,
        /// The node.
        node: NodeId,
    },
    /// Before a singleton may start, every node has to report that it runs no replica from before a
    /// restore.
    Restore {
        /// One of the nodes that have not reported it.
        node: NodeId,
        /// Number of other such nodes.
        others: usize,
    },
    /// An operator has paused the rollout.
    Resume,
    /// An operator has to decide.
    Decision(HoldReason),
}

/// How a user can force a held stop.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Override {
    /// Drain this node with `--force`.
    ForceDrain(NodeId),
    /// Set `update.parallel` to this number.
    Parallel(u32),
    /// Restart the service, which was scaled down during the change.
    Restart,
}

impl Wait {
    /// Describe the wait in human-readable form: `health of web.7 on node w3, 41 s of 300 s`.
    pub fn describe(&self, service: &str, names: &NodeNames, now: MonoMs) -> String {
        self.explain(service, names, now).text
    }

    /// Describe the wait, and return its advice as data too. `service` is a qualified name.
    pub fn explain(&self, service: &str, names: &NodeNames, now: MonoMs) -> Explanation {
        let subject = NamedWait { service, names, what: &self.what };
        let waited = now.since(self.since) / 1_000;
        let text = match self.deadline {
            Some(deadline) => {
                format!("{subject}, {waited} s of {} s", deadline.since(self.since).div_ceil(1_000))
            }
            None => format!("{subject}, {waited} s"),
        };
        let (advice, lead_in) = match self.what {
            WaitFor::Volumes { .. } => (Advice::new(AdviceVerb::ServiceWhy, service), "see"),
            WaitFor::Network { .. } if waited >= NETWORK_ADVICE_SECS => {
                (Advice::new(AdviceVerb::ServiceResume, service), "to accept failed requests, run")
            }
            WaitFor::Restore { node, .. } => (
                Advice::new(AdviceVerb::NodeRemove, node),
                "if that machine is off, an admin can run",
            ),
            WaitFor::OtherReplicas { insist, .. } => {
                let remedy = match insist {
                    Override::ForceDrain(node) => {
                        format!("drain node {} with --force", names.display_name(node))
                    }
                    Override::Parallel(replicas) => format!("set update.parallel to {replicas}"),
                    Override::Restart => "restart the service".to_owned(),
                };
                return format!("{text} (to accept an outage, {remedy})").into();
            }
            WaitFor::Remaining { .. } => {
                return format!("{text} (to accept an outage, scale to 0 first)").into();
            }
            WaitFor::OtherDestination { .. } => {
                return format!("{text} (to try again now, undrain its node and drain it again)")
                    .into();
            }
            WaitFor::Report { .. } => {
                return format!("{text} (to insist, drain its node with --force)").into();
            }
            _ => return text.into(),
        };
        Explanation::new(format!("{text} ({lead_in} {advice})")).advising(advice)
    }
}

struct NamedWait<'a> {
    service: &'a str,
    names: &'a NodeNames,
    what: &'a WaitFor,
}

impl fmt::Display for NamedWait<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let service = local_name(self.service);
        let name = |node: &NodeId| self.names.display_name(*node);
        match self.what {
            WaitFor::Place { slot } => write!(f, "a node for {service}.{slot}"),
            WaitFor::Preparation { slot, node } => {
                write!(f, "node {} to prepare the new version of {service}.{slot}", name(node))
            }
            WaitFor::Volumes { slot, node } => write!(
                f,
                "node {}, which has the volumes of {service}.{slot} but can't take the new version",
                name(node)
            ),
            WaitFor::Health { slot, node } => {
                write!(f, "health of {service}.{slot} on node {}", name(node))
            }
            WaitFor::Settled { slot, node } => {
                write!(f, "{service}.{slot} on node {} to stay healthy", name(node))
            }
            WaitFor::Stop { slot, node } => {
                write!(f, "{service}.{slot} on node {} to stop", name(node))
            }
            WaitFor::OtherReplicas { slot, serving, .. } => write!(
                f,
                "health of other replicas of {service}: {service}.{slot} keeps running, with only {serving} serving"
            ),
            WaitFor::Remaining { slot } => {
                write!(f, "the remaining slots of {service} to take over from {service}.{slot}")
            }
            WaitFor::Report { slot } => {
                write!(f, "a report on {service}.{slot} from a worker that is out of contact")
            }
            WaitFor::Network { slot, barrier: Barrier::Map(node) } => write!(
                f,
                "node {} to load the network map before {service}.{slot} stops",
                name(node)
            ),
            WaitFor::Network { slot, barrier: Barrier::Tunnel(from, to) } => write!(
                f,
                "the tunnel between nodes {} and {} to work before {service}.{slot} stops",
                name(from),
                name(to)
            ),
            WaitFor::Need { name } => write!(f, "{name} to restart first"),
            WaitFor::Dependant { slot, name, .. } => {
                write!(f, "{name} to restart with the new address of {service}.{slot}")
            }
            WaitFor::OtherDestination { slot, failed_on } => {
                write!(
                    f,
                    "another node for {service}.{slot}, which failed on node {}",
                    name(failed_on)
                )
            }
            WaitFor::OtherWork { node } => {
                write!(f, "all other work to leave node {} before {service} does", name(node))
            }
            WaitFor::FirstRun => write!(f, "a node that can run the new version of {service}"),
            WaitFor::Node { slot, node } => {
                write!(f, "the return of node {}, which is lost with {service}.{slot}", name(node))
            }
            WaitFor::Restore { node, others } => {
                let node = name(node);
                let more = if *others > 0 { format!(" and {others} more") } else { String::new() };
                write!(f, "node {node}{more} to stop what ran before the restore")
            }
            WaitFor::Resume => write!(f, "an operator to resume {service}"),
            WaitFor::Decision(reason) => {
                write!(f, "an operator to decide about {service}: {reason}")
            }
        }
    }
}
