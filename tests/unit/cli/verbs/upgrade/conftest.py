import contextlib
from collections.abc import Callable
from pathlib import Path
from types import SimpleNamespace

import pytest

from tests.unit.cli.running import Done, Zlayerd
from tests.unit.cli.verbs.upgrade.fakes import NEW, OLD, FakeFleet, FakeMachines, make_wheel
from zlayer_native.cli.verbs.upgrade import command, daemons, finishing, procedure, restarts
from zlayer_native.client.http.connection import Remote

Upgrade = Callable[..., Done]


@pytest.fixture
def fleet(request: pytest.FixtureRequest) -> FakeFleet:
    return FakeFleet(servers=getattr(request, "param", 3))


@pytest.fixture
def upgrade(alone: Zlayerd, fleet: FakeFleet, tmp_path: Path) -> Upgrade:
    """Runs the verb, where `OLD` and `NEW` stand for wheels. `fleet.changes` is of the last run."""
    patch = alone.monkeypatch
    patch.chdir(tmp_path)
    patch.setattr(Remote, "connect", lambda _: contextlib.nullcontext(fleet))
    for module in (daemons, procedure, restarts):
        patch.setattr(module, "time", fleet)
    patch.setattr(command, "Machines", lambda _, wheel, __: FakeMachines(fleet, str(wheel.build)))

    def run(*words: object, code: int = 0, answer: str = "") -> Done:
        """With an `answer`, the command runs on a terminal."""
        system = SimpleNamespace(stdin=SimpleNamespace(isatty=lambda: bool(answer)))
        for module in (command, finishing):
            patch.setattr(module, "sys", system)
        fleet.changes.clear()
        arguments = (make_wheel(tmp_path, word) if word in (OLD, NEW) else word for word in words)
        return alone("upgrade", *arguments, stdin=answer, code=code)

    return run
