"""Plans, risks and concurrent changes, as members see them in Chromium against a real swarm."""

import re
from collections.abc import Iterator

import pytest
from playwright.sync_api import Browser, Locator, Page, expect

from swarmpy import SyncClient
from tests.e2e.cluster import until
from tests.e2e.dashboard.driver import DESKTOP, PHONE, check_page, go, wait_for_addresses
from tests.e2e.dashboard.test_resources import logged_in
from tests.e2e.dashboard.test_workloads import confirm, replace_text
from tests.e2e.local_swarm import LocalSwarm, local_swarm

pytestmark = [pytest.mark.engine, pytest.mark.timeout(300)]

LAPTOP = {"width": 1366, "height": 640}
SITE = """\
services:
  web:
    image: swarmpy/hello:1
    stop_grace_period: 0s
    environment: {TITLE: first, KEY: "${KEY:-none}"}
    configs: [page]
    deploy: {update_config: {monitor: 1s}, placement: {constraints: [node.hostname == n2]}}
  db:
    image: swarmpy/hello:1
    stop_grace_period: 0s
    volumes: ["data:/data"]
    deploy: {update_config: {monitor: 1s}, placement: {constraints: [node.hostname == n1]}}
volumes: {data: {}}
configs: {page: {content: first}}
"""
COVERED = """() => [...document.querySelectorAll(".page button")].filter(button => {
    button.scrollIntoView({block: "nearest"});
    const {x, y, width, height} = button.getBoundingClientRect();
    return !button.contains(document.elementFromPoint(x + width / 2, y + height - 1));
}).map(button => button.textContent)"""


@pytest.fixture(scope="module")
def swarm() -> Iterator[LocalSwarm]:
    with local_swarm(workers=1) as swarm:
        swarm.must("dashboard", "enable")
        for name, role in (("ann", "edit"), ("bob", "edit"), ("vic", "view")):
            swarm.must("user", "add", name, "--namespace", "site", "--role", role)
        yield swarm


@pytest.fixture
def client(swarm: LocalSwarm) -> Iterator[SyncClient]:
    """Each test starts with the stack as `SITE` has it."""
    accept = "--accept=StartsEmpty,ValueLost"
    swarm.must("stack", "deploy", "-c", "-", accept, "site", stdin=SITE)
    with SyncClient.connect(swarm.host(1)) as client:
        yield client


@pytest.fixture
def ann(browser: Browser, client: SyncClient) -> Iterator[Page]:
    with logged_in(browser, client, "ann", "site") as page:
        yield page


def button(within: Page | Locator, name: str) -> Locator:
    return within.get_by_role("button", name=name, exact=True)


def click(within: Page | Locator, name: str) -> None:
    wait_for_addresses()
    button(within, name).click()


def risks(page: Page) -> Locator:
    return page.get_by_role("group", name=re.compile("Accept (the|each) risk"))


def editor_of(page: Page) -> Locator:
    return page.get_by_role("textbox", name="Compose file")


def plan_text(page: Page, text: str) -> None:
    go(page, "stacks/site/edit")
    replace_text(editor_of(page), text)
    click(page, "Plan")


def environment(client: SyncClient) -> dict[str, str]:
    return dict(client.service("site_web").spec.task.containers[0].environment)


def volume(client: SyncClient) -> str:
    return client.service("site_db").spec.task.containers[0].mounts[0].source


def test_a_risk_is_beside_the_button_which_works_only_after_it_is_accepted(ann, client) -> None:
    many = ", ".join(f"SETTING_{number}: x" for number in range(30))
    renamed = SITE.replace("data:/", "files:/").replace("{data:", "{files:")
    for viewport in (PHONE, LAPTOP):
        ann.set_viewport_size(viewport)
        plan_text(ann, renamed.replace("TITLE: first", f"{many}, WIDTH: {viewport['width']}"))
        expect(risks(ann)).to_contain_text("site_data")
        expect(risks(ann)).to_be_in_viewport(ratio=1)
        expect(button(ann, "Deploy")).to_be_in_viewport(ratio=1)
        expect(button(ann, "Plan")).to_be_focused()
    check_page(ann, "plan-risk")
    expect(button(ann, "Deploy")).to_be_disabled()
    ann.get_by_label("Reason").press("Enter")
    risks(ann).get_by_role("checkbox").press("Enter")
    button(ann, "Deploy").click(force=True)
    expect(button(ann, "Deploy")).to_have_attribute("aria-busy", "false")
    expect(risks(ann).get_by_role("checkbox")).not_to_be_checked()
    assert volume(client) == "site_data"
    risks(ann).get_by_role("checkbox").check()
    click(ann, "Deploy")
    expect(ann.get_by_role("status")).to_have_text("Deploying site")
    assert volume(client) == "site_files"
    client.wait_done(stack="site")

    ann.get_by_role("link", name="History").click()
    click(ann.locator(".history > li").nth(1), "Roll back")
    dialog = ann.get_by_role("dialog")
    expect(risks(ann)).to_contain_text("site_files")
    expect(dialog.locator(".change", has_text="site_db")).to_contain_text("site_data")
    expect(button(dialog, "Roll back")).to_be_disabled()
    check_page(ann, "plan-rollback")
    risks(ann).get_by_role("checkbox").check()
    confirm(ann, "Roll back")
    assert volume(client) == "site_data"
    client.wait_done(stack="site")


def test_a_scale_names_its_risk_first_and_without_one_takes_no_further_click(ann, client) -> None:
    go(ann, "services/site_db")
    click(ann, "Scale")
    ann.get_by_label("Replicas").fill("2")
    ann.keyboard.press("Enter")
    expect(risks(ann)).to_contain_text("site_data")
    ann.keyboard.press("Enter")
    expect(ann.get_by_label("Replicas")).to_be_focused()
    check_page(ann, "plan-scale")
    assert client.service("site_db").spec.replicated.replicas == 1
    ann.keyboard.press("Escape")

    go(ann, "services/site_web")
    expect(ann.get_by_role("heading", name="site_web")).to_be_visible()
    click(ann, "Scale")
    ann.get_by_label("Replicas").fill("0")
    ann.keyboard.press("Enter")
    expect(ann.get_by_role("status")).to_contain_text("Scaling site_web to 0")
    expect(button(ann, "Scale")).to_be_focused()
    for label, successor in (("Pause", "Resume"), ("Resume", "Pause")):
        wait_for_addresses()
        button(ann, f"{label} updates").press("Enter")
        expect(button(ann, f"{successor} updates")).to_be_focused()


def test_the_second_of_two_edits_of_a_config_names_the_first(browser, ann, client) -> None:
    with logged_in(browser, client, "bob", "site") as bob:
        for page, text in ((ann, "from ann"), (bob, "from bob")):
            go(page, "configs/site_page")
            click(page, "Edit")
            page.get_by_role("textbox", name="New content").fill(text)
        confirm(bob, "Save")
    client.wait_done(stack="site")
    click(ann, "Save")
    expect(risks(ann)).to_contain_text(
        re.compile(r"site:bob saved version \d+ of config site_page")
    )
    expect(ann.get_by_role("textbox", name="New content")).to_have_value("from ann")
    expect(button(ann, "Save")).to_be_focused()
    check_page(ann, "plan-config-conflict")
    assert client.config("site_page").spec.data == b"from bob"
    risks(ann).get_by_role("checkbox").check()
    confirm(ann, "Save")
    assert client.config("site_page").spec.data == b"from ann"


def test_a_draft_survives_a_colleagues_deployment_and_a_restart(
    browser, swarm, ann, client
) -> None:
    plan_text(ann, SITE.replace("TITLE: first", "TITLE: ann"))
    expect(button(ann, "Deploy")).to_be_enabled()
    with logged_in(browser, client, "bob", "site") as bob:
        plan_text(bob, SITE.replace("TITLE: first", "TITLE: bob"))
        bob.get_by_label("Reason").fill("a better title")
        click(bob, "Deploy")
        expect(bob.get_by_role("status")).to_contain_text("Deploying site")
    client.wait_done(stack="site")
    swarm.kill(1)
    expect(ann.locator(".banner")).to_be_visible()
    swarm.start(1)
    expect(ann.locator(".banner")).to_have_count(0)

    click(ann, "Deploy")
    expect(ann.get_by_role("alert")).to_contain_text("the plan was out of date")
    expect(button(ann, "Deploy")).to_be_disabled()
    check_page(ann, "plan-outdated")
    go(ann, "services")
    expect(ann.get_by_role("row", name="site_web")).to_be_visible()
    go(ann, "stacks/site/edit")
    expect(editor_of(ann)).to_contain_text("TITLE: ann")
    expect(ann.get_by_text("The stack has changed since you began it")).to_be_visible()
    click(ann, "Plan")
    said = r"site:bob deployed revision \d+ of site, which changed site_web \(a better title\)"
    expect(risks(ann)).to_contain_text(re.compile(f"{said}.*would undo that change"))
    check_page(ann, "plan-draft")
    assert environment(client)["TITLE"] == "bob"
    click(ann, "Discard the draft")
    expect(editor_of(ann)).to_contain_text("TITLE: bob")


def test_a_new_stacks_draft_keeps_its_name_and_no_member_is_added_twice(browser, client) -> None:
    with logged_in(browser, client) as page:
        go(page, "stacks?new=1")
        page.get_by_label("Stack name").fill("blog")
        replace_text(editor_of(page), "services: {posts: {image: posts}}")
        go(page, "members")
        click(page, "Add member")
        page.get_by_label("Name", exact=True).fill("vic")
        page.get_by_label("Namespace").fill("site")
        click(page, "Create invitation")
        expect(page.get_by_role("alert")).to_contain_text(re.compile("role view.*choose Change"))
        check_page(page, "member-exists")
        assert [user.roles for user in client.users() if user.name == "vic"] == [["view"]]
        go(page, "stacks?new=1")
        expect(page.get_by_label("Stack name")).to_have_value("blog")
        expect(editor_of(page)).to_contain_text("posts")
        click(page, "Discard the draft")


def test_variables_show_what_is_not_applied_and_the_audit_log_names_them(
    browser, ann, client
) -> None:
    def apply(value: str) -> None:
        click(ann, "Apply")
        expect(ann.get_by_role("dialog").locator(".change")).to_contain_text("site_web")
        confirm(ann, "Apply")
        assert environment(client)["KEY"] == value
        client.wait_done(stack="site")

    go(ann, "stacks/site?tab=variables")
    click(ann, "Add variable")
    ann.get_by_label("Name", exact=True).fill("KEY")
    ann.get_by_label("Value", exact=True).fill("stored")
    confirm(ann, "Add")
    row = ann.get_by_role("row", name="KEY")
    expect(row).to_contain_text("not applied yet")
    for viewport in (PHONE, LAPTOP, DESKTOP):
        ann.set_viewport_size(viewport)
        until(lambda: ann.evaluate(COVERED) == [], 3, "the message covers no button")
    apply("stored")
    expect(row).not_to_contain_text("not applied yet")

    click(row, "Remove")
    ann.get_by_label("Type the variable's name").fill("KEY")
    confirm(ann, "Remove")
    expect(row).to_contain_text("removed, not applied yet")
    expect(ann.locator(".card", has=row)).to_be_focused()
    check_page(ann, "variables-unapplied")
    with logged_in(browser, client, "vic", "site") as vic:
        go(vic, "stacks/site?tab=variables")
        expect(vic.get_by_role("row", name="KEY")).to_contain_text("removed, not applied yet")
        expect(vic.locator(".page button")).to_have_count(0)
    apply("none")
    expect(row).to_have_count(0)

    client.rollback("site_web")
    with logged_in(browser, client) as admin:
        go(admin, "audit")
        admin.get_by_label("Filter by request").fill("variable KEY")
        expect(admin.locator("tbody tr")).to_contain_text(
            ["remove variable KEY", "set variable KEY"]
        )
        expect(admin.locator("tbody tr", has_not_text="site:ann")).to_have_count(0)
        check_page(admin, "audit-details")
        admin.get_by_label("Filter by request").fill("rollback")
        expect(admin.locator("tbody tr").first).to_contain_text("rollback to the previous version")


def test_a_failed_deployment_has_its_output_and_is_rolled_back_with_a_node_down(
    browser, swarm, ann, client
) -> None:
    crash = "command: [sh, -c, 'echo no database; exit 3']\n    configs:"
    deploy = ("stack", "deploy", "-c", "-", "--no-rollback", "site")
    assert swarm.run(*deploy, stdin=SITE.replace("configs:", crash, 1)).returncode == 4
    with logged_in(browser, client, "vic", "site") as vic:
        for page in (vic, ann):
            go(page, "stacks/site?tab=history")
            card = page.locator(".card", has_text="Next step")
            expect(card.locator(".output")).to_contain_text("no database")
            expect(card.get_by_role("link")).to_contain_text(["Open site_web", "Logs of site_web"])
            expect(card).not_to_contain_text("swarmpy ")
        expect(vic.locator(".history > li").first).to_be_visible()
        expect(vic.locator(".page button")).to_have_count(0)
    check_page(ann, "failed-deployment")

    swarm.kill(2)
    try:
        until(lambda: "down" in swarm.must("node", "ls").lower(), 120, "n2 is down")
        click(ann.locator(".history > li").nth(1), "Roll back")
        expect(ann.get_by_role("dialog").locator(".change")).to_contain_text("no database")
        check_page(ann, "plan-node-down")
        confirm(ann, "Roll back")
        assert not client.service("site_web").spec.task.containers[0].args
    finally:
        swarm.start(2)
    client.wait_done(stack="site")
    expect(card).to_have_count(0)
