"""`zlayerd version`."""

import json
import platform

import zlayer_native
from tests.unit.cli.running import Zlayerd


def test_version_shows_the_package_and_python_versions(alone: Zlayerd) -> None:
    facts = dict(alone("version").rows)
    assert facts["zlayer-native"] == zlayer_native.__version__
    assert facts["python"] == f"CPython {platform.python_version()}"


def test_the_version_is_also_an_option(alone: Zlayerd) -> None:
    assert alone("--version").out == f"zlayerd {zlayer_native.__version__}\n"


def test_version_for_programs(alone: Zlayerd) -> None:
    found = json.loads(alone("version", "-o", "json").out)
    assert found["zlayer_native"] == zlayer_native.__version__
    assert found["packages"].keys() == {"cryptography", "grpcio", "protobuf"}
    assert all(found["packages"].values())


def test_a_missing_package_is_shown_without_a_version(alone: Zlayerd) -> None:
    alone.monkeypatch.setattr("zlayer_native.cli.verbs.version._PACKAGES", ("no-such-package",))
    assert json.loads(alone("version", "-o", "json").out)["packages"] == {"no-such-package": None}
    assert dict(alone("version").rows)["no-such-package"] == "-"
