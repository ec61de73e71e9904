"""Drives a headless Chromium through the DevTools protocol.

Source: https://chromedevtools.github.io/devtools-protocol/
"""

from __future__ import annotations

import contextlib
import itertools
import json
import shutil
import subprocess
import urllib.request
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from websockets.sync.client import ClientConnection, connect

from tests.e2e.cluster import until

CHROMIUM = shutil.which("chromium") or ""
START_S = 30


class Page:
    def __init__(self, connection: ClientConnection) -> None:
        self._connection = connection
        self._ids = itertools.count(1)

    def evaluate(self, expression: str) -> Any:
        """Evaluate a JavaScript expression on the page and return its value."""
        number = next(self._ids)
        params = {"expression": expression, "userGesture": True}
        request = {"id": number, "method": "Runtime.evaluate", "params": params}
        self._connection.send(json.dumps(request))
        while (response := json.loads(self._connection.recv(timeout=10))).get("id") != number:
            pass
        return response["result"]["result"].get("value")

    def contains_text(self, text: str) -> bool:
        """Return whether the page's visible text contains `text`."""
        return text in str(self.evaluate("document.body.innerText"))

    def click(self, text: str) -> None:
        """Click the button or link with this text."""
        buttons = "[...document.querySelectorAll('button, a')]"
        self.evaluate(f"{buttons}.find((one) => one.textContent === {json.dumps(text)}).click()")


@contextlib.contextmanager
def open_page(address: str, directory: Path) -> Iterator[Page]:
    """Open a URL and yield the page. The browser stores its profile in `directory`."""
    if not CHROMIUM:
        pytest.skip("chromium is not installed: apt-get install chromium")
    flags = ["--headless=new", "--no-sandbox", "--disable-gpu", f"--user-data-dir={directory}"]
    browser = subprocess.Popen(
        [CHROMIUM, *flags, "--remote-debugging-port=0", address], stderr=subprocess.DEVNULL
    )
    try:
        port_file = directory / "DevToolsActivePort"
        until(port_file.exists, START_S, "the browser has started")
        port = port_file.read_text().splitlines()[0]
        with urllib.request.urlopen(f"http://127.0.0.1:{port}/json", timeout=10) as response:
            [page] = [one for one in json.load(response) if one["type"] == "page"]
        with connect(page["webSocketDebuggerUrl"]) as connection:
            yield Page(connection)
    finally:
        browser.terminate()
        browser.wait(20)
