"""The `ca` block: validation of the passphrase source."""

from pathlib import Path
from typing import Any

import pytest

from tests.unit.node.config.documents import load_document, refused_document


def test_a_command_is_kept_as_it_is_written(tmp_path: Path) -> None:
    command = "kms decrypt --file '/etc/zlayer/a b'"
    config = load_document(tmp_path, {"ca": {"passphrase_command": command}})
    assert config.ca.passphrase_command == command
    assert config.ca.passphrase_file is None


@pytest.mark.parametrize(
    ("block", "says"),
    [
        (
            {"passphrase_file": "/a", "passphrase_command": "b"},
            "ca.passphrase_command: there are two passphrases",
        ),
        ({"passphrase_command": ""}, "ca.passphrase_command: got"),
        ({"passphrase_command": "kms 'open"}, "ca.passphrase_command: No closing quotation"),
        ({"passphrase_command": ["kms"]}, "ca.passphrase_command: got"),
        ({"passphrase": "x"}, "ca.passphrase: unknown key"),
    ],
)
def test_an_invalid_passphrase_source_is_rejected(
    tmp_path: Path, block: dict[str, Any], says: str
) -> None:
    assert says in str(refused_document(tmp_path, {"ca": block}))
