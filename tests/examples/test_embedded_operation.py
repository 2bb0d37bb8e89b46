"""Three embedded peers are set up, repaired and restored with the steps of the embedding guide."""

import asyncio
import collections
import contextlib
import json
import os
import re
import shutil
import subprocess
import sys
import textwrap
import time
from pathlib import Path

import httpx
import pytest
import yaml

import zlayer_native as zl
from tests.examples.cells import run_cell
from tests.patience import ELECTION_TIMEOUT, PATIENCE
from tests.ports import free_port

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(600)]

ROOT = Path(__file__).parents[2]
GUIDE = (ROOT / "docs/guides/embedding.md").read_text()


def guide_blocks(language):
    found = re.findall(rf"^( *)```{language}\n(.*?)^\1```$", GUIDE, re.MULTILINE | re.DOTALL)
    return [textwrap.dedent(text) for _, text in found]


CONFIG, NEW_ENTRY, RESTORED_CONFIG = guide_blocks("yaml")
SAVE_KEYS, INSTALL_KEYS, STATUS, RESTORE = guide_blocks("console")
*_, SERVE_API, REPLACE, GROW = guide_blocks("python")
READY = f"await cluster.wait_ready({PATIENCE})"


class Site:
    """The guide's machines. Each is a folder, and each address is a port of loopback."""

    def __init__(self, root):
        self.root = root
        self.backups = root / "backups"
        self.programs = {}
        self._ports = collections.defaultdict(free_port)

    def localize(self, text, machine):
        text = re.sub(r"[\d.]{7,}:36\d\d", lambda at: f"127.0.0.1:{self._ports[at[0]]}", text)
        text = text.replace("/var/lib/app", str(self.root / machine))
        return text.replace("/backup/app", str(self.backups))

    def configure(self, machine, text, node_id, peers=None):
        config = yaml.safe_load(text)
        config["cluster"] |= {"node_id": node_id, "election_timeout": ELECTION_TIMEOUT}
        config["cluster"]["peers"] = peers or config["cluster"]["peers"]
        config["backups"]["every"] = "2s"
        config["services"] = {"enabled": False}  # No helper process outlives a killed program.
        (self.root / machine).mkdir(exist_ok=True)
        (self.root / machine / "cluster.yaml").write_text(self.localize(yaml.dump(config), machine))
        with contextlib.suppress(FileNotFoundError):
            shutil.copy(self.root / "cluster.keys", self.root / machine)

    def shell(self, machine, block):
        script = self.localize(re.sub(r"(?m)^\$ ", "", block), machine)
        path = f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}"
        done = subprocess.run(
            ["bash", "-ec", script],
            cwd=self.root / machine,
            env=os.environ | {"PATH": path},
            capture_output=True,
            text=True,
        )
        assert done.returncode == 0, done.stdout + done.stderr

    def start(self, machine, style):
        self.programs[machine] = subprocess.Popen(
            [sys.executable, "-m", "tests.examples.embedded_peer", style],
            cwd=self.root / machine,
            env=os.environ | {"PYTHONPATH": str(ROOT)},
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            text=True,
        )
        self.run(machine, "pass")

    def attempt(self, machine, code):
        """Runs code in a machine's program. Returns the traceback if it fails."""
        program = self.programs[machine]
        print(json.dumps(self.localize(code, machine)), file=program.stdin, flush=True)
        return json.loads(program.stdout.readline())

    def run(self, machine, code):
        failure = self.attempt(machine, code)
        assert failure is None, failure

    def lose(self, machine):
        with self.programs.pop(machine) as program:
            program.kill()
        shutil.rmtree(self.root / machine)

    def wait_for_new_backups(self):
        """Waits for a backup that was begun after this call."""
        began = time.time()
        while not any(
            path.name[:15] > time.strftime("%Y%m%dT%H%M%S", time.gmtime(began + 2))
            for path in self.backups.glob("*-server-*[0-9]")
        ):
            assert time.time() < began + PATIENCE, list(self.backups.iterdir())
            time.sleep(0.1)


@pytest.fixture
def site(tmp_path):
    site = Site(tmp_path)
    yield site
    for machine in list(site.programs):
        site.lose(machine)


def has_value(key):
    return f"{READY}\nassert (await cluster.values.get({key!r})).value == b'kept'"


def has_voters(*ids):
    voters = "[one.id for one in await cluster.raft.peers() if one.role != 'learner']"
    return f"voters = {voters}\nassert voters == {list(ids)}, voters"


@pytest.mark.parametrize("style", ["asyncio", "blocking"])
def test_peers_replace_a_lost_machine_and_restore_a_scheduled_backup(site, style):
    def join(machine, node_id, peers=None):
        site.configure(machine, CONFIG, node_id, peers)
        site.shell(machine, INSTALL_KEYS)
        site.start(machine, style)

    site.configure("one", CONFIG, 1)
    site.shell("one", SAVE_KEYS)
    shutil.copy(site.root / "one/cluster.keys", site.root)
    site.start("one", style)
    join("two", 2)
    join("three", 3)
    site.run("three", f"{READY}\nawait cluster.values.put('before', 'kept')")

    site.lose("three")
    join("three", 3)
    refusal = site.attempt("three", "await cluster.wait_ready(2)")
    assert "can't return as server 3: run `cluster.raft.remove(3)` on another server" in refusal
    site.lose("three")

    first, second, third = yaml.safe_load(CONFIG)["cluster"]["peers"]
    join("four", 4, [first, second, *yaml.safe_load(NEW_ENTRY)])
    site.run("two", f"{READY}\n{REPLACE}")
    site.run("four", has_value("before"))
    site.run("four", has_voters(1, 2, 4))
    site.lose("one")  # The new peer is needed for a majority.
    site.run("four", f"{READY}\nawait cluster.values.put('after', 'kept')")

    site.wait_for_new_backups()
    site.lose("two")
    site.lose("four")
    site.configure("one", RESTORED_CONFIG, 1)
    site.shell("one", RESTORE)
    site.start("one", style)
    site.run("one", has_value("after"))
    peers = [first, second | {"id": 101}, third | {"id": 102}]
    join("two", 101, peers)
    join("three", 102, peers)
    site.run("one", GROW)
    site.run("three", has_value("before"))
    site.run("three", has_voters(1, 101, 102))


async def test_a_program_serves_the_api_to_commands_and_browsers(site, monkeypatch):
    site.configure("one", RESTORED_CONFIG + 'http: {bind: "127.0.0.1:3669"}', 1)
    monkeypatch.chdir(site.root / "one")
    printed = []

    async def run_application(cluster):
        await asyncio.to_thread(site.shell, "one", STATUS)
        page, code = printed[-1][0].split("#code=")
        async with httpx.AsyncClient(trust_env=False, timeout=PATIENCE) as browser:
            assert "<title>" in (await browser.get(page)).text
            url = httpx.URL(page)
            session = await browser.post(url.join("/api/v1/sign-in"), json={"code": code})
            headers = {"Authorization": f"Bearer {session.json()['secret']}"}
            metrics = await browser.get(url.join("/metrics"), headers=headers)
            assert "zlayer_backup_failing 0" in metrics.text

    names = {"zl": zl, "run_application": run_application}
    await run_cell(SERVE_API, names | {"print": lambda *line: printed.append(line)})
    assert printed[0][:2] == (1, "leader")
    assert (site.root / "one/before-migration.zlb").exists()
