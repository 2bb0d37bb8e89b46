"""The releases of etcd that comparisons find."""

from pathlib import Path

from benches.peers.etcd_releases import locked, releases


def test_a_release_is_named_by_what_it_says_of_itself(tmp_path: Path) -> None:
    for program, version in {"server": "3.9.1", "debian": "3.4.23"}.items():
        (tmp_path / program).write_text(f"#!/bin/sh\necho etcd Version: {version}\necho more\n")
        (tmp_path / program).chmod(0o755)
    found, missing = releases(tmp_path)
    assert list(found.items()) == [
        ("etcd 3.9.1", tmp_path / "server"),
        ("etcd 3.4.23", tmp_path / "debian"),
    ]
    assert missing == []


def test_a_missing_release_is_named(tmp_path: Path) -> None:
    found, missing = releases(tmp_path)
    assert found == {}
    newest, debian = missing
    assert newest.startswith(f"etcd {locked()} is left out")
    assert debian.startswith("Debian's etcd is left out")
