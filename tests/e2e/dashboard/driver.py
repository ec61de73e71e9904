"""Drives the dashboard in the system's Chromium, with Playwright and axe-core."""

import contextlib
import json
import os
import shutil
import signal
import subprocess
import zlib
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from playwright.sync_api import Browser, Page, expect, sync_playwright
from playwright.sync_api import Error as PlaywrightError

from tests.e2e.cluster import until
from tests.e2e.command_line import SWARMPY
from tests.e2e.paths import REPO_ROOT

AXE = REPO_ROOT / "frontend/node_modules/axe-core/axe.min.js"
TIMEOUT_MS = 60_000
DESKTOP, PHONE = {"width": 1360, "height": 860}, {"width": 360, "height": 800}
WIDE_TABLES = "all => all.filter(t => t.scrollWidth > t.clientWidth).map(t => t.ariaLabel)"
LOOKS = {"light": ("light", DESKTOP), "dark": ("dark", DESKTOP), "phone": ("light", PHONE)}


@contextlib.contextmanager
def chromium(*flags: str) -> Iterator[Browser]:
    if (program := shutil.which("chromium")) is None:
        pytest.skip("chromium is not installed: run scripts/install-test-tools")
    expect.set_options(timeout=TIMEOUT_MS)
    with sync_playwright() as playwright:
        browser = playwright.chromium.launch(
            executable_path=program, args=["--disable-gpu", *flags]
        )
        try:
            yield browser
        finally:
            browser.close()


@contextlib.contextmanager
def open_tab(browser: Browser, url: str, **options: Any) -> Iterator[Page]:
    """Open a URL in a new profile. Fail if a script throws or violates the content policy."""
    errors: list[str] = []
    with browser.new_context(viewport=DESKTOP, **options) as context:
        context.set_default_timeout(TIMEOUT_MS)
        page = context.new_page()
        page.on("pageerror", lambda error: errors.append(str(error)))
        page.on("console", lambda line: "Security Policy" in line.text and errors.append(line.text))
        until(lambda: _loads(page, url), 60, "the page loads without a change of the network")
        yield page
    assert errors == [], errors


def _loads(page: Page, url: str) -> bool:
    wait_for_addresses()
    try:
        page.goto(url)
    except PlaywrightError as error:
        if "ERR_NETWORK_CHANGED" not in error.message:
            raise
        return False  # a container has started or ended since the wait
    return True


def wait_for_addresses() -> None:
    """A new container's interface gets its IPv6 address a second later. Chromium then aborts all
    requests with ERR_NETWORK_CHANGED.
    """
    until(_addresses_have_settled, 60, "no new interface is waiting for its address")


def _addresses_have_settled() -> bool:
    listed = subprocess.run(["ip", "-j", "address"], capture_output=True, check=True).stdout
    return not any(
        address.get("tentative")
        for link in json.loads(listed)
        if "LOWER_UP" in link["flags"]
        for address in link["addr_info"]
    )


@contextlib.contextmanager
def swarmpy_ui(host: str, port: int = 0) -> Iterator[str]:
    """Run `swarmpy ui` against a SWARMPY_HOST, and yield the URL that it prints."""
    argv = [SWARMPY, "ui", f"--port={port}", "--no-browser"]
    environment = {**os.environ, "SWARMPY_HOST": host}
    with subprocess.Popen(argv, stdout=subprocess.PIPE, text=True, env=environment) as server:
        try:
            yield server.stdout.readline().strip()
        finally:
            server.send_signal(signal.SIGINT)
            server.communicate(timeout=30)


def go(page: Page, route: str) -> None:
    """Open a page such as "services/web?tab=history" without reloading."""
    page.evaluate("route => { location.hash = '#/' + route }", route)


def check_page(page: Page, name: str) -> None:
    """Assert that the page fits and has no axe violation in both themes and on a phone.

    On the phone, each table must fit too.

    axe is slow, so it checks one look, chosen by `name`, unless SWARMPY_TEST_ALL_LOOKS is set.
    If SWARMPY_TEST_SCREENSHOTS names a directory, save a screenshot of each there.
    """
    if not AXE.exists():
        pytest.skip("axe-core is not installed: run scripts/install-test-tools")
    expect(page.locator(".loading")).to_have_count(0)
    if not page.evaluate("'axe' in window"):
        page.evaluate(AXE.read_text())
    chosen = list(LOOKS)[zlib.crc32(name.encode()) % len(LOOKS)]
    for look, (scheme, viewport) in LOOKS.items():
        page.emulate_media(color_scheme=scheme)
        page.set_viewport_size(viewport)
        if directory := os.environ.get("SWARMPY_TEST_SCREENSHOTS"):
            height = page.evaluate("document.documentElement.scrollHeight")
            page.set_viewport_size({**viewport, "height": height})
            page.screenshot(path=Path(directory, f"{name}-{look}.png"))
        if look == chosen or os.environ.get("SWARMPY_TEST_ALL_LOOKS"):
            found = page.evaluate("axe.run({resultTypes: ['violations']}).then(r => r.violations)")
            violations = [(item["id"], [node["html"] for node in item["nodes"]]) for item in found]
            assert violations == [], f"{name}, {look}: {violations}"
        width = page.evaluate("document.documentElement.scrollWidth")
        assert width <= viewport["width"], f"{name}, {look}: the page scrolls sideways"
        if viewport is PHONE:
            wide = page.locator("section.scroll").evaluate_all(WIDE_TABLES)
            assert wide == [], f"{name}, {look}: these tables scroll sideways: {wide}"
    page.set_viewport_size(DESKTOP)
