"""`zlayerd run`: which file `--requirements` means, and how long it is kept."""

from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest
import typer

from zlayer_native.cli.verbs.job import local_files, removing, results
from zlayer_native.cli.verbs.job.run_keys import (
    requirements_of,
    resolve_node_and_like,
    retention_keys,
)


@pytest.mark.parametrize(
    ("file", "artifact", "meant"),
    [
        ("app/needs.txt", None, ["six"]),
        ("needs.txt", "app", "needs.txt"),
        ("app/needs.txt", "app", "needs.txt"),
        ("{here}/app/needs.txt", "./app", "needs.txt"),
        ("app/needs.txt", ".", "app/needs.txt"),
        ("app/both.txt", "app", "app/both.txt"),  # The path in the artifact comes first.
        ("outside.txt", "app", "outside.txt"),
        ("app/needs.txt", "app.tar", "app/needs.txt"),
    ],
)
def test_requirements_are_found_in_the_artifact_or_by_their_local_path(
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    file: str,
    artifact: str | None,
    meant: str | list[str],
) -> None:
    monkeypatch.chdir(tmp_path)
    Path("app/app").mkdir(parents=True)
    for name in ("app/needs.txt", "app/both.txt", "app/app/both.txt", "outside.txt", "app.tar"):
        Path(name).write_text("six  # A comment.\n")
    given = file.format(here=Path.cwd())
    assert requirements_of(given, Path(artifact) if artifact else None) == meant


@pytest.mark.parametrize(
    ("data", "meant"),
    [
        (b"# r\xe9el\rsix\rattrs\r", ["six", "attrs"]),
        ("six\r\n".encode("utf-16"), ["six"]),
        (b"--index-url https://index.test\nsix", "r.txt"),  # The file is the artifact.
        (b"six==1 \\\n  --hash=sha256:0", "r.txt"),
        (b"-r base.txt", "add --artifact"),
        (b"six\nr\xe9el", "line 2"),
    ],
)
def test_a_local_file_is_read_as_it_was_saved(tmp_path: Path, data: bytes, meant: object) -> None:
    (tmp_path / "r.txt").write_bytes(data)
    if " " not in meant:
        assert requirements_of(str(tmp_path / "r.txt"), None) == meant
        return
    with pytest.raises(typer.BadParameter, match=meant):
        requirements_of(str(tmp_path / "r.txt"), None)


@pytest.mark.parametrize(
    ("given", "is_detached", "times"),
    [(None, False, ("1h", "7d")), ("30d", True, ("1d", "30d")), ("2h", True, ("7200s", "2h"))],
)
def test_keep_for_is_also_the_longest_time_of_a_run_without_results(
    given: str | None, is_detached: bool, times: tuple[str, str]
) -> None:
    keys = retention_keys(given, is_detached=is_detached)
    assert (keys["keep_for"], keys["keep_results_for"]) == times


def test_hints_touch_no_absolute_path_since_its_mount_may_hang(monkeypatch):
    monkeypatch.setattr(local_files.os.path, "isfile", is_file := Mock(return_value=False))
    words = ["/nfs/tool", "job.sh", "/nfs/data"]
    local_files.note_directives(words)
    local_files.note_backslashes(words)
    local_files.note_not_shipped(words)
    assert {call.args[0] for call in is_file.call_args_list} == {"job.sh"}


def test_a_removal_names_the_owners_if_there_are_several():
    jobs = [{"name": owner[0], "owner": owner, "active_runs": 0} for owner in ("lee", "kim")]
    assert removing._question(jobs) == "Remove 2 jobs (l, k) of 2 owners (kim, lee)?"
    assert removing._question(jobs[:1]) == "Remove job l?"


@pytest.mark.parametrize(("given", "network"), [({}, "shop"), ({"network": ["back"]}, ["back"])])
def test_like_takes_the_network_but_no_names_or_published_ports(
    given: dict[str, object], network: object
) -> None:
    service = {"image": "web", "ports": {}, "network": "shop", "aliases": ["a"], "publish": ["80"]}
    job = {"env": {}, "env_from_secret": {}, **given}
    resolve_node_and_like(Mock(services_show=lambda _: {"spec": service}), job, None, "web")
    assert job["network"] == network
    assert not job.keys() & {"aliases", "publish"}


@pytest.mark.parametrize(
    ("kept", "reason"),
    [({"outputs": 1}, "fetching the outputs shortens"), ({"checkpoints": 1}, "has checkpoints")],
)
def test_the_retention_of_results_has_a_reason(
    capsys: pytest.CaptureFixture[str], kept: dict[str, int], reason: str
) -> None:
    run: Any = {"run": 1, "count": 1, "ended_ms": 1, "kept_until_ms": 3_600_000, **kept}
    results.note("train", run)
    assert reason in capsys.readouterr().err
