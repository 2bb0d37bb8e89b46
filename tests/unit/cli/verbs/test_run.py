"""`zlayerd run`: which file `--requirements` means."""

from __future__ import annotations

from pathlib import Path

import pytest
import typer

from zlayer_native.cli.verbs.job.run import _requirements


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
    assert _requirements(given, Path(artifact) if artifact else None) == meant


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
        assert _requirements(str(tmp_path / "r.txt"), None) == meant
        return
    with pytest.raises(typer.BadParameter, match=meant):
        _requirements(str(tmp_path / "r.txt"), None)
