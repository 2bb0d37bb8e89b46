"""Replicas with artifacts and requirements, run by a real guard with the real uv."""

import asyncio
import errno
import hashlib
import os
import pwd
import subprocess
import sys
import tempfile
from pathlib import Path

import pytest

from tests.packages import tar, wheel
from tests.unit.replicas.fake_session import Session, replica
from zlayer_native.errors import ArtifactError
from zlayer_native.replicas.isolation.bulkhead import end_threads
from zlayer_native.replicas.process_runner import process_runner

AS_ROOT = pytest.mark.skipif(os.geteuid() != 0, reason="needs root")


class Node(Session):
    """A session with the servers' artifacts, and its runner."""

    def __init__(self, folder):
        super().__init__()
        self.stored, self.fetched, self.folder = {}, [], folder
        self.runner = process_runner(self, folder / "g", 1000, {}, data_dir=folder, services=None)

    async def fetch_artifact(self, sha256, size, path):
        self.fetched.append(sha256)
        if sha256 not in self.stored:
            raise ArtifactError("no server answers")
        path.write_bytes(self.stored[sha256])

    def store(self, data, name="folder.tar"):
        sha256 = hashlib.sha256(data).hexdigest()
        self.stored[sha256] = data
        return {"sha256": sha256, "size": len(data), "name": name}

    def begin(self, fence, script=None, **keys):
        keys |= {"exec": ["sh", "-c", script]} if script else {}
        one = replica(fence, restart={"on": "never"}, **keys)
        one["spec"]["exact_requirements"] = True
        self.assign(one)
        self.runner.wake()

    async def run(self, fence, script=None, **keys):
        """Run a replica to its end; return its detail, and its log by stream."""
        self.begin(fence, script, **keys)
        report = await self.until(lambda states: states == {fence: "ended"})
        asked = {"id": 1, "service": "web", "slot": 0, "fence": fence, "cursor": 0, "since_ms": 0}
        await self.runner.send_logs(asked)
        (answer, data), log = self.logs[-1], {"stdout": "", "stderr": "", "guard": ""}
        for _, stream, length in answer["records"]:
            log[stream], data = log[stream] + data[:length].decode(), data[length:]
        return report["replicas"][0], log

    async def fault(self):
        await self.until(lambda _: any("cause" in one for one in self.reports[-1]["replicas"]))
        return self.reports[-1]["replicas"][0]


@pytest.fixture
async def node(monkeypatch):
    # Other users can't reach the folders of pytest.
    with tempfile.TemporaryDirectory() as name:
        wheels = Path(name, "wheels")
        wheel(wheels, "greeter", "1.0")
        wheels.parent.chmod(0o755)
        monkeypatch.setenv("UV_FIND_LINKS", str(wheels))
        monkeypatch.setenv("UV_OFFLINE", "1")
        found = Node(Path(name, "data"))
        task = asyncio.create_task(found.runner.run())
        yield found
        task.cancel()
        await asyncio.wait({task})
        await found.runner.stop(0)
        await found.runner.close()
        await end_threads()


async def test_a_replica_starts_in_its_own_copy_and_keeps_the_folder_of_its_slot(node):
    artifact = node.store(tar(("text", "first")))
    script = 'cat text; echo spoilt >text; echo run >>"$REPLICA_DIR/runs"; cat "$REPLICA_DIR/runs"'
    assert (await node.run(1, script, artifact=artifact))[1]["stdout"] == "firstrun\n"
    assert (await node.run(2, script, artifact=artifact))[1]["stdout"] == "firstrun\nrun\n"
    assert len(node.fetched) == 1


async def test_requirements_are_installed_once_and_are_first_on_the_path(node):
    def version(code):
        project = "[project]\nname = 'app'\nversion = '1'\ndependencies = ['greeter']"
        artifact = node.store(tar(("main.py", code), ("pyproject.toml", project)))
        return {"artifact": artifact, "requirements": "pyproject.toml"}

    _, log = await node.run(1, "greeter", env={"PATH": "/usr/bin:/bin"}, **version(""))
    assert log["stdout"] == "greeter 1.0\n"
    assert "greeter==1.0" in log["stderr"]
    _, log = await node.run(2, python="main:main", **version("from greeter import main"))
    assert (log["stdout"], log["stderr"]) == ("greeter 1.0\n", "")


async def test_a_wheel_is_installed_with_what_it_needs(node, tmp_path):
    made = wheel(tmp_path, "app", "2.0", needs=("greeter",))
    _, log = await node.run(1, "app; greeter", artifact=node.store(made.read_bytes(), made.name))
    assert log["stdout"] == "app 2.0\ngreeter 1.0\n"


async def test_a_lock_file_decides_the_versions(node, tmp_path):
    project = "[project]\nname = 'app'\nversion = '1'\ndependencies = ['greeter']"
    (tmp_path / "pyproject.toml").write_text(project)
    uv = Path(sys.executable).with_name("uv")
    lock = [uv, "lock", "--no-cache", f"--python={sys.executable}"]
    await asyncio.to_thread(subprocess.run, lock, cwd=tmp_path, check=True)
    wheel(node.folder.with_name("wheels"), "greeter", "1.1")
    files = ((name, (tmp_path / name).read_text()) for name in ("pyproject.toml", "uv.lock"))
    keys = {"artifact": node.store(tar(*files)), "requirements": "pyproject.toml"}
    assert (await node.run(1, "greeter", **keys))[1]["stdout"] == "greeter 1.0\n"


async def test_a_fault_of_the_version_is_final_and_a_passing_one_is_not(node):
    status, log = await node.run(1, "true", artifact=node.store(tar(("../out", ""))))
    assert status["cause"] == "version"
    assert "'../out' leads outside" in status["detail"]
    assert status["detail"] in log["guard"]

    artifact = node.store(tar(("text", "")))
    stored, node.stored = node.stored, {}
    node.begin(2, "cat text", artifact=artifact)
    status = await node.fault()
    assert (status["state"], status["cause"]) == ("fetching", "node")
    node.stored = stored
    report = await node.until(lambda states: states == {2: "ended"})
    assert report["replicas"][0]["detail"] == "exit code 0"


async def test_a_full_disk_is_a_fault_of_the_node_and_empties_the_cache(node):
    await node.run(1, "true", artifact=node.store(tar(("old", ""))))
    entries = node.folder / "g/work/cache/entries"
    assert [*entries.glob("*/old")]

    class FullWhileCached(dict):
        def __getitem__(self, sha256):
            if [*entries.glob("*/old")]:
                raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))
            return super().__getitem__(sha256)

    artifact = node.store(tar(("new", "")))
    node.stored = FullWhileCached(node.stored)
    status, log = await node.run(2, "cat new", artifact=artifact)
    assert "node fault: writing to the cache: No space left on device" in log["guard"]
    assert status["detail"] == "exit code 0"


@AS_ROOT
@pytest.mark.skipif(not Path("/usr/bin/python3").exists(), reason="needs a Python for all users")
async def test_another_user_owns_its_copy_and_its_environment(node, monkeypatch):
    monkeypatch.setenv("UV_PYTHON", "/usr/bin/python3")
    uv = Path(sys.executable).with_name("uv")
    if not all(one.stat().st_mode & 1 for one in uv.parents):
        pytest.skip("other users can't run this installation's uv")
    keys = {"artifact": node.store(tar(("text", ""))), "requirements": ["greeter"]}
    script = 'greeter; stat -c %u "$PWD/text" "$REPLICA_DIR" "$VIRTUAL_ENV/bin/greeter"'
    status, log = await node.run(1, script, user="nobody", **keys)
    assert log["stdout"] == "greeter 1.0\n" + f"{pwd.getpwnam('nobody').pw_uid}\n" * 3, status


async def test_the_log_says_why_an_archive_stays_packed(node):
    artifact = node.store(tar(("bin", "/usr/bin", b"2"), mode="w:bz2"), "root.tbz")
    _, log = await node.run(1, "ls", artifact=artifact)
    assert log["stdout"] == "root.tbz\n"
    assert "leads outside the archive, to '/usr/bin'; the folder has only the file" in log["guard"]
