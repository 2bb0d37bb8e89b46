"""A server's part in a CA rotation: it applies each stage, and the leader advances the stages.

trust    every server and node trusts both CAs; the old one signs
sign     the next one signs; certificates of the old one are replaced
(none)   the next one is the only one
"""

import asyncio
from pathlib import Path

from zlayer_native._bridge.server import Server
from zlayer_native.errors import IdentityError, ZLayerError
from zlayer_native.identity.authority import Authority
from zlayer_native.identity.next_ca import NextCa
from zlayer_native.model.generated.views import CaView
from zlayer_native.node.cluster.port_identity import PortIdentity
from zlayer_native.system.log import get_logger
from zlayer_native.system.supervision import restarted

#: Seconds between polls of the rotation's state.
_POLL_SECS = 1.0
#: Number of polls between the leader's checks for members that have not applied the current stage.
#: Each check scans all nodes.
_POLLS_PER_ADVANCE = 3

_log = get_logger("zlayer_native.cluster.ca_rotation")


@restarted("rotation of the CA")
async def follow_ca_rotation(
    core: Server, authority: Authority, folder: Path, ports: PortIdentity, node_id: int
) -> None:
    """Follow rotations of the CA until cancelled.

    Args:
        core: a running core with a control log.
        authority: this server's authority.
        folder: folder of the authority's files.
        ports: certificates of this server's ports.
        node_id: id of this server.
    """
    polls = 0
    known: CaView | None = None
    while not core.is_stopped:
        await asyncio.sleep(_POLL_SECS)
        polls += 1
        try:
            view = core.ca()
            if view != known:
                # A server that is catching up may see a stage that is long over.
                await core.read_barrier()
                view = core.ca()
            elif view["rotation"] is None:
                continue
            rotation = view["rotation"]
            if await asyncio.to_thread(apply_stage, authority, folder, view):
                _log.info("the trusted CAs have changed", trusted=authority.fingerprints())
            await asyncio.to_thread(ports.refresh)
            known = view
            if rotation is None:
                continue
            if not view["is_taken"]:
                stage = rotation["stage"]
                await core.propose({"type": "note_server_ca", "id": node_id, "stage": stage})
            elif polls % _POLLS_PER_ADVANCE == 0 and core.members()["leader"] == node_id:
                await _advance_stage(core, view)
        except IdentityError as error:
            _log.error("this server can't apply the CA rotation's current stage", why=str(error))
        except ZLayerError as error:
            _log.debug("the CA rotation can't advance yet", why=str(error))


def apply_stage(authority: Authority, folder: Path, view: CaView) -> bool:
    """Apply the cluster's rotation stage to the authority; return whether anything changed.

    Raises:
        IdentityError: its files can't be written, or it is neither the previous nor the next CA.
    """
    rotation = view["rotation"]
    if rotation is None:
        # If the cluster has never rotated its CA, keep whatever the operator installed.
        return bool(view["certificate"]) and authority.trust(folder, [])
    ca = NextCa(
        previous=rotation["previous"], next=rotation["next"], sealed_key=rotation["sealed_key"]
    )
    if rotation["stage"] == "trust":
        return authority.trust(folder, [ca.previous, ca.next])
    return authority.sign_with_next(folder, ca)


async def _advance_stage(core: Server, view: CaView) -> None:
    """Advance to the next stage once every server and node has applied the current one."""
    rotation = view["rotation"]
    waiting = core.ca_waiting()
    if rotation is not None and not any(waiting.values()):
        await core.propose({"type": "advance_ca_rotation", "stage": rotation["stage"]})
