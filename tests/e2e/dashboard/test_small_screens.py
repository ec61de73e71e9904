"""Events, tasks, logs and the terminal on a phone and on a small laptop, in Chromium."""

from collections.abc import Iterator

import pytest
from playwright.sync_api import Browser, Dialog, Page, expect

from tests.e2e.dashboard.accounts import create_accounts, signed_in
from tests.e2e.dashboard.driver import check_page, go
from tests.e2e.loopback import LoopbackSwarm, loopback_swarm

pytestmark = pytest.mark.timeout(300)

PHONE, LAPTOP = {"width": 360, "height": 640}, {"width": 1366, "height": 640}
on_small_screens = pytest.mark.parametrize("size", [PHONE, LAPTOP], ids=["phone", "laptop"])
SHOP = """
services:
  web:
    image: process
    entrypoint: [sh, -c, "seq 300; exec sleep 3600"]
    deploy: {update_config: {monitor: 1s}}
  worker:
    image: process
    entrypoint: [sh, -c, "echo out of luck; exit 3"]
    deploy: {restart_policy: {max_attempts: 2}}
"""


@pytest.fixture(scope="module")
def swarm() -> Iterator[LoopbackSwarm]:
    with loopback_swarm() as swarm:
        swarm.init(1)
        swarm.swarmpy(1, "dashboard", "enable")
        swarm.swarmpy(1, "stack", "deploy", "--detach", "-c", "-", "shop", stdin=SHOP)
        create_accounts(swarm, "shop")
        yield swarm


@pytest.fixture
def viewer(browser: Browser, swarm: LoopbackSwarm) -> Iterator[Page]:
    with signed_in(browser, swarm, "view") as page:
        yield page


@pytest.fixture
def editor(browser: Browser, swarm: LoopbackSwarm) -> Iterator[Page]:
    with signed_in(browser, swarm, "edit") as page:
        yield page


def open_tab_named(page: Page, name: str) -> None:
    page.get_by_role("navigation", name="Sections").get_by_role("link", name=name).click()


def connect(page: Page) -> None:
    go(page, "services/shop_web?tab=terminal")
    page.get_by_label("Command").fill("sh")
    page.get_by_role("button", name="Connect").click()
    expect(page.locator(".xterm-helper-textarea")).to_be_focused()
    page.keyboard.type("seq 200; echo fini''shed\n")
    expect(page.locator(".xterm-rows")).to_contain_text("finished")


def test_on_a_phone_events_keep_their_type_and_color_and_replaced_tasks_their_time(viewer):
    viewer.set_viewport_size(PHONE)
    go(viewer, "events")
    colors = set()
    for name in ("Task failed", "Stack deployed"):
        row = viewer.get_by_role("row", name=name)
        expect(row.locator(".badge")).to_be_visible()
        expect(row.locator("time")).to_be_visible()
        colors.add(row.locator(".badge").evaluate("badge => getComputedStyle(badge).color"))
    assert len(colors) == 2
    check_page(viewer, "small-events")

    viewer.set_viewport_size(PHONE)
    go(viewer, "services/shop_worker?ended=1")
    expect(viewer.locator("tbody time:visible")).to_have_count(3)
    check_page(viewer, "small-tasks")


@on_small_screens
def test_the_results_of_a_tab_and_of_a_search_come_into_view(viewer, size):
    viewer.set_viewport_size(size)
    go(viewer, "services/shop_worker")
    open_tab_named(viewer, "Events")
    expect(viewer.locator("tbody tr").first).to_be_in_viewport()

    go(viewer, "services/shop_web?tab=logs")
    lines = viewer.locator(".log .text")
    expect(lines.last).to_have_text("300")
    expect(lines.last).to_be_in_viewport(ratio=1)
    viewer.get_by_label("Search logs").fill("299")
    expect(viewer.get_by_text("1 matching line")).to_be_visible()
    expect(lines).to_be_in_viewport(ratio=1)
    expect(viewer.get_by_label("Search logs")).to_be_in_viewport()
    expect(viewer.get_by_label("Search logs")).to_be_focused()


@on_small_screens
def test_the_terminals_prompt_comes_into_view(editor, size):
    editor.set_viewport_size(size)
    connect(editor)
    expect(editor.locator(".xterm-rows > div").last).to_be_in_viewport(ratio=1)
    expect(editor.get_by_role("button", name="Disconnect")).to_be_in_viewport()


def test_the_focus_stays_near_a_button_that_disappears(viewer):
    viewer.set_viewport_size(PHONE)
    go(viewer, "events?since=1000")
    viewer.get_by_role("button", name="Clear range").press("Enter")
    expect(viewer.get_by_label("From")).to_be_focused()

    go(viewer, "services/shop_worker?tab=graphs")
    viewer.locator("button.mark").first.press("Enter")
    selection = viewer.get_by_role("region", name="Selected time")
    expect(selection).to_be_in_viewport(ratio=1)
    for link in viewer.get_by_role("link", name="Show event").all():
        link.focus()
        box = link.bounding_box()
        assert box["y"] + box["height"] <= selection.bounding_box()["y"], "the bar covers it"
    selection.get_by_role("button", name="Clear").press("Enter")
    expect(viewer.locator(".plot:focus, button.mark:focus")).to_have_count(1)


def test_leaving_a_connected_terminal_asks_first(editor, swarm):
    questions: list[str] = []
    answers = [False, False, False, True]

    def answer(dialog: Dialog) -> None:
        questions.append(dialog.type)
        if answers.pop(0):
            dialog.accept()
        else:
            dialog.dismiss()

    editor.on("dialog", answer)
    connect(editor)
    for leave in ("location.hash = '#/events'", "history.back()", "location.reload()"):
        with editor.expect_event("dialog"):
            editor.evaluate(f"setTimeout(() => {{ {leave} }})")
        editor.wait_for_function("() => location.hash.includes('tab=terminal')")
    editor.locator(".xterm").click()
    editor.keyboard.type("echo sti''ll here\n")
    expect(editor.locator(".xterm-rows")).to_contain_text("still here")
    open_tab_named(editor, "Logs")
    expect(editor.get_by_role("log")).to_be_visible()
    assert questions == ["confirm", "confirm", "beforeunload", "confirm"]

    connect(editor)
    swarm.stop(1)
    expect(editor.get_by_role("button", name="Connect", exact=True)).to_be_visible()
    swarm.start(1)
    open_tab_named(editor, "Logs")
    expect(editor.get_by_role("log")).to_contain_text("300")
    assert len(questions) == 4, "a terminal that has ended asks nothing"
