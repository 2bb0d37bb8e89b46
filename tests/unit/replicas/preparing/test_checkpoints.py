"""A checkpoint on its way out of one task's folder, and into the next one's."""

import errno
import stat
from pathlib import Path
from typing import Any

import pytest

from tests.folders import tree, write_tree
from zlayer_native.replicas.preparing.failure import Failure
from zlayer_native.replicas.preparing.outputs import collect
from zlayer_native.replicas.preparing.restoring import restore
from zlayer_native.system.archives import packing


def packed(folder: Path, patterns: list[str], **more: Any) -> Path | None:
    file = folder.with_suffix(".tar")
    fixed = {"fence": 1, "max_bytes": 1 << 20, "has_succeeded": False, "is_checkpoint": True}
    return collect(str(folder), patterns, str(file), None, **fixed, **more) and file


@pytest.mark.parametrize("patterns", [["ckpt/"], ["ckpt/*"], ["ckpt/**", "ckpt/new"], ["."], ["*"]])
def test_a_checkpoint_replaces_artifact_files_of_the_same_name(
    tmp_path: Path, patterns: list[str]
) -> None:
    left = write_tree(tmp_path / "left", {"code": "x", "ckpt/new/state": "7", "ckpt/best": "6"})
    (left / "ckpt/last").symlink_to("new")
    clean = write_tree(tmp_path / "clean", {"code": "x", "ckpt/best": "0", "ckpt/shipped": "0"})
    restore(str(packed(left, patterns)), str(clean), patterns, None, staging=str(tmp_path / "s"))
    assert (tree(clean), (tmp_path / "s").exists()) == (tree(left), False)


def test_a_checkpoint_is_not_written_through_an_escaping_link(tmp_path: Path) -> None:
    left, other = write_tree(tmp_path / "left", {"out/state": "7"}), tmp_path / "other"
    write_tree(other, {"state": "theirs"})
    (clean := tmp_path / "clean").mkdir()
    (clean / "out").symlink_to(other)
    file = str(packed(left, ["out/state"]))
    with pytest.raises(OSError, match="leads out of"):
        restore(file, str(clean), ["out/state"], None, staging=str(tmp_path / "s"))
    assert tree(other) == {"state": "theirs"}


def test_the_folders_of_an_image_keep_their_modes(tmp_path: Path) -> None:
    left = write_tree(tmp_path / "left", {"changes/tmp/run/state": "7"})
    (layer := tmp_path / "layer/tmp").mkdir(parents=True)
    layer.chmod(0o1777)
    (clean := tmp_path / "clean").mkdir()
    place: Any = {"below": "changes/tmp"}
    file = str(packed(left, ["run/state"], **place))
    place |= {"staging": str(tmp_path / "s"), "layers": [str(layer.parent)]}
    restore(file, str(clean), ["run/state"], None, **place)
    assert tree(clean) == tree(left)
    assert stat.S_IMODE((clean / "changes/tmp").stat().st_mode) == 0o1777


def test_empty_folders_and_links_to_nothing_are_no_checkpoint(tmp_path: Path) -> None:
    write_tree(tmp_path / "left", {"last": "-> epoch-7", "top": "-> ."})
    (tmp_path / "left/ckpt/empty").mkdir(parents=True)
    assert packed(tmp_path / "left", ["ckpt", "missing", "last", "top"]) is None


@pytest.mark.parametrize("pattern", ["ckpt/last", "ckpt/", "ckpt/la*"])
@pytest.mark.parametrize(
    ("target", "restored"),
    [
        ("../runs/7/state", {"ckpt/last": "-> ../runs/7/state"}),
        ("{left}/runs/7/state", {"ckpt/last": "-> ../runs/7/state"}),
        ("../newest/state", {"ckpt/last": "-> ../runs/7/state"}),
        ("../runs/7", {"ckpt/last": "-> ../runs/7", "runs/7/base": "-> ../6", "runs/6": "older"}),
    ],
)
def test_a_link_takes_along_what_it_leads_to(
    tmp_path: Path, pattern: str, target: str, restored: dict[str, str]
) -> None:
    runs = {"runs/5": "oldest", "runs/6": "older", "runs/7/state": "7", "runs/7/base": "-> ../6"}
    links = {"newest": "-> runs/7", "ckpt/last": f"-> {target.format(left=tmp_path / 'left')}"}
    left = write_tree(tmp_path / "left", runs | links)
    clean = write_tree(tmp_path / "clean", {"runs/README": "shipped"})
    restore(str(packed(left, [pattern])), str(clean), [pattern], None, staging=str(tmp_path / "s"))
    expected = {"runs/README": "shipped", "runs/7/state": "7", **restored}
    assert tree(clean) == tree(write_tree(tmp_path / "expected", expected))


def test_a_link_in_an_image_or_below_another_link_is_followed_too(tmp_path: Path) -> None:
    files = {"runs/7": "weights", "runs/last": "-> /app/runs/7", "out": "-> runs"}
    write_tree(tmp_path / "left/changes/app", files)
    for pattern in ("runs/last", "out/last"):
        (clean := tmp_path / pattern.replace("/", "-")).mkdir()
        file = str(packed(tmp_path / "left", [pattern], below="changes/app"))
        restore(file, str(clean), [pattern], None, staging=str(tmp_path / "s"), below="changes/app")
        assert (clean / "changes/app" / pattern).read_text() == "weights"


@pytest.mark.parametrize("target", ["../other/state", "{other}/state", "away/state", "last"])
def test_a_link_that_leads_outside_is_named_and_never_followed(tmp_path: Path, target: str) -> None:
    other = write_tree(tmp_path / "other", {"state": "theirs"})
    links = {"last": f"-> {target.format(other=other)}", "away": "-> ../other"}
    left = write_tree(tmp_path / "left", links | {"step": "7"})
    with pytest.raises(Failure, match=r"left out last: it is a link to .* leads outside"):
        packed(left, ["last"])
    assert packed(left, ["last", "step"], replaces=True)
    assert b"theirs" not in left.with_suffix(".tar").read_bytes()


def test_an_incomplete_checkpoint_replaces_no_other(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    left = write_tree(tmp_path / "left", {"ckpt/step": "7", "ckpt/weights": "w"})
    (left / "ckpt/data").symlink_to("/data")
    assert packed(left, ["ckpt"], replaces=True)
    really_open = packing._open

    def failing(root: Any, name: str) -> Any:
        if name == "ckpt/weights":
            raise OSError(errno.EIO, "Input/output error")
        return really_open(root, name)

    monkeypatch.setattr(packing, "_open", failing)
    assert packed(left, ["ckpt"])
    with pytest.raises(Failure, match="ckpt/weights can't be read"):
        packed(left, ["ckpt"], replaces=True)
