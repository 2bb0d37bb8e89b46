"""Programs that fork their processes: gunicorn's servers, and Celery's pool of workers."""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Iterator
from pathlib import Path

import httpx
import pytest
from celery import Celery

from tests.examples.forking import started
from tests.harness import NO_CAS, Process, eventually
from tests.ports import free_port

pytestmark = pytest.mark.cluster


@pytest.fixture
def server(
    settings: Callable[[str], dict[str, object]], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> Iterator[tuple[Process, str]]:
    """Three processes, which were forked after the import of the application; and their URL."""
    monkeypatch.setenv("EXAMPLE_CLUSTER", json.dumps(settings("gunicorn_report")))
    monkeypatch.setenv("EXAMPLE_REPORT", str(tmp_path / "report"))
    address = f"127.0.0.1:{free_port()}"
    args = ["--preload", "--workers", "3", "--bind", address, "--no-control-socket"]
    args += ["--timeout", "0", "tests.examples.reports:app"]
    with started("gunicorn", args, tmp_path / "web.log") as process:
        yield process, f"http://{address}"


def test_one_of_gunicorn_s_processes_makes_the_report(
    server: tuple[Process, str], tmp_path: Path
) -> None:
    process, url = server

    def get() -> httpx.Response:
        return httpx.get(url, timeout=60, verify=NO_CAS)

    def answers() -> bool:
        try:
            httpx.get(url, timeout=0.1, verify=NO_CAS)
        except httpx.TimeoutException:
            return True  # It is making the report.
        except httpx.HTTPError:
            return False
        return True

    eventually(answers, within=60, what="the server answers")
    eventually(lambda: "begun" in process.text(), within=60, what="a process makes the report")
    second = get()
    assert second.status_code == 409
    assert second.text.startswith("it is being made, by ")
    (tmp_path / "report").touch()
    made = eventually(lambda: (found := get()).is_success and found, within=60, what="it is free")
    maker, fence = map(int, made.text.split())
    assert maker != process.pid
    assert fence > 0
    assert process.terminate() == 0
    assert "Traceback" not in process.text()


@pytest.fixture
def pool(
    settings: Callable[[str], dict[str, object]], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> Iterator[tuple[Process, Callable[[], None]]]:
    """A Celery worker of three processes, whose broker is a folder; and what sends it the task."""
    written, queue = tmp_path / "written", tmp_path / "queue"
    written.mkdir()
    queue.mkdir()
    broker = {
        "broker_url": "filesystem://",
        "broker_transport_options": {
            "data_folder_out": str(written),
            "data_folder_in": str(queue),
            "control_folder": str(tmp_path / "control"),
            "polling_interval": 0.02,
        },
        "worker_enable_remote_control": False,
    }

    def send() -> None:
        with Celery(set_as_current=False, changes=broker) as app:
            app.send_task("shop.close_month")
        for message in written.iterdir():  # The worker would read one that is half written.
            message.rename(queue / message.name)

    monkeypatch.setenv("EXAMPLE_CLUSTER", json.dumps(settings("celery_worker")))
    monkeypatch.setenv("EXAMPLE_CELERY", json.dumps(broker))
    monkeypatch.setenv("EXAMPLE_DONE", str(tmp_path / "done"))
    args = ["-A", "tests.examples.tasks", "worker", "--pool", "prefork", "--concurrency", "3"]
    with started("celery", [*args, "--loglevel", "info"], tmp_path / "pool.log") as process:
        yield process, send


def test_one_process_of_celery_s_pool_runs_the_task(
    pool: tuple[Process, Callable[[], None]], tmp_path: Path
) -> None:
    process, send = pool

    def answers() -> list[str]:
        return re.findall(r"succeeded in \S+: '(.*)'", process.text())

    for _ in range(3):
        send()
    eventually(lambda: len(answers()) == 2, within=60, what=process.text)
    assert all(answer.startswith("it runs already, in ") for answer in answers())
    (tmp_path / "done").touch()
    eventually(lambda: len(answers()) == 3, within=60, what=process.text)
    send()
    eventually(lambda: len(answers()) == 4, within=60, what=process.text)
    assert all(answer.startswith("closed under fence ") for answer in answers()[2:])
    assert process.terminate() == 0
    assert "Traceback" not in process.text()
