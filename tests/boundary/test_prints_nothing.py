"""A library prints nothing: neither an embedded cluster nor a worker, whatever they log."""

import json
import secrets
import subprocess
import sys
from pathlib import Path

from zlayer_native.identity.authority import Authority
from zlayer_native.identity.claims import SignedClaims

CLUSTER = """
import sys
import zlayer_native as zl
from zlayer_native import blocking
with blocking.Cluster.open(zl.load_config(sys.argv[1])) as cluster:
    cluster.wait_ready(timeout=20)
    cluster.values.put("k", "1")
"""

#: No server is at that address: a round of the enrolment that failed is a warning.
WORKER = """
import sys
import zlayer_native as zl
from zlayer_native.errors import EnrollmentError
worker = zl.Worker(
    servers=["127.0.0.1:1"], token=sys.argv[1], data_dir=sys.argv[2], enrol_timeout=1.0
)
try:
    worker.start()
except EnrollmentError as error:
    assert "can't be reached" in str(error)
else:
    raise AssertionError
"""


def output_of(code: str, *arguments: object) -> tuple[str, str]:
    """Run a program; return its standard output and standard error."""
    done = subprocess.run(
        [sys.executable, "-c", code, *map(str, arguments)],
        capture_output=True,
        check=False,
        text=True,
        timeout=60,
    )
    assert done.returncode == 0, done.stderr
    return done.stdout, done.stderr


def test_an_embedded_cluster_prints_nothing(tmp_path: Path):
    path = tmp_path / "config.json"
    path.write_text(json.dumps({"name": "n1", "data_dir": str(tmp_path / "data")}))
    assert output_of(CLUSTER, path) == ("", "")


def test_a_worker_prints_nothing(tmp_path: Path):
    authority = Authority.create(tmp_path / "cluster")
    claims = SignedClaims(
        cluster_id=authority.cluster_id,
        jti=secrets.token_hex(16),
        created_s=1,
        expires_s=2,
        uses_max=1,
        labels={},
        labels_allowed=(),
    )
    line = authority.token_signer.issue(claims)
    assert output_of(WORKER, line, tmp_path / "worker") == ("", "")
