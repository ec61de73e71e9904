"""What the dashboard shows while the managers have no quorum."""

import pytest
from playwright.sync_api import Browser, expect

from tests.e2e.dashboard.driver import check_page, open_tab, swarmpy_ui
from tests.e2e.loopback import LoopbackSwarm

pytestmark = pytest.mark.timeout(300)


def test_a_lost_quorum_is_explained_and_the_page_recovers(browser: Browser, swarm: LoopbackSwarm):
    swarm.init(1)
    for number in (2, 3):
        swarm.join(number, "manager")
    swarm.until_ready(1, managers=3, nodes=3)
    with swarmpy_ui(swarm.host(1)) as url, open_tab(browser, url) as page:
        expect(page.get_by_text("of 3 reachable")).to_be_visible()
        expect(page.get_by_role("link", name="New stack")).to_be_visible()
        expect(page.get_by_role("button", name="Add node")).to_be_visible()
        check_page(page, "overview-empty")
        swarm.kill(3)
        expect(page.locator(".problems")).to_contain_text("Quorum at risk")
        swarm.kill(2)
        with swarmpy_ui(swarm.host(1)) as late_url, open_tab(browser, late_url) as late:
            for tab in (page, late):
                expect(tab.get_by_text("1 of 3 managers are reachable").first).to_be_visible()
            check_page(page, "no-quorum")
            check_page(late, "no-quorum-at-start")
            for number in (2, 3):
                swarm.start(number)
            for tab in (page, late):
                expect(tab.get_by_text("Everything is healthy")).to_be_visible()
                expect(tab.get_by_role("alert")).to_have_count(0)
