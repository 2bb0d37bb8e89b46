"""`settings_from` repeats an earlier document's settings, and nothing else."""

from pathlib import Path

import pytest

from zlayer_native.client.apply.parts import Part, read_application_parts
from zlayer_native.errors import ConfigError
from zlayer_native.model.applications.sources import Sources

WEB = """\
name: web
vars: {tag: one}
requirements: [flask]
env: {TAG: "${var.tag}", LEVEL: info, PORT: "${PORT_HTTP}"}
env_from_secret: {KEY: key}
exec: [serve]
ports: {http: auto}
health: {http: /}
replicas: 3
---
"""


def read(folder: Path, text: str) -> list[Part]:
    (folder / "app.yaml").write_text(text)
    return read_application_parts(Sources([str(folder / "app.yaml")], {"tag": "two"}, []), "")


def test_settings_are_merged_and_the_way_to_run_is_not_copied(tmp_path: Path) -> None:
    job = "name: migrate\nkind: job\nsettings_from: web\nenv: {LEVEL: debug}\nexec: [migrate]\n"
    web, migrate = read(tmp_path, WEB + job)
    assert migrate.workload.env == {"TAG": "two", "LEVEL": "debug"}
    assert migrate.workload.env_from_secret == {"KEY": "key"}
    assert migrate.workload.requirements == ("flask",)
    assert (migrate.workload.ports, migrate.warnings) == ({}, [])
    assert web.workload.env["LEVEL"] == "info"
    assert migrate.places["env_from_secret", "KEY"].line == 5


@pytest.mark.parametrize("name", ["worker", "later", "[web]"])
def test_only_an_earlier_document_can_be_named(tmp_path: Path, name: str) -> None:
    text = f"{WEB}name: worker\nsettings_from: {name}\nexec: [work]\n---\nname: later\nexec: [x]\n"
    with pytest.raises(ConfigError, match=r"app.yaml:12: settings_from: .*further up"):
        read(tmp_path, text)
