"""The management command runs as it is in a Django project, with no server."""

import os
import shutil
import subprocess
import sys

import pytest

from tests.examples.conftest import EXAMPLES
from zlayer_native import blocking

pytestmark = pytest.mark.cluster

SETTINGS = """
from pathlib import Path
BASE_DIR = Path(__file__).parent
INSTALLED_APPS = ["shop"]
"""


def test_the_command_runs_once_at_a_time(tmp_path):
    (commands := tmp_path / "shop/management/commands").mkdir(parents=True)
    shutil.copy(EXAMPLES / "django_management_command.py", commands / "close_month.py")
    (tmp_path / "settings.py").write_text(SETTINGS)

    def close_month():
        command = [sys.executable, "-m", "django", "close_month", "--settings=settings"]
        return subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=False)

    with blocking.Cluster.open(data_dir=tmp_path / "data") as cluster, cluster.lock("close-month"):
        refused = close_month()
    assert refused.returncode == 1
    assert refused.stderr.startswith("CommandError: already running in ")
    assert refused.stderr.endswith(f":{os.getpid()}\n")
    done = close_month()
    assert (done.stdout, done.stderr) == ("closed month 1\n", "")
