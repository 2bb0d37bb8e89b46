"""What a server does for a rotation of the CA: it follows each stage, and leads on if it leads.

trust    every server and node trusts both CAs; the old one signs
sign     the next one signs; certificates of the old one are replaced
(none)   the next one is the only one
"""

from __future__ import annotations

import asyncio
from pathlib import Path

from zlayer_native._bridge.server import Server
from zlayer_native.errors import IdentityError, ZLayerError
from zlayer_native.model.generated.views import CaView
from zlayer_native.node.cluster.port_identity import PortIdentity
from zlayer_native.node.identity.authority import Authority
from zlayer_native.node.identity.next_ca import NextCa
from zlayer_native.system.log import get_logger
from zlayer_native.system.supervision import restarted

#: Seconds between two looks.
_LOOK_SECS = 1.0
#: Looks between two of a leader at who has not followed: it goes through all nodes.
_LOOKS_OF_LEADER = 3

_log = get_logger("zlayer_native.cluster.ca_rotation")


@restarted("rotation of the CA")
async def follow_ca_rotation(
    core: Server, authority: Authority, folder: Path, ports: PortIdentity, node_id: int
) -> None:
    """Follow rotations of the CA until cancelled.

    Args:
        core: a running core with a control log.
        authority: of this server.
        folder: where its files are.
        ports: certificates of this server's ports.
        node_id: id of this server.
    """
    looks = 0
    known: CaView | None = None
    while not core.is_stopped:
        await asyncio.sleep(_LOOK_SECS)
        looks += 1
        try:
            view = core.ca()
            if view != known:
                await core.read_barrier()  # What a server sees that catches up is long over.
                view = core.ca()
            elif view["rotation"] is None:
                continue
            rotation = view["rotation"]
            if await asyncio.to_thread(take_stage, authority, folder, view):
                _log.info("the trusted CAs have changed", trusted=authority.fingerprints())
            await asyncio.to_thread(ports.refresh)
            known = view
            if rotation is None:
                continue
            if not view["is_taken"]:
                stage = rotation["stage"]
                await core.propose({"type": "note_server_ca", "id": node_id, "stage": stage})
            elif looks % _LOOKS_OF_LEADER == 0 and core.members()["leader"] == node_id:
                await _lead_on(core, view)
        except IdentityError as error:
            _log.error("this server can't apply the CA rotation's current stage", why=str(error))
        except ZLayerError as error:
            _log.debug("the CA rotation can't advance yet", why=str(error))


def take_stage(authority: Authority, folder: Path, view: CaView) -> bool:
    """Bring the authority to where the cluster is; return whether that was a change.

    Raises:
        IdentityError: its files can't be written, or it is of neither CA.
    """
    rotation = view["rotation"]
    if rotation is None:
        # None since this cluster began: whatever the operator put there is right.
        return bool(view["certificate"]) and authority.trust(folder, [])
    ca = NextCa(
        previous=rotation["previous"], next=rotation["next"], sealed_key=rotation["sealed_key"]
    )
    if rotation["stage"] == "trust":
        return authority.trust(folder, [ca.previous, ca.next])
    return authority.sign_with_next(folder, ca)


async def _lead_on(core: Server, view: CaView) -> None:
    """Go on to the next stage once nobody is missing."""
    rotation = view["rotation"]
    waiting = core.ca_waiting()
    if rotation is not None and not any(waiting.values()):
        await core.propose({"type": "advance_ca_rotation", "stage": rotation["stage"]})
