"""Consistency of reads: `?consistency=stale` (the default) or `linearizable`.

A stale read answers at once with what the asked server knows, even without a leader. Before a
linearizable read the leader confirms its leadership and this server catches up with it; where that
fails the answer is 503, never old data. The header `zlayer-consistency` of the answer names the
level.
"""

from __future__ import annotations

from typing import Annotated, Literal

from zlayer_native._bridge.server import Server
from zlayer_native.api.messages.fields import Expected
from zlayer_native.api.messages.parsing import Parameters

HEADER = "zlayer-consistency"


class Consistency(Parameters):
    """Parameter of reads that can wait until they hold all that was acknowledged before."""

    #: `linearizable` waits until the response reflects every write acknowledged earlier, and fails
    #: while there is no leader.
    consistency: Annotated[Literal["stale", "linearizable"], Expected("stale or linearizable")] = (
        "stale"
    )


async def wait_until_fresh(query: Consistency, core: Server) -> dict[str, str]:
    """Wait as the query demands; return the header that names the level of the read that follows.

    Raises:
        NoLeader: the level is linearizable, and there is no leader.
    """
    if query.consistency == "linearizable":
        await core.read_barrier()
    return {HEADER: query.consistency}
