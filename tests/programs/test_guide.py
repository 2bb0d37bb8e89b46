"""The guides show the files that the tests run."""

import re
import tomllib

import pytest
import yaml

from tests.programs.fleet import EXAMPLES
from zlayer_native import read_jobs, read_services

GUIDE = EXAMPLES.parents[1] / "docs" / "guides" / "real-programs.md"
FILES = sorted(path.name for path in EXAMPLES.glob("*.yaml"))
ENGINE_FILES = [
    *(f"jobs/{name}.yaml" for name in ("torch", "torchrun", "dask", "ray")),
    *(f"services/engines/{name}.yaml" for name in ("dask", "ray")),
]


@pytest.mark.parametrize("name", FILES)
def test_the_guide_shows_each_service_file(name: str):
    assert f"```yaml\n# {name}\n{(EXAMPLES / name).read_text()}```" in GUIDE.read_text()
    assert len(read_services(EXAMPLES / name)) == 1


def test_the_guide_shows_the_start_script():
    assert f"```sh\n{(EXAMPLES / 'shop' / 'start.sh').read_text()}```" in GUIDE.read_text()


@pytest.mark.parametrize("name", ENGINE_FILES)
def test_the_examples_of_engines_are_valid_and_name_the_tested_versions(name: str):
    path = EXAMPLES.parent / name
    read = read_jobs if name.startswith("jobs/") else read_services
    documents = list(yaml.safe_load_all(path.read_text()))
    assert len(read(path)) == len(documents)
    project = tomllib.loads((EXAMPLES.parents[1] / "pyproject.toml").read_text())
    for document in documents:
        assert set(document["requirements"]) <= set(project["dependency-groups"]["engines"])


def test_the_guide_to_engines_shows_its_files_as_they_are():
    text = GUIDE.with_name("engines.md").read_text()
    shown = dict(re.findall(r"^```yaml\n# (\S+)\n(.*?)^```", text, flags=re.M | re.S))
    linked = re.findall(r"\(\.\./\.\./examples/(\S+\.yaml)\)", text)
    assert len({*shown, *linked} & set(ENGINE_FILES)) == 4
    assert shown == {name: (EXAMPLES.parent / name).read_text() for name in shown}
