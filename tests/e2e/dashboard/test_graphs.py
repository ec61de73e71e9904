"""A month of graphs, in Chromium against a real swarm."""

import re
import time
from collections.abc import Iterator
from urllib.parse import parse_qsl

import pytest
from playwright.sync_api import Browser, Page, expect

from swarmpy import SyncClient
from swarmpy.manager.metric_history.periods import DAY_MS, HOUR_MS
from tests.e2e.dashboard.driver import PHONE, check_page, go, open_tab, swarmpy_ui
from tests.e2e.loopback import loopback_swarm
from tests.manager.metric_history.month import write_month

pytestmark = [pytest.mark.long, pytest.mark.timeout(400)]


@pytest.fixture(scope="module")
def url() -> Iterator[str]:
    with loopback_swarm() as swarm:
        swarm.init(1)
        swarm.deploy(1, "first")
        swarm.deploy(1, "second")
        swarm.swarmpy(1, "stack", "rollback", "shop")
        failing = ("--name", "failing", "--restart-condition", "none", "--entrypoint", "false")
        swarm.swarmpy(1, "service", "create", "-d", *failing, "process")
        with SyncClient.connect(swarm.host(1)) as client:
            service_id, node_id = client.service("shop_web").id, client.node("n1").id
        swarm.stop(1)
        now_ms = time.time_ns() // 1_000_000
        write_month(swarm.dir(1) / "metric-history", now_ms, [service_id], [node_id])
        swarm.start(1)
        swarm.until_responsive(1)
        with swarmpy_ui(swarm.host(1)) as address:
            yield address


@pytest.fixture
def page(browser: Browser, url: str) -> Iterator[Page]:
    with open_tab(browser, url, has_touch=True) as opened:
        expect(opened.get_by_role("heading", level=1)).to_be_visible()
        yield opened


def query(link: str) -> dict[str, str]:
    return dict(parse_qsl(link.partition("#")[2].partition("?")[2]))


@pytest.mark.parametrize(("route", "charts"), [("services/shop_web", 5), ("nodes/n1", 3)])
def test_each_range_is_drawn_and_kept_in_the_url(page: Page, route: str, charts: int) -> None:
    go(page, f"{route}?tab=graphs")
    for name, step in (("Day", "5 min"), ("Week", "30 min"), ("Hour", "30 s"), ("Month", "2 h")):
        page.get_by_role("button", name=name, exact=True).click()
        expect(page.get_by_text(re.compile(f"(each|every) {step}"))).to_be_visible()
        expect(page.locator(".chart canvas")).to_have_count(charts)
        check_page(page, f"graphs-{route.partition('/')[0]}-{name.lower()}")
    page.reload()
    expect(page.get_by_role("button", name="Month")).to_have_attribute("aria-pressed", "true")


def test_a_mark_selects_its_time(page: Page) -> None:
    go(page, "services/failing?tab=graphs")
    expect(page.locator("button.mark.problem").first).to_contain_text("failing")
    go(page, "services/shop_web?tab=graphs")
    expect(page.locator("button.mark.deployment")).to_have_count(2)
    page.locator("button.mark.rollback").click()
    page.get_by_role("link", name="Open events").click()
    opened = query(page.url)
    assert (opened["tab"], opened["ungrouped"]) == ("events", "1")
    assert 0 < int(opened["until"]) - int(opened["since"]) < HOUR_MS


def test_a_time_is_selected_by_mouse_keyboard_and_touch(page: Page) -> None:
    def days_ago() -> float:
        expect(page.get_by_role("link", name="Open logs")).to_be_visible()
        return (time.time() * 1000 - int(query(page.url)["at"])) / DAY_MS

    go(page, "services/shop_web?tab=graphs&range=week")
    memory = page.get_by_role("slider", name="Memory")
    memory.locator(".u-over").click()
    clicked = days_ago()
    assert clicked == pytest.approx(3.5, abs=0.1)
    memory.press("PageUp")
    assert days_ago() == pytest.approx(clicked - 0.25, abs=0.01)
    expect(page.locator(".chart", has=memory)).to_contain_text(re.compile(r"· peak \d+ MiB"))
    check_page(page, "graphs-selected")
    memory.press("Escape")
    expect(page.get_by_role("link", name="Open logs")).to_have_count(0)

    page.set_viewport_size(PHONE)
    memory.locator(".u-over").tap()
    assert days_ago() == pytest.approx(3.5, abs=0.1)
    selected_ms = int(query(page.url)["at"])
    expect(page.get_by_role("link", name="Open logs")).to_be_in_viewport()
    page.get_by_role("link", name="Open logs").tap()
    opened = query(page.url)
    assert opened["tab"] == "logs"
    assert int(opened["since"]) < selected_ms < int(opened["until"])
