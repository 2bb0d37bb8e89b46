"""Produces replicas' secrets and identities, which requires the cluster's keys.

The core decides what a worker is entitled to. Only those requests arrive here.
"""

import json

from zlayer_native._bridge.server import Server
from zlayer_native.errors import ZLayerError
from zlayer_native.identity.authority import Authority
from zlayer_native.model.certificates import REPLICA_LIFE
from zlayer_native.system.supervision import restarted
lazy from zlayer_native.model.generated.views import MaterialRequest


@restarted("private material of replicas")
async def serve_replica_material(core: Server, authority: Authority) -> None:
    """Answer the requests of this server's workers, until cancelled."""
    while True:
        request = await core.next_material_request()
        try:
            content = _produce(request, authority)
        except ZLayerError as error:
            core.refuse_material(request["id"], str(error))
        else:
            core.send_material(request["id"], content)


def _produce(request: MaterialRequest, authority: Authority) -> bytes:
    order = request["order"]
    if order == "identity":
        return _identity(authority, request["node_id"], request["fence"])
    return authority.secret_key.open(order["secret"]["name"], order["secret"]["value"])


def _identity(authority: Authority, node_id: int, fence: int) -> bytes:
    pair = authority.issue_replica(node_id, fence)
    identity = {
        "cluster_id": authority.cluster_id,
        "node_id": node_id,
        "fence": fence,
        "certificate_pem": pair.cert_pem,
        "key_pem": pair.key_pem,
        "ca_pem": authority.ca_pem,
        "renew_after_secs": int(REPLICA_LIFE.total_seconds()) // 3,
    }
    return json.dumps(identity).encode()
