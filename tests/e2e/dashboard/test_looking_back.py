"""Looking up an earlier time in logs, graphs, events and requests, in Chromium.

Unless a test needs an administrator, the user is a member with the role `view`.
"""

import contextlib
import re
import time
from collections.abc import Iterator
from http.client import HTTPConnection

import pytest
from playwright.sync_api import Browser, Locator, Page, expect

from swarmpy import SyncClient
from tests.e2e.cluster import until
from tests.e2e.dashboard.accounts import create_accounts, signed_in
from tests.e2e.dashboard.driver import check_page, go
from tests.e2e.local_swarm import LocalSwarm, local_swarm

pytestmark = [pytest.mark.engine, pytest.mark.timeout(400)]

LINES = 7000
CLOCK_TIME = re.compile(r"\d\d:\d\d:\d\d")
SHOP = r"""
x-on-n1: &on-n1
  image: swarmpy/hello:1
  stop_grace_period: 0s
  deploy: {placement: {constraints: [node.hostname == n1]}, update_config: {monitor: 1s}}
services:
  web:
    <<: *on-n1
    command:
      - sh
      - -c
      - |
        mkdir /www/cgi-bin
        echo hello >/www/index.html
        printf '#!/bin/sh\nsleep 1.2\necho\necho done\n' >/www/cgi-bin/report
        chmod +x /www/cgi-bin/report
        exec httpd -f -h /www
    x-swarmpy: {ingress: {host: shop.example, port: 80}}
  counter:
    <<: *on-n1
    command:
      - sh
      - -c
      - for n in $$(seq 1 100 7000); do seq $$n $$((n + 99)); sleep 0.02; done; sleep 3600
  clock:
    <<: *on-n1
    command: [sh, -c, "n=0; while sleep 0.1; do echo tick $$((n += 1)); done"]
  db:
    <<: *on-n1
    command: [sh, -c, "echo database is ready; sleep 3600"]
    volumes: ["data:/data"]
    deploy: {placement: {constraints: [node.hostname == n2]}, update_config: {monitor: 1s}}
  report:
    <<: *on-n1
    command: [echo, report is ready]
    x-cron: {schedule: "30 3 1 1 *"}
volumes: {data: {}}
"""


@pytest.fixture(scope="module")
def swarm() -> Iterator[LocalSwarm]:
    with local_swarm(workers=1) as swarm:
        swarm.must("dashboard", "enable")
        swarm.must("stack", "deploy", "-c", "-", "shop", stdin=SHOP)
        create_accounts(swarm, "shop")
        yield swarm


@pytest.fixture(scope="module")
def client(swarm: LocalSwarm) -> Iterator[SyncClient]:
    with SyncClient.connect(swarm.host(1)) as client:
        yield client


@pytest.fixture
def page(browser: Browser, swarm: LocalSwarm) -> Iterator[Page]:
    with signed_in(browser, swarm, "view") as page:
        yield page


@pytest.fixture(scope="module")
def times_ms(client: SyncClient) -> list[int]:
    """The time of each of the counter's lines. Neighbors can have the same one."""

    def read() -> list[int]:
        return [line.at_ms for response in client.logs("shop_counter") for line in response.lines]

    until(lambda: len(read()) == LINES, 120, "the counter has finished")
    return read()


@pytest.fixture(scope="module")
def middle_ms(times_ms: list[int]) -> int:
    return times_ms[LINES // 2]


def numbers(page: Page) -> list[int]:
    texts = page.locator(".log .text").evaluate_all("all => all.map(one => one.textContent)")
    return [int(text.split()[-1]) for text in texts]


def assert_consecutive(page: Page) -> None:
    found = numbers(page)
    assert found == list(range(found[0], found[-1] + 1))


def load(page: Page, direction: str) -> None:
    """Load a page of lines with the keyboard."""
    button = page.get_by_role("button", name=f"Load {direction} lines")
    expect(button).to_be_visible()
    before, end = numbers(page), page.get_by_role("button", name=f"No {direction} lines")
    button.press("Enter")
    until(lambda: numbers(page) != before or end.count(), 60, "the page has arrived")
    expect(page.locator("button.load:focus")).to_contain_text(f"{direction} lines")
    assert_consecutive(page)


def tab(page: Page, name: str) -> Locator:
    return page.get_by_role("navigation", name="Sections").get_by_role("link", name=name)


def get(swarm: LocalSwarm, path: str) -> int:
    with contextlib.closing(HTTPConnection(swarm.address(1), timeout=30)) as http:
        http.request("GET", path, headers={"Host": "shop.example"})
        return http.getresponse().status


def test_open_logs_marks_the_selected_time_and_loads_more_in_both_directions(
    page, times_ms, middle_ms
):
    go(page, f"services/shop_counter?tab=graphs&range=month&at={middle_ms}")
    page.get_by_role("link", name="Open logs").click()
    expect(page.locator(".selected-time")).to_be_in_viewport()
    expect(page.locator(".selected-time + .line .text")).to_have_text(
        str(times_ms.index(middle_ms) + 1)
    )
    assert_consecutive(page)
    check_page(page, "logs-around")

    while numbers(page)[-1] < LINES:
        load(page, "later")
    while numbers(page)[0] > 1:
        load(page, "earlier")
    assert numbers(page)[-1] == 5000, "the browser keeps no more lines"
    load(page, "later")
    assert numbers(page)[-1] > 5000

    page.get_by_role("button", name="Follow").click()
    expect(page.locator(".log .text").last).to_have_text(str(LINES))
    expect(page.locator(".log .text").last).to_be_in_viewport()


def test_a_range_shows_its_end_and_loads_earlier_lines_up_to_its_start(page, times_ms):
    since_ms, until_ms = times_ms[1000], times_ms[3500]
    go(page, f"services/shop_counter?tab=logs&since={since_ms}&until={until_ms}")
    expect(page.get_by_role("log")).to_contain_text("End of the selected range.")
    while page.get_by_role("button", name="Load earlier lines").count():
        load(page, "earlier")
    expected = [n for n, at_ms in enumerate(times_ms, 1) if since_ms <= at_ms <= until_ms]
    assert numbers(page) == expected


def test_a_log_is_followed_until_an_end_in_the_future(page, client):
    until_ms = time.time_ns() // 1_000_000 + 8000
    go(page, f"services/shop_clock?tab=logs&until={until_ms}")
    expect(page.get_by_role("log")).to_contain_text("End of the selected range.")
    *_, last = client.logs("shop_clock", until_ms=until_ms, tail=1)
    expect(page.locator(".log .text").last).to_have_text(last.lines[-1].data.decode())
    assert_consecutive(page)


def test_a_search_says_that_it_is_running_and_covers_cron_runs(page, swarm):
    swarm.must("cronjob", "run", "shop_report")
    go(page, "stacks/shop?tab=logs")
    log = page.get_by_role("log")
    expect(log).to_contain_text("tick")
    page.evaluate("""() => {
        const log = document.querySelector('[role=log]');
        window.shown = [];
        const observer = new MutationObserver(() => shown.push(log.textContent.slice(0, 99)));
        observer.observe(log, {subtree: true, childList: true, characterData: true});
    }""")
    page.get_by_label("Search logs").fill("report is")
    expect(log.locator(".text")).to_have_text(["report is ready"])
    expect(log.locator(".source")).to_contain_text("report")
    assert "Searching…" in page.evaluate("shown")
    check_page(page, "logs-search")
    page.get_by_label("Search logs").fill("no such text")
    expect(log).to_have_text("No line matches yet.")


def test_a_deployments_mark_opens_its_event_and_the_time_stays_in_other_tabs(page):
    go(page, "services/shop_web?tab=graphs&range=week")
    mark = page.get_by_role("listitem").filter(has=page.locator(".mark.deployment"))
    mark.get_by_role("button").click()
    check_page(page, "graphs-marks")
    mark.get_by_role("link", name="Show event").click()
    opened = page.locator("tbody tr:has([aria-current])")
    expect(opened).to_contain_text(re.compile("Stack deployed.*revision 1 by"))
    expect(opened.locator("time")).to_have_text(CLOCK_TIME)
    expect(tab(page, "Events")).to_be_focused()
    check_page(page, "events-opened")

    start = page.get_by_label("From").input_value()
    assert start
    tab(page, "Requests").click()
    expect(page.get_by_label("Duration")).to_be_visible()
    expect(page.get_by_label("From")).to_have_value(start)
    tab(page, "Logs").click()
    expect(page.locator(".selected-time")).to_be_visible()
    tab(page, "Graphs").click()
    expect(page.get_by_role("button", name="Week")).to_have_attribute("aria-pressed", "true")
    page.get_by_role("link", name="Open events").click()
    expect(page.get_by_role("row", name="Stack deployed")).to_be_visible()


def test_every_slow_request_is_stored_and_can_be_selected(page, swarm):
    until(lambda: get(swarm, "/") == 200, 60, "the route serves")
    for _ in range(3):
        assert [get(swarm, path) for path in ("/", "/", "/cgi-bin/report")] == [200] * 3

    def urls(*flags: str) -> list[str]:
        return [row["url"] for row in swarm.rows("ingress", "logs", "shop_web", *flags)]

    slow = ("--slower-than", "1s", "--status", "2xx")
    until(lambda: urls(*slow).count("http://shop.example/cgi-bin/report") == 3, 60, "stored")
    assert urls("--status", "404", "--status", "3xx") == []

    go(page, "services/shop_web?tab=requests")
    page.get_by_label("Duration").select_option(label="Slower than 1 s")
    rows = page.get_by_role("row", name="cgi-bin/report")
    expect(rows).to_have_text([re.compile(r"200\d+(\.\d)? s")] * 3)
    check_page(page, "requests")
    page.get_by_label("Status").select_option("4xx")
    expect(page.get_by_text("No stored request matches.")).to_be_visible()


def test_a_routes_outage_is_marked(page, swarm):
    swarm.must("service", "scale", "shop_web=0")
    try:
        go(page, "services/shop_web?tab=graphs")
        outage = page.locator(".mark.problem", has_text="which has 0 replicas")
        page.get_by_role("listitem").filter(has=outage).get_by_role("link").click()
        expect(page.locator("tbody tr:has([aria-current])")).to_contain_text("RouteProblem")
    finally:
        swarm.must("service", "scale", "shop_web=1")


def test_if_it_is_lost_begins_with_the_data(browser, swarm):
    with signed_in(browser, swarm) as page:
        go(page, "nodes/n2")
        tab(page, "If it is lost").click()
        first = page.locator(".tabs + .column > .column > :first-child")
        expect(first).to_contain_text("This data would be lost: shop_data")
        check_page(page, "node-loss")


def test_the_lines_stay_in_place_across_a_restart_of_the_daemon(page, swarm, middle_ms):
    go(page, f"services/shop_counter?tab=logs&at={middle_ms}")
    load(page, "earlier")
    before = numbers(page)
    swarm.stop(1)
    expect(page.get_by_role("alert")).to_contain_text("Reconnecting")
    swarm.start(1)
    expect(page.get_by_role("alert")).to_have_count(0)
    assert numbers(page) == before
    until(lambda: swarm.run("service", "logs", "shop_clock", "-n1").stdout, 60, "n1 has a session")
    load(page, "later")
    assert numbers(page)[-1] > before[-1]


def test_a_node_that_is_down_is_named_in_searches_and_marked(browser, page, swarm):
    swarm.kill(2)
    try:
        go(page, "stacks/shop?tab=logs&find=tick")
        expect(page.locator(".toolbar-warning")).to_contain_text("cannot get logs from n2")
        expect(page.locator(".log .text").first).to_contain_text("tick")
        check_page(page, "logs-node-down")
        go(page, "services/shop_web?tab=requests")
        expect(page.get_by_text("the requests of node n2 are missing")).to_be_visible()
        with signed_in(browser, swarm) as admin:
            go(admin, "services/shop_db?tab=graphs")
            expect(admin.locator("button.mark.problem", has_text=" n2: ").first).to_be_visible()
    finally:
        swarm.start(2)
        swarm.until_all_ready()
