"""Replicas whose logs are cut, rotated, replaced and out of reach, as a seed decides."""

import codecs
import random
import re
from dataclasses import dataclass, field
from typing import Any

from tests.unit.model.services.fake_services import replica_view
from zlayer_native.errors import Refused, ServiceNotFound

STREAMS = ("stdout", "stderr")


@dataclass
class Log:
    """The log of a replica. A position is the number of a record."""

    slot: int
    fence: int
    records: list[tuple[int, str, bytes]] = field(default_factory=list)
    #: What the program has printed, and the guard has not read yet.
    pipes: dict[str, bytes] = field(default_factory=lambda: dict.fromkeys(STREAMS, b""))
    oldest: int = 0
    has_ended: bool = False
    is_lost: bool = False

    @property
    def node(self) -> str:
        return f"node-{self.fence}"

    def written(self, stream: str) -> str:
        data = b"".join(data for _, of, data in self.records if of == stream)
        return codecs.utf_8_decode(data, "replace", self.has_ended)[0]

    def view(self) -> dict[str, Any]:
        view = replica_view(
            "web", self.slot, fence=self.fence, node_id=self.fence, node_name=self.node
        )
        return {key: value for key, value in view.items() if key != "state" or not self.has_ended}


def record_document(at_ms: int, stream: str, data: bytes) -> dict[str, Any]:
    """A record as the core hands it over."""
    head = re.match(rb"[\x80-\xbf]{0,3}", data)[0]  # type: ignore[index]
    tail = data[codecs.utf_8_decode(data, "replace", False)[1] :]
    text = data.decode(errors="replace")
    return {"at_ms": at_ms, "stream": stream, "text": text, "head": [*head], "tail": [*tail]}


class TroubledLogs:
    """Answers a core's requests; something happens before each of the first `steps` ones.

    Once a reader has had all that is left, the replicas write their last lines and the service is
    removed, which ends `--follow`.
    """

    project = "default"

    def __init__(self, seed: int, steps: int) -> None:
        self.random = random.Random(seed)
        self.steps = steps
        self.troubles = self.random.sample(["rotate", "replace", "lose", "fail"], seed % 5)
        self.logs = [Log(slot, fence=slot + 1) for slot in range(2)]
        self.present, self.former = dict(enumerate(self.logs)), dict[int, Log]()
        self.lines = self.idle_looks = self.replaced = 0
        self.is_lasting = False

    def step(self) -> None:
        log = self.random.choice([*self.present.values()])
        self.write(log)
        trouble = self.random.choice([*self.troubles, *[""] * 20])
        if trouble == "rotate":
            log.oldest = self.random.randrange(log.oldest, len(log.records))
        elif trouble in ("replace", "lose") and self.replaced < 2:
            self.replaced += 1
            log.has_ended, log.is_lost = True, trouble == "lose"
            self.logs.append(Log(log.slot, fence=len(self.logs) + 1))
            self.former[log.slot], self.present[log.slot] = log, self.logs[-1]

    def write(self, log: Log) -> None:
        for _ in range(self.random.randint(1, 4)):
            stream = self.random.choice(STREAMS)
            while len(log.pipes[stream]) < 30:
                self.lines += 1
                log.pipes[stream] += f"<{self.lines} é€😀>\n".encode()
            cut = self.random.choice([1, 2, self.random.randint(3, 30)])
            at_ms = self.lines + self.random.randint(0, 5)  # A clock may go back.
            log.records.append((at_ms, stream, log.pipes[stream][:cut]))
            log.pipes[stream] = log.pipes[stream][cut:]

    def expect_stream(self, node_id: int, number: int) -> int:
        raise Refused("its worker does not support streams", code="older_worker")

    async def admin_request(self, request: dict[str, Any]) -> Any:
        return self.ask(request)

    def ask(self, request: dict[str, Any]) -> Any:
        if "service" in request:
            answer = self.show()
        else:
            answer = self.read(request["read_logs"]["fence"], request["read_logs"]["cursor"])
        if self.steps > 0:
            self.steps -= 1
            self.step()
        return answer

    def show(self) -> dict[str, Any]:
        self.replaced = 0
        self.idle_looks += self.steps == 0
        if self.idle_looks > 2 and not self.is_lasting:
            for log in self.present.values():
                self.write(log)
                log.has_ended = True
            raise ServiceNotFound("there is no service web", code="service_not_found")
        return {
            "replicas": [log.view() for log in self.present.values()],
            "former": [log.view() for log in self.former.values()],
        }

    def read(self, fence: int, cursor: int) -> dict[str, Any] | None:
        log = self.logs[fence - 1]
        empty = {"fence": 0, "next": 0, "skipped": 0, "ended": False, "error": "", "records": []}
        if log.is_lost:
            return None
        if self.steps and "fail" in self.troubles and self.random.random() < 0.2:
            # With position 0, as a server of release 274068e relays it.
            return {**empty, "error": "the worker does not answer"}
        first = min(max(cursor, log.oldest), len(log.records))
        records = log.records[first : first + self.random.randint(1, 12)]
        if records:
            self.idle_looks = 0
        return {
            **empty,
            "fence": fence,
            "next": first + len(records),
            "skipped": max(0, log.oldest - cursor),
            "ended": log.has_ended and not records,
            "records": [record_document(*record) for record in records],
        }
