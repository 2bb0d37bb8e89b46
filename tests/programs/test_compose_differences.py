"""Every value of `docker compose config` is imported unchanged, rejected, or named in a note.

Add a new key or spelling to `compose_files/`, and state its equivalent in `compose_comparison`.
"""

import dataclasses
import json
import subprocess
from pathlib import Path

import pytest
import yaml

from tests.programs.compose_comparison import Comparison
from tests.requirements import require
from zlayer_native.compose.choices import Choices
from zlayer_native.compose.importing import import_project
from zlayer_native.compose.reading import read_project
from zlayer_native.errors import ConfigError
from zlayer_native.model.jobs.declaration import Job
from zlayer_native.model.services import Service
from zlayer_native.model.services.refusals import refusals

FILES = Path(__file__).with_name("compose_files")
VARIABLES = {"GREETING": "good day", "SHOP_TOKEN": "hush$token"}


@pytest.fixture(autouse=True)
def compose(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    require(by="test-programs-setup", **{"docker-compose": "docker-compose of conda-forge"})
    monkeypatch.chdir(FILES)
    monkeypatch.setenv("DOCKER_HOST", f"unix://{tmp_path}/no-engine")
    for name, value in VARIABLES.items():
        monkeypatch.setenv(name, value)
    for name in ("TAG", "NOWHERE"):
        monkeypatch.delenv(name, raising=False)


def comparisons(file: Path) -> dict[str, Comparison]:
    """Imports a file with and without private networks."""
    command = ["docker-compose", f"--file={file}", "--profile=tools", "config", "--format=json"]
    printed = subprocess.run(command, capture_output=True, check=True, text=True).stdout
    model = json.loads(printed.replace("$$", "$"))
    project = read_project([file], profiles=["tools"])
    results = {}
    for network in ("private", "host"):
        choices = Choices(outbound=[*model["services"]])
        imported = import_project(project, is_private=network == "private", choices=choices)
        documents = {document["name"]: document for document in yaml.safe_load_all(imported.text())}
        secrets = {secret.name: secret.value for secret in imported.secrets}
        notes = [*imported.notes, *imported.exposed]
        results[network] = Comparison(model, documents, secrets, notes, VARIABLES)
    return results


@pytest.mark.parametrize("name", ["keys", "mounts", "networks", "spellings"])
def test_every_difference_from_compose_is_named(name: str):
    unnamed = [
        f"{network}: {difference}"
        for network, comparison in comparisons(FILES / f"{name}.yaml").items()
        for difference in comparison.unnamed_differences()
    ]
    assert not unnamed, "\n".join(unnamed)


@pytest.mark.parametrize("name", ["keys", "mounts", "networks", "spellings"])
def test_apply_refuses_nothing_that_is_imported(name: str):
    for comparison in comparisons(FILES / f"{name}.yaml").values():
        for document in comparison.documents.values():
            model = Job if document.get("kind") == "job" else Service
            assert refusals(model(**document)) == [], document["name"]


@pytest.mark.parametrize(
    ("keys", "key"),
    [
        ("working_dir: relative", "workdir"),
        ("stop_signal: SIGNOTHING", "signal"),
    ],
)
def test_a_value_that_no_service_can_have_is_rejected(tmp_path: Path, keys: str, key: str):
    (file := tmp_path / "compose.yaml").write_text(f"services: {{web: {{image: app, {keys}}}}}")
    with pytest.raises(ConfigError, match=f"web: .*{key}"):
        comparisons(file)


def test_the_comparison_finds_a_missing_note_and_a_missing_key():
    comparison = comparisons(FILES / "keys.yaml")["private"]
    without_notes = dataclasses.replace(comparison, notes=[]).unnamed_differences()
    assert "services.privileged.cap_add.0 = 'NET_ADMIN'" in without_notes
    program = comparison.documents["program"]
    for key in program.keys() - {"name", "network", "update"}:
        reduced = {other: program[other] for other in program.keys() - {key}}
        documents = {**comparison.documents, "program": reduced}
        assert dataclasses.replace(comparison, documents=documents).unnamed_differences(), key
