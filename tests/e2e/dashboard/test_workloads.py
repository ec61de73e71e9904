"""The overview, stacks, services, tasks and nodes, in Chromium against a real swarm."""

import contextlib
import re
import socket
import socketserver
import threading
from collections.abc import Iterator
from urllib.parse import urlsplit

import pytest
from playwright.sync_api import Browser, Locator, Page, expect

from swarmpy import SyncClient
from swarmpy.errors import NotFound
from tests.e2e.cluster import until
from tests.e2e.dashboard.driver import check_page, go, open_tab, swarmpy_ui
from tests.e2e.local_swarm import LocalSwarm, local_swarm

pytestmark = [pytest.mark.engine, pytest.mark.timeout(300)]

SECRET = "s3cret-canary"
MARKUP = "<img src=x onerror=alert(1)>"
SHOP = """\
services:
  web:
    image: swarmpy/hello:1
    ports: ["18080:80"]
    deploy:
      replicas: 3
      resources: {reservations: {cpus: "0.25", memory: 512M}}
  api:
    image: swarmpy/hello:1
    secrets: [token]
    deploy:
      resources: {reservations: {cpus: "0.5", memory: 2G}}
secrets:
  token: {environment: TOKEN}
"""
TRIAL = """\
services:
  web:
    image: swarmpy/hello:{version}
    x-swarmpy:
      ingress: {{host: trial.example, port: 80}}
      update: {{canary: {{percent: 25, for: 1m}}}}
"""
BLOG = """\
apiVersion: v1
kind: Namespace
metadata: {name: blog}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: posts, namespace: blog}
spec:
  selector: {matchLabels: {app: posts}}
  template:
    metadata: {labels: {app: posts}}
    spec:
      containers: [{name: posts, image: "swarmpy/hello:2", ports: [{containerPort: 80}]}]
---
apiVersion: v1
kind: Service
metadata: {name: posts, namespace: blog}
spec: {selector: {app: posts}, ports: [{port: 80}]}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: posts, namespace: blog}
spec:
  rules:
    - host: blog.example
      http:
        paths: [{path: /, pathType: Prefix, backend: {service: {name: posts, port: {number: 80}}}}]
"""


@pytest.fixture(scope="module")
def swarm() -> Iterator[LocalSwarm]:
    with local_swarm(workers=2) as swarm:
        swarm.must("apply", "-f", "-", stdin=BLOG)
        swarm.swarmpy(
            1, "stack", "deploy", "-c", "-", "shop", stdin=SHOP, environment={"TOKEN": SECRET}
        )
        yield swarm


@pytest.fixture(scope="module")
def client(swarm: LocalSwarm) -> Iterator[SyncClient]:
    with SyncClient.connect(swarm.host(1)) as client:
        yield client


@pytest.fixture(scope="module")
def url(swarm: LocalSwarm) -> Iterator[str]:
    with swarmpy_ui(swarm.host(1)) as url:
        yield url


@pytest.fixture
def page(browser: Browser, url: str) -> Iterator[Page]:
    with open_tab(browser, url) as page:
        yield page


def confirm(page: Page, label: str) -> None:
    page.get_by_role("dialog").get_by_role("button", name=label).click()
    expect(page.get_by_role("dialog")).to_have_count(0)


def replace_text(editor: Locator, text: str) -> None:
    """Unlike `fill`, this selects through the editor, as a user does."""
    editor.press("Control+a")
    editor.page.keyboard.insert_text(text)


def status_of(page: Page):
    return page.locator(".title .badge")


def test_compose_and_kubernetes_services_are_listed_together_with_links(page: Page, swarm) -> None:
    expect(page.get_by_text("Everything is healthy")).to_be_visible()
    expect(page.locator(".node-map .chip.ok")).to_have_count(5)
    expect(page.locator(".node-map .meter", has_text="Disk")).to_have_count(3)
    check_page(page, "overview-healthy")
    page.get_by_role("navigation", name="Main").get_by_role("link", name="Services").click()
    expect(page.get_by_role("row", name="blog_posts")).to_contain_text("Deployment")
    expect(page.get_by_role("row", name="shop_web")).to_contain_text("3/3")
    port, route = (page.get_by_role("link", name=name) for name in ("18080:80", "blog.example"))
    expect(port).to_have_attribute("href", f"http://{swarm.address(1)}:18080/")
    expect(route).to_have_attribute("href", "http://blog.example/")
    check_page(page, "services")
    page.get_by_role("searchbox").fill("hello:2")
    expect(page.locator("tbody tr")).to_have_count(1)


def test_a_failed_update_is_explained_within_two_clicks_and_rolled_back(page: Page, client) -> None:
    spec = client.service("shop_api").spec
    script = f"echo 'loading {MARKUP}'; echo 'fatal: DATABASE_URL is not set' >&2; exit 3"
    spec.task.containers[0].command[:] = ["sh", "-c", script]
    spec.update.monitor_s = 10
    client.update_service("shop_api", spec, reason="new start command")
    problem = page.locator(".problems").get_by_role("link", name="shop_api Rollout paused")
    expect(problem).to_contain_text("exit code 3")
    check_page(page, "overview")

    problem.click()
    expect(page.locator(".output")).to_contain_text("fatal: DATABASE_URL is not set")
    expect(page.locator(".output")).to_contain_text(MARKUP)
    check_page(page, "service-failing")
    page.get_by_role("link", name="History").click()
    newest = page.locator(".history > li").first
    expect(newest).to_contain_text(re.compile("New start command.*by system:admin.*exit 3"))

    page.locator(".page-head").get_by_role("button", name="Roll back").click()
    assert client.service("shop_api").spec == spec, "nothing happens before the confirmation"
    confirm(page, "Roll back")
    expect(status_of(page)).to_have_text("healthy")
    assert not client.service("shop_api").spec.task.containers[0].command
    check_page(page, "service-history")
    assert any(
        "shop_api" in str(item.objects) and "ollback" in str(item)
        for item in client.audit_entries().entries
    )


def test_a_pending_task_opens_on_the_reason_for_each_node(page: Page, swarm, client) -> None:
    args = ("--detach", "--name", "picky", "--constraint", "node.labels.disk==ssd")
    swarm.must("service", "create", *args, "swarmpy/hello:1")
    try:
        expect(page.locator(".problems")).to_contain_text("picky Tasks pending")
        go(page, "services/picky")
        page.get_by_role("link", name="picky.1").click()
        rejected = page.get_by_role("row", name=re.compile("rejected.*disk"))
        expect(rejected).to_have_count(3)
        check_page(page, "task-pending")
    finally:
        client.remove_service("picky")
    expect(page.get_by_role("alert")).to_contain_text("does not exist")


def test_a_service_is_scaled_with_the_keyboard_and_its_rollout_is_shown(page: Page, client) -> None:
    go(page, "services/shop_web")
    page.get_by_role("button", name="Scale").press("Enter")
    expect(page.get_by_label("Replicas")).to_be_focused()
    page.keyboard.press("ArrowUp")
    check_page(page, "dialog")
    page.keyboard.press("Enter")
    expect(page.locator(".facts")).to_contain_text("4/4")

    page.get_by_role("button", name="Pause updates").click()
    expect(status_of(page)).to_have_text("updates paused")
    page.get_by_role("button", name="Restart").click()
    confirm(page, "Restart")
    expect(page.locator(".slots").get_by_text("waiting")).to_have_count(4)
    check_page(page, "service-rollout")
    page.get_by_role("button", name="Resume updates").click()
    expect(page.locator(".slots").get_by_text("updated").first).to_be_visible()
    expect(page.locator(".facts")).to_contain_text("completed")
    client.wait_done(client.scale("shop_web", 3))


def test_an_emptied_variable_is_stored_only_after_its_risk_is_accepted(page: Page, client) -> None:
    client.update_stack_variables("risky", {"KEY": "first"})
    go(page, "stacks/risky?tab=variables")
    page.get_by_role("button", name="Replace").click()
    page.get_by_label("Value", exact=True).fill(" ")
    page.get_by_label("Type the variable's name").fill("KEY")
    page.get_by_role("dialog").get_by_role("button", name="Replace").click()
    risk = page.get_by_role("group", name="Accept the risk").get_by_role("checkbox")
    expect(risk).to_be_visible()
    check_page(page, "risk-dialog")
    assert client.read_stack_variables("risky")["KEY"] == "first"
    risk.check()
    confirm(page, "Replace")
    assert client.read_stack_variables("risky")["KEY"] == " "
    client.update_stack_variables("risky", remove=["KEY"])
    client.remove_stack("risky")


def test_a_canary_shows_its_progress_and_is_promoted(page: Page, swarm, client) -> None:
    deploy = ("stack", "deploy", "-c", "-", "trial")
    swarm.must(*deploy, stdin=TRIAL.format(version=1))
    try:
        swarm.must(*deploy, "--detach", stdin=TRIAL.format(version=2))
        go(page, "services/trial_web")
        expect(page.get_by_text("Canary: 25% of requests")).to_be_visible()
        expect(page.get_by_text("Too few requests for a verdict so far.")).to_be_visible()
        expect(page.get_by_text(re.compile(r"^[1-9]\d* of 60 s$"))).to_be_visible()
        expect(page.locator(".slots").get_by_text("canary")).to_have_count(1)
        check_page(page, "service-canary")
        page.get_by_role("button", name="Promote").click()
        confirm(page, "Promote")
        expect(page.locator(".facts").first).to_contain_text("Canary promoted by a user")
    finally:
        client.remove_stack("trial")
        client.wait_gone(stacks=["trial"])


def test_a_stack_is_edited_planned_and_deployed_against_the_plan(page: Page, swarm, client) -> None:
    go(page, "stacks/shop/edit")
    editor, plan = (
        page.get_by_role("textbox", name="Compose file"),
        page.get_by_role("button", name="Plan"),
    )
    expect(editor.locator(".cm-line")).to_have_text(SHOP.split("\n"))
    expect(editor.locator(".cm-line span").first).not_to_have_css(
        "color", editor.evaluate("e => getComputedStyle(e).color")
    )
    replace_text(
        editor, SHOP.replace("replicas: 3", "replcas: 3").replace("secrets: [token]", "env_file: a")
    )
    plan.click()
    expect(page.locator(".messages")).to_contain_text("did you mean 'replicas'?")
    expect(editor.locator(".bad")).to_have_text(["replcas: 3", "env_file: a"])
    check_page(page, "editor-errors")
    page.get_by_role("button", name="Line 6").click()
    assert editor.evaluate("e => e.getRootNode().getSelection().toString()") == "replcas: 3"

    replace_text(editor, SHOP.replace("hello:1\n    secrets", "hello:${TAG}\n    secrets"))
    expect(page.get_by_text("The file uses TAG, TOKEN.")).to_be_visible()
    page.get_by_label("Variables").fill("TAG=2")
    plan.click()
    expect(page.locator(".diff ins").last).to_have_text("+ swarmpy/hello:2")
    check_page(page, "editor-plan")
    client.restart("shop_api")
    page.get_by_role("button", name="Deploy").click()
    expect(page.get_by_role("alert")).to_contain_text("changed")
    assert client.service("shop_api").spec.task.containers[0].image == "swarmpy/hello:1"

    plan.click()
    page.get_by_label("Reason").fill("version 2")
    page.get_by_role("button", name="Deploy").click()
    expect(page.get_by_role("row", name="shop_api")).to_contain_text("swarmpy/hello:2")
    client.wait_done(stack="shop")
    output = client.exec("shop_api.1", ["cat", "/run/secrets/token"])
    assert b"".join(item.stdout for item in output).decode() == SECRET
    page.get_by_role("link", name="History").click()
    expect(page.locator(".history > li").first).to_contain_text("Version 2")
    check_page(page, "stack-history")


def test_every_list_is_accessible(page: Page) -> None:
    for route in ("stacks", "stacks/shop", "tasks", "nodes", "events"):
        go(page, route)
        expect(page.get_by_role("heading", level=1)).to_have_text(re.compile(route[-4:]))
        expect(page.locator("tbody tr").first).to_be_visible()
        check_page(page, route.replace("/", "-"))


def test_the_events_of_a_stack_are_limited_to_the_time_in_the_url(page: Page) -> None:
    deployments = page.get_by_role("row").filter(has_text="revision 1 by")
    go(page, "stacks/shop?tab=events&since=1000&until=2000")
    expect(page.get_by_label("From")).not_to_have_value("")
    check_page(page, "stack-events-range")
    expect(deployments).to_have_count(0)
    page.get_by_role("button", name="Clear range").click()
    expect(deployments).to_have_count(1)
    check_page(page, "stack-events")


def test_a_stack_is_created_and_rolled_back_and_a_removal_asks_first(page: Page, client) -> None:
    one = "services:\n  a: {image: 'swarmpy/hello:1'}\n"
    go(page, "stacks")
    page.get_by_role("link", name="New stack").click()
    page.get_by_label("Stack name").fill("shop")
    expect(page.get_by_role("alert")).to_contain_text("This name is taken")
    expect(page.get_by_role("button", name="Plan")).to_be_disabled()
    check_page(page, "editor-name-taken")
    page.get_by_label("Stack name").fill("new")
    editor = page.get_by_role("textbox", name="Compose file")
    try:
        replace_text(editor, one + "  b: {image: 'swarmpy/hello:1', deploy: {replicas: 0}}")
        editor.press("Control+Enter")
        expect(page.get_by_text("This starts 1 task")).to_be_visible()
        check_page(page, "editor-new")
        page.get_by_role("button", name="Deploy").click()
        page.get_by_role("link", name="Edit").click()
        replace_text(editor, one)
        editor.press("Control+Enter")
        expect(page.get_by_text("This removes new_b")).to_be_visible()
        page.get_by_role("button", name="Deploy").click()
        expect(page.get_by_role("link", name="new_a")).to_be_visible()
        expect(page.get_by_role("link", name="new_b")).to_have_count(0)
        page.get_by_role("link", name="History").click()
        page.get_by_role("button", name="Roll back").click()
        confirm(page, "Roll back")
        expect(page.get_by_role("heading", name="Revision 3")).to_be_visible()
        assert client.service("new_b").spec.replicated.replicas == 0

        go(page, "services/new_b")
        page.get_by_role("button", name="Remove").click()
        confirm(page, "Remove")
        expect(page.get_by_role("link", name="new_a")).to_be_visible()
        expect(page.get_by_role("link", name="new_b")).to_have_count(0)
        page.get_by_role("button", name="Remove").click()
        repeated = page.get_by_label("Type the stack's name")
        repeated.fill("shop")
        assert not repeated.evaluate("e => e.checkValidity()")
        repeated.fill("new")
        check_page(page, "stack-remove")
        confirm(page, "Remove")
        expect(page.get_by_role("link", name="shop", exact=True)).to_be_visible()
        expect(page.get_by_role("link", name="new", exact=True)).to_have_count(0)
    finally:
        with contextlib.suppress(NotFound):
            client.remove_stack("new")


def test_a_node_is_drained_and_activated(page: Page) -> None:
    page.locator(".node-map").get_by_role("link", name="n2", exact=True).click()
    page.locator("tbody").get_by_role("link").first.click()
    expect(page.get_by_text("Restarts", exact=True).first).to_be_visible()
    check_page(page, "task")
    page.go_back()
    expect(page.locator("tbody tr").first).to_be_visible()
    expect(page.locator(".meter")).to_have_text(
        [re.compile(rf"{kind}.*[\d.]+ ?\w* used( ·|$)") for kind in ("CPU", "Memory", "Disk")]
    )
    check_page(page, "node")
    page.get_by_text("If it is lost", exact=True).click()
    expect(page.get_by_text("swarmpy node rm --force n2")).to_be_visible()
    page.locator(".tabs").get_by_text("Tasks", exact=True).click()
    page.get_by_role("button", name="Drain").click()
    confirm(page, "Drain")
    expect(page.get_by_text("No tasks.")).to_be_visible()
    page.get_by_role("button", name="Activate").click()
    expect(status_of(page)).to_have_text("ready")


def test_the_tasks_of_a_dead_node_move(page: Page, swarm) -> None:
    node = page.locator(".node-map > li", has=page.get_by_role("link", name="n3", exact=True))
    expect(node.locator(".chip.ok").first).to_be_visible()
    swarm.kill(3)
    try:
        expect(page.locator(".problems")).to_contain_text("n3 Node down")
        expect(node.locator(".chip.ok")).to_have_count(0)
        expect(node).not_to_contain_text("used")
        expect(page.locator(".node-map .chip.ok")).to_have_count(5)
        check_page(page, "overview-node-down")
    finally:
        swarm.start(3)
    expect(page.get_by_text("Everything is healthy")).to_be_visible()


def test_a_failed_deployment_and_the_notes_of_status_are_shown(page: Page, swarm) -> None:
    text = (
        "services: {web: {image: swarmpy/hello:1, volumes: ['data:/data'], %s}}\nvolumes: {data: }"
    )
    deploy = ("stack", "deploy", "-c", "-", "notes")
    try:
        swarm.must(*deploy, stdin=text % "")
        expect(page.get_by_text("No backup of notes_data")).to_be_visible()
        expect(page.get_by_text("Everything is healthy")).to_have_count(0)
        assert swarm.run(*deploy, stdin=text % "command: ['false']").returncode == 4
        go(page, "/stacks/notes")
        table = page.get_by_role("region", name="What runs")
        expect(table.get_by_role("row", name="notes_web")).to_contain_text("previous (revision 1)")
        expect(page.get_by_role("link", name="Logs of notes_web")).to_be_visible()
        check_page(page, "stack-failed-deployment")
    finally:
        swarm.must("stack", "rm", "--volumes", "notes")


class Relay(socketserver.ThreadingTCPServer):
    """Forwards connections to a local port, except while it is cut."""

    daemon_threads = True

    def __init__(self, port: int) -> None:
        super().__init__(("127.0.0.1", 0), socketserver.BaseRequestHandler)
        self._port = port
        self._sockets: list[socket.socket] = []
        self.is_cut = False

    def finish_request(self, request, client_address) -> None:
        if self.is_cut:
            return
        with socket.create_connection(("127.0.0.1", self._port)) as upstream:
            self._sockets.append(request)
            back = threading.Thread(target=self._copy, args=(upstream, request), daemon=True)
            back.start()
            self._copy(request, upstream)
            back.join()

    @staticmethod
    def _copy(source: socket.socket, target: socket.socket) -> None:
        with contextlib.suppress(OSError):
            while data := source.recv(65536):
                target.sendall(data)
        with contextlib.suppress(OSError):
            target.shutdown(socket.SHUT_RDWR)

    def cut(self) -> None:
        self.is_cut = True
        for item in self._sockets:
            with contextlib.suppress(OSError):
                item.shutdown(socket.SHUT_RDWR)


def test_a_lost_connection_is_shown_and_recovers(browser: Browser, url: str, client) -> None:
    port = urlsplit(url).port
    with Relay(port) as relay:
        threading.Thread(target=relay.serve_forever, daemon=True).start()
        address = url.replace(f":{port}/", f":{relay.server_address[1]}/") + "#/services/shop_web"
        try:
            with open_tab(browser, address) as page:
                expect(page.locator(".facts")).to_contain_text("3/3")
                relay.cut()
                expect(page.get_by_role("alert")).to_contain_text("Connection lost")
                check_page(page, "connection-lost")
                client.scale("shop_web", 2)
                relay.is_cut = False
                expect(page.locator(".facts")).to_contain_text("2/2")
                expect(page.get_by_role("alert")).to_have_count(0)
        finally:
            relay.shutdown()
            client.scale("shop_web", 3)


def test_lost_managers_are_shown_and_the_page_recovers(page: Page, swarm) -> None:
    expect(page.locator(".tiles")).to_be_visible()
    swarm.kill(1)
    try:
        expect(page.locator(".banner")).to_be_visible()
        check_page(page, "managers-lost")
    finally:
        swarm.start(1)
    until(lambda: swarm.run("node", "ls").returncode == 0, 60, "the manager responds")
    expect(page.get_by_role("alert")).to_have_count(0)
    expect(page.get_by_text("Everything is healthy")).to_be_visible()
