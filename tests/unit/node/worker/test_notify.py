"""What a daemon tells systemd."""

import asyncio
import contextlib
import os
import socket
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.patience import PATIENCE
from zlayer_native.node.daemon import notify


@pytest.fixture(params=["path", "abstract"])
def manager(
    request: pytest.FixtureRequest, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> Iterator[socket.socket]:
    """The socket that a service manager listens on."""
    name = str(tmp_path / "notify") if request.param == "path" else f"\0zlayer-{tmp_path}"
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as listener:
        listener.bind(name)
        listener.settimeout(PATIENCE)
        monkeypatch.setenv("NOTIFY_SOCKET", name.replace("\0", "@"))
        yield listener


def test_notifications_are_sent_to_systemd(manager: socket.socket):
    notify.still_starting(1.5)
    notify.ready("node 1000")
    notify.status("two\nlines")
    notify.stopping()
    told = [manager.recv(4096).decode() for _ in range(4)]
    assert told == [
        "EXTEND_TIMEOUT_USEC=1500000",
        "READY=1\nSTATUS=node 1000",
        "STATUS=two lines",
        "STOPPING=1",
    ]


@pytest.mark.parametrize("value", [None, "", "relative", "/no/such/socket"])
def test_without_systemd_nothing_happens(monkeypatch: pytest.MonkeyPatch, value: str | None):
    if value is None:
        monkeypatch.delenv("NOTIFY_SOCKET", raising=False)
    else:
        monkeypatch.setenv("NOTIFY_SOCKET", value)
    notify.ready()
    notify.stopping()


@pytest.mark.parametrize(
    ("usec", "pid", "secs"),
    [
        ("3000000", None, 3.0),
        pytest.param("3000000", str(os.getpid()), 3.0, id="its own"),
        ("3000000", "1", None),
        ("0", None, None),
        ("soon", None, None),
        (None, None, None),
    ],
)
def test_a_watchdog_is_fed_where_this_process_has_one(
    monkeypatch: pytest.MonkeyPatch, usec: str | None, pid: str | None, secs: float | None
):
    for name, value in (("WATCHDOG_USEC", usec), ("WATCHDOG_PID", pid)):
        monkeypatch.delenv(name, raising=False)
        if value is not None:
            monkeypatch.setenv(name, value)
    assert notify.watchdog_secs() == secs


async def test_the_watchdog_gets_no_sign_while_the_core_stands_still(
    manager: socket.socket, monkeypatch: pytest.MonkeyPatch
):
    monkeypatch.setenv("WATCHDOG_USEC", "30000000")
    monkeypatch.delenv("WATCHDOG_PID", raising=False)
    is_asked = asyncio.Event()
    sleeps: list[float] = []

    async def core_answers() -> None:
        if len(sleeps) == 2:
            is_asked.set()
            await asyncio.Event().wait()

    async def sleep(secs: float) -> None:
        sleeps.append(secs)

    feeding = asyncio.create_task(notify.feed_watchdog(core_answers, sleep))
    await is_asked.wait()
    feeding.cancel()
    assert sleeps == [10.0, 10.0]
    manager.settimeout(0)
    signs = []
    with contextlib.suppress(BlockingIOError):
        while True:
            signs.append(manager.recv(4096))
    assert signs == [b"WATCHDOG=1"] * 2
