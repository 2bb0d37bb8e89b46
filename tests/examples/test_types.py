"""The Python code of the manual passes mypy and pyright, and mistakes in such code do not."""

import importlib.util
import json
import re
import subprocess
import sys
import textwrap
from pathlib import Path

import pytest

from tests.examples.cells import python_blocks
from tests.requirements import require

pytestmark = pytest.mark.timeout(900)

ROOT = Path(__file__).parents[2]
#: The code may use names that the text around it explains, and need not have annotations.
HEAD = """\
# mypy: allow-untyped-defs, allow-untyped-calls, allow-untyped-decorators
# mypy: disable-error-code="name-defined"
# pyright: reportUndefinedVariable=false
import zlayer_native as zl
"""
#: What a checker says of code with these depends on them, and takes long.
OTHER_LIBRARIES = re.compile(
    r"^(import|from) (app|dask|distributed|dj_database_url|joblib|ray|sklearn|submitit|torch)\b",
    re.M,
)
#: The forms that the pages on files allow, as keywords. Each line with `# wrong` must be reported.
DECLARATIONS = """\
from datetime import timedelta
from pathlib import Path

zl.Job(name="a", exec=["a"], each=[1, 2], timeout=60, artifact=Path(), schedule="@daily")
zl.Job(name="a", exec=("a",), needs="b", resources={"cpu": "500m"}, env={"A": 1}, parallel=None)
web = zl.Service(name="a", image="redis:7", ports={"http": "auto"}, restart="always", replicas=2)
zl.Service(name="b", exec=web.exec, health=web.health, volumes={"data": {}})
zl.Job(name="a", command=["a"])  # wrong
zl.Job(name="a", count="many")  # wrong
zl.Service(exec=["a"])  # wrong
zl.blocking.connect().projects.create("a", share=2)  # wrong
zl.blocking.connect().api_tokens.create("a", scope="root")  # wrong
peers = [{"id": 1, "raft_addr": "a:1", "api_addr": "a:2"}]
zl.WorkerTier(role="server", node_id=1, peers=peers, heartbeat_max_ttl="5m", labels={"a": "b"})
zl.WorkerTierServer(node_id=1, peers=peers, token_max_ttl=timedelta(1), worker_ca_dir="ca")
zl.WorkerTierWorker(servers=["a:1"], token_file="token", heartbeat_grace="5s")
zl.Raft(node_id=1, peers=[zl.RaftPeer(id=1, raft_addr="a:1", api_addr="b:1")], raft_bind=None)
zl.Static(node_id=1, peers=[zl.StaticPeer(id=1, api_addr="a:1", labels={})], act_with="majority")
zl.Static(node_id=1, peers=peers, heartbeat_interval=1.5)  # wrong
zl.Raft(peers=peers)  # wrong
zl.blocking.Client(server=3)  # wrong
zl.blocking.Client(servers=3)  # wrong
zl.blocking.Client().start().lock("a", ttl=timedelta(1), wait="5s")
zl.blocking.Client().start().lock("a", ttl=[1])  # wrong
zl.RaftLog("a").append_many([[1, memoryview(b"")], (1, bytearray())])
zl.RaftLog("a").append(1, "text")  # wrong
zl.RaftLog("a").append_many([(1, "text")])  # wrong
zl.LeaseTable().grant(now_ms=0, window_ms=timedelta(1))
zl.LeaseTable().grant(now_ms=0.5, window_ms=1)  # wrong
class Seats(zl.Replicated):
    @zl.command
    def book(self, count: int) -> bool:
        return count > 0
class BlockingSeats(Seats, zl.blocking.Replicated): ...
async with zl.Client().replicated("a", Seats) as seats:
    is_booked: bool = await seats.book(count=2)
    await seats.sync()
    await seats.book("2")  # wrong
    text: str = await seats.book(2)  # wrong
    seats.cancel()  # wrong
with zl.blocking.Client().start().replicated("a", BlockingSeats) as blocking_seats:
    is_booked = blocking_seats.book(2)
    blocking_seats.changed(timeout=1)
    blocking_seats.book()  # wrong
with zl.Worker(servers=["a:1"]).replicated("a", BlockingSeats) as worker_seats:
    text = worker_seats.book(2)  # wrong
"""


@pytest.fixture(scope="module")
def program(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """One module, with a function for each block of the manual."""
    pages = [ROOT / "README.md", *sorted((ROOT / "docs").rglob("*.md"))]
    blocks = [
        (page.relative_to(ROOT), block)
        for page in pages
        for block in python_blocks(page)
        if not OTHER_LIBRARIES.search(block)
    ]
    assert len(blocks) > 12
    functions = (
        f"async def block_{at}() -> None:  # {page}\n{textwrap.indent(block, '    ')}"
        for at, (page, block) in enumerate([*blocks, ("declarations", DECLARATIONS)])
    )
    file = tmp_path_factory.mktemp("types") / "manual.py"
    file.write_text("\n".join([HEAD, *functions]))
    return file


def check_reported(program: Path, numbers: set[int], output: str) -> None:
    lines = program.read_text().splitlines()
    wrong = [line for line in lines if line.endswith("# wrong")]
    assert [lines[number - 1] for number in sorted(numbers)] == wrong, output


def test_mypy_accepts_the_manuals_code_and_reports_planted_mistakes(program: Path):
    # In the repository, so that it has the strict settings and the cache of `make lint`.
    command = [sys.executable, "-m", "mypy", str(program)]
    done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)
    numbers = {*map(int, re.findall(r"manual\.py:(\d+): error", done.stdout))}
    check_reported(program, numbers, done.stdout + done.stderr)


def test_pyright_accepts_the_manuals_code_and_reports_planted_mistakes(program: Path):
    require(node="nodejs")
    package = importlib.util.find_spec("pyright")
    assert package is not None, "`make test-setup` installs it"
    # Not through its Python wrapper, which may download another version.
    script = Path(str(package.origin)).parent / "dist/index.js"
    command = ["node", script, "--outputjson", "--pythonpath", sys.executable, program]
    done = subprocess.run(command, cwd=program.parent, capture_output=True, text=True, check=False)
    found = json.loads(done.stdout)["generalDiagnostics"]
    numbers = {one["range"]["start"]["line"] + 1 for one in found if one["severity"] == "error"}
    check_reported(program, numbers, done.stdout + done.stderr)
