"""Every console block of the README and of `docs/` works, or says why it is not run."""

import re
from contextlib import nullcontext
from pathlib import Path

import pytest

from tests.examples.blocks import Block, blocks
from tests.examples.leftovers import emptied_afterwards
from tests.examples.shell import Shell
from tests.examples.situations import SITUATIONS
from tests.harness import Cluster
from tests.packages import wheel
from tests.ports import free_ports_for_replicas
from tests.requirements import require

ROOT = Path(__file__).parents[2]
PAGES = {
    str(page.relative_to(ROOT)): page.read_text()
    for page in [ROOT / "README.md", *sorted(ROOT.glob("docs/**/*.md"))]
}
#: Its commands need GPUs: `cluster/jobs/test_queue.py` runs them.
_WITH_GPUS = "docs/guides/queue.md"
#: Its commands need a host of their own: `cluster/network/test_page.py` runs them.
_WITH_NETWORKS = "docs/guides/network.md"
#: Lines of a page that may stand above its first example.
_INTRODUCTION_LINES_MAX = 12


def _marked(mark: str) -> dict[str, list[Block]]:
    """The blocks with a mark, by page."""
    return {
        name: found
        for name, text in PAGES.items()
        if name not in (_WITH_GPUS, _WITH_NETWORKS)
        and (found := [each for each in blocks(text) if each.mark == mark])
    }


QUICK, SLOW = _marked(""), _marked("slow")


@pytest.mark.parametrize("name", PAGES)
def test_each_block_is_run_or_says_why_not(name: str) -> None:
    found = blocks(PAGES[name])
    fences = re.findall(r"^\s*```console", PAGES[name], re.MULTILINE)
    assert len(found) == len(fences), "a block is indented, and would not be run"
    for block in found:
        assert block.commands, "a block has no line that begins with `$ ` or `# `"
        has_situation = block.mark == "slow" and name in SITUATIONS
        if block.mark != "not run" and not has_situation:
            as_root = [command.text for command in block.commands if command.prompt == "#"]
            assert not as_root, "put `<!-- not run: REASON -->` above what root types"


def _listed_under(heading: str) -> list[str]:
    """The pages in one section of the manual's index."""
    (section,) = re.findall(rf"^## {heading}\n\n((?:\* .*\n)+)", PAGES["docs/README.md"], re.M)
    return [f"docs/{page}" for page in re.findall(r"\]\(([^)#]+)", section)]


@pytest.mark.parametrize(
    "name",
    [
        *_listed_under("Run programs"),
        *_listed_under("Share a cluster"),
        "docs/reference/replicas.md",
    ],
)
def test_a_page_starts_with_a_tested_example(name: str) -> None:
    introduction, _, rest = PAGES[name].partition("```")
    assert rest.startswith("console\n"), "the first block must show what a reader types"
    assert introduction.count("\n") <= _INTRODUCTION_LINES_MAX, "it is not on the first screen"
    first = blocks(PAGES[name])[0]
    assert not first.mark, "the gate must run it"
    assert any("zlayerd " in command.text for command in first.commands)
    results = [each.printed for each in first.commands if not each.text.startswith("cat ")]
    assert any(results), "it shows no result"


@pytest.fixture(scope="session")
def with_worker(running: Cluster) -> Cluster:
    ports = ["--set", f"services.ports={free_ports_for_replicas()}"]
    # In place of an index, for the package of docs/guides/requirements.md.
    index = running.root / "wheels"
    wheel(index, "tabulate", "0.9.0", more={"tabulate.py": '__version__ = "0.9.0"'})
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("UV_FIND_LINKS", str(index))
        patch.setenv("UV_OFFLINE", "1")
        running.start_worker("w1", running.token(), ports)
    running.wait_placeable("w1", within=60)
    return running


@pytest.mark.cluster
@pytest.mark.timeout(300)
@pytest.mark.parametrize("name", QUICK)
def test_the_blocks_of_a_page_work(
    name: str, request: pytest.FixtureRequest, tmp_path: Path
) -> None:
    has_servers = any(
        "zlayerd server" in command.text for block in QUICK[name] for command in block.commands
    )
    cluster = None if has_servers else request.getfixturevalue("with_worker")
    with nullcontext() if cluster is None else emptied_afterwards(cluster):
        # A slow machine has time to see that a worker is Suspect, before it is Unreachable.
        _run(QUICK[name], Shell(tmp_path, cluster, ZLAYER_CLUSTER__HEARTBEAT_GRACE="10m"))


@pytest.mark.cluster
@pytest.mark.slow
@pytest.mark.timeout(600)
@pytest.mark.parametrize("name", [name for name in SLOW if name not in SITUATIONS])
def test_the_slow_blocks_of_a_page_work(name: str, tmp_path: Path) -> None:
    _run(SLOW[name], Shell(tmp_path))


@pytest.mark.parametrize("name", SITUATIONS)
def test_each_slow_block_of_a_guide_has_a_situation(name: str) -> None:
    for situation, block in zip(SITUATIONS[name], SLOW[name], strict=True):
        situation.around(block)


@pytest.mark.cluster
@pytest.mark.slow
@pytest.mark.timeout(600)
@pytest.mark.parametrize(
    ("name", "number"),
    [(name, number) for name, found in SITUATIONS.items() for number in range(len(found))],
)
def test_a_slow_block_works_in_its_situation(name: str, number: int, tmp_path: Path) -> None:
    _run([SITUATIONS[name][number].around(SLOW[name][number])], Shell(tmp_path))


def _run(found: list[Block], shell: Shell) -> None:
    text = "".join(each.text + each.printed for block in found for each in block.commands)
    if "curl " in text:
        require(curl="curl")
    if any("zlayerd import" in command.text for block in found for command in block.commands):
        require(by="test-programs-setup", **{"docker-compose": "docker-compose of conda-forge"})
    if "sandbox" in text:
        require(by="test-programs-setup", crun="crun")
    with shell:
        for command in (command for block in found for command in block.commands):
            shell.run(command)
