"""The system's Chromium, for which every name in `.test` is the loopback address."""

import contextlib
from collections.abc import Iterator

from playwright.sync_api import Browser, Page

from tests.e2e.dashboard.driver import TIMEOUT_MS, chromium

HOST = "app.test"


def loopback_chromium() -> contextlib.AbstractContextManager[Browser]:
    return chromium(
        "--host-resolver-rules=MAP *.test 127.0.0.1, MAP * ~NOTFOUND", "--no-proxy-server"
    )


@contextlib.contextmanager
def new_page(browser: Browser) -> Iterator[Page]:
    """Yield a page in a new profile, which accepts any certificate."""
    with browser.new_context(ignore_https_errors=True) as context:
        context.set_default_timeout(TIMEOUT_MS)
        yield context.new_page()


def protocol_of(page: Page) -> str:
    """Return the ALPN name of the protocol that loaded the page."""
    return page.evaluate("performance.getEntriesByType('navigation')[0].nextHopProtocol")
