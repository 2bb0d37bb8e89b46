"""A service that uses secrets, and reports hashes of what it was given."""

import base64
import hashlib
import json
import sys
from pathlib import Path
from typing import Any

import httpx

from tests.harness import eventually
from tests.patience import PATIENCE

PROGRAM = """
import hashlib, json, os, pathlib, signal, sys
if os.environ["PASSWORD"] == "wrong":
    sys.exit(1)
folder = pathlib.Path(os.environ["REPLICA_FILES"])
given = os.environb[b"PASSWORD"] + b"".join(file.read_bytes() for file in sorted(folder.iterdir()))
report = pathlib.Path(sys.argv[1], os.environ["ZLAYER_FENCE"])
report.write_text(json.dumps({"hash": hashlib.sha256(given).hexdigest(), "folder": str(folder)}))
report.rename(report.with_suffix(".json"))
signal.pause()
"""
SETTINGS = b"rate = 7\n"


class App:
    """The service `app`, with the secret `db` in a variable and the secret `key` in a file."""

    def __init__(self, root: Path, **keys: Any) -> None:
        self.source, self.reports = root / "source", root / "reports"
        (self.source / "app").mkdir(parents=True)
        self.reports.mkdir()
        (self.source / "app/main.py").write_text(PROGRAM)
        (self.source / "settings.toml").write_bytes(SETTINGS)
        service = {
            "name": "app",
            "artifact": "./app",
            "exec": [sys.executable, "-S", "main.py", str(self.reports)],
            "env_from_secret": {"PASSWORD": "db"},
            "files": {"settings.toml": {"from": "./settings.toml"}, "tls.key": {"secret": "key"}},
            "update": {"healthy_for": "200ms"},
        }
        self.file = self.source / "app.json"
        self.file.write_text(json.dumps(service | keys, indent=1))

    def next_replica(self, password: bytes, key: bytes) -> tuple[int, Path]:
        """Waits for one more replica with these secrets; returns its fence and its folder."""
        wanted = hashlib.sha256(password + SETTINGS + key).hexdigest()

        def started() -> tuple[int, Path] | None:
            for file in self.reports.glob("*.json"):
                report = json.loads(file.read_text())
                if report["hash"] == wanted:
                    file.unlink()
                    return int(file.stem), Path(report["folder"])
            return None

        found = eventually(started, within=PATIENCE, what="a replica with these secrets")
        assert found is not None
        return found


def put(client: httpx.Client, name: str, value: bytes) -> dict[str, Any]:
    answer = client.put(f"/api/v1/secrets/{name}", json={"value": base64.b64encode(value).decode()})
    assert answer.status_code == 200, answer.text
    return dict(answer.json())


def remove(client: httpx.Client, folder: Path) -> None:
    """Removes the service, and waits until its last replica's files are gone."""
    client.delete("/api/v1/services/app").raise_for_status()
    eventually(lambda: not folder.parent.exists(), within=PATIENCE, what="its files are removed")
