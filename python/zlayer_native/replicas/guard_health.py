"""The worker's reports on the guard itself: that it does not respond, or that it has died."""

import asyncio
import contextlib
import json
import time
from collections import Counter
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any

from zlayer_native.errors import ZLayerError
from zlayer_native.replicas.guard import GuardClient, GuardRefused
from zlayer_native.system.files.state_files import read_state, replace_file
from zlayer_native.system.log import get_logger
lazy from zlayer_native.model.generated.session import GuardDeath, NodeReport, Plan

#: Seconds between probes, and the timeout of each.
_PROBE_SECS = 5.0
#: Consecutive missed probes after which the guard counts as silent. A pause of this process causes
#: at most one miss.
_MISSES_MAX = 3
#: Seconds for which the node's reports keep mentioning that a guard died. This is longer than most
#: outages of the servers.
_DEATH_SECS = 3600.0

_log = get_logger(__name__)


class GuardHealth:
    """Probes the guard of a folder, and counts its deaths."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        #: How often replicas vanished without a recorded end, either together with their guard or
        #: after they had outlived it.
        self.losses = 0
        self._misses = 0
        self._death: GuardDeath | None = None
        self._died_at = 0.0
        #: How often each replica was started by guards that have since died, by fence. A new guard
        #: counts restarts from 0.
        self._earlier_starts: Counter[int] = Counter()
        self._file = folder / "restarts.json"
        with contextlib.suppress(OSError):
            stored = dict(read_state(self._file, list[tuple[int, int]]) or ())
            self._earlier_starts += Counter(stored)

    def note_death(self, pid: int, states: Mapping[int, Mapping[str, Any]]) -> None:
        """Count the death of a guard, whose replicas had these states, by fence."""
        killed = {
            fence: state
            for fence, state in states.items()
            if state["phase"] != "ended" and "is_survivor" not in state
        }
        for fence, state in killed.items():
            self._earlier_starts[fence] += state["restarts"] + 1
        self._save()
        self.losses += 1
        count = self._death["count"] + 1 if self._death else 1
        self._death = {"count": count, "pid": pid, "replicas": len(killed)}
        self._died_at = time.monotonic()

    def _save(self) -> None:
        with contextlib.suppress(OSError):  # On failure, the counts are only kept in memory.
            replace_file(self._file, json.dumps([*self._earlier_starts.items()]))

    def add_to(self, report: NodeReport, plan: Plan) -> None:
        """Add the guard's health and earlier restarts to the report on a plan."""
        if self._misses >= _MISSES_MAX:
            report["guard_silent"] = True
        if self._death and time.monotonic() - self._died_at < _DEATH_SECS:
            report["guard_death"] = self._death
        if not (starts := self._earlier_starts):
            return
        if gone := starts.keys() - plan["assigned"]:
            for fence in gone:
                del starts[fence]
            self._save()
        report["replicas"] = [
            {**status, "restarts": status["restarts"] + starts[status["fence"]]}
            for status in report["replicas"]
        ]

    async def watch(self, on_change: Callable[[bool], None]) -> None:
        """Probe until cancelled. `on_change` receives whether the guard is silent now."""
        while True:
            await asyncio.sleep(_PROBE_SECS)
            was_silent = self._misses >= _MISSES_MAX
            self._misses = self._misses + 1 if await self._probe_fails() else 0
            if self._misses == _MISSES_MAX:
                _log.warning("the guard does not answer", folder=str(self._folder))
                on_change(True)
            elif was_silent and not self._misses:
                _log.info("the guard answers again")
                on_change(False)

    async def _probe_fails(self) -> bool:
        """Return whether the guard fails to answer a greeting.

        The probe uses a new connection, so that it does not queue behind requests for replicas.
        """
        try:
            async with asyncio.timeout(_PROBE_SECS):
                guard = await GuardClient.connect(self._folder)
        except FileNotFoundError, ConnectionRefusedError, GuardRefused:
            return False  # There is no guard, or it responded with a refusal.
        except TimeoutError:
            return True
        except ZLayerError, OSError:
            # An error such as a full listen backlog counts as a miss only if the previous probe was
            # missed too.
            return self._misses > 0
        await guard.close()
        return False
