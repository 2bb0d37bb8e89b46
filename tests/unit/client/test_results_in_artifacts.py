"""The warning about results that the next upload would contain."""

from pathlib import Path
from typing import Any

import pytest

from tests.folders import write_tree
from zlayer_native.client.inside.results_in_artifacts import warning

SHIPPED = {"artifact": {"name": "folder.tar"}, "exec": ["python3", "train.py"]}


@pytest.mark.parametrize(
    ("files", "spec", "artifact", "named"),
    [
        ({"job.yaml": "name: a\nartifact: ."}, {}, None, ".zlayerignore"),
        ({"jobs/a.json": '{"name": "a", "artifact": ".."}'}, {}, None, ".zlayerignore"),
        ({"job.yaml": "name: a\nartifact: out"}, {}, None, "out/.zlayerignore"),
        ({"train.py": ""}, SHIPPED, None, ".zlayerignore"),
        ({}, {}, Path(), ".zlayerignore"),
        ({"job.yaml": "name: a\nartifact: .", ".zlayerignore": "out/"}, {}, None, None),
        ({"job.yaml": "name: a\nartifact: code", "code/train.py": ""}, SHIPPED, None, None),
        ({"broken.yaml": "artifact: [", "train.py": ""}, {"exec": ["train.py"]}, None, None),
    ],
)
def test_only_results_that_would_be_uploaded_are_named(
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    files: dict[str, str],
    spec: dict[str, Any],
    artifact: Path | None,
    named: str | None,
) -> None:
    monkeypatch.chdir(write_tree(tmp_path, {"out/0/model": "", **files}))
    said = warning({(tmp_path / "out/0/model").resolve()}, Path("out"), spec, artifact)
    assert (said and said.partition("results in ")[2].partition(",")[0]) == named
