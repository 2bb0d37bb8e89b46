"""Polls the servers for the node's network map, and applies it to the hub."""

import asyncio
import contextlib
import functools
import json
import time
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Protocol

from zlayer_native.errors import ZLayerError
from zlayer_native.replicas.driver import CannotStart, Driver
from zlayer_native.replicas.isolation.bulkhead import Bulkhead
from zlayer_native.replicas.isolation.faults import log_if_unexpected, text_of
from zlayer_native.replicas.network.hub import Hub, Outcome, Wanted
from zlayer_native.replicas.network.loopback import from_inside, on_loopback
from zlayer_native.replicas.network.reachability import (
    network_report,
    peers_to_avoid,
    without_targets_on,
)
from zlayer_native.replicas.network.rules import LoopbackPort
from zlayer_native.replicas.status import NODE_FAULT
from zlayer_native.system.backoff import backoff
from zlayer_native.system.log import get_logger
from zlayer_native.system.supervision import restarted, spawn
lazy from zlayer_native._bridge.session import Session
lazy from zlayer_native.model.generated.network_map import NetworkMap
lazy from zlayer_native.model.generated.session import NetworkReport
lazy from zlayer_native.replicas.settings import NetworkSettings

#: Seconds between checks of the host's rules and of the tunnel. This bounds the outage after those
#: rules are flushed; each check starts a few processes.
CHECK_SECS = 3.0
#: Seconds until the first look for the answer of an unconfirmed peer. Each further wait is twice
#: as long.
_CONFIRM_SECS = 0.05
#: Seconds before the servers are asked again after an error.
_RETRY_SECS = 1.0
#: Seconds without an answer after which the map may be out of date. A server confirms it every 5 s,
#: and this outlasts an election and a change of server.
_STALE_SECS = 30.0
#: Timeout in seconds for applying the network map, and the shorter one that holds when this process
#: ends.
_APPLY_SECS, _END_SECS = 120.0, 20.0


_log = get_logger("zlayer_native.replicas.network.keeper")


class ProcessDriver(Driver, Protocol):
    """A driver whose replicas are processes; `folder` is its guard's."""

    folder: Path
    network: "NetworkSettings"

    def main_pids(self) -> dict[int, int]:
        """Return the id of the main process of each replica that has one, by fence."""


class Keeper:
    """Keeps the hub up to date in the background, from its creation until `close`."""

    def __init__(self, session: Session, driver: ProcessDriver, hub: Hub) -> None:
        self._session, self._driver, self._hub = session, driver, hub
        self._map: NetworkMap | None = None
        self._confirmed_at = time.monotonic()
        self._poll_error = ""
        self._stale_faults: dict[int, str] = {}
        self._needed: dict[str, dict[str, str]] = {}
        #: The state that was last applied to the hub, and the result of applying it.
        self._tried: Wanted | None = None
        self._outcome = Outcome()
        #: The peers that get no new connections, by the addresses of their hubs.
        self._avoided: set[str] = set()
        #: The report for the leader; None while this node can't follow the map.
        self.report: NetworkReport | None = None
        self._is_due, self._round_ended = asyncio.Event(), asyncio.Event()
        self._tasks = [
            spawn(restarted(name)(work)(), f"zlayer-{name}")
            for name, work in (("network-map", self._follow), ("network-hub", self._keep))
        ]

    @property
    def faults(self) -> dict[int, str]:
        """The network fault of each replica that has one, by fence."""
        return self._stale_faults | self._outcome.faults | self._outcome.refusals

    @property
    def held_ports(self) -> set[int]:
        """The TCP ports of the node that are reserved, as of the last round."""
        published = self._tried["map"]["published"] if self._tried else ()
        held = (port["declared"] for port in published if not port["is_inherited"])
        return {port["port"] for port in held if not port.get("udp")}

    def hostname(self, fence: int) -> str | None:
        """Return the host name of an attached replica; None if it keeps the node's."""
        replicas = self._tried["map"]["replicas"] if self._tried else ()
        return next((local.get("hostname") for local in replicas if local["fence"] == fence), None)

    async def attach(self, fence: int, needed: Mapping[str, str]) -> tuple[str, str]:
        """Wait until a replica's network namespace is ready; return its address and its host's.

        Raises:
            CannotStart: the node can't provide one now, or can't publish its ports.
        """
        while True:
            tried, outcome = self._tried, self._outcome
            if fence in outcome.refusals:
                raise CannotStart(outcome.refusals[fence], cause="unsupported")
            if fence in outcome.attached and tried and (node := tried["map"]["node"]):
                names = {
                    name: from_inside(address, node["host"]) for name, address in needed.items()
                }
                if tried["needed"].get(str(fence), {}) == names:
                    return outcome.attached[fence], node["host"]
                self._needed[str(fence)] = names
                self._is_due.set()
            elif fence in outcome.faults:
                reason = f"{NODE_FAULT}its network: {outcome.faults[fence]}"
                raise CannotStart(reason, is_early=True, cause="node")
            await self._round_ended.wait()

    async def close(self, *, removes: bool = False) -> None:
        """Stop the background work. The hub is left to the next process, unless `removes`."""
        for task in self._tasks:
            task.cancel()
        await asyncio.wait(self._tasks)
        try:
            if removes:
                await self._call(functools.partial(self._hub.remove, self._alive()), _END_SECS)
            await self._call(self._hub.close, _END_SECS)
        except OSError as error:
            _log.warning("a part of the private networks stays on this node", why=str(error))

    async def _follow(self) -> None:
        digest, text = 0, b""
        while True:
            try:
                with contextlib.closing(self._session.client()) as client:
                    page = await client.replica_material(0, {"network_map": (digest, len(text))})
            except ZLayerError as error:
                _log.debug("keeping the last map of the private networks", why=str(error))
                # Ask for the whole map next, so that the first reachable server answers at once.
                text, self._poll_error = b"", str(error)
                await asyncio.sleep(_RETRY_SECS)
                continue
            self._confirmed_at, self._poll_error = time.monotonic(), ""
            if page:
                head, _, part = page.partition(b"\n")
                new_digest, length = map(int, head.split())
                text = text + part if new_digest == digest else part
                digest = new_digest
                if len(text) == length:
                    self._map = json.loads(text)
                    self._is_due.set()

    async def _keep(self) -> None:
        if saved := await self._call(self._hub.adopt):
            self._map = self._map or saved.get("received", saved["map"])
            self._avoided = {*saved.get("avoided", ())}
            self._needed = saved["needed"] | self._needed
        check_at = time.monotonic() + CHECK_SECS
        confirm_delays = backoff(_CONFIRM_SECS, CHECK_SECS)
        while True:
            if self._is_due.is_set() or not self._outcome.unanswered:
                confirm_delays = backoff(_CONFIRM_SECS, CHECK_SECS)
            self._is_due.clear()
            if is_check := time.monotonic() >= check_at:
                check_at = time.monotonic() + CHECK_SECS
            if self._map is not None:
                await self._apply(self._map, is_check=is_check)
            pause_secs = max(0.0, check_at - time.monotonic())
            if self._outcome.unanswered:
                pause_secs = min(pause_secs, next(confirm_delays))
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(pause_secs):
                    await self._is_due.wait()

    async def _apply(self, network_map: NetworkMap, *, is_check: bool) -> None:
        fences = {replica["fence"] for replica in network_map["replicas"]}
        self._needed = {key: names for key, names in self._needed.items() if int(key) in fences}
        wanted: Wanted = {"map": network_map, "needed": {**self._needed}}
        if self._avoided:
            wanted["map"] = without_targets_on(self._avoided, network_map)
            wanted["received"] = network_map
            wanted["avoided"] = sorted(self._avoided)
        local = filter(None, map(on_loopback, self._session.servers))
        servers = [LoopbackPort(*server) for server in local]
        before = self.faults
        work = functools.partial(self._hub.apply, wanted, self._alive(), servers, is_check=is_check)
        try:
            self._outcome = await self._call(work)
        except Exception as error:
            self._outcome = Outcome(faults=_fault_for_all(network_map, text_of(error)))
            if self.faults != before:
                log_if_unexpected(error)
        self._tried = wanted
        self._stale_faults = self._faults_if_stale(network_map)
        self._follow_pings(network_map)
        self._round_ended.set()
        self._round_ended.clear()
        for reason in {*self.faults.values()} - {*before.values()}:
            _log.warning("a private network has a fault", why=reason)
        if self.faults != before or not (is_check or fences):
            self._driver.changed.set()

    def _follow_pings(self, network_map: NetworkMap) -> None:
        """Update the report and the avoided peers after a round."""
        report = None
        if (unanswered := self._outcome.unanswered) is not None:
            report = None if self._stale_faults else network_report(network_map, unanswered)
            if (avoided := peers_to_avoid(self._avoided, unanswered)) != self._avoided:
                self._avoided = avoided
                self._is_due.set()
        if report != self.report:
            self.report = report
            self._driver.changed.set()

    def _faults_if_stale(self, network_map: NetworkMap) -> dict[int, str]:
        if time.monotonic() - self._confirmed_at < _STALE_SECS:
            return {}
        reason = self._poll_error or "its server does not answer"
        return _fault_for_all(network_map, f"the node's network rules may be out of date: {reason}")

    def _alive(self) -> dict[int, int | None]:
        pids = self._driver.main_pids()
        return {fence: pids.get(fence) for fence in self._driver.live_names()}

    async def _call[T](self, work: Callable[[], T], secs: float = _APPLY_SECS) -> T:
        bulkhead = Bulkhead("", claims=[f"hub {self._driver.folder}"])
        return await bulkhead.call("changing the private networks", work, secs=secs)


def _fault_for_all(network_map: NetworkMap, reason: str) -> dict[int, str]:
    fences = [replica["fence"] for replica in network_map["replicas"]]
    return dict.fromkeys([*fences, *network_map["ingresses"]], reason)
