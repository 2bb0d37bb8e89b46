"""What the dashboard shows of running programs: logs, outputs, usage, GPUs and applications."""

import re
import tarfile

import pytest
from playwright.sync_api import expect

from tests.fake_gpus import fake_two_gpus
from tests.harness import eventually
from tests.patience import LONG_PATIENCE, PATIENCE
from tests.ui.browser import Tab, chromium, sign_in_link
from tests.ui.scene import scene

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(300)]

MARKUP = "<img src=x onerror=alert(1)><b>bold</b>"


@pytest.fixture(scope="module")
def fleet(tmp_path_factory):
    with scene(tmp_path_factory.mktemp("workloads"), heartbeat_grace=600) as made:
        made.add_workers(["w1"])
        yield made


@pytest.fixture(scope="module")
def browser():
    with chromium() as running:
        yield running


@pytest.fixture
def tab(browser):
    made = Tab(browser)
    yield made
    made.close()
    assert made.errors == []


def follow_file(fleet, tab, server, name, file):
    """Shows the log of a service that prints a file as it grows; returns the lines."""
    file.write_text("one\n")
    fleet.apply(name, f"exec tail -n +1 -f {file}")
    tab.sign_in(sign_in_link(server))
    tab.show(f"services/{name}?tab=logs")
    lines = tab.page.get_by_role("log").locator("div:not(:has(.ink)) > bdi")
    expect(lines).to_have_text(["one"])
    return lines


def append(file, text):
    with file.open("a") as opened:
        opened.write(text)


def test_a_log_comes_by_websocket_and_goes_on_at_another_server(fleet, tab, tmp_path):
    file, server = tmp_path / "lines", fleet.cluster.follower()
    fleet.cluster.wait_secret_shared(server)
    with tab.intercepting("**/logs?*", lambda route: route.abort()):  # It can't poll.
        lines = follow_file(fleet, tab, server, "moved", file)
        try:
            server.kill()
            append(file, "two\n")
            expect(lines).to_have_text(["one", "two"])
        finally:
            fleet.cluster.restart(server)


def test_a_log_is_polled_where_no_websocket_opens(fleet, tab, tmp_path):
    file = tmp_path / "lines"
    tab.page.route_web_socket("**/logs?*", lambda socket: socket.close())
    lines = follow_file(fleet, tab, fleet.leader, "polled", file)
    append(file, "two\n")
    expect(lines).to_have_text(["one", "two"])


def test_a_log_keeps_the_end_of_a_flood_that_began_during_a_pause(fleet, tab, tmp_path):
    file = tmp_path / "lines"
    with tab.page.expect_websocket() as socket:
        lines = follow_file(fleet, tab, fleet.leader, "flood", file)
    with socket.value.expect_event("close"):
        tab.page.keyboard.press("p")
        append(file, "".join(f"{number}\n" for number in range(500_000)))
    expect(lines).to_have_text(["one"])
    tab.page.keyboard.press("p")
    # Half a million lines pass through four processes, which takes minutes on a busy machine.
    expect(lines.last).to_have_text("499999", timeout=2 * LONG_PATIENCE * 1000)
    assert lines.all_text_contents() == [str(number) for number in range(498_000, 500_000)]


def test_a_run_shows_what_it_used_and_offers_its_outputs(fleet, tab):
    fleet.apply_job(
        "sweep", "sleep 0.1; echo $TASK_INDEX | tee '<b>' > result", count=2, outputs=["result"]
    )
    tab.sign_in(sign_in_link(fleet.cluster.follower()))
    tab.show("jobs/sweep")
    expect(tab.main).to_contain_text(re.compile(r"2 files \(4 B\) on .*:\s*<b>"))
    expect(tab.main).to_contain_text(re.compile(r"zlayerd cp 'sweep\.[01]:<b>' \. --run 1"))
    assert (tab.violations(), tab.overflow()) == ([], 0)
    tab.page.get_by_role("link", name="Outputs").click()
    expect(tab.row("Outputs", "Task")).to_have_count(2)
    expect(tab.main).to_contain_text(re.compile(r"CPU time\d+ m?sPeak memory [\d.]+ [KM]iB"))
    expect(tab.main).to_contain_text(re.compile(r"ended attempts\d+ m?sSlowest: task [01]"))
    assert (tab.violations(), tab.overflow()) == ([], 0)
    button = tab.row("Outputs", "Task 1").get_by_role("button", name="Download")
    with tab.intercepting("**/artifacts/*", lambda route: route.abort()):
        button.click()
        expect(tab.main.get_by_role("alert")).to_contain_text("does not answer")
    with tab.page.expect_download() as download:
        button.click()
    assert download.value.suggested_filename == "sweep-run1-task1.tar"
    with tarfile.open(download.value.path()) as archive:
        assert archive.extractfile("result").read() == b"1\n"

    tab.sign_in(sign_in_link(fleet.leader, scope="read"))
    tab.show("jobs/sweep?tab=outputs")
    expect(tab.row("Outputs", "Task")).to_have_count(2)
    expect(tab.main.get_by_role("button", name="Download")).to_have_count(0)


def test_a_tasks_checkpoint_is_offered_with_what_its_link_leads_to(fleet, tab):
    script = 'echo 7 > epoch-7; ln -s "$PWD/epoch-7" last; exit 1'
    fleet.apply_job("cut-short", script, checkpoint=["last"])
    tab.sign_in(sign_in_link(fleet.leader))
    tab.show("jobs/cut-short")
    tab.page.get_by_role("link", name="Checkpoints").click()
    with tab.page.expect_download() as download:
        tab.row("Checkpoints", "Task 0").get_by_role("button", name="Download").click()
    with tarfile.open(download.value.path()) as archive:
        assert archive.extractfile("last").read() == b"7\n"
    expect(tab.main).to_contain_text("zlayerd job get cut-short --run 1 --checkpoint")


def test_usage_is_shown_beside_what_was_asked_for(fleet, tab):
    asked = {"cpu": 0.25, "memory": "64MiB"}
    fleet.apply("idle", resources=asked)
    fleet.apply_job("waits", "exec sleep 3600", resources=asked)
    tab.sign_in(sign_in_link(fleet.cluster.follower()))
    for kind, name in (("services", "idle"), ("jobs", "waits")):
        tab.show(f"{kind}/{name}?tab=usage")
        row = tab.row("Usage", f"{name}.0")
        expect(row).to_contain_text(re.compile(r"[\d.]+ of 0.25[\d.]+ [KM]iB of 64 MiB"))
    expect(row.locator(".spark path:not(.asked)").last).to_have_attribute("d", re.compile("L"))
    assert (tab.violations(), tab.overflow()) == ([], 0)


def test_gpus_and_their_holders_are_shown_where_there_are_some(fleet, tab, tmp_path, monkeypatch):
    tab.sign_in(sign_in_link(fleet.cluster.follower()))
    for route in ("", "nodes", f"nodes/{fleet.nodes()['w1']['id']}"):
        tab.show(route)
        expect(tab.main).not_to_contain_text("GPU")

    fake_two_gpus(tmp_path, monkeypatch)
    fleet.add_workers(["g1"])
    fleet.apply("train", replicas=2, resources={"devices": {"gpu": 0.25}})
    fleet.wait_rolled_out("train")
    for route in ("", "nodes", f"nodes/{fleet.nodes()['g1']['id']}"):
        tab.show(route)
        expect(tab.main).to_contain_text(re.compile(r"0.5 of 2train\s0.5"))
        assert (tab.violations(), tab.overflow()) == ([], 0)


def test_the_queue_shows_the_order_and_the_reasons(fleet, tab):
    fleet.apply("holder", resources={"cpu": 0.25})
    for name, priority in [("patient", 0), ("urgent", 5)]:
        fleet.apply_job(name, "true", priority=priority, resources={"cpu": 1000})
    tab.sign_in(sign_in_link(fleet.leader))
    tab.show("queue")
    expect(tab.row("Queue", "holder")).to_contain_text("cpu 0.25")
    expect(tab.row("Queue", "urgent")).to_contain_text(re.compile("^1urgent.*cpu: wants 1000"))
    expect(tab.row("Projects", "default")).to_contain_text("cpu 2000")
    expect(tab.row("Usage", "default").first).to_be_visible()
    assert (tab.violations(), tab.overflow()) == ([], 0)
    tab.main.get_by_role("link", name="Waiting", exact=True).click()
    names = tab.main.get_by_role("table", name="Queue").get_by_role("link")
    expect(names).to_have_text(["urgent", "patient"])
    names.first.click()
    expect(tab.page).to_have_url(re.compile("#/jobs/urgent"))


def test_volumes_are_listed_with_their_nodes_and_sizes(fleet, tab):
    fleet.apply("kept", "echo rows >$VOLUME_DATA/rows; exec sleep 3600", volumes={"data": {}})
    fleet.wait_rolled_out("kept")
    tab.sign_in(sign_in_link(fleet.leader))
    tab.show("volumes")
    (replica,) = fleet.get("services/kept")["replicas"]
    shown = re.compile(rf"{replica['node_name']}in use\d+ K?i?B")
    expect(tab.row("Volumes", "kept.0.data")).to_contain_text(shown)
    assert (tab.violations(), tab.overflow()) == ([], 0)


def release(fleet, number, *, project="default", migration="true"):
    """Releases `shop` with a route and a shared volume, and waits until that has settled."""
    both = {"env": {"RELEASE": str(number)}, "volumes": {"media": {"shared": True}}}
    migrate = {"name": "migrate", "kind": "job", "exec": ["sh", "-c", migration], **both}
    site = {"name": "site", "exec": ["sleep", "3600"], "needs": ["migrate"], **both}
    site |= {"ports": {"http": "auto"}, "route": {"host": f"{project}.test", "path": "/shop"}}
    site |= {"health": {"exec": ["true"]}, "update": {"healthy_for": "100ms"}}
    site |= {"stop": {"unready_first": "0s"}}
    body = {"declarations": [migrate, site], "message": f"{number} {MARKUP}", "commit": "ab" * 20}
    fleet.change("POST", f"applications/shop/releases?project={project}", body)

    def is_settled():
        return fleet.leader.get("/api/v1/applications/shop", project=project)["is_settled"]

    eventually(is_settled, within=PATIENCE, what=f"release {number} has settled")


def test_an_application_shows_its_releases_and_parts_and_is_rolled_back(fleet, tab):
    release(fleet, 1)
    release(fleet, 2)
    release(fleet, 3, migration="echo no such column; exit 1")
    tab.sign_in(sign_in_link(fleet.cluster.follower()))
    tab.show("applications")
    tab.row("Applications", f"3 {MARKUP}").get_by_role("link", name="shop").click()
    expect(tab.row("Releases", "current")).to_contain_text(f"2 {MARKUP} abababababab")
    expect(tab.row("Routes", "default.test/shop")).to_contain_text("1 endpoint")
    expect(tab.row("Volumes", "")).to_contain_text([re.compile("media shared.*migrate, site")])
    expect(tab.main.locator("img, b")).to_have_count(0)
    assert (tab.violations(), tab.overflow()) == ([], 0)
    tab.row("Releases", "Failed").get_by_role("link", name="Logs of migrate").click()
    expect(tab.page.get_by_role("log")).to_contain_text("no such column")
    tab.show("services/site?tab=rollout")
    expect(tab.row("Versions", "wanted")).to_contain_text(f"2 {MARKUP} abababababab")

    tab.show("applications/shop")
    expect(tab.row("Releases", "").get_by_role("button")).to_have_count(1)
    tab.row("Releases", f"1 {MARKUP}").get_by_role("button", name="Roll back").click()
    expect(tab.page.get_by_role("dialog")).to_contain_text("zlayerd app rollback shop --to 1")
    tab.confirm("Roll back")
    expect(tab.row("Releases", "current")).to_contain_text("Rollback to release 1")
    assert fleet.get("services/site")["spec"]["env"] == {"RELEASE": "1"}

    fleet.change("POST", "projects", {"name": "staging"})
    for number in (4, 5):
        release(fleet, number, project="staging")
    tab.show("routes")
    tab.row("Routes", "staging.test").get_by_role("link", name="staging/site").click()
    expect(tab.page).to_have_url(re.compile(r"\?project=staging#/services/site"))

    wall = {"name": "wall", "scope": "read", "project": "staging"}
    token = fleet.change("POST", "cluster/api-tokens", wall)["secret"]
    tab.page.get_by_role("button", name="Settings").click()
    tab.page.get_by_role("button", name="Sign out").click()
    tab.page.goto(f"{fleet.leader.url}/ui/#/applications")
    tab.page.get_by_label("API token").fill(token)
    tab.page.get_by_role("button", name="Sign in").click()
    expect(tab.row("Applications", "")).to_contain_text([f"5 {MARKUP}"])
    expect(tab.row("Applications", "")).to_have_count(1)
    tab.main.get_by_role("link", name="shop").click()
    expect(tab.row("Releases", "")).to_have_count(2)
    expect(tab.row("Volumes", "")).to_have_count(1)
    assert set(tab.main.locator("button").all_inner_texts()) == {"Copy"}
    tab.show("routes")
    expect(tab.row("Routes", "")).to_have_text([re.compile("^staging.test/shop")])


def test_an_application_shows_its_images_and_addresses(fleet, tab):
    def declare(tag):
        image = {"image": f"127.0.0.1:1/blog:{tag}@sha256:{'0' * 64}"}  # Nothing runs it.
        front = {"name": "front", "exec": ["sleep", "3600"], "ports": {"http": "auto"}}
        nightly = {"name": "report", "kind": "job", "schedule": {"cron": "0 0 29 2 *"}, **image}
        parts = [{**front, "replicas": 4}, {"name": "store", "replicas": 0, **image}, nightly]
        fleet.change("POST", "applications/blog/releases", {"declarations": parts})

    declare(1)
    tab.sign_in(sign_in_link(fleet.leader))
    tab.show("applications/blog")
    row = tab.row("Services and jobs", "front")
    expect(row.get_by_role("link", name="1 more endpoint")).to_be_visible()
    first = fleet.get("services/front")["replicas"][0]
    expect(row).to_contain_text(f"{first['address']}:{first['ports']['http']} http")
    expect(tab.row("Services and jobs", "/blog:1@")).to_have_count(2)
    declare(2)
    expect(tab.row("Services and jobs", "/blog:2@")).to_have_count(2)
    assert (tab.violations(), tab.overflow()) == ([], 0)
    tab.show("applications")
    fleet.change("DELETE", "applications/blog", None)


def test_each_project_has_its_own_pages(fleet, tab):
    fleet.change("POST", "projects", {"name": "vision"})
    fleet.change("PUT", "jobs/look?project=vision", {"exec": ["echo", "seen"]})
    tab.sign_in(sign_in_link(fleet.leader))
    tab.show("events?q=vision")
    tab.main.get_by_role("link", name="vision/look").first.click()
    expect(tab.page.get_by_role("heading", name="look")).to_be_visible()
    expect(tab.page.get_by_label("Project")).to_have_value("vision")
    tab.show("jobs/look?tab=logs")
    expect(tab.main).to_contain_text("seen")
    assert tab.violations() == []
    with tab.page.expect_navigation():
        tab.page.get_by_label("Project").select_option("default")
    expect(tab.page.get_by_role("heading", name="Jobs")).to_be_visible()
    expect(tab.main.get_by_role("link", name="look")).to_have_count(0)
    with tab.page.expect_navigation():
        tab.page.get_by_label("Project").select_option(label="All projects")
    expect(tab.main.get_by_role("link", name="vision/look")).to_be_visible()
    expect(tab.main).to_contain_text("zlayerd job ls -A")
    tab.page.evaluate("location.hash = '#/jobs/vision/look'")
    expect(tab.page).to_have_url(re.compile(r"\?project=vision#/jobs/look$"))


def test_a_nodes_page_has_the_replicas_of_all_projects(fleet, tab):
    fleet.change("POST", "projects", {"name": "speech"})
    fleet.apply("beside")
    fleet.wait_rolled_out("beside")
    (replica,) = fleet.leader.get("/api/v1/services/beside")["replicas"]
    tab.sign_in(sign_in_link(fleet.leader))
    with tab.page.expect_navigation():
        tab.page.get_by_label("Project").select_option("speech")
    tab.show(f"nodes/{replica['node_id']}")
    tab.main.get_by_role("link", name="default/beside.0").click()
    expect(tab.page).to_have_url(re.compile(r"\?project=default#/services/beside$"))


def test_the_queue_shows_an_expected_start(fleet, tab):
    fleet.add_workers(["large"], cores=600)
    for name in ("earlier", "later"):
        fleet.apply_job(name, "exec sleep 3600", resources={"cpu": 500}, timeout="330m")
    tab.sign_in(sign_in_link(fleet.leader))
    tab.show("queue")
    expect(tab.row("Queue", "later")).to_contain_text("in 5 h")
