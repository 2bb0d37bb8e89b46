//! Conversions between the core's records and their wire messages.

use std::net::IpAddr;

use zlayer_core::assignment::Assignment;
use zlayer_core::events::incident::{DEFERRED_DELETIONS_MAX, DeferredDeletion, GuardDeath};
use zlayer_core::names::labels::is_label_value;
use zlayer_core::node::container_support::ContainerSupport;
use zlayer_core::node::network_support::{Ipv4Text, NetworkSupport, NodeNetwork};
use zlayer_core::record::network_report::{NetworkReport, REPORTED_PEERS_MAX};
use zlayer_core::record::{Device, Inventory, PortRange};
use zlayer_core::resources::{Allocation, DeviceGrant};
use zlayer_core::rollout::Preparation;
use zlayer_core::service::StopCause;
use zlayer_wire::v1;

use zlayer_scheduler::scheduling::{
    DETAIL_MAX, NodeReport, ReplicaCause, ReplicaState, ReplicaStatus, Successor,
};

use crate::wire_tasks::{
    add_outcomes, lane_from_wire, lane_to_wire, left_files_from_wire, left_files_to_wire,
    outcome_from_wire,
};
use crate::wire_volumes::{
    disk_volume_from_wire, disk_volumes_to_wire, written_from_wire, written_to_wire,
};

/// Read an assignment. The allocation's node is not sent, because it is always the receiving node.
pub fn assignment_from_wire(wire: v1::Assignment) -> Assignment {
    let devices = wire.devices.into_iter();
    Assignment {
        fence: wire.fence,
        service: wire.service_id,
        slot: wire.slot,
        version: wire.version,
        grant: Allocation {
            node: 0,
            ports: wire.ports.into_iter().map(port).collect(),
            devices: devices
                .map(|device| DeviceGrant {
                    kind: device.kind,
                    id: device.id,
                    thousandths: device.thousandths,
                })
                .collect(),
            share: None,
        },
        stopping: wire.stopping,
        stop_cause: StopCause::from_name(&wire.stop_cause),
        successor: (wire.successor_version != 0).then_some(wire.successor_version),
        lane: wire.lane.map(lane_from_wire).map(Box::new),
    }
}

/// Convert an assignment to its protobuf message.
pub fn assignment_to_wire(assignment: &Assignment) -> v1::Assignment {
    let devices = assignment.grant.devices.iter();
    v1::Assignment {
        fence: assignment.fence,
        service_id: assignment.service,
        version: assignment.version,
        slot: assignment.slot,
        ports: assignment.grant.ports.iter().copied().map(u32::from).collect(),
        devices: devices
            .map(|device| v1::Device {
                kind: device.kind.clone(),
                id: device.id.clone(),
                thousandths: device.thousandths,
            })
            .collect(),
        stopping: assignment.stopping,
        stop_cause: assignment.stop_cause.map_or("", StopCause::name).to_owned(),
        successor_version: assignment.successor.unwrap_or(0),
        lane: assignment.lane.as_deref().map(lane_to_wire),
        volumes: Vec::new(),
    }
}

/// Read an inventory. An invalid port number means no ports.
pub fn inventory_from_wire(wire: &v1::Inventory) -> Inventory {
    let devices = wire.devices.iter();
    Inventory {
        os: wire.os.clone(),
        arch: wire.arch.clone(),
        cpu_millicores: wire.cpu_millicores,
        memory_bytes: wire.memory_bytes,
        devices: devices
            .map(|device| Device { kind: device.kind.clone(), id: device.id.clone() })
            .collect(),
        ports: PortRange { first: port(wire.first_port), last: port(wire.last_port) },
        attached: wire.attached.clone(),
        containers: ContainerSupport::from_number(wire.containers),
        network: wire.network.as_ref().and_then(network_from_wire).map(Box::new),
        gpu_model: Some(&wire.gpu_model)
            .filter(|model| is_label_value(model))
            .cloned()
            .unwrap_or_default(),
        feature_level: Some(wire.feature_level).filter(|level| *level != 0),
        address: wire.address.parse::<IpAddr>().map_or_default(|ip| ip.to_canonical().to_string()),
        address_in_doubt: false,
    }
}

fn network_from_wire(wire: &v1::NodeNetwork) -> Option<NodeNetwork> {
    let support = NetworkSupport::from_number(wire.support);
    let range = Ipv4Text(wire.range.parse().ok()?);
    Some(NodeNetwork { support, range, port: port(wire.port), key: wire.key.clone() })
        .filter(NodeNetwork::has_valid_key)
}

/// Convert an inventory to its protobuf message.
pub fn inventory_to_wire(inventory: &Inventory) -> v1::Inventory {
    let devices = inventory.devices.iter();
    v1::Inventory {
        os: inventory.os.clone(),
        arch: inventory.arch.clone(),
        cpu_millicores: inventory.cpu_millicores,
        memory_bytes: inventory.memory_bytes,
        devices: devices
            .map(|device| v1::Device {
                kind: device.kind.clone(),
                id: device.id.clone(),
                thousandths: 0,
            })
            .collect(),
        first_port: inventory.ports.first.into(),
        last_port: inventory.ports.last.into(),
        attached: inventory.attached.clone(),
        containers: inventory.containers as u32,
        network: inventory.network.as_ref().map(|network| v1::NodeNetwork {
            support: network.support as u32,
            range: network.range.into(),
            port: network.port.into(),
            key: network.key.clone(),
        }),
        gpu_model: inventory.gpu_model.clone(),
        feature_level: inventory.feature_level.unwrap_or(0),
        address: inventory.address.clone(),
    }
}

/// Maximum number of fences in the short form. That many also fit into a message in the long form.
const HEALTHY_MAX: usize = 32_768;

/// Read a worker's report; texts are truncated, and replicas in a state that is not known are taken
/// as starting.
pub fn report_from_wire(wire: &v1::ReplicaReport) -> NodeReport {
    let replicas = wire.replicas.iter().map(|replica| ReplicaStatus {
        fence: replica.fence,
        state: match replica.state() {
            v1::ReplicaState::Fetching => ReplicaState::Fetching,
            v1::ReplicaState::Installing => ReplicaState::Installing,
            v1::ReplicaState::Healthy => ReplicaState::Healthy,
            v1::ReplicaState::Unhealthy => ReplicaState::Unhealthy,
            v1::ReplicaState::Stopping => ReplicaState::Stopping,
            v1::ReplicaState::Ended => ReplicaState::Ended,
            v1::ReplicaState::Starting | v1::ReplicaState::Unspecified => ReplicaState::Starting,
        },
        restarts: replica.restarts,
        detail: sanitize(&replica.detail),
        successor: successor_from_wire(replica),
        cause: match replica.cause() {
            v1::ReplicaCause::Unspecified => None,
            v1::ReplicaCause::Version => Some(ReplicaCause::Version),
            v1::ReplicaCause::Node => Some(ReplicaCause::Node),
            v1::ReplicaCause::Unsupported => Some(ReplicaCause::Unsupported),
            v1::ReplicaCause::OutputsWait => Some(ReplicaCause::OutputsWait),
            v1::ReplicaCause::CheckpointGone => Some(ReplicaCause::CheckpointGone),
            v1::ReplicaCause::Network => Some(ReplicaCause::Network),
            v1::ReplicaCause::Probe => Some(ReplicaCause::Probe),
            v1::ReplicaCause::NoProgram => Some(ReplicaCause::NoProgram),
            v1::ReplicaCause::NeedsGone => Some(ReplicaCause::NeedsGone),
            v1::ReplicaCause::PortTaken => Some(ReplicaCause::PortTaken(port(replica.taken_port))),
        },
    });
    NodeReport {
        revision: wire.revision,
        replicas: replicas.collect(),
        healthy: wire.healthy[..wire.healthy.len().min(HEALTHY_MAX)].to_vec(),
        draining: wire.draining,
        restarting: wire.restarting,
        guard_silent: wire.guard_silent,
        guard_death: wire.guard_death.map(|v1::GuardDeath { count, pid, replicas }| GuardDeath {
            count,
            pid,
            replicas,
        }),
        daemon_silent: wire.daemon_silent,
        deferred_deletions: (wire.deferred_deletions.iter().take(DEFERRED_DELETIONS_MAX))
            .map(|deletion| DeferredDeletion {
                folder: sanitize(&deletion.folder),
                mount: sanitize(&deletion.mount),
            })
            .collect(),
        network: wire.network.as_ref().map(|network| {
            Box::new(NetworkReport {
                newest_fence: network.newest_fence,
                unconfirmed: limit_peers(&network.unconfirmed),
                silent: limit_peers(&network.silent),
            })
        }),
        outcomes: wire.outcomes.iter().filter_map(outcome_from_wire).collect(),
        left: wire.left.iter().map(left_files_from_wire).collect(),
        volumes: wire.volumes.iter().filter_map(disk_volume_from_wire).collect(),
        written: written_from_wire(&wire.written),
    }
}

fn limit_peers(peers: &[u64]) -> Vec<u64> {
    peers[..peers.len().min(REPORTED_PEERS_MAX)].to_vec()
}

fn successor_from_wire(replica: &v1::ReplicaStatus) -> Option<Successor> {
    let state = match replica.successor_state() {
        v1::Preparation::Unspecified => return None,
        v1::Preparation::UnderWay => Preparation::UnderWay,
        v1::Preparation::Ready => Preparation::Ready,
        v1::Preparation::Failed => Preparation::Failed,
    };
    Some(Successor { version: replica.successor_version, state })
}

/// Sanitize a text for display on terminals.
fn sanitize(text: &str) -> String {
    text.chars().filter(|c| !c.is_control()).take(DETAIL_MAX).collect()
}

/// Maximum bytes of the replicas in a report. With a hello and outcomes, the report stays below a
/// server's message size limit.
const REPORT_BYTES: usize = 192 << 10;

/// Bytes of a replica in a report without its detail, at most for fences below 2^42.
const REPLICA_BYTES: usize = 26;

/// Bytes that a successor adds to that.
const SUCCESSOR_BYTES: usize = 10;

/// Bytes of a peer in a report, at most for node ids below 2^28.
const PEER_BYTES: usize = 4;

/// Bytes of a deferred deletion in a report, at most.
const DELETION_BYTES: usize = 2 * DETAIL_MAX + 10;

/// Return the bytes that each detail of a report may have, so that the report fits into a message.
fn detail_bytes_max(report: &NodeReport, other_bytes: usize) -> usize {
    let successors = report.replicas.iter().filter(|replica| replica.successor.is_some()).count();
    let successors = successors * SUCCESSOR_BYTES;
    let available = REPORT_BYTES
        .saturating_sub(report.replicas.len() * REPLICA_BYTES + successors + other_bytes);
    let lengths =
        report.replicas.iter().map(|replica| replica.detail.len()).filter(|length| *length > 0);
    if lengths.clone().sum::<usize>() <= available {
        available
    } else {
        available / lengths.count()
    }
}

/// Return the longest prefix of a text that has at most `bytes_max` bytes.
fn truncate(text: &str, bytes_max: usize) -> &str {
    (0..=bytes_max.min(text.len())).rev().find_map(|end| text.get(..end)).unwrap_or_default()
}

/// Write a report. Details are shortened where the report would be too large for a server.
pub fn report_to_wire(report: &NodeReport) -> v1::ReplicaReport {
    let deletions = report.deferred_deletions.iter().take(DEFERRED_DELETIONS_MAX);
    let network = report.network.as_ref().map(|network| v1::NetworkReport {
        newest_fence: network.newest_fence,
        unconfirmed: limit_peers(&network.unconfirmed),
        silent: limit_peers(&network.silent),
    });
    let peer_count = network.as_ref().map_or(0, |sent| sent.unconfirmed.len() + sent.silent.len());
    let (written, written_bytes) = written_to_wire(&report.written);
    let node_bytes = deletions.len() * DELETION_BYTES + peer_count * PEER_BYTES + written_bytes;
    let replicas_bytes = report.replicas.len() * (REPLICA_BYTES + SUCCESSOR_BYTES);
    let available = REPORT_BYTES.saturating_sub(replicas_bytes + node_bytes);
    let (volumes, volumes_bytes) = disk_volumes_to_wire(&report.volumes, available);
    let detail_bytes = detail_bytes_max(report, volumes_bytes + node_bytes);
    let (healthy, others): (Vec<&ReplicaStatus>, Vec<_>) =
        report.replicas.iter().partition(|replica| replica.is_just_healthy());
    let replicas = others.into_iter().map(|replica| v1::ReplicaStatus {
        fence: replica.fence,
        state: match replica.state {
            ReplicaState::Fetching => v1::ReplicaState::Fetching,
            ReplicaState::Installing => v1::ReplicaState::Installing,
            ReplicaState::Starting => v1::ReplicaState::Starting,
            ReplicaState::Healthy => v1::ReplicaState::Healthy,
            ReplicaState::Unhealthy => v1::ReplicaState::Unhealthy,
            ReplicaState::Stopping => v1::ReplicaState::Stopping,
            ReplicaState::Ended => v1::ReplicaState::Ended,
        }
        .into(),
        restarts: replica.restarts,
        detail: truncate(&replica.detail, detail_bytes).to_owned(),
        cause: match replica.cause {
            None => v1::ReplicaCause::Unspecified,
            Some(ReplicaCause::Version) => v1::ReplicaCause::Version,
            Some(ReplicaCause::Node) => v1::ReplicaCause::Node,
            Some(ReplicaCause::Unsupported) => v1::ReplicaCause::Unsupported,
            Some(ReplicaCause::OutputsWait) => v1::ReplicaCause::OutputsWait,
            Some(ReplicaCause::CheckpointGone) => v1::ReplicaCause::CheckpointGone,
            Some(ReplicaCause::Network) => v1::ReplicaCause::Network,
            Some(ReplicaCause::Probe) => v1::ReplicaCause::Probe,
            Some(ReplicaCause::NoProgram) => v1::ReplicaCause::NoProgram,
            Some(ReplicaCause::NeedsGone) => v1::ReplicaCause::NeedsGone,
            Some(ReplicaCause::PortTaken(_)) => v1::ReplicaCause::PortTaken,
        }
        .into(),
        successor_version: replica.successor.map_or(0, |next| next.version),
        successor_state: match replica.successor.map(|next| next.state) {
            None => v1::Preparation::Unspecified,
            Some(Preparation::UnderWay) => v1::Preparation::UnderWay,
            Some(Preparation::Ready) => v1::Preparation::Ready,
            Some(Preparation::Failed) => v1::Preparation::Failed,
        }
        .into(),
        taken_port: match replica.cause {
            Some(ReplicaCause::PortTaken(port)) => port.into(),
            _ => 0,
        },
    });
    let mut wire = v1::ReplicaReport {
        revision: report.revision,
        replicas: replicas.collect(),
        healthy: healthy.into_iter().map(|replica| replica.fence).collect(),
        draining: report.draining,
        restarting: report.restarting,
        guard_silent: report.guard_silent,
        guard_death: report.guard_death.map(death_to_wire),
        daemon_silent: report.daemon_silent,
        deferred_deletions: deletions
            .map(|deletion| v1::DeferredDeletion {
                folder: truncate(&deletion.folder, DETAIL_MAX).to_owned(),
                mount: truncate(&deletion.mount, DETAIL_MAX).to_owned(),
            })
            .collect(),
        network,
        outcomes: Vec::new(),
        left: left_files_to_wire(&report.left),
        volumes,
        written,
    };
    add_outcomes(&mut wire, &report.outcomes);
    wire
}

fn death_to_wire(GuardDeath { count, pid, replicas }: GuardDeath) -> v1::GuardDeath {
    v1::GuardDeath { count, pid, replicas }
}

/// Expand the short form, a list of healthy fences, into full replica statuses, for a server that
/// may not support it.
pub fn in_long_form(mut report: v1::ReplicaReport) -> v1::ReplicaReport {
    let state = v1::ReplicaState::Healthy.into();
    let status = |fence| v1::ReplicaStatus { fence, state, ..v1::ReplicaStatus::default() };
    report.replicas.extend(report.healthy.drain(..).map(status));
    report
}

fn port(number: u32) -> u16 {
    u16::try_from(number).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_report_of_thousands_of_failing_replicas_fits_into_a_message() {
        let state = ReplicaState::Unhealthy;
        let detail = "é".repeat(DETAIL_MAX);
        let cause = Some(ReplicaCause::PortTaken(65_535));
        let failing = ReplicaStatus {
            fence: 1 << 40,
            state,
            restarts: 1_000,
            detail,
            cause,
            successor: None,
        };
        let report = NodeReport { replicas: vec![failing; 3_000], ..NodeReport::default() };
        let wire = report_to_wire(&report);
        assert!(zlayer_wire::Message::encoded_len(&wire) <= REPORT_BYTES);
        assert_eq!(wire.replicas.len(), 3_000);
        assert!(wire.replicas.iter().all(|replica| replica.detail == "é".repeat(19)));
    }

    #[test]
    fn records_round_trip_through_their_wire_messages() {
        let device = DeviceGrant { kind: "gpu".into(), id: "GPU-1".into(), thousandths: 500 };
        let assignment = Assignment {
            fence: 7,
            service: 2,
            slot: 3,
            version: 4,
            grant: Allocation { node: 0, ports: vec![20_000], devices: vec![device], share: None },
            stopping: true,
            stop_cause: Some(StopCause::ForcedDrain),
            successor: Some(5),
            lane: None,
        };
        assert_eq!(assignment_from_wire(assignment_to_wire(&assignment)), assignment);
        let inventory = Inventory {
            os: "linux".into(),
            arch: "x86_64".into(),
            cpu_millicores: 4_000,
            memory_bytes: 1 << 33,
            devices: vec![Device { kind: "gpu".into(), id: "GPU-1".into() }],
            ports: PortRange { first: 20_000, last: 20_999 },
            attached: vec!["embedder".into()],
            containers: ContainerSupport::Images,
            gpu_model: "L40S".into(),
            network: Some(Box::new(NodeNetwork {
                support: NetworkSupport::Ready,
                range: Ipv4Text([10, 199, 0, 0].into()),
                port: 3672,
                key: format!("{}=", "A".repeat(43)),
            })),
            feature_level: Some(4),
            address: "fd00::5".into(),
            address_in_doubt: false,
        };
        assert_eq!(inventory_from_wire(&inventory_to_wire(&inventory)), inventory);
        let replica = |(state, cause)| ReplicaStatus {
            fence: 1,
            state,
            restarts: 2,
            detail: "d".into(),
            successor: Some(Successor { version: 5, state: Preparation::Failed }),
            cause,
        };
        let states = [
            (ReplicaState::Starting, Some(ReplicaCause::Node)),
            (ReplicaState::Healthy, None),
            (ReplicaState::Fetching, None),
            (ReplicaState::Installing, None),
            (ReplicaState::Unhealthy, Some(ReplicaCause::Version)),
            (ReplicaState::Stopping, Some(ReplicaCause::Unsupported)),
            (ReplicaState::Ended, Some(ReplicaCause::PortTaken(80))),
        ];
        let report = NodeReport {
            revision: 9,
            replicas: states.map(replica).into(),
            healthy: Vec::new(),
            draining: true,
            restarting: true,
            guard_silent: true,
            guard_death: Some(GuardDeath { count: 1, pid: 2, replicas: 3 }),
            daemon_silent: true,
            network: Some(Box::new(NetworkReport {
                newest_fence: 9,
                unconfirmed: vec![1_001],
                silent: vec![1_002],
            })),
            deferred_deletions: vec![DeferredDeletion {
                folder: "/a".into(),
                mount: "/a/b".into(),
            }],
            outcomes: Vec::new(),
            left: Vec::new(),
            written: vec![zlayer_scheduler::scheduling::WrittenFiles {
                service: "lab..web".into(),
                slot: 1,
                fence: 5,
                files: 2,
                names: vec!["media/a.png".into()],
                databases: vec!["db.sqlite3".into()],
                folder: "/var/lib/web.1.5".into(),
            }],
            volumes: vec![zlayer_core::service::DiskVolume {
                service: "lab..db".into(),
                slot: 1,
                name: "data".into(),
                id: 7,
                superseded_at: Some(0),
                is_staged: true,
            }],
        };
        assert_eq!(report_from_wire(&report_to_wire(&report)), report);
        let mut report = report;
        report.replicas.push(ReplicaStatus::healthy(8));
        let short = report_to_wire(&report);
        assert_eq!((short.replicas.len(), &*short.healthy), (7, &[8][..]));
        assert_eq!(report_from_wire(&short), report.clone().packed());
        assert_eq!(report_from_wire(&in_long_form(short)), report);
    }

    #[test]
    fn control_characters_are_removed_and_long_texts_truncated() {
        assert_eq!(sanitize("exit\u{1b}[2J code 1\n"), "exit[2J code 1");
        assert_eq!(sanitize(&"x".repeat(1_000)).len(), DETAIL_MAX);
    }
}
