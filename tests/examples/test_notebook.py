"""The cells of `examples/notebook.ipynb`, run by a Jupyter kernel."""

import json
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from tests.examples.conftest import EXAMPLES
from tests.examples.kernel import Kernel, kernel
from tests.harness import eventually
from zlayer_native import blocking

pytestmark = pytest.mark.cluster

_TASKS = "sorted(task.get_coro().__qualname__ for task in asyncio.all_tasks())"


@pytest.fixture
def notebook(tmp_path: Path) -> Iterator[Kernel]:
    with kernel(tmp_path) as found:
        yield found


def test_the_cells_work_in_their_order(
    notebook: Kernel, settings: Callable[[str], dict[str, object]]
) -> None:
    cells = json.loads((EXAMPLES / "notebook.ipynb").read_text())["cells"]
    sources = ["".join(cell["source"]) for cell in cells if cell["cell_type"] == "code"]
    first, *others, last = sources
    options = settings("notebook")
    notebook.run(first)
    notebook.run(f"CLUSTER = {options!r}")
    tasks_before = notebook.value(_TASKS)
    for source in others:
        notebook.run(source)
    with blocking.Client(**options) as client:  # type: ignore[arg-type]
        client.values.put("notebook/other", "from elsewhere")
    what = "the task in the background has seen both"
    eventually(lambda: notebook.value("len(seen)") == 2, within=30, what=what)
    seen = notebook.value(last)
    assert notebook.value(_TASKS) == tasks_before
    assert seen["notebook/other"] == b"from elsewhere"
    assert seen["notebook/run"].isdigit()


def test_the_blocking_api_works_in_a_cell(
    notebook: Kernel, settings: Callable[[str], dict[str, object]]
) -> None:
    """Although a loop runs in the thread that calls."""
    notebook.run(f"import asyncio; CLUSTER = {settings('notebook')!r}")
    tasks_before = notebook.value(_TASKS)
    notebook.run("""
from zlayer_native import blocking
with blocking.Client(**CLUSTER) as client, client.lock("notebook/plain") as lock:
    client.values.put("notebook/plain", str(lock.fence))
    found = client.values.get("notebook/plain").value
""")
    assert notebook.value("found").isdigit()
    assert notebook.value(_TASKS) == tasks_before


def test_a_kernel_that_ends_with_an_open_client_releases_its_lock(
    notebook: Kernel, settings: Callable[[str], dict[str, object]]
) -> None:
    options = settings("notebook")
    notebook.run(f"""
import zlayer_native as zl
client = zl.Client(**{options!r})
await client.start()
lock = client.lock("notebook/left", ttl=300)
await lock.acquire()
""")
    fence = notebook.value("lock.fence")
    notebook.shut_down()
    with blocking.Client(**options) as client, client.lock("notebook/left", wait=30) as lock:  # type: ignore[arg-type]
        assert lock.fence > fence
