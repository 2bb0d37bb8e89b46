"""Options that are given twice, and secrets and tokens with a byte order mark."""

from pathlib import Path

import httpx
import pytest

from tests.unit.cli.fake_cluster import FakeCluster
from tests.unit.cli.running import Zlayerd
from zlayer_native.cli.token_lookup import read_line
from zlayer_native.enrollment.token_source import TokenSource
from zlayer_native.node.daemon.settings import resolve_config
from zlayer_native.node.daemon.worker_options import parse_options

BOM = "\ufeff"


def test_a_dropped_value_is_not_dropped_silently(zlayerd: Zlayerd) -> None:
    done = zlayerd("service", "ls", "-o", "json", "--output=name")
    assert done.err.startswith("warning: --output is given 2 times; only the last is used\n")
    assert "warning" in zlayerd("status", "--timeout", 1, "--timeout", 2).err
    assert "warning" not in zlayerd("node", "ls", "-l", "a=b", "-l", "c=d").err


@pytest.mark.parametrize(
    ("words", "told"),
    [
        ("srun hostname", "Did you mean `zlayerd run`?"),
        ("logs web", "`zlayerd service logs` or `zlayerd job logs`"),
        ("run --array 0-3 true", "--count"),
        ("run -n 0-3 true", "'0-3' is not a number of tasks"),
    ],
)
def test_the_habits_of_other_tools_get_a_pointer(zlayerd: Zlayerd, words: str, told: str) -> None:
    assert told in " ".join(zlayerd(*words.split(), code=2).err.split())


def test_a_daemon_warns_of_dropped_values(capsys: pytest.CaptureFixture[str]) -> None:
    given = parse_options(["-c", "a", "--config", "b", "--server", "x", "--server", "y"])
    assert (given.config, given.servers) == ("b", ["x", "y"])
    assert resolve_config(None, {}, ["name=a", "name=b"], implied={}, env={}).config.name == "b"
    assert capsys.readouterr().err.splitlines() == [
        "warning: --config is given 2 times; only the last is used",
        "warning: --set name is given 2 times; only the last is used",
    ]


def test_a_secret_may_have_a_byte_order_mark(
    zlayerd: Zlayerd, cluster: FakeCluster, tmp_path: Path
) -> None:
    marked = f"{BOM}{cluster.secret}\r\n"
    zlayerd("status", "--token-file", "-", stdin=marked)
    zlayerd.monkeypatch.delenv("ZLAYER_TOKEN_FILE")
    zlayerd.monkeypatch.setenv("ZLAYER_TOKEN", marked)
    zlayerd("status")
    headers = {b"authorization": f"Bearer {marked.strip()}".encode()}
    assert httpx.get(f"{cluster.url}/metrics", headers=headers, trust_env=False).is_success
    (tmp_path / "wide").write_text(cluster.secret, encoding="utf-16")
    assert "is UTF-16" in zlayerd("status", "--token-file", tmp_path / "wide", code=5).err


def test_a_token_may_have_a_byte_order_mark(tmp_path: Path) -> None:
    assert TokenSource(line=f"{BOM}zlt1abc\r\n").read(tmp_path) == "zlt1abc"
    assert read_line(f"{BOM}zlt1abc\r") == "zlt1abc"
