"""Consistency of reads: whether a response reflects every write that was acknowledged before.

Each GET route declares its kind of `Reads`. A response that may lack such a write has the header
`zlayer-consistency: stale`.
"""

import enum
from typing import Annotated, Literal

from zlayer_native._bridge.server import Server
from zlayer_native.api.messages.fields import Expected
from zlayer_native.api.messages.parsing import Parameters

HEADER = "zlayer-consistency"
STALE = {HEADER: "stale"}


class Reads(enum.Enum):
    """Where a route gets its data. The table in `docs/reference/http.md` lists these values."""

    #: From the leader, or from this server after it has caught up with the leader.
    LINEARIZABLE = "linearizable"
    #: As `LINEARIZABLE`; without a leader, from this server's state.
    LEADER_FIRST = "leader-first"
    #: From this server's feed of services, after a limited wait for the feed to catch up.
    FEED = "feed"
    #: As `LOCAL`, or as `LINEARIZABLE` if the parameter `consistency` asks for that.
    SELECTABLE = "selectable"
    #: From this server's state.
    LOCAL = "local"
    #: From an index or cache that is refreshed in the background.
    CACHED = "cached"
    #: The response does not depend on the cluster's state.
    NOTHING = "none"

    @property
    def is_always_stale(self) -> bool:
        """Whether every response of the route must be marked as stale."""
        return self in (Reads.LOCAL, Reads.CACHED)


def stale_if(is_stale: bool) -> dict[str, str]:
    """Return the header that marks a response as stale, or no header."""
    return dict(STALE) if is_stale else {}


class Consistency(Parameters):
    """The parameter of reads that can wait until they see all acknowledged writes."""

    #: `linearizable` waits until the response reflects every write acknowledged earlier, and fails
    #: while there is no leader.
    consistency: Annotated[Literal["stale", "linearizable"], Expected("stale or linearizable")] = (
        "stale"
    )


async def wait_until_fresh(query: Consistency, core: Server) -> dict[str, str]:
    """Catch up if the query asks for that; return the header that names the consistency.

    Raises:
        NoLeader: the level is linearizable, and there is no leader.
    """
    if query.consistency == "linearizable":
        await core.read_barrier()
    return {HEADER: query.consistency}
