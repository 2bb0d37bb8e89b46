"""What `apply` says of an `env_file` that Docker Compose would read otherwise."""

from pathlib import Path

import pytest

from zlayer_native.client.apply.parts import read_file_parts
from zlayer_native.errors import ConfigError
from zlayer_native.model.services import Service


def warnings(folder: Path, lines: str, keys: str = "") -> list[str]:
    (folder / "a.env").write_text(f"D=dom\n{lines}\n")
    (folder / "web.yaml").write_text(f"name: web\nexec: [serve]\nenv_file: a.env\n{keys}")
    (part,) = read_file_parts([str(folder / "web.yaml")], Service)
    return part.warnings


@pytest.mark.parametrize(
    ("written", "said"),
    [
        ('"hun$ter2"', "without braces"),
        ("a\\$D", "without braces"),
        ("hun$$ter2", "$$, which stays"),
        ("$${ter2}", "$$, which stays"),
        ('"hun\\$ter2"', "keeps its backslash"),
        ("'${ZLAYER_SLOT}'", "in single quotes, which the cluster replaces"),
        ("'hun\\\\ter2'", "one backslash here"),
        ('"hun\\0101ter2"', "octal escape"),
        ("hun\t#ter2", "after a tab"),
    ],
)
def test_a_difference_is_named_without_the_value(tmp_path: Path, written: str, said: str) -> None:
    (warning,) = warnings(tmp_path, f"KEY={written}")
    assert "a.env:2: KEY has " in warning
    assert said in warning
    assert "ter2" not in warning.partition("a.env")[2]


@pytest.mark.parametrize("written", ["cdn.$D", '"cdn.$D"'])
def test_an_earlier_variable_without_braces_is_refused(tmp_path: Path, written: str) -> None:
    with pytest.raises(ConfigError, match=r"a\.env:2: KEY has a \$D without braces"):
        warnings(tmp_path, f"KEY={written}")


def test_lines_that_compose_reads_the_same_way_get_no_warning(tmp_path: Path) -> None:
    alike = ["${D}", "$${D}", "$${ZLAYER_SLOT}", "'$D $$ ${D}'", "a$", "a$1b", "$${N:-x}", "a #$b"]
    assert warnings(tmp_path, "\n".join(f"K{at}={one}" for at, one in enumerate(alike))) == []


def test_only_values_that_are_used_count_and_warnings_are_few(tmp_path: Path) -> None:
    assert warnings(tmp_path, "A=$D\nA=b\nOWN=$D", "env: {OWN: x}") == []
    many = warnings(tmp_path, "\n".join(f"K{at}=$E" for at in range(15)))
    assert (len(many), "and 5 more" in many[-1]) == (11, True)
