"""`service logs` has everything or says where its gap is: in Python, and by CLI over HTTP."""

import asyncio
import copy
import json
from typing import Any, NoReturn
from unittest.mock import Mock

import pytest

from tests.unit.cli.running import Zlayerd
from tests.unit.model.jobs import fake_jobs
from tests.unit.model.services.fake_services import FakeServices
from tests.unit.model.services.troubled_logs import STREAMS, Log, TroubledLogs
from zlayer_native.api.operations import output as flow
from zlayer_native.api.operations.local_backend import LocalBackend
from zlayer_native.api.operations.logs import service_output as output
from zlayer_native.api.operations.logs import streamed_logs
from zlayer_native.api.operations.output import service_parts
from zlayer_native.api.routes import streams
from zlayer_native.client.connection import service_output
from zlayer_native.errors import JobNotFound, ServiceNotFound
from zlayer_native.model.text import text
from zlayer_native.system.processes import exits

#: Node, stream and text.
Line = tuple[str, str, str]


@pytest.fixture(autouse=True)
def small_parts_without_pauses(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(output, "_PART_CHARACTERS", 1_000)
    monkeypatch.setattr(flow, "_SERVICE_SECS", 0)
    monkeypatch.setattr(streamed_logs, "_POLL_SECS", 0)


@pytest.fixture
def serve(monkeypatch: pytest.MonkeyPatch) -> Any:
    """Have the API answer from these logs."""
    return lambda world: monkeypatch.setattr(FakeServices, "ask", staticmethod(world.ask))


async def followed_in_python(backend: Any) -> list[Line]:
    lines = service_output.read_lines(backend, "web", {}, follow=True, tail=None)
    found: list[Line] = []
    try:
        while True:
            line = await anext(lines)
            found.append((line.node, line.stream, line.text))
    except ServiceNotFound:
        return found


def check_replica(log: Log, lines: list[Line]) -> None:
    """Between two gaps stands exactly what was written, in order and once."""
    own = [(stream, line) for node, stream, line in lines if node == log.node]
    is_cut_off = any(f"fence {log.fence} was replaced" in line for _, _, line in lines) or (
        log.is_lost and ("missing", "its worker is not connected") in own
    )
    for stream in STREAMS:
        runs: list[list[str]] = [[]]
        for of, line in own:
            if of == stream:
                runs[-1].append(line)
            elif of == "missing" and "rotated away" in line:
                runs.append([])
        written, texts = log.written(stream), ["\n".join(run) for run in runs]
        if len(runs) == 1 and not is_cut_off:
            assert texts[0] == written.removesuffix("\n")
            continue
        texts = [one.strip("\ufffd") for one in texts]  # A gap may begin or end in a character.
        assert written.startswith(texts[0])
        assert is_cut_off or written.rstrip("\ufffd").removesuffix("\n").endswith(texts[-1])
        at = 0
        for one in texts:
            at = written.index(one, at) + len(one)


def test_a_follower_in_python_has_everything_or_is_told_of_each_gap() -> None:
    told = set()
    for seed in range(150):
        world = TroubledLogs(seed, steps=100)
        lines = asyncio.run(followed_in_python(LocalBackend(world)))
        missing = [line for _, stream, line in lines if stream == "missing"]
        told |= {line.split()[-1] for line in missing}
        assert world.troubles or not missing, f"seed {seed}"
        for log in world.logs:
            try:
                check_replica(log, lines)
            except (AssertionError, ValueError) as error:
                raise AssertionError(f"seed {seed}, fence {log.fence}") from error
    assert told == {"away", "connected", "answer", "end"}, "every kind of trouble was met"


@pytest.mark.parametrize("seed", range(1, 9))
def test_the_command_follows_as_python_does(
    zlayerd: Zlayerd, serve: Any, monkeypatch: pytest.MonkeyPatch, seed: int
) -> None:
    sent = []

    async def recorded(*arguments: Any, **options: Any) -> Any:
        async for part in service_parts(*arguments, **options):
            sent.append(copy.deepcopy(part))
            yield part

    async def repeated(*_: Any) -> Any:
        for part in sent:
            yield part
        raise ServiceNotFound("there is no service web")

    monkeypatch.setattr(streams, "service_parts", recorded)
    serve(TroubledLogs(seed, steps=60))
    done = zlayerd("service", "logs", "web", "-f", "-o", "json", code=exits.NOT_FOUND)
    expected = asyncio.run(followed_in_python(Mock(output=repeated)))
    assert len(expected) > 20
    documents = map(json.loads, done.out.splitlines())
    lines = [(one["node_name"], one["stream"], one["text"]) for one in documents]
    assert lines == [line for line in expected if line[1] != "missing"]
    notes = [line.partition(": ")[2] for line in done.err.splitlines() if line.startswith("web")]
    assert notes == [line for _, stream, line in expected if stream == "missing"]


def quiet_world() -> TroubledLogs:
    world = TroubledLogs(seed=0, steps=0)
    world.is_lasting = True
    world.logs[0].records = [(n, "stdout", b"%d\n" % n) for n in range(100)]
    return world


def test_the_exit_code_says_whether_output_is_missing(zlayerd: Zlayerd, serve: Any) -> None:
    serve(world := quiet_world())
    done = zlayerd("service", "logs", "web")
    assert (done.code, done.err, len(done.out.splitlines())) == (exits.OK, "", 100)

    world.logs[0].oldest = 10
    done = zlayerd("service", "logs", "web")
    assert (done.code, done.err) == (exits.OK, "web.0: 10 bytes of its log were rotated away\n")

    world.logs[1].is_lost = True
    done = zlayerd("service", "logs", "web", code=exits.DEGRADED)
    assert len(done.out.splitlines()) == 90

    world.logs[1].is_lost = False
    world.logs[1].records = [(1, "guard", b"7 bytes of output were dropped: disk full")]
    done = zlayerd("service", "logs", "web", code=exits.DEGRADED)
    assert "web.1: 7 bytes of output were dropped: disk full\n" in done.err


def test_rotation_is_a_gap_only_within_the_time_that_is_asked_for(
    zlayerd: Zlayerd, serve: Any
) -> None:
    serve(world := quiet_world())
    world.logs[0].oldest = 10
    done = zlayerd("service", "logs", "web", "--since", "1h")
    assert (done.code, done.err) == (exits.OK, "")
    world.logs[0].records[10] = (1 << 50, "stdout", b"recent\n")
    done = zlayerd("service", "logs", "web", "--since", "1h", code=exits.DEGRADED)
    assert "rotated away" in done.err


def test_without_follow_it_ends_though_replicas_never_stop_writing(
    zlayerd: Zlayerd, serve: Any
) -> None:
    serve(world := quiet_world())
    world.steps = 2_000
    done = zlayerd("service", "logs", "web")
    assert (done.code, world.steps > 0) == (exits.OK, True)
    assert "web.0 | 99" in done.out


@pytest.mark.parametrize("lines", ["a\n\nb", "a\tb\r\n\x1b[2J\x7f", "é\u00a0\n\u202e\u2028\\n"])
def test_lines_are_escaped_together_as_they_are_one_by_one(lines: str) -> None:
    assert text.plain_lines(lines).split("\n") == [*map(text.plain, lines.split("\n"))]


def test_the_logs_of_a_removed_service_are_said_to_be_gone(zlayerd: Zlayerd) -> None:
    def no_job(name: str) -> NoReturn:
        raise JobNotFound(f"there is no job {name}", code="job_not_found")

    zlayerd.monkeypatch.setattr(fake_jobs, "job_view", no_job)
    done = zlayerd("service", "logs", "gone", code=exits.NOT_FOUND)
    assert "if the service was removed, its logs went with it" in done.err
    assert done.err.startswith("error: there is no service gone\n")
