"""An operator's work in the dashboard: finding a cause, by keyboard, and on a phone."""

import re
import time

import pytest
from playwright.sync_api import expect

from tests.ui.browser import WIDE, Tab, chromium, sign_in_link
from tests.ui.scene import scene

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(300)]

PHONE = {"width": 390, "height": 844}


@pytest.fixture(scope="module")
def fleet(tmp_path_factory):
    with scene(tmp_path_factory.mktemp("operating"), heartbeat_grace=600) as made:
        made.add_workers(["w1"])
        made.apply_job("arr", "echo task $TASK_INDEX; exit $((TASK_INDEX % 2))", count=20)
        made.apply_job("large", "true", resources={"cpu": 1000})
        for name in ("web", "api"):
            for release in "12":
                made.apply(name, env={"RELEASE": release})
                made.wait_rolled_out(name)
        yield made


@pytest.fixture(scope="module")
def signed_in(fleet):
    with chromium() as browser:
        made = Tab(browser)
        made.sign_in(sign_in_link(fleet.leader))
        yield made


@pytest.fixture
def tab(signed_in):
    yield signed_in
    signed_in.page.set_viewport_size(WIDE)
    errors, signed_in.errors = signed_in.errors, []
    assert errors == []


def test_the_cause_of_a_crash_stays_while_the_next_attempt_runs(fleet, tab, tmp_path):
    crashes = tmp_path / "crashes"
    script = f"""
        echo >>{crashes}; echo up
        [ $(wc -l <{crashes}) -gt 3 ] || {{ echo fatal >&2; exit 9; }}
        seq 3000; exec sleep 3600"""
    fleet.apply("crashing", script)
    tab.show("services/crashing?tab=logs")
    expect(tab.page.get_by_role("log").locator("bdi").last).to_have_text("3000")
    tab.show("services/crashing")
    failure = tab.main.locator(".failure")
    expect(failure.locator(".last-end")).to_contain_text("exit code 9")
    assert sorted(failure.locator(".last-lines bdi").all_inner_texts()) == ["fatal", "up"]
    fleet.change("DELETE", "services/crashing", None)


def test_a_confirmation_does_not_outlast_its_page(tab):
    tab.show("services/api")
    tab.show("services/web")
    dialog = tab.ask("Stop")
    expect(dialog).to_be_visible()
    tab.page.go_back()
    expect(tab.page.get_by_role("heading", name="api", exact=True)).to_be_visible()
    expect(dialog).to_have_count(0)


def test_the_focus_goes_to_a_control_near_the_one_that_has_gone(fleet, tab):
    def press(scope, verb):
        scope.get_by_role("button", name=verb, exact=True).press("Enter")
        tab.page.get_by_role("dialog").get_by_role("button", name=verb, exact=True).press("Enter")

    heading = tab.main.locator(".heading")
    tab.show(f"nodes/{fleet.nodes()['w1']['id']}")
    for verb, opposite in (("Cordon", "Uncordon"), ("Uncordon", "Cordon")):
        press(heading, verb)
        expect(heading.get_by_role("button", name=opposite, exact=True)).to_be_focused()

    tab.show("services/api?tab=rollout")
    press(tab.row("Versions", "Version 1"), "Roll back")
    expect(tab.row("Versions", "Version 1").get_by_role("link")).to_be_focused()

    tab.show("jobs/arr")
    for key in ("ArrowRight", "Enter"):
        tab.page.get_by_role("application").press(key)
    expect(tab.main.get_by_role("link", name="Logs", exact=True)).to_be_focused()


def test_the_failed_tasks_can_be_listed_in_full(tab):
    tab.show("jobs/arr")
    row = tab.row("Failures", "Exit code 1")
    expect(row).to_contain_text("13, 15 and 2 more")
    row.get_by_role("button", name="Show more").click()
    expect(row).to_contain_text("13, 15, 17, 19 Show fewer")


def test_the_task_filter_says_what_it_does_not_understand(tab):
    tab.show("jobs/arr?tab=logs")
    field, log = tab.page.get_by_label("Task number"), tab.page.get_by_role("log")
    for wrong in ("3,7", "abc", "20"):
        field.fill(wrong)
        expect(tab.main.get_by_role("alert")).to_contain_text(re.compile("task", re.IGNORECASE))
        expect(log).to_be_empty()
        field.fill(" 3 ")
        expect(log.locator("bdi", has_text=re.compile(r"^task \d+$"))).to_have_text(["task 3"])


def test_the_cause_of_a_stop_is_in_words(fleet, tab):
    fleet.apply("shrinking", replicas=2)
    fleet.wait_rolled_out("shrinking")
    fleet.change("POST", "services/shrinking/scale", {"replicas": 1})
    tab.show("services/shrinking")
    expect(tab.row("Ended earlier", "shrinking.1")).to_contain_text("Scale down")


#: Returns the cells of a row as they are drawn, each after its heading.
_DRAWN = """(row) => [...row.cells].filter((cell) => cell.offsetWidth > 1).map((cell) => {
  const heading = getComputedStyle(cell, "::before").content.match(/"(.*?)"/)?.[1] ?? "";
  return `${heading} ${cell.innerText}`;
})"""


@pytest.mark.parametrize(
    ("route", "table", "row", "cells"),
    [
        ("queue", "Queue", "large", ["Position 1", "Running 0", "Waiting 1"]),
        (
            "jobs",
            "Jobs",
            "arr",
            ["Health Failed", "Newest run Failed", "Tasks done 10 of 20, 10 failed"],
        ),
        (
            "jobs/arr",
            "Failures",
            "Exit code 1",
            ["Count 10", "Tasks 1, 3, 5, 7, 9, 11, 13, 15 and 2 more Show more"],
        ),
        ("services/web?tab=rollout", "Versions", "Version 1", ["Action Roll back"]),
        ("nodes", "Nodes", "w1", ["State Ready"]),
    ],
)
def test_a_phone_shows_each_figure_with_its_heading_and_cuts_off_nothing(
    tab, route, table, row, cells
):
    tab.page.set_viewport_size(PHONE)
    tab.show(route)
    expect(tab.row(table, row)).to_be_visible()
    drawn = {" ".join(text.split()) for text in tab.row(table, row).evaluate(_DRAWN)}
    assert drawn >= set(cells)
    boxes = [
        cell.bounding_box() for cell in tab.row(table, row).locator("td[data-name]:visible").all()
    ]
    assert all(box["width"] >= box["height"] for box in boxes)
    hidden = "(boxes) => boxes.map((box) => box.scrollWidth - box.clientWidth)"
    assert set(tab.page.locator("html, .scroll").evaluate_all(hidden)) == {0}
    assert tab.violations() == []


def test_a_retried_run_counts_once_and_keeps_its_times(fleet, tab, tmp_path):
    mended = tmp_path / "mended"
    fleet.apply_job("again", f"[ -e {mended} ] || {{ sleep 3; exit 1; }}")
    tab.show("jobs/again?tab=runs")
    row = tab.row("Runs", "Run 1")
    expect(row).to_contain_text("Failed")
    created = row.locator("[data-name=Created]").inner_text()
    mended.touch()
    tab.ask("Retry")
    tab.confirm("Retry")
    expect(row).to_contain_text("Succeeded")
    expect(tab.main.locator(".tile", has_text="Runs that succeeded")).to_contain_text("1 of 1")
    expect(row.locator("[data-name=Created]")).to_have_text(created)
    expect(row.locator("[data-name=Took]")).to_have_text(re.compile(r"^([3-9]|\d\d+) s$"))


def test_a_node_is_ready_since_its_drain_ended(fleet, tab):
    fleet.add_workers(["spare"])
    node = fleet.nodes()["spare"]["id"]
    fleet.change("PUT", f"cluster/nodes/{node}/drain", {"draining": True})
    drained_ms = fleet.nodes()["spare"]["drain"]["since_ms"]
    tab.show(f"nodes/{node}")
    tab.ask("Undrain")
    tab.confirm("Undrain")
    since_ms = fleet.nodes()["spare"]["since_ms"]
    assert since_ms > drained_ms
    shown = time.strftime("%F %T", time.gmtime(since_ms // 1000))
    expect(tab.main.locator(".facts").first).to_contain_text(f"In this state since{shown}")
