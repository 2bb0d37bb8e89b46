"""The dashboard in a browser, on one real cluster. Each test leaves it fit for any other."""

import json
import re
import shlex

import pytest
from playwright.sync_api import expect

from tests.harness import eventually
from tests.patience import PATIENCE
from tests.ui.browser import Tab, chromium, sign_in_link
from tests.ui.scene import scene

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(300)]

MARKUP = "<img src=x onerror=alert(1)><b>bold</b>"


@pytest.fixture(scope="module")
def fleet(tmp_path_factory):
    # A killed worker stays Suspect, however slow the machine is.
    with scene(tmp_path_factory.mktemp("dashboard"), heartbeat_grace=600) as made:
        made.add_workers(["w1", "w2"])
        in_red = f"printf '\\033[31m%s\\033[0m\\n' {shlex.quote(MARKUP)}"
        script = f"{in_red}; echo plain; exec sleep 3600"
        made.apply("web", script, replicas=2, ports={"http": "auto"})
        made.apply("huge", resources={"memory": "900GiB"}, update={"healthy_within": "1h"})
        made.wait_rolled_out("web")
        yield made


@pytest.fixture(scope="module")
def browser():
    with chromium() as running:
        yield running


@pytest.fixture(scope="module")
def signed_in(browser, fleet):
    made = Tab(browser)
    made.sign_in(sign_in_link(fleet.cluster.follower()))
    yield made
    made.close()


@pytest.fixture
def tab(signed_in):
    """An operator's tab, at a server that did not lead when it was opened."""
    signed_in.page.mouse.move(0, 0)  # The pointer would choose a square of a map.
    yield signed_in
    errors, signed_in.errors = signed_in.errors, []
    assert errors == []


@pytest.fixture
def new_tab(browser):
    made = Tab(browser)
    yield made
    made.close()
    assert made.errors == []


def test_a_link_signs_in_once_and_a_read_token_has_no_buttons(fleet, new_tab):
    page, server = new_tab.page, fleet.leader
    link = server.cli("ui", "--no-open").stdout.strip()
    new_tab.sign_in(link)
    assert "code" not in page.url
    new_tab.show("services/web")
    expect(page.get_by_role("button", name="Scale")).to_be_visible()

    page.get_by_role("button", name="Settings").click()
    page.get_by_role("button", name="Sign out").click()
    page.goto(link)
    expect(page.get_by_role("alert")).to_contain_text("zlayerd ui")
    assert new_tab.violations() == []

    token = fleet.change("POST", "cluster/api-tokens", {"name": "wall", "scope": "read"})["secret"]
    page.get_by_label("API token").fill(token)
    page.get_by_role("button", name="Sign in").click()
    expect(page.locator(".who")).to_have_text("wall · read-only")
    assert token not in page.evaluate("JSON.stringify([{...localStorage}, {...sessionStorage}])")
    for route in ("services/web", "nodes", f"nodes/{fleet.nodes()['w1']['id']}", "servers"):
        new_tab.show(route)
        expect(new_tab.main.locator("table").first).to_be_visible()
        assert set(new_tab.main.locator("button").all_inner_texts()) == {"Copy"}
        expect(new_tab.main.locator("input[type=checkbox]")).to_have_count(0)

    fleet.change("DELETE", "cluster/api-tokens/wall", None)
    expect(page.get_by_role("heading", name="Sign in to zlayer")).to_be_visible()


def test_the_stream_alone_turns_a_killed_worker_suspect(fleet, tab):
    tab.show("nodes")
    fleet.add_workers(["doomed"])
    row = tab.row("Nodes", "doomed")
    expect(row).to_contain_text("Ready")
    with tab.intercepting("**/cluster/nodes?*", lambda route: route.abort()):
        fleet.workers["doomed"].kill()
        expect(row).to_contain_text("Suspect")
        expect(tab.main.locator("figcaption")).to_contain_text("1 suspect")
    tab.show("")
    expect(tab.row("Needs attention", "doomed")).to_contain_text("Connection lost")
    fleet.change("DELETE", f"cluster/nodes/{fleet.nodes()['doomed']['id']}?force=true", None)
    expect(tab.row("Needs attention", "doomed")).to_have_count(0)


def test_no_page_counts_a_replica_of_unknown_state_as_ready(fleet, tab):
    fleet.add_workers(["silent"])
    node = fleet.nodes()["silent"]["id"]
    fleet.apply("lonely", place={"node": node})
    fleet.wait_rolled_out("lonely")
    tab.show("")
    tile = tab.main.locator(".tile", has_text="Replicas ready")
    expect(tile).to_contain_text("1 not ready")  # That of `huge`.
    fleet.workers["silent"].kill()
    expect(tab.row("Needs attention", "lonely")).to_contain_text("0 of 1 ready, 1 unknown")
    expect(tile).to_contain_text("2 not ready")
    tab.show("services")
    expect(tab.row("Services", "lonely").get_by_text("0 of 1", exact=True)).to_be_visible()
    tab.show("services/lonely")
    expect(tile).to_contain_text("0 of 1")
    tab.show("")
    fleet.change("DELETE", f"cluster/nodes/{node}?force=true", None)
    fleet.change("DELETE", "services/lonely", None)
    expect(tile).to_contain_text("1 not ready")


def test_a_rollout_goes_by_and_is_rolled_back(fleet, tab, tmp_path):
    fleet.apply("api", replicas=2, env={"COLOUR": "blue"})
    fleet.wait_rolled_out("api")
    tab.show("services/api?tab=rollout")
    gate = tmp_path / "gate"
    health = {"exec": ["test", "-e", str(gate)], "every": "500ms", "start_within": "4m"}
    fleet.apply("api", replicas=2, env={"COLOUR": "green"}, health=health)
    expect(tab.row("Versions", "Version 2")).to_contain_text("0 of 1 healthy")
    expect(tab.row("Versions", "Version 1")).to_contain_text("2 of 2 healthy")
    expect(tab.main).to_contain_text("Waiting for")
    gate.touch()
    expect(tab.row("Versions", "Version 2")).to_contain_text("2 of 2 healthy")
    expect(tab.row("Versions", "Version 1")).to_contain_text("None")

    tab.page.get_by_role("link", name="Version 2").click()
    expect(tab.main.locator(".diff .bad")).to_have_text(['- env.COLOUR: "blue"'])
    expect(tab.main.locator(".diff")).to_contain_text('+ env.COLOUR: "green"')
    assert tab.violations() == []

    expect(tab.ask("Roll back")).to_contain_text("zlayerd service rollback api --to 1")
    tab.confirm("Roll back")
    assert fleet.get("services/api")["spec"]["env"] == {"COLOUR": "blue"}
    fleet.change("DELETE", "services/api", None)
    expect(tab.main.get_by_role("alert")).to_contain_text("There is no service api")


def test_a_failed_migration_leads_to_its_log_and_its_version_is_not_offered(fleet, tab):
    fleet.apply("blocked")
    fleet.wait_rolled_out("blocked")
    fleet.apply_job("migrate", "echo no such column; exit 1")
    for release in "23":
        fleet.apply("blocked", needs=["migrate"], env={"RELEASE": release})
    tab.show("services/blocked?tab=rollout")
    expect(tab.row("Versions", "Version 3")).to_contain_text("not started")
    expect(tab.row("Versions", "Version").get_by_role("button")).to_have_text(["Switch"])
    expect(tab.row("Versions", "Version 2")).to_contain_text("Switch")
    tab.main.get_by_role("link", name="Details").click()
    expect(tab.page).to_have_url(re.compile("tab=why$"))
    expect(tab.row("Needs", "migrate")).to_contain_text("Failed run 1")
    tab.row("Needs", "migrate").get_by_role("link", name="Logs").click()
    expect(tab.page.get_by_role("log")).to_contain_text("no such column")
    expect(tab.page).to_have_url(re.compile(r"#/jobs/migrate\?tab=logs&run=1$"))

    tab.show("services/blocked")
    expect(tab.ask("Roll back")).to_contain_text("Version 3, which has not started, is dropped")
    tab.confirm("Roll back")
    service = fleet.get("services/blocked")
    assert (service["version"], "waiting" in service) == (1, False)
    for path in ("services/blocked", "jobs/migrate"):
        fleet.change("DELETE", path, None)


def test_a_service_that_fits_nowhere_says_why(tab):
    tab.show("")
    row = tab.row("Needs attention", "huge")
    expect(row).to_contain_text("wants 900 GiB")
    row.get_by_role("link").click()
    tab.row("Reasons", "Memory").get_by_role("link").click()
    expect(tab.page).to_have_url(re.compile("reason=memory"))
    for worker in ("w1", "w2"):
        expect(tab.row("Nodes", worker)).to_contain_text("wants 900 GiB")


def test_scale_and_restart_by_click_and_a_refused_number_changes_nothing(fleet, tab):
    fleet.apply("queue", replicas=1)
    tab.show("services/queue")
    dialog = tab.ask("Scale")
    dialog.get_by_label("Replicas").fill("99999999999")
    dialog.get_by_role("button", name="Scale").click()
    expect(dialog.get_by_role("alert")).to_contain_text(re.compile("replicas", re.IGNORECASE))
    assert fleet.get("services/queue")["wanted"] == 1
    assert tab.violations() == []

    dialog.get_by_label("Replicas").fill("3")
    expect(dialog).to_contain_text("zlayerd service scale queue=3")
    tab.confirm("Scale")
    expect(tab.row("Replicas", "Healthy")).to_have_count(3)
    expect(tab.ask("Restart")).to_contain_text("zlayerd service restart queue")
    tab.confirm("Restart")
    assert fleet.get("services/queue")["version"] == 2
    fleet.change("DELETE", "services/queue", None)


def test_drain_by_click_and_its_command_works_in_a_shell(fleet, tab):
    reason = f"it's {MARKUP}"
    tab.show(f"nodes/{fleet.nodes()['w1']['id']}")
    dialog = tab.ask("Drain")
    dialog.get_by_label("Reason").fill(reason)
    expect(dialog.locator("code")).to_contain_text("--reason")
    words = shlex.split(dialog.locator("code").inner_text())
    assert words == ["zlayerd", "node", "drain", "w1", "--reason", reason]
    tab.confirm("Drain")
    expect(tab.main).to_contain_text(f"Drained. Reason: {reason}")
    assert fleet.nodes()["w1"]["replicas"] == 0
    tab.ask("Undrain")
    tab.confirm("Undrain")
    expect(tab.main.locator(".heading")).to_contain_text("Ready")


def test_a_drain_is_previewed(fleet, tab):
    fleet.apply("bound", place={"affinity": "pin"})
    fleet.wait_rolled_out("bound")
    (node,) = (node for node in fleet.nodes().values() if node.get("pinned_services"))
    tab.show(f"nodes/{node['id']}")
    dialog = tab.ask("Drain")
    expect(dialog).to_contain_text(f"bound.0 on {node['name']} holds up the drain")
    dialog.get_by_label("Keep serving").uncheck()
    expect(dialog).to_contain_text(f"bound.0 on {node['name']} will be down")
    dialog.get_by_role("button", name="Close").click()
    fleet.change("DELETE", "services/bound", None)


def test_several_nodes_are_cordoned_after_their_number_is_typed(fleet, tab):
    tab.show("nodes?q=w")
    expect(tab.row("Nodes", "")).to_have_count(2)
    tab.page.get_by_label("Select all").check()
    for verb, is_cordoned in (("Cordon", True), ("Uncordon", False)):
        tab.main.get_by_role("button", name=verb, exact=True).click()
        count = tab.page.get_by_label("Type 2 to confirm")
        count.fill("1")
        assert not count.evaluate("(input) => input.form.checkValidity()")
        count.fill("2")
        tab.confirm(verb)
        assert [fleet.nodes()[name]["cordoned"] for name in ("w1", "w2")] == [is_cordoned] * 2


def test_a_log_says_in_words_why_a_process_ended(tab):
    def note(**end):
        return f"ended: {json.dumps({**end, 'at_unix_ms': 1, 'ran_ms': 200_000})}"

    def shown(stream, *pieces):
        script = """async ([stream, pieces]) => {
          const log = new (await import("/ui/lib/log_lines.js")).LogLines();
          for (const text of pieces) log.add({replica: "web.0", stream, text});
          return log.lines.map((line) => line.text);
        }"""
        return tab.page.evaluate(script, [stream, pieces])

    whys = {
        note(reason="code", code=3): "exit code 3",
        note(reason="signal", signal=9): "killed by SIGKILL",
        note(reason="signal", signal=40): "killed by signal 40",
        note(reason="oom", limit=1 << 28): "out of memory (limit 256 MiB)",
        note(reason="oom", limit=None): "out of memory",
        note(reason="probe", detail="status 500"): "unhealthy: status 500",
        note(reason="timeout", after_ms=200_000): "timed out",
        note(reason="fence", late_ms=1): "stopped: the worker's lease has ended",
        note(reason="stopped", killed=False): "stopped",
        note(reason="stopped", killed=True): "killed, because it did not stop in time",
        note(reason="spawn", detail="no such file"): "could not start: no such file",
        note(reason="port_taken", port=80): "port 80 is in use by another process",
        note(reason="of_a_later_release"): "of a later release",
    }
    text = "".join(f"{line}\n" for line in whys)
    sentences = [f"ended after 3 min: {why}" for why in whys.values()]
    assert shown("guard", text[:20], text[20:]) == sentences
    assert shown("stdout", text) == list(whys)
    others = ["ready for tasks", 'ended: {"reason":"co', "ended: null", "ended: {}"]
    assert shown("guard", "\n".join(others) + "\n") == others


def test_markup_in_a_label_a_log_line_and_the_url_stays_text(fleet, tab):
    injected = tab.main.locator("img, b:text-is('bold')")
    tab.show("services/web?tab=logs&since=all")
    lines = tab.page.get_by_role("log").locator("bdi")
    expect(lines.filter(has_text="bold").first).to_have_text(MARKUP)
    expect(injected).to_have_count(0)
    tab.page.get_by_label("Filter lines").fill("PLAIN")
    expect(lines.filter(has_not_text="plain")).to_have_count(0)
    expect(lines.first).to_have_text("plain")

    # The servers refuse such a label, so it is put into their answer.
    nodes = fleet.get("cluster/nodes?sort=id")
    nodes["items"][0]["labels"] = {"note": MARKUP}
    with tab.intercepting("**/cluster/nodes?*", lambda route: route.fulfill(json=nodes)):
        tab.show("nodes")
        expect(tab.main.locator(".chip").first).to_have_text(f"note={MARKUP}")
        expect(injected).to_have_count(0)
        tab.show(f"events?service={MARKUP}")
    expect(tab.main).to_contain_text(f"Service {MARKUP}")
    expect(injected).to_have_count(0)


def test_the_keyboard_filters_and_opens_and_the_url_keeps_the_filter(fleet, tab):
    page = tab.page
    fleet.label("w2", zone="eu")
    tab.show("events")
    page.keyboard.type("gn")
    expect(page.get_by_role("heading", name="Nodes")).to_be_focused()
    page.keyboard.type("/w2")
    expect(page).to_have_url(re.compile(r"#/nodes\?q=w2$"))
    expect(tab.row("Nodes", "")).to_have_count(1)
    for key in ("Escape", "j", "Enter"):
        page.keyboard.press(key)
    expect(page.get_by_role("heading", name="w2")).to_be_visible()
    page.go_back()
    expect(page.get_by_label("Filter by name")).to_have_value("w2")

    tab.show("nodes?selector=zone in (")
    expect(tab.main.get_by_role("alert")).to_contain_text(re.compile("selector", re.IGNORECASE))
    page.get_by_label("Label selector").fill("zone=eu")
    expect(tab.row("Nodes", "")).to_have_text([re.compile("w2")])

    page.get_by_role("application").press("ArrowRight")
    first = min(fleet.nodes().values(), key=lambda node: node["id"])["name"]
    expect(tab.main.locator("figcaption")).to_contain_text(first)
    page.keyboard.press("Enter")
    expect(page.get_by_role("heading", name=first)).to_be_visible()


def test_a_run_shows_its_tasks_and_is_retried_and_cancelled(fleet, tab, tmp_path):
    mended = tmp_path / "mended"
    script = f"[ $TASK_INDEX != 2 ] || {{ [ -e {mended} ] && exec sleep 3600; echo oops; exit 7; }}"
    fleet.apply_job("shards", script, count=4, parallel=2)
    tab.show("jobs")
    expect(tab.row("Jobs", "shards")).to_contain_text("Failed")
    assert tab.violations() == []
    tab.page.get_by_role("link", name="shards").click()
    expect(tab.row("Failures", "Exit code 7")).to_be_visible()
    caption, strip = tab.main.locator("figcaption"), tab.page.get_by_role("application")
    tab.page.mouse.move(0, 0)
    expect(caption).to_have_text("3 succeeded1 failed")
    assert (tab.violations(), tab.overflow()) == ([], 0)
    for task, state in enumerate(("Succeeded", "Succeeded", "Failed")):
        strip.press("ArrowRight")
        expect(caption).to_have_text(f"Task {task}{state}")
    strip.press("Enter")
    expect(tab.page.get_by_role("log")).to_contain_text("oops")
    ended = re.compile(r"^ended after \d+ \w+: exit code 7$")
    expect(tab.page.get_by_role("log").locator("bdi", has_text=ended).first).to_be_visible()

    mended.touch()
    tab.show("services/shards")  # As an event links to it.
    expect(tab.page).to_have_url(re.compile("#/jobs/shards$"))
    expect(tab.ask("Retry")).to_contain_text("zlayerd job retry shards --run 1")
    tab.confirm("Retry")
    expect(tab.row("Running now", "Task 2")).to_be_visible()
    tab.ask("Cancel run")
    tab.confirm("Cancel run")
    expect(tab.main.locator(".heading")).to_contain_text("Cancelled")


@pytest.mark.parametrize(
    "route",
    [
        "",
        "nodes",
        "nodes/{w2}",
        "services",
        "services/web",
        "services/web?tab=endpoints",
        "services/web?tab=rollout",
        "services/web?tab=logs",
        "services/huge?tab=why",
        "servers",
        "events?class=membership",
    ],
)
def test_a_page_is_accessible_in_both_themes_and_fits_a_phone(fleet, tab, route):
    tab.show(route.format(w2=fleet.nodes()["w2"]["id"]))
    expect(tab.main.locator("table, [role=log] bdi").first).to_be_visible()
    assert tab.violations() == []
    assert tab.overflow() == 0


def test_tabs_share_one_stream_and_another_takes_it_over(fleet, new_tab):
    first, server = new_tab.page, fleet.leader
    new_tab.sign_in(sign_in_link(server))
    second = new_tab.context.new_page()
    second.goto(f"{server.url}/ui/#/servers")
    expect(second.get_by_role("heading", name="Servers")).to_be_visible()

    def readers_and_waiters():
        locks = second.evaluate("navigator.locks.query()")
        return len(locks["held"]), len(locks["pending"])

    eventually(lambda: readers_and_waiters() == (1, 1), within=PATIENCE, what="one tab reads")
    first.close()
    eventually(lambda: readers_and_waiters() == (1, 0), within=PATIENCE, what="the other reads")
    expect(second.locator(".tools")).to_contain_text("Live")


def test_the_leader_dies_under_the_open_page(fleet, new_tab):
    page, leader = new_tab.page, fleet.leader
    fleet.apply("survivor", replicas=0)
    fleet.cluster.wait_secret_shared(leader)
    new_tab.sign_in(sign_in_link(leader))
    new_tab.show("services/survivor")
    banners = page.locator(".banners")
    try:
        # Otherwise another server would answer before the banner could be seen.
        with new_tab.intercepting("**/dashboard/stream", lambda route: route.abort()):
            leader.kill()
            expect(banners).to_contain_text("Connection lost")
            expect(page.get_by_role("heading", name="survivor")).to_be_visible()
            assert new_tab.violations() == []
        fleet.cluster.leader()
        expect(banners).to_be_empty()
        expect(page.locator(".foot")).not_to_contain_text(f"connected to server {leader.node_id}")
        new_tab.ask("Scale").get_by_label("Replicas").fill("1")
        new_tab.confirm("Scale")
        expect(new_tab.row("Replicas", "Healthy")).to_have_count(1)
        new_tab.show("servers")
        expect(new_tab.row("Servers", leader.http)).not_to_contain_text("Leader")
    finally:
        if not leader.is_up:
            fleet.cluster.restart(leader)
    expect(new_tab.row("Servers", "Healthy")).to_have_count(3)
