"""The runner's interface to private networks. The rest is imported only if a node has one."""

import json
from collections.abc import Mapping, Sequence

from zlayer_native.model.generated.session import NetworkReport, NewReplica, ReplicaStatus
from zlayer_native.replicas.additions import HOSTS, Additions
from zlayer_native.replicas.driver import CannotStart
from zlayer_native.replicas.isolation.bulkhead import activity
from zlayer_native.replicas.network.loopback import from_inside
from zlayer_native.replicas.network.places import Places
lazy from zlayer_native._bridge.session import Session
lazy from zlayer_native.replicas.network.hub import Hub
lazy from zlayer_native.replicas.network.map_poller import Keeper, ProcessDriver


class Networks:
    """Runs a `Keeper` while a replica needs a private network, or the node has remains of one."""

    def __init__(self, session: Session, driver: ProcessDriver, private_key: str) -> None:
        self._session, self._driver = session, driver
        self._private_key = private_key
        self._places = Places(driver.folder)
        self._keeper: Keeper | None = None
        self._has_checked = False

    @property
    def report(self) -> NetworkReport | None:
        """The map that this node has loaded and the state of its tunnels, for the leader."""
        return self._keeper.report if self._keeper else None

    async def follow(self, *, is_needed: bool) -> None:
        """Start or stop the background work. Called in each step."""
        if is_needed or ((self._keeper or not self._has_checked) and self._places.are_in_use()):
            self._open()
        elif self._keeper:
            await self.close(removes=True)
        self._has_checked = True

    async def attach(self, replica: NewReplica, additions: Additions) -> Additions:
        """Wait for a replica's namespace, and add its address and its host name.

        Raises:
            CannotStart: it has no namespace. It never falls back to the node's network.
        """
        variables = {**additions.variables}
        needed: dict[str, str] = json.loads(variables.pop(HOSTS, "{}"))
        with activity(replica["fence"], "waiting for its network"):
            address, host = await self._open().attach(replica["fence"], needed)
        for name, needed_address in needed.items():
            variable = f"{name}_HOST".upper().replace("-", "_").replace(".", "_")
            if variables.get(variable) == needed_address:
                variables[variable] = from_inside(needed_address, host)
        hostname = self._open().hostname(replica["fence"])
        return additions._replace(variables=variables, private_address=address, hostname=hostname)

    def check_ports(self, replica: NewReplica) -> None:
        """Raise `CannotStart` while a fixed port of the replica is still published on this node.

        That happens while the node's network map lags behind the assignments.
        """
        fixed = {port["port"] for port in replica["spec"]["place"]["ports"]}
        if self._keeper and (held := fixed & self._keeper.held_ports):
            reason = f"waiting until port {min(held)} is no longer published"
            raise CannotStart(reason, is_early=True)

    def add_faults(self, statuses: Sequence[ReplicaStatus]) -> list[ReplicaStatus]:
        """Return the statuses, with each replica's network fault added to its detail."""
        if self._keeper is None:
            return [*statuses]
        faults, call = self._keeper.faults, self._driver.faults.call
        return [
            call(status["fence"], "checking its network", _with_fault, status, faults) or status
            for status in statuses
        ]

    async def close(self, *, removes: bool = False) -> None:
        """Stop the background work. The networks stay for the replicas, unless `removes`."""
        keeper = self._open() if removes and self._places.are_in_use() else self._keeper
        self._keeper = None
        if keeper is not None:
            await keeper.close(removes=removes)

    def _open(self) -> Keeper:
        if self._keeper is None:
            hub = Hub(self._places, self._driver.network, self._private_key)
            self._keeper = Keeper(self._session, self._driver, hub)
        return self._keeper


def _with_fault(status: ReplicaStatus, faults: Mapping[int, str]) -> ReplicaStatus:
    if (fault := faults.get(status["fence"])) is None:
        return status
    if status["state"] == "healthy" and status.get("cause") in (None, "version", "probe"):
        return {**status, "detail": fault[:250], "cause": "network"}
    # The fault may be why the program fails.
    return (
        {**status, "detail": f"{status['detail']}; {fault}"[:250]} if status["detail"] else status
    )
