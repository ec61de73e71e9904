"""Fixtures for the dashboard's browser tests. The tests are synchronous, as Playwright's API is."""

from collections.abc import Iterator

import pytest
from playwright.sync_api import Browser

from tests.e2e.dashboard.driver import chromium


@pytest.fixture(scope="module")
def browser() -> Iterator[Browser]:
    """Playwright occupies the thread's event loop, so it must stop before other modules run."""
    with chromium() as started:
        yield started
