"""How the dashboard reaches the cluster: refusals, a change of leader, and HTTPS behind a proxy."""

import re

import pytest
from playwright.sync_api import expect

from tests.ui.browser import Tab, chromium, sign_in_link
from tests.ui.proxy import https_proxy
from tests.ui.scene import scene

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(300)]


@pytest.fixture(scope="module")
def fleet(tmp_path_factory):
    with scene(tmp_path_factory.mktemp("connections"), heartbeat_grace=600) as made:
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


def paste_token(tab, token):
    tab.page.get_by_label("API token").fill(token)
    tab.page.get_by_role("button", name="Sign in").click()


def test_a_refused_link_says_which_rights_the_browser_still_has(fleet, tab):
    page, banners = tab.page, tab.page.locator(".banners")
    used = sign_in_link(fleet.leader, scope="read")
    tab.sign_in(used)
    page.goto(sign_in_link(fleet.leader))
    expect(page.locator(".who")).to_have_text("admin")

    page.goto(used)
    expect(banners).to_contain_text("This link has been used")
    expect(banners).to_contain_text("still signed in as admin, and can change the cluster")
    assert tab.violations() == []
    banners.get_by_role("button", name="Stay signed in").click()
    expect(banners).to_be_empty()

    page.goto("about:blank")
    page.goto(used[:-5])
    expect(banners).to_contain_text("The sign-in link was refused")
    banners.get_by_role("button", name="Sign out").click()
    expect(page.get_by_role("heading", name="Sign in to zlayer")).to_be_visible()


def test_a_wrong_token_gets_advice_for_the_page(fleet, tab):
    tab.page.goto(f"{fleet.leader.url}/ui/")
    paste_token(tab, "zlat_wrong")
    expect(tab.page.get_by_role("alert")).to_have_text(
        "This is not a valid API token of this cluster."
        " Paste a current API token, or run zlayerd ui for a link."
    )


def test_a_forbidden_project_is_no_outage_and_has_a_way_back(fleet, tab):
    for name in ("mine", "theirs"):
        fleet.change("POST", "projects", {"name": name})
    member = {"name": "member", "scope": "read", "project": "mine"}
    token = fleet.change("POST", "cluster/api-tokens", member)["secret"]
    page, refused = tab.page, []
    page.on("response", lambda response: response.status == 403 and refused.append(response.url))
    page.goto(f"{fleet.leader.url}/ui/?project=theirs#/services/web")
    paste_token(tab, token)
    expect(page.get_by_role("heading", name="Can't show the project theirs")).to_be_visible()
    expect(tab.main.get_by_role("alert")).to_contain_text("limited to the project mine")
    page.wait_for_timeout(2000)  # Longer than the pause before a reconnect.
    assert len(refused) == 1
    expect(page.locator("body")).not_to_contain_text(re.compile("Offline|Reconnecting"))
    page.get_by_role("link", name="Go to your project, mine").click()
    expect(page.get_by_role("heading", name="Overview")).to_be_visible()


def test_a_project_that_does_not_exist_is_no_outage(fleet, tab):
    tab.sign_in(sign_in_link(fleet.leader))
    tab.page.goto(f"{fleet.leader.url}/ui/#/jobs/nowhere/train")
    expect(tab.main.get_by_role("alert")).to_contain_text("There is no project nowhere")
    tab.page.get_by_role("link", name="Go to all projects").click()
    expect(tab.page.get_by_role("heading", name="Overview")).to_be_visible()


def test_the_page_follows_a_change_of_leader(fleet, tab):
    first, second = fleet.leader, fleet.cluster.follower()
    fleet.apply("steady", replicas=0)
    tab.sign_in(sign_in_link(first))
    tab.show("servers")
    tab.row("Servers", second.http).get_by_role("button", name="Make leader").click()
    tab.confirm("Make leader")
    expect(tab.row("Servers", second.http)).to_contain_text("Leader")
    expect(tab.main).to_contain_text(f"Server {second.node_id} is the leader")
    expect(tab.page.locator(".banners")).to_be_empty()
    expect(tab.page.locator(".foot")).to_contain_text(f"connected to server {first.node_id}")

    tab.show("services/steady")
    tab.ask("Scale").get_by_label("Replicas").fill("1")
    tab.confirm("Scale")
    expect(tab.row("Replicas", "Healthy")).to_have_count(1)


def test_all_works_by_https_behind_a_proxy_and_outlasts_the_leader(fleet, browser, tmp_path):
    file, leader = tmp_path / "lines", fleet.leader
    file.write_text("one\n")
    fleet.apply("proxied", f"exec tail -n +1 -f {file}")
    fleet.cluster.wait_secret_shared(leader)
    servers = [server.http for server in (leader, *fleet.cluster.others(leader))]
    with https_proxy(tmp_path, servers) as url:
        tab = Tab(browser, ignore_https_errors=True)
        tab.sign_in(sign_in_link(leader).replace(leader.url, url))
        lines = tab.page.get_by_role("log").locator("div:not(:has(.ink)) > bdi")
        with tab.page.expect_websocket() as socket:
            tab.show("services/proxied?tab=logs")
        assert socket.value.url.startswith(url.replace("https", "wss"))
        with tab.intercepting("**/logs?*", lambda route: route.abort()):  # It can't poll.
            expect(lines).to_have_text(["one"])

        behind = servers.copy()
        try:
            servers.clear()
            leader.kill()
            banners = tab.page.locator(".banners")
            expect(banners).to_contain_text(re.compile(r"Connection lost.*, [1-9]\d* s ago"))
            servers.extend(behind)
            fleet.cluster.leader()
            expect(banners).to_be_empty()
            with file.open("a") as opened:
                opened.write("two\n")
            expect(lines).to_have_text(["one", "two"])
            tab.ask("Scale").get_by_label("Replicas").fill("0")
            tab.confirm("Scale")
            assert fleet.get("services/proxied")["wanted"] == 0
            expect(tab.page.locator(".foot")).not_to_contain_text(" at http")
        finally:
            tab.close()
            fleet.cluster.restart(leader)
    # While the proxy fails, the page tries the servers, which do not allow the proxy's origin.
    assert [error for error in tab.errors if "CORS policy" not in error] == []
