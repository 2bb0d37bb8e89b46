"""The dashboard of a cluster in mode `static`."""

import contextlib

import pytest
from playwright.sync_api import expect

from tests.cluster.support.static_nodes import StaticNodes
from tests.ui.browser import Tab, chromium, sign_in_link

pytestmark = [pytest.mark.cluster, pytest.mark.slow]


def test_the_page_shows_who_sees_whom(tmp_path):
    with contextlib.closing(StaticNodes(tmp_path)) as nodes, chromium() as browser:
        nodes.form()
        nodes.wait_ready()
        tab = Tab(browser)
        tab.sign_in(sign_in_link(nodes[2]))
        tab.show("servers")
        rows = tab.row("Who sees whom", "")
        expect(rows.nth(1).locator("td")).to_have_text(["server-1", "Yes", "Itself", "Yes"])

        nodes[1].kill()
        expect(rows.nth(0).locator("td").last).to_have_text("Unknown")
        expect(rows.nth(2).locator("td")).to_have_text(["server-2", "No", "Yes", "Itself"])
        assert (tab.violations(), tab.overflow(), tab.errors) == ([], 0, [])
