"""Start a server of a worker tier: core, enrolment, and rotation of its certificates.

Each part starts after its dependencies, so that nothing is reachable too early. They stop in
reverse order.
"""

import contextlib
from collections.abc import Callable
from datetime import timedelta
from typing import cast

from zlayer_native._bridge.server import Server
from zlayer_native.identity.server_certificates import ServerCertificates
from zlayer_native.model.generated.server_options import MemberOptions, RaftOptions, ServerLimits
from zlayer_native.node.admission.control_state import CoreControlState
from zlayer_native.node.admission.joined_server import JoinedServer
from zlayer_native.node.admission.serve import serve as serve_enrollment
from zlayer_native.node.admission.service import EnrollmentPolicy, EnrollmentService, LeaseTerms
from zlayer_native.node.cluster import server_runtime
from zlayer_native.node.cluster.bootstrap import announce_address, bootstrap_single, raft_options
from zlayer_native.node.cluster.ca_rotation import follow_ca_rotation
from zlayer_native.node.cluster.port_identity import PortIdentity
from zlayer_native.node.cluster.replica_material import serve_replica_material
from zlayer_native.node.config import Config, WorkerTierServer
from zlayer_native.node.config.announced import worker_addresses
from zlayer_native.node.serving.running_server import RunningServer
from zlayer_native.system.files import private_files as files

#: Seconds for closing the sessions gracefully and flushing the log.
_STOP_SECS = 5.0


async def start_worker_tier(
    config: Config, cluster: WorkerTierServer, *, api_addr: str | None = None
) -> RunningServer:
    """Start a server; it answers workers when this returns.

    Args:
        config: the whole configuration.
        cluster: its `cluster` block.
        api_addr: `host:port` of its HTTP API, if it differs from the one in `peers`.

    Raises:
        IdentityError: the CA's files, or the data directory, can't be used.
        CoreError: the worker port or the control log can't be used.
        NoLeader: it is the only server, and did not become the leader within a few seconds.
    """
    files.make_private_dir(config.data_dir)
    folder = cluster.worker_ca_dir
    authority = await server_runtime.open_authority(folder, len(cluster.peers), config.ca)
    certificates = ServerCertificates(authority, cluster.worker_ca_dir, cluster.node_id)
    worker_addr, *fallbacks = worker_addresses(cluster, cluster.worker_grpc_addr)
    raft: RaftOptions = {
        **raft_options(cluster, api_addr),
        "worker_addr": worker_addr,
        "worker_fallback_addr": fallbacks[0] if fallbacks else "",
    }
    async with contextlib.AsyncExitStack() as exits:
        core = await server_runtime.start_core(
            {
                **server_runtime.core_options(
                    config,
                    cluster.node_id,
                    certificates.port_keys(),
                    cluster.adaptive_ttl_config(),
                    listen=cluster.worker_grpc_addr,
                ),
                "limits": cast("ServerLimits", cluster.worker_limits.model_dump()),
                "raft": raft,
                "dns": config.dns.bind,
                "node_retention_ms": cluster.node_retention * 1000,
            }
        )
        exits.push_async_callback(core.stop, _STOP_SECS)
        server_runtime.use_cluster_clock(core, authority)
        this_server: MemberOptions = {
            "id": cluster.node_id,
            "raft_addr": raft["advertise"] or core.raft_address or "",
            "api_addr": raft["api_addr"],
        }
        if not raft["members"] and JoinedServer.read(cluster.worker_ca_dir) is None:
            await bootstrap_single(core, this_server)
        service = EnrollmentService(
            authority,
            CoreControlState(core),
            _lease_terms(core, cluster),
            EnrollmentPolicy(renewal_grace=timedelta(seconds=cluster.renewal_grace)),
            now=core.cluster_time_s,
            raft_addresses=lambda: [item["raft_addr"] for item in core.members()["items"]],
        )
        ports = PortIdentity(core, authority, certificates)
        socket = server_runtime.join_socket(config.data_dir)
        enrollment = await serve_enrollment(socket, service, certificates.join)
        exits.push_async_callback(enrollment.stop)
        await exits.enter_async_context(
            server_runtime.background_tasks(
                server_runtime.rotate_certificates(ports),
                serve_replica_material(core, authority),
                follow_ca_rotation(core, authority, cluster.worker_ca_dir, ports, cluster.node_id),
                announce_address(core, this_server),
            )
        )
        return RunningServer(
            mode="worker-tier",
            node_id=cluster.node_id,
            core=core,
            load_certificates=lambda: certificates,
            exits=exits.pop_all(),
            extra_metrics=service.metrics,
        )


def _lease_terms(core: Server, cluster: WorkerTierServer) -> Callable[[], LeaseTerms]:
    ttl = cluster.adaptive_ttl_config()

    def terms() -> LeaseTerms:
        return LeaseTerms(ttl.compute_ttl(core.node_count() + 1), cluster.heartbeat_grace)

    return terms
