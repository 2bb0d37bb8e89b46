"""Options of bare servers for benchmarks: a control log and its consensus, without a daemon."""

from collections.abc import Sequence
from pathlib import Path

from zlayer_native.identity.authority import Authority
from zlayer_native.model.generated.server_options import MemberOptions, ServerOptions, TtlOptions

#: Defaults of a worker tier; no worker connects here.
_TTL: TtlOptions = {
    "min_ttl_secs": 10,
    "max_ttl_secs": 600,
    "grace_secs": 10,
    "max_heartbeats_per_second": 50,
    "failover_ttl_secs": 300,
}


def server_options(root: Path, raft_ports: Sequence[int] = ()) -> list[ServerOptions]:
    """Make a CA and the folders `root/ID`; return the options of a server for each Raft port.

    Without ports there is one server, which has the log of mode `single-node`.
    """
    authority = Authority.create(root / "cluster")
    members: list[MemberOptions] = [
        {"id": node_id, "raft_addr": f"127.0.0.1:{port}"}
        for node_id, port in enumerate(raft_ports, start=1)
    ]
    all_options: list[ServerOptions] = []
    for node_id in range(1, max(1, len(members)) + 1):
        folder = root / str(node_id)
        folder.mkdir(mode=0o700)
        pair = authority.issue_server(node_id)
        options: ServerOptions = {
            "cluster_id": authority.cluster_id,
            "node_id": node_id,
            "listen": "127.0.0.1:0",
            "join_socket": str(folder / "join.sock"),
            "control_dir": str(folder / "control"),
            "certificate_pem": pair.cert_pem,
            "key_pem": pair.key_pem,
            "ca_pem": authority.ca_pem,
            "ttl": _TTL,
        }
        if members:
            options["raft"] = {"listen": members[node_id - 1]["raft_addr"], "members": members}
        all_options.append(options)
    return all_options
