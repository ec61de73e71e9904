"""Login, logs, graphs, the terminal and the resource lists, in Chromium against a real swarm."""

import contextlib
import re
import threading
from collections.abc import Iterator
from http.client import HTTPConnection

import pytest
from playwright.sync_api import Browser, Page, expect

from swarmpy import SyncClient
from swarmpy.pb.audit_pb2 import AUDIT_OUTCOME_DENIED, AuditQuery
from swarmpy.pb.specs_pb2 import VolumeSpec
from tests.e2e.cluster import until
from tests.e2e.dashboard.accounts import create_accounts
from tests.e2e.dashboard.driver import check_page, go, open_tab, wait_for_addresses
from tests.e2e.local_swarm import LocalSwarm, local_swarm

pytestmark = [pytest.mark.engine, pytest.mark.timeout(300)]

SECRET = "s3cret-canary"
SECRET_BASE64 = "czNjcmV0LWNhbmFyeQ=="
MARKUP = "<img src=x onerror=alert(1)>"
SHOP = r"""
services:
  web:
    image: swarmpy/hello:1
    deploy: {replicas: 2}
    x-swarmpy: {ingress: {host: shop.example, tls: {from: cluster, redirect: false}}}
  worker:
    image: swarmpy/hello:1
    stop_grace_period: 0s
    environment: {MODE: fast, API_KEY: abc123}
    labels: {tier: back}
    secrets: [token]
    configs: [page]
    volumes: ["data:/data"]
    command:
      - sh
      - -c
      - |
        printf '\033[32mINFO\033[0m  listening on \033[1m:8080\033[0m\n'
        printf '\033[33mWARN\033[0m  \033[2mcache is cold\033[0m\n'
        printf '\033[1;31mERROR\033[0m payment failed: \033[38;5;208mtimeout\033[0m\n'
        printf '\033]0;title\007\033[2J\033[38;2;255;0;255m24-bit\033[0m \033[44m blue \033[m\n'
        echo '<img src=x onerror=alert(1)>'
        echo "started as $$(hostname)"
        while true; do
          [ -e /tmp/say ] && cat /tmp/say && rm /tmp/say
          [ -e /tmp/crash ] && rm /tmp/crash && exit 7
          sleep 0.2
        done
  report:
    image: swarmpy/hello:1
    command: [echo, report is ready]
    x-cron: {schedule: "30 3 1 1 *", time_zone: Europe/Berlin}
    deploy: {labels: {note: "<img src=x onerror=alert(1)>"}}
volumes: {data: {}}
secrets: {token: {environment: TOKEN}}
configs: {page: {content: "<img src=x onerror=alert(1)>\nlisten 80;\n"}}
"""
BLOG = f"""
apiVersion: v1
kind: Secret
metadata: {{name: password}}
stringData: {{password: {SECRET}}}
---
apiVersion: v1
kind: Pod
metadata: {{name: speaker}}
spec:
  terminationGracePeriodSeconds: 0
  containers:
    - name: first
      image: swarmpy/hello:1
      command: [sh, -c, "echo good morning; sleep 600"]
    - name: second
      image: swarmpy/hello:2
      command: [sh, -c, "echo run $RANDOM; until rm /tmp/crash; do sleep 0.2; done 2>&-; echo bye"]
"""


@contextlib.contextmanager
def traffic(address: str) -> Iterator[None]:
    stopped = threading.Event()

    def send() -> None:
        while not stopped.wait(0.2):
            with contextlib.suppress(OSError), contextlib.closing(HTTPConnection(address)) as http:
                http.request("GET", "/", headers={"Host": "shop.example"})
                http.getresponse().read()

    sender = threading.Thread(target=send)
    sender.start()
    try:
        yield
    finally:
        stopped.set()
        sender.join()


@pytest.fixture(scope="module")
def swarm() -> Iterator[LocalSwarm]:
    with local_swarm(workers=0) as swarm:
        swarm.must("dashboard", "enable")
        swarm.swarmpy(
            1, "stack", "deploy", "-c", "-", "shop", stdin=SHOP, environment={"TOKEN": SECRET}
        )
        with traffic(swarm.address(1)):
            swarm.must("apply", "-f", "-", stdin=BLOG)
            create_accounts(swarm, "shop")
            swarm.must("kubectl", "wait", "--for=condition=Ready", "pod/speaker", "--timeout=50s")
            yield swarm


@pytest.fixture(scope="module")
def client(swarm: LocalSwarm) -> Iterator[SyncClient]:
    with SyncClient.connect(swarm.host(1)) as client:
        yield client


@contextlib.contextmanager
def logged_in(
    browser: Browser, client: SyncClient, role: str = "", namespace: str = "team"
) -> Iterator[Page]:
    """Log in by link. Fail if the server ever sends a secret's value, or markup is rendered."""
    token = client.create_account_token(namespace, role).token if role else ""
    frames: list[object] = []

    def record(frame: object) -> None:
        frames.append(frame)

    with open_tab(browser, "about:blank", ignore_https_errors=True) as page:
        page.on("websocket", lambda live: live.on("framereceived", record))
        page.on("dialog", lambda _: frames.append("rendered markup"))
        page.goto(client.create_dashboard_link(token=token).urls[0])
        expect(page.get_by_role("button", name="Log out")).to_be_visible()
        assert "code=" not in page.url
        yield page
        expect(page.locator("img[src=x]")).to_have_count(0)
    assert frames
    for text in (SECRET, SECRET_BASE64, "rendered markup"):
        assert not any(text in str(frame) for frame in frames)


@pytest.fixture
def page(browser: Browser, client: SyncClient) -> Iterator[Page]:
    with logged_in(browser, client) as page:
        yield page


def run_in(client: SyncClient, task: str, script: str, container: str = "") -> None:
    assert list(client.exec(task, ["sh", "-c", script], container=container))[-1].exit_code == 0


def task_of(client: SyncClient, service: str) -> str:
    return client.tasks(service=service)[0].id


def test_login_by_token_and_logout(browser, swarm) -> None:
    link = swarm.must("dashboard", "login").strip()
    with open_tab(browser, link.partition("#")[0] + "#/volumes", ignore_https_errors=True) as page:
        field = page.get_by_label("Account token")
        field.fill("wrong")
        field.press("Enter")
        expect(page.get_by_role("alert")).to_contain_text("not issued by this swarm")
        check_page(page, "login")
        field.fill(swarm.must("dashboard", "token", "team:edit").strip())
        field.press("Enter")
        expect(page.get_by_role("row", name="shop_data")).to_be_visible()
        page.reload()
        expect(page.locator(".user")).to_have_text("team:edit")
        assert page.evaluate("document.cookie") == ""
        page.get_by_role("button", name="Log out").click()
        expect(field).to_be_visible()

        page.goto(link)
        page.get_by_role("button", name="Log out").click()
        expect(field).to_be_visible()
        page.goto(link)
        expect(page.get_by_role("alert")).to_contain_text("already used")


def test_logs_have_colours_and_can_be_followed_and_searched(page, client) -> None:
    go(page, "services/shop_worker?tab=logs")
    log = page.get_by_role("log")
    expect(log).to_contain_text(MARKUP)
    expect(log.locator(".text", has_text="24-bit")).to_have_text("24-bit  blue ")
    assert not re.search(r"\x1b|\[\d+m|title", log.inner_text())
    colours = {
        text: log.get_by_text(text, exact=True).evaluate("span => getComputedStyle(span).color")
        for text in ("INFO", "WARN", "ERROR", "timeout", "24-bit", MARKUP)
    }
    assert len(set(colours.values())) == len(colours)
    expect(log.get_by_text("ERROR", exact=True)).to_have_css("font-weight", "700")
    check_page(page, "logs")

    task = task_of(client, "shop_worker")
    page.get_by_label("Search logs").fill("error payment")
    expect(log.locator(".line")).to_have_count(1)
    expect(log.locator("mark")).to_have_text(["ERROR", " payment"])
    page.get_by_label("Search logs").fill("")
    for start in (1, 1801, 3601):
        run_in(client, task, f"seq {start} {start + 1799} >/tmp/new")
        run_in(client, task, "mv /tmp/new /tmp/say")
        expect(log.locator(".text").last).to_have_text(str(start + 1799))
    expect(log.locator(".line")).to_have_count(5000)
    expect(log.locator(".line").last).to_be_in_viewport()


def test_the_previous_run_of_a_task_and_of_a_container_in_a_pod(page, client) -> None:
    old = task_of(client, "shop_worker")
    run_in(
        client, old, "echo last words >/tmp/new; mv /tmp/new /tmp/say; sleep 1; touch /tmp/crash"
    )
    until(lambda: [t for t in client.tasks(service="shop_worker") if t.id != old], 60, "replaced")
    replacements = [task.id for task in client.tasks(service="shop_worker") if task.id != old]
    go(page, f"tasks/{replacements[0]}?tab=logs&run=current")
    log = page.get_by_role("log")
    expect(log).to_contain_text("started as")
    expect(log).not_to_contain_text("last words")
    page.get_by_label("Previous run").check()
    expect(log).to_contain_text("last words")

    [pod] = [task.id for task in client.tasks() if task.name.endswith("speaker")]
    # A page that opens after the restart shows only the new run.
    go(page, f"tasks/{pod}?tab=logs")
    page.get_by_label("Container").select_option("second")
    expect(log.locator(".text")).to_have_text([re.compile("run")])
    run_in(client, pod, "touch /tmp/crash", "second")
    expect(log.locator(".text")).to_have_text([re.compile("run"), "bye", re.compile("run")])
    page.get_by_label("Previous run").check()
    expect(log.locator(".text")).to_have_text([re.compile("run"), "bye"])


def test_the_terminal_runs_a_shell_in_the_chosen_container_and_resizes(page, client) -> None:
    [pod] = [task.id for task in client.tasks() if task.name.endswith("speaker")]
    go(page, f"tasks/{pod}?tab=terminal")
    page.get_by_label("Container").select_option("second")
    page.get_by_role("button", name="Connect").click()
    screen = page.locator(".xterm-rows")
    expect(screen).to_contain_text("#")
    page.keyboard.type(r"ls /; printf 'version \033[38;2;0;255;0m=%s=\033[0m\n' $VERSION" + "\n")
    expect(screen.get_by_text("=2=", exact=True)).to_have_css("color", "rgb(0, 255, 0)")
    expect(screen).to_have_css("font-size", "13px")  # from a style sheet that xterm.js generates

    def reported_rows() -> int:
        rows = screen.locator("> div").count()
        page.keyboard.type("clear; echo rows=$(stty size)\n")
        expect(screen).to_contain_text(re.compile(rf"rows={rows} \d+"))
        return rows

    before = reported_rows()
    page.set_viewport_size({"width": 1000, "height": 1100})
    expect(screen.locator("> div")).not_to_have_count(before)
    assert reported_rows() > before
    check_page(page, "terminal")  # it changes the viewport, so it must follow the row counts
    page.keyboard.press("Shift+Tab")
    expect(page.get_by_role("button", name="Disconnect")).to_be_focused()
    page.locator(".xterm").click()
    page.keyboard.type("exit 3\n")
    expect(page.get_by_text("Exited with code 3")).to_be_visible()

    page.get_by_label("Command").fill("sh -i")
    page.get_by_role("button", name="Connect").click()
    expect(screen).not_to_contain_text("exit 3")  # the old terminal has a prompt too
    expect(screen).to_contain_text("#")
    page.keyboard.type("echo $$ >/tmp/pid; echo wri''tten\n")
    expect(screen).to_contain_text("written")
    page.get_by_role("button", name="Disconnect").click()
    run_in(client, pod, "while kill -0 $(cat /tmp/pid); do sleep 0.2; done", "second")


def test_lists_of_cron_jobs_volumes_networks_routes_configs_and_secrets(page) -> None:
    go(page, "cronjobs")
    page.get_by_role("row", name="shop_report").get_by_role("button", name="Run now").click()
    page.get_by_role("dialog").get_by_role("button", name="Run now").click()
    expect(page.get_by_role("row", name="shop_report")).to_contain_text("succeeded")
    page.get_by_role("button", name="Dismiss").evaluate_all("all => all.forEach(b => b.click())")
    check_page(page, "cronjobs")
    page.get_by_role("link", name="shop_report").click()
    expect(page.get_by_role("row", name="succeeded")).to_contain_text("Manual")
    expect(page.get_by_text(f"note={MARKUP}")).to_be_visible()
    check_page(page, "cronjob")
    page.get_by_role("link", name="Logs").click()
    expect(page.get_by_role("log")).to_contain_text("report is ready")

    for route, name, text in (
        ("volumes", "shop_data", "shop_worker"),
        ("networks", "shop_default", re.compile(r"10\.\d+\.\d+\.0/\d+.*shop_web")),
        ("routes", "shop.example/", re.compile(r"2 ready.*Cluster CA.*Expires in \d+ days")),
        ("secrets", "shop_token", re.compile(f"{len(SECRET)} B.*shop_worker")),
        ("configs", "shop_page", "shop_worker"),
    ):
        go(page, route)
        expect(page.get_by_role("row", name=name)).to_contain_text(text)
        check_page(page, route)
    page.get_by_role("link", name="shop_page").click()
    expect(page.locator("pre")).to_contain_text(MARKUP)
    check_page(page, "config")


def test_volumes_are_measured_on_request(page, client) -> None:
    run_in(client, task_of(client, "shop_worker"), "head -c 3145728 /dev/urandom >/data/large")
    remote = client.create_volume(VolumeSpec(name="a" * 63, driver="rclone"))
    go(page, "volumes")
    row = page.get_by_role("row", name="shop_data")
    expect(row).to_be_visible()
    expect(page.get_by_role("columnheader", name="Size")).to_have_count(0)
    page.get_by_role("button", name="Measure sizes").click()
    largest, other = (page.locator("tbody tr").nth(index) for index in range(2))
    expect(largest).to_contain_text(re.compile("shop_data.*3 MiB"))
    expect(other).to_contain_text(re.compile("Unknown.*volume driver"))
    check_page(page, "volume-sizes")
    client.remove_volume(remote.id)

    run_in(client, task_of(client, "shop_worker"), "rm /data/large")
    page.get_by_role("button", name="Measure sizes").click()
    expect(row.locator(".size")).to_have_text(re.compile(r"^\d+ (B|KiB)$"))


def test_a_stack_has_logs_and_a_service_its_configuration(page, client) -> None:
    for service in ("web", "worker"):
        run_in(client, task_of(client, f"shop_{service}"), f"echo from {service} >/proc/1/fd/1")
    go(page, "stacks/shop?tab=logs")
    log = page.get_by_role("log")
    for service in ("web", "worker"):
        line = log.locator(".line", has_text=f"from {service}")
        expect(line.locator(".source")).to_have_text(re.compile(rf"^{service}\.\d"))
    page.get_by_label("Search logs").fill("from")
    check_page(page, "stack-logs")
    page.get_by_label("Service", exact=True).select_option("worker")
    expect(log.locator(".text")).to_have_text(["from worker"])
    page.get_by_label("To", exact=True).fill("2020-01-01T00:00")
    expect(log).to_contain_text("No line matches.")
    go(page, "stacks/shop?tab=logs&since=1000&find=FROM+W")
    expect(log.locator(".text")).to_have_text(["from web", "from worker"])
    check_page(page, "stack-logs-range")

    go(page, "services/shop_worker?tab=configuration")
    expect(page.locator(".arguments")).to_contain_text(MARKUP)
    for row in ("MODE fast", "API_KEY Hidden", "/data volume shop_data", "tier back"):
        expect(page.get_by_role("row", name=row)).to_be_visible()
    check_page(page, "service-configuration")
    page.get_by_label("Show hidden values").check()
    expect(page.get_by_role("row", name="API_KEY abc123")).to_be_visible()


def submit(page: Page, label: str) -> None:
    wait_for_addresses()
    page.get_by_role("dialog").get_by_role("button", name=label, exact=True).click()
    expect(page.get_by_role("dialog")).to_have_text([])  # a failure shows the dialog's error


def test_a_config_is_uploaded_and_edited(page, client) -> None:
    go(page, "configs")
    page.get_by_role("button", name="New config").click()
    page.get_by_label("Name", exact=True).fill("motd")
    file = {"name": "motd.txt", "mimeType": "text/plain", "buffer": "grüß\n".encode()}
    page.get_by_label("File for Content").set_input_files(file)
    check_page(page, "config-new")
    submit(page, "Create")
    page.get_by_role("link", name="motd").click()
    page.get_by_role("button", name="Edit").click()
    content = page.get_by_role("textbox", name="New content")
    expect(content).to_have_value("grüß\n")
    content.fill("tschüß\n")
    submit(page, "Save")
    expect(page.locator("pre")).to_have_text("tschüß")
    assert client.config("motd").spec.data == "tschüß\n".encode()


def test_a_secret_is_rotated_a_registry_added_and_a_join_command_shown(page, client) -> None:
    client.create_secret("api", b"old")
    go(page, "secrets?search=api")
    page.get_by_role("button", name="Rotate").click()
    page.get_by_role("textbox", name="New content").fill(SECRET)
    check_page(page, "secret-rotate")
    submit(page, "Rotate")
    expect(page.get_by_role("row", name="api 2")).to_contain_text(f"{len(SECRET)} B")

    go(page, "registries")
    page.get_by_role("button", name="Add login").click()
    for label, text in (("Registry", "127.0.0.1:1"), ("User name", "ann"), ("Password", SECRET)):
        page.get_by_role("dialog").get_by_label(label).fill(text)
    check_page(page, "registry-login")
    submit(page, "Log in")
    expect(page.get_by_text("was not verified")).to_be_visible()
    expect(page.get_by_role("row", name="127.0.0.1:1 ann")).to_be_visible()
    check_page(page, "registries")
    page.get_by_role("button", name="Remove").click()
    submit(page, "Remove")
    expect(page.get_by_text("No logins.")).to_be_visible()

    go(page, "nodes")
    page.get_by_role("button", name="Add node").click()
    page.get_by_role("button", name="Show the command").click()
    expect(page.locator(".command").first).to_contain_text(re.compile(r"swarmpy join \S+ --token"))
    check_page(page, "node-add")
    submit(page, "Done")


def test_a_member_is_invited_deploys_a_first_stack_and_is_removed(browser, page, client) -> None:
    go(page, "members")
    page.get_by_role("button", name="Add member").click()
    page.get_by_label("Name", exact=True).fill("ann")
    page.get_by_label("Namespace").fill("lab")
    check_page(page, "member-add")
    page.get_by_role("button", name="Create invitation").click()
    expect(page.locator(".command")).to_contain_text("swarmpy user accept ")
    expect(page.get_by_role("dialog")).to_contain_text("now has the pod security level baseline")
    check_page(page, "member-invitation")
    submit(page, "Done")
    expect(page.get_by_role("row", name="ann lab edit invited")).to_be_visible()
    check_page(page, "members")

    with logged_in(browser, client, "ann", "lab") as member:
        expect(member.get_by_text("Nothing is deployed yet")).to_be_visible()
        expect(member.get_by_role("button", name="Add node")).to_have_count(0)
        check_page(member, "overview-member")
        member.get_by_role("link", name="New stack").click()
        expect(member.get_by_label("Stack name").get_by_role("option")).to_have_text(["lab"])
        editor = member.get_by_role("textbox", name="Compose file")
        editor.press("Control+a")
        member.keyboard.type("services:\n  web:\n  image: swarmpy/hello:1")
        expect(editor.locator(".cm-line")).to_have_count(3)
        editor.press("Control+Enter")
        expect(member.get_by_text("This starts 1 task")).to_be_visible()
        check_page(member, "editor-member")
        member.get_by_role("button", name="Deploy").click()
        expect(member.get_by_role("row", name="lab_web")).to_contain_text("1/1")

    page.get_by_role("button", name="Remove").click()
    submit(page, "Remove")
    expect(page.get_by_text("No members.")).to_be_visible()
    assert client.users() == []
    client.remove_stack("lab")


def test_repeated_failures_are_one_event_that_links_to_each(page, swarm, client) -> None:
    args = ("--detach", "--name", "crash", "--replicas", "2", "swarmpy/hello:1", "false")
    swarm.must("service", "create", *args)
    try:
        go(page, "events")
        failures = page.get_by_role("row", name="Task failed").filter(has_text="crash")
        expect(failures).to_have_text([re.compile(r"crash.*\d+ times")])
        check_page(page, "events-grouped")
        failures.get_by_role("link", name="times").click()
        expect(failures.nth(1)).to_be_visible()
    finally:
        client.remove_service("crash")


def test_a_view_account_is_offered_nothing_and_refused_everything(browser, client) -> None:
    task = task_of(client, "shop_web")
    with logged_in(browser, client, "view") as page:
        go(page, "services/shop_web?tab=graphs")
        expect(page.get_by_role("heading", name="Memory")).to_be_visible()
        tabs = page.get_by_role("navigation", name="Sections")
        expect(tabs.get_by_role("link", name="Logs")).to_be_visible()
        expect(tabs.get_by_role("link", name="Terminal")).to_have_count(0)
        expect(page.locator(".page-head button")).to_have_count(0)
        go(page, "cronjobs/shop_report")
        expect(page.get_by_text("Europe/Berlin")).to_be_visible()
        expect(page.locator(".page-head button")).to_have_count(0)
        for name in ("Secrets", "Registries", "Members", "Audit log"):
            expect(page.get_by_role("link", name=name)).to_have_count(0)
        for route, text in (
            ("secrets", "No secrets."),
            ("audit", "may not"),
            ("nodes", "system:serviceaccount:team:view may not list nodes"),
            ("kubernetes/pods/default/speaker", "may not"),
            ("kubernetes", "1 total"),
        ):
            go(page, route + "?search=worker" * (route == "kubernetes"))
            expect(page.get_by_role("main")).to_contain_text(text)

        post = """([name, body]) => fetch(`api/actions/${name}`, {
            method: "POST", body: JSON.stringify(body),
            headers: {"Content-Type": "application/json", "X-CSRF-Token": localStorage.csrf},
        }).then(response => response.status)"""
        assert page.evaluate(post, ["scale_service", {"id": "shop_web", "replicas": 0}]) == 403
        assert page.evaluate(post, ["run_cron_job", {"cron_job": "shop_report"}]) == 403
        terminal = """task => new Promise(resolve => {
            const url = `wss://${location.host}/api/terminal?task=${task}&csrf=${localStorage.csrf}`;
            new WebSocket(url).onmessage = event => resolve(JSON.parse(event.data));
        })"""
        assert page.evaluate(terminal, task)["error"]["kind"] == "PermissionDenied"
    query = AuditQuery(user="team:view", outcome=AUDIT_OUTCOME_DENIED)
    assert {"scale", "run", "exec"} <= {entry.verb for entry in client.audit_entries(query).entries}
    assert client.service("shop_web").spec.replicated.replicas == 2


def test_an_edit_account_may_run_a_cron_job_and_the_audit_log_shows_it(
    browser, client, page
) -> None:
    with logged_in(browser, client, "edit") as editor:
        go(editor, "cronjobs/shop_report")
        editor.get_by_role("button", name="Run now").click()
        editor.get_by_role("dialog").get_by_role("button", name="Run now").click()
        expect(editor.get_by_text("Started run")).to_be_visible()
        go(editor, "stacks/shop")
        expect(editor.locator(".page-head .actions :is(a, button)")).to_have_text(
            ["Edit", "Follow a repository", "Stop", "Remove"]
        )
        expect(editor.get_by_role("link", name="Secrets")).to_be_visible()
        for name in ("Nodes", "Registries", "Members", "Audit log"):
            expect(editor.get_by_role("link", name=name)).to_have_count(0)
    go(page, "audit")
    expect(page.get_by_role("row", name="team:edit run")).to_contain_text("cron-job/shop_report")
    check_page(page, "audit")
    page.get_by_label("Filter by user").fill("team:edit")
    expect(page.get_by_role("row", name="system:admin")).to_have_count(0)
    page.get_by_label("Outcome").select_option("failed")
    expect(page.get_by_text("No audit entries.")).to_be_visible()


def test_graphs_have_data_from_before_the_page_was_opened(page, client) -> None:
    def history():
        return [s for s in client.metric_history(service="shop_web").series if s.latency_p95_s]

    until(history, 120, "the leader has sampled requests")
    [series] = history()
    assert 0 < max(value for value in series.requests_per_s if value >= 0) <= 5
    go(page, "services/shop_web?tab=graphs")
    expect(page.locator(".chart canvas")).to_have_count(5)
    for title, unit in (("CPU", "%"), ("Memory", "iB"), ("Requests", ".s"), ("Latency", "s")):
        label = re.compile(rf"{title}, peak [\d.]+ ?\w?{unit}")
        expect(page.get_by_role("slider", name=label)).to_be_visible()
    check_page(page, "graphs")
    node_id = client.nodes().nodes[0].id
    for route, charts in ((f"tasks/{task_of(client, 'shop_web')}", 2), (f"nodes/{node_id}", 3)):
        go(page, f"{route}?tab=graphs")
        expect(page.locator(".chart canvas")).to_have_count(charts)


def test_the_web_ui_shows_objects_and_pod_logs(page, swarm) -> None:
    go(page, "kubernetes")
    expect(page.get_by_role("row", name="speaker")).to_contain_text("Running")
    check_page(page, "kubernetes")
    page.get_by_role("link", name="speaker").click()
    expect(page.locator("pre")).to_contain_text("image: swarmpy/hello:1")
    check_page(page, "kubernetes-object")
    page.get_by_role("link", name="Logs").click()
    expect(page.get_by_role("log")).to_contain_text("good morning")
    go(page, "kubernetes/secrets/default/password")
    expect(page.locator("pre")).to_contain_text("password: (hidden)")

    go(page, "kubernetes")
    kinds = page.get_by_role("navigation", name="Kinds").get_by_role("link")
    expect(kinds.first).to_be_visible()
    for kind in kinds.all():
        kind.click()
        expect(page.get_by_label(f"Search {kind.inner_text().lower()}")).to_be_visible()
        expect(page.locator(".pager")).to_be_visible()
    kinds.first.click()
    expect(page.get_by_role("row", name="speaker")).to_be_visible()
    swarm.must("kubectl", "delete", "pod", "speaker", "--now")
    expect(page.get_by_role("row", name="speaker")).to_have_count(0)
