"""The manual has every key with its default, and its example is valid."""

from pathlib import Path

from tests.unit.model.services.documented_keys import defaults, documented
from zlayer_native.model.services import Service, read_services

PAGE = (Path(__file__).parents[4] / "docs/guides/services.md").read_text()


def test_the_table_has_every_key_and_its_default() -> None:
    assert documented("Services") == defaults(Service)


def test_the_example_is_valid(tmp_path: Path) -> None:
    file = tmp_path / "embedder.yaml"
    file.write_text(PAGE.partition("```yaml\n")[2].partition("```")[0])
    assert read_services(str(file))[0].resources.devices == {"gpu": 1}
