"""The mount that other tests rely on works, hangs, and leaves nothing behind."""

import shutil
import signal
import subprocess
from pathlib import Path

import pytest

from tests.hanging_mount import HangingMount
from tests.patience import PATIENCE


@pytest.mark.parametrize("is_killable", [True, False])
def test_the_mount_serves_hangs_resumes_and_releases_its_callers(
    tmp_path: Path, is_killable: bool
) -> None:
    with HangingMount(tmp_path) as mount:
        shutil.copy("/bin/cat", mount.source)
        script = "mkdir a && echo x >a/b && echo y >a/b && ./cat a/b && ls && rm -r a"
        assert subprocess.check_output(["sh", "-c", script], cwd=mount.path) == b"y\na\ncat\n"
        mount.hang(is_killable=is_killable)
        waiting = subprocess.Popen(["test", "-e", mount.path / "cat"])
        with pytest.raises(subprocess.TimeoutExpired):
            waiting.wait(0.2)
        mount.resume()
        assert waiting.wait(PATIENCE) == 0
        mount.hang(is_killable=is_killable)
        waiting = subprocess.Popen(["test", "-e", mount.path / "cat"])
    assert waiting.wait(PATIENCE) == 1
    assert str(mount.path) not in Path("/proc/self/mountinfo").read_text()


def test_a_process_that_has_one_of_its_files_open_can_be_killed(tmp_path: Path) -> None:
    with HangingMount(tmp_path) as mount:
        script = f"exec 3>{mount.path}/open; echo; exec sleep 1000"
        holder = subprocess.Popen(["sh", "-c", script], stdout=subprocess.PIPE)
        assert holder.stdout.readline()
        mount.hang()
        holder.kill()
        holder.communicate(timeout=PATIENCE)
        assert holder.returncode == -signal.SIGKILL
