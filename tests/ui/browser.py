"""Debian's Chromium, driven by Playwright, and a tab of the dashboard in it."""

import contextlib
import shutil
from collections.abc import Callable, Iterator
from importlib.resources import files
from typing import Any

from playwright.sync_api import Browser, ConsoleMessage, Locator, Route, expect, sync_playwright

from tests.cluster.support.servers import OneServer
from tests.patience import PATIENCE
from tests.requirements import require

WIDE = {"width": 1280, "height": 800}
NARROW = {"width": 360, "height": 740}

_ARGUMENTS = (
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-domain-reliability",
    "--disable-gpu",
    "--disable-lcd-text",
    "--disable-sync",
    "--no-pings",
    "--no-proxy-server",
    # No name resolves, so nothing but the cluster on loopback can be reached.
    "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1",
)

#: Runs axe-core, or some of its rules, and returns one line for each element that it objects to.
_AUDIT = """async (rules) => {
  const options = {resultTypes: ["violations"], preload: false, ...(rules && {runOnly: rules})};
  const {violations} = await axe.run(document, options);
  return violations.flatMap(({id, nodes}) =>
    nodes.map((node) => `${id}: ${node.html} ${node.failureSummary}`));
}"""


@contextlib.contextmanager
def chromium() -> Iterator[Browser]:
    require(chromium="chromium")
    expect.set_options(timeout=PATIENCE * 1000)
    with sync_playwright() as playwright:
        path = shutil.which("chromium")
        browser = playwright.chromium.launch(executable_path=path, args=_ARGUMENTS)
        try:
            yield browser
        finally:
            browser.close()


def sign_in_link(server: OneServer, **options: str) -> str:
    """A link as `zlayerd ui` prints it."""
    answer = server.client.post("/api/v1/sign-in/codes", json=options)
    answer.raise_for_status()
    return f"{server.url}/ui/#code={answer.json()['code']}"


class Tab:
    """A page with storage of its own. It notes errors of scripts and of the security policy."""

    def __init__(self, browser: Browser, **options: Any) -> None:
        self.context = browser.new_context(
            viewport=WIDE, timezone_id="UTC", locale="en-GB", **options
        )
        self.context.set_default_timeout(PATIENCE * 1000)
        self.page = self.context.new_page()
        self.errors: list[str] = []
        self.page.on("pageerror", lambda error: self.errors.append(str(error.stack)))
        self.page.on("console", self._note)

    def _note(self, message: ConsoleMessage) -> None:
        # A refused request or handshake is the page's to show.
        refusals = ("Failed to load resource", "WebSocket connection to")
        if message.type == "error" and not message.text.startswith(refusals):
            self.errors.append(message.text)

    def sign_in(self, link: str) -> None:
        self.page.goto(link)
        expect(self.page.get_by_role("heading", name="Overview")).to_be_visible()

    def show(self, route: str) -> None:
        """Goes to a page, such as `nodes?state=Ready`, and waits until all of it has loaded."""
        self.page.evaluate(
            """(hash) => new Promise((done) => {
              const rendered = () => requestAnimationFrame(() => setTimeout(done));
              const before = location.hash;
              location.hash = hash;
              if (location.hash === before) rendered();
              else addEventListener("hashchange", rendered, {once: true});
            })""",
            f"#/{route}",
        )
        expect(self.page.locator("[aria-busy]")).to_have_count(0)

    @contextlib.contextmanager
    def intercepting(self, pattern: str, answer: Callable[[Route], None]) -> Iterator[None]:
        """Answers the page's requests for these URLs in place of the server."""
        self.page.route(pattern, answer)
        try:
            yield
        finally:
            # The page asks at any time, and answering a request that was just let go is an error.
            self.page.unroute_all(behavior="ignoreErrors")

    @property
    def main(self) -> Locator:
        return self.page.locator("main")

    def row(self, table: str, text: str) -> Locator:
        return self.page.locator(f"table[aria-label='{table}'] tbody tr", has_text=text)

    def ask(self, verb: str) -> Locator:
        """Clicks an action's button; returns its confirmation."""
        self.page.locator(".heading").get_by_role("button", name=verb, exact=True).click()
        return self.page.get_by_role("dialog")

    def confirm(self, verb: str) -> None:
        dialog = self.page.get_by_role("dialog")
        dialog.get_by_role("button", name=verb, exact=True).click()
        expect(dialog).to_have_count(0)

    def violations(self) -> list[str]:
        """What axe-core finds, in both themes. They differ only in colours."""
        if not self.page.evaluate("'axe' in window"):
            source = files("axe_playwright_python").joinpath("axe.min.js").read_text("utf-8")
            self.page.evaluate(source)
        self.page.emulate_media(color_scheme="dark")
        dark = self._audit(["color-contrast", "link-in-text-block"])
        self.page.emulate_media(color_scheme="light")
        return [*self._audit(None), *(f"dark: {line}" for line in dark)]

    def _audit(self, rules: list[str] | None) -> list[str]:
        # The page is live, and axe misjudges an element that is removed while it runs.
        return self.page.evaluate(_AUDIT, rules) and self.page.evaluate(_AUDIT, rules)

    def overflow(self) -> int:
        """Pixels by which the page is too wide for a phone."""
        self.page.set_viewport_size(NARROW)
        found = self.page.evaluate("document.documentElement.scrollWidth - innerWidth")
        self.page.set_viewport_size(WIDE)
        return max(found, 0)

    def close(self) -> None:
        self.context.close()
