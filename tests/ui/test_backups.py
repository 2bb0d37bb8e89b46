"""The page of the servers shows the newest scheduled backup, and a schedule that fails."""

import re
from contextlib import closing
from pathlib import Path

import pytest
from playwright.sync_api import expect

from tests.cluster.support.servers import Servers
from tests.harness import ZLAYERD
from tests.ui.browser import Tab, chromium, sign_in_link

pytestmark = [pytest.mark.cluster, pytest.mark.slow]


def test_the_page_follows_the_backups(tmp_path: Path) -> None:
    folder = tmp_path / "<b>disk/backups"
    variables = ["ZLAYER_BACKUPS__EVERY=2s", f"ZLAYER_BACKUPS__DIR={folder}"]
    with closing(Servers(tmp_path, 1)) as servers, chromium() as browser:
        server = servers.form(["env", *variables, *ZLAYERD])
        tab = Tab(browser)
        tab.sign_in(sign_in_link(server))
        tab.show("servers")
        page = tab.page.locator("main")
        expect(page).to_contain_text("Backups fail on server 1. There is no backup yet.")
        expect(page).to_contain_text(f"{folder}: No such file or directory")

        folder.parent.mkdir()
        expect(page).to_contain_text(re.compile("Newest backup: .*, on server 1"))
        expect(page).not_to_contain_text("Backups fail")
        assert (tab.violations(), tab.overflow(), tab.errors) == ([], 0, [])
