"""A server for the examples, and clients with the grants that each example names."""

import re
import shutil
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from tests.harness import Cluster, cluster

EXAMPLES = Path(__file__).parents[2] / "examples"


@pytest.fixture(scope="session")
def running(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    with cluster(tmp_path_factory.mktemp("examples")) as found:
        yield found


@pytest.fixture
def settings(running: Cluster, tmp_path: Path) -> Callable[[str], dict[str, object]]:
    """Makes an example's `CLUSTER`, with a token that allows what its text says and no more."""

    def make(example: str) -> dict[str, object]:
        (path,) = EXAMPLES.glob(f"{example}.*")
        allowed = re.findall(r"--allow\s+([\w:/-]+)", path.read_text())
        words = [word for grant in allowed for word in ("--allow", grant)]
        return {
            "servers": [f"127.0.0.1:{running.worker_port}"],
            "token_file": str(running.token(args=["--role", "client", *words])),
            "data_dir": str(tmp_path / "client"),
        }

    return make


@pytest.fixture
def copy_example(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Callable[[str], object]:
    """Copies an example, unchanged, into an empty working directory."""
    monkeypatch.chdir(tmp_path)
    return lambda example: shutil.copy(EXAMPLES / f"{example}.py", tmp_path)
