"""The dashboard of a full cluster: load, what runs where, the titles of jobs, and failures.

With `LOAD_PICTURES=FOLDER`, its pages are saved there, wide and narrow, light and dark.
"""

import os
import re
import shlex

import pytest
from playwright.sync_api import expect

from tests.fake_gpus import fake_two_gpus
from tests.harness import eventually
from tests.patience import PATIENCE
from tests.ui.browser import NARROW, WIDE, Tab, chromium, sign_in_link
from tests.ui.scene import scene

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(300)]

MARKUP = "<img src=x onerror=alert(1)><b>bold</b>"
#: Thirty lines of progress, and then an error.
CRASH = f"seq -f 'step %g' 30; echo {shlex.quote(MARKUP)}; exit 3"


@pytest.fixture(scope="module")
def fleet(tmp_path_factory):
    """Two nodes whose cores are all reserved, an array that waits, and a node that has left."""
    root = tmp_path_factory.mktemp("load")
    with scene(root, heartbeat_grace=600) as made:
        made.add_workers(["old", "w1"], cores=4)
        eventually(lambda: made.nodes()["old"]["resources"], within=PATIENCE, what="old has load")
        made.workers["old"].popen.terminate()
        eventually(lambda: made.nodes()["old"]["state"] == "Left", within=PATIENCE, what="it left")
        with pytest.MonkeyPatch.context() as monkeypatch:
            fake_two_gpus(root, monkeypatch)
            made.add_workers(["g1"], cores=4)
        made.apply("web", replicas=2, resources={"cpu": 0.5, "memory": "1GiB"})
        made.apply("model", resources={"cpu": 1, "memory": "2GiB", "devices": {"gpu": 1}})
        made.wait_rolled_out("web")
        made.wait_rolled_out("model")
        made.apply_job("broken", CRASH)
        script = root / "train.sh"
        script.write_text("#!/bin/sh\nexec sleep 3600\n")
        sweep = "run", "-d", "-n", "120", "--cpu", "0.5", "--memory", "100MiB"
        for words in (
            ("sbatch", "--job-name", MARKUP, "--output", "/dev/null", str(script)),
            (*sweep, "--", "sleep", "3601"),
        ):
            done = made.leader.cli(*words)
            assert done.returncode == 0, done.stderr
        yield made


@pytest.fixture(scope="module")
def signed_in(fleet):
    with chromium() as browser:
        made = Tab(browser)
        made.sign_in(sign_in_link(fleet.cluster.follower()))
        yield made


@pytest.fixture
def tab(signed_in, request):
    """A tab that ends each test on a page that is accessible, fits a phone and has no markup."""
    yield signed_in
    if folder := os.environ.get("LOAD_PICTURES"):
        save_pictures(signed_in, f"{folder}/{request.node.name}")
    expect(signed_in.main.locator("img, b:text-is('bold')")).to_have_count(0)
    assert (signed_in.violations(), signed_in.overflow(), signed_in.errors) == ([], 0, [])


def save_pictures(tab, prefix):
    for size in (NARROW, WIDE):
        tab.page.set_viewport_size(size)
        for theme in ("dark", "light"):
            tab.page.emulate_media(color_scheme=theme)
            tab.page.evaluate("new Promise((drawn) => setTimeout(drawn, 300))")
            tab.page.screenshot(path=f"{prefix} {size['width']} {theme}.png", full_page=True)


def chart(tab, title):
    return tab.main.locator(".chart", has=tab.page.get_by_text(title, exact=True))


def tile(tab, node):
    return tab.main.locator(
        ".node-map > li", has=tab.page.get_by_role("link", name=node, exact=True)
    )


def test_jobs_are_listed_by_command_or_slurm_name_and_running_ones_first(tab):
    tab.show("queue")
    expect(tab.row("Queue", "sleep 3601")).to_contain_text("cpu: wants 0.5")
    tab.show("events")
    expect(tab.row("Events", "broken").filter(has_text="Job changed")).to_have_count(1)
    expect(tab.row("Events", "Job file stored").first).to_be_visible()
    expect(tab.row("Events", "Secret changed")).to_have_count(0)
    tab.show("jobs")
    links = tab.row("Jobs", "").locator("th a")
    expect(links).to_have_text(["sleep 3601", MARKUP, "broken"])


def test_the_overview_shows_load_waiting_tasks_and_what_runs_where(tab):
    tab.show("")
    expect(chart(tab, "CPU cores")).to_contain_text(re.compile(r"[\d.]+ used8 reserved8 offered"))
    expect(chart(tab, "GPUs")).to_contain_text("1 reserved2 offered")
    # Of eight cores, the services hold two and the script one.
    expect(chart(tab, "Tasks")).to_contain_text("11 running110 waiting")
    expect(tab.main.locator(".plot:not(.blank) canvas")).to_have_count(6)
    expect(tile(tab, "g1")).to_contain_text(re.compile("4 of 4 reserved.*1 of 2 reserved.*model"))
    expect(tile(tab, "w1")).to_contain_text(re.compile(r"sleep 3601 run-\w{10}\d tasks"))
    expect(tile(tab, "old")).to_have_count(0)
    expect(tab.main.locator(".tile", has_text="Nodes ready")).to_contain_text("1 has left")


def test_a_node_that_has_left_shows_no_load(fleet, tab):
    assert fleet.nodes()["old"]["resources"] is None
    tab.show("nodes")
    expect(tab.row("Nodes", "w1")).to_contain_text("% of")
    expect(tab.row("Nodes", "old")).not_to_contain_text("% of")
    tab.main.get_by_role("link", name="What runs where").click()
    expect(tile(tab, "w1")).to_contain_text("used")
    expect(tile(tab, "old")).to_contain_text("Nothing runs here")
    expect(tile(tab, "old")).not_to_contain_text("used")


def test_a_nodes_page_has_its_charts_and_its_tasks(fleet, tab):
    tab.show(f"nodes/{fleet.nodes()['g1']['id']}")
    expect(chart(tab, "CPU cores")).to_contain_text("4 reserved4 offered")
    expect(tab.main.locator(".plot:not(.blank) canvas")).to_have_count(4)
    expect(tab.row("Replicas", "model.0")).to_contain_text("Healthy")
    task = tab.row("Replicas", "sleep 3601").first
    expect(task).to_contain_text(re.compile(r"task \d+Running"))
    logs = task.get_by_role("link", name="Logs")
    expect(logs).to_have_attribute("href", re.compile(r"#/jobs/run-\w+\?run=1&tab=logs&task=\d+$"))


def test_a_waiting_job_gives_its_reason_once(fleet, tab):
    fleet.apply_job("next", "true", resources={"cpu": 1})
    tab.show("jobs/next")
    expect(tab.main.get_by_text(re.compile("waiting for room", re.IGNORECASE))).to_have_count(1)
    fleet.change("DELETE", "jobs/next", None)
    tab.show("jobs")


def expect_failure(fleet, tab, cause):
    """Check the cause, the end of the output, and that the one command prints all of it."""
    failure = tab.main.locator(".failure")
    expect(failure.locator("strong")).to_contain_text(re.compile(cause))
    lines = failure.locator(".last-lines bdi")
    expect(lines.filter(has_text="bold")).to_have_text(MARKUP)
    expect(lines.filter(has_text="step 30")).to_have_count(1)
    expect(lines).to_have_count(12)
    assert ";" not in failure.locator("strong").inner_text()
    _, *words = shlex.split(failure.locator(".command code").inner_text())
    assert "step 30" in fleet.leader.cli(*words).stdout


def test_a_failed_job_shows_its_cause_its_last_lines_and_a_command(fleet, tab):
    tab.show("jobs/broken")
    expect_failure(fleet, tab, r"Task 0 failed on \w+: exit code 3")


def test_a_crashing_service_shows_its_cause_its_last_lines_and_a_command(fleet, tab):
    fleet.apply("shop", CRASH)
    tab.show("services/shop")
    expect_failure(fleet, tab, r"shop\.0 on .*exit code 3")


def test_a_rolled_back_update_shows_the_last_lines_of_the_failed_version(fleet, tab):
    fleet.apply("api", "echo fine; exec sleep 3600")
    fleet.wait_rolled_out("api")
    fleet.apply("api", CRASH, update={"healthy_for": "5s", "max_failures": 0})
    tab.show("services/api")
    expect(tab.main.locator(".failure")).to_contain_text("was rolled back")
    expect_failure(fleet, tab, r"api\.0 on .*exit code 3")
