"""A real Prometheus and a real Gitea work through a route, in Chromium and with Git."""

import contextlib
import os
import random
import shutil
import subprocess
from urllib.parse import quote

import pytest
from playwright.sync_api import expect

from tests.e2e.cluster import until
from tests.e2e.kubernetes.real_clients import tool
from tests.ingress.support.browser import HOST, loopback_chromium, new_page, protocol_of
from tests.ingress.support.certificates import certificate
from tests.ingress.support.harness import run_worker, table
from tests.ingress.support.proxies import listening
from tests.ingress.support.tasks import free_port
from tests.tiers.stage import WITHOUT_ROOT

pytestmark = [
    pytest.mark.system,
    pytest.mark.long,
    pytest.mark.timeout(300),
    pytest.mark.parametrize(("scheme", "protocol"), [("http", "http/1.1"), ("https", "h2")]),
]

PROMETHEUS_CONFIG = """
scrape_configs:
  - job_name: x
    scrape_interval: 1s
    static_configs:
      - targets: ["127.0.0.1:{port}"]
"""
GITEA_CONFIG = """
[server]
HTTP_ADDR = 127.0.0.1
HTTP_PORT = {port}
ROOT_URL = {origin}/
LOCAL_ROOT_URL = http://127.0.0.1:{port}/
DISABLE_SSH = true
OFFLINE_MODE = true
[database]
DB_TYPE = sqlite3
[security]
INSTALL_LOCK = true
[cron.update_checker]
ENABLED = false
"""
USER, PASSWORD = "ann", "correct-horse"
ODD_NAME = "a {b}|[c]^`d` 100% #1 ä?.txt"
SEARCHED = "{alpha|beta}"


@pytest.fixture(scope="module")
def browser():
    with loopback_chromium() as started:
        yield started


@contextlib.contextmanager
def route_to(port, scheme):
    """Yield the origin of a route to a local port."""
    with run_worker(table(port), [certificate(HOST)]) as worker:
        yield f"{scheme}://{HOST}:{worker.tls_port if scheme == 'https' else worker.port}"


@pytest.fixture
def prometheus(tmp_path, scheme):
    """The origin of a Prometheus that scrapes itself."""
    if shutil.which("prometheus") is None:  # the build in .tools has no web interface
        pytest.skip("prometheus is not installed: run scripts/install-test-tools")
    port, config = free_port(), tmp_path / "prometheus.yml"
    config.write_text(PROMETHEUS_CONFIG.format(port=port))
    argv = [
        "prometheus",
        f"--config.file={config}",
        f"--storage.tsdb.path={tmp_path / 'data'}",
        f"--web.listen-address=127.0.0.1:{port}",
    ]
    with listening(argv, port, tmp_path / "log"), route_to(port, scheme) as origin:
        yield origin


@pytest.fixture
def gitea(tmp_path, scheme):
    """The origin of a Gitea that has one user."""
    port, config = free_port(), tmp_path / "app.ini"
    command = ["env", f"HOME={tmp_path}", "USER=gitea", tool("SWARMPY_TEST_GITEA")]
    command += ["--work-path", str(tmp_path), "--config", str(config)]
    if os.geteuid() == 0:  # Gitea does not run as root
        command = [*WITHOUT_ROOT, *command]
    account = ["--username", USER, "--password", PASSWORD, "--email", f"{USER}@{HOST}"]
    with route_to(port, scheme) as origin:
        config.write_text(GITEA_CONFIG.format(port=port, origin=origin))
        subprocess.run([*command, "migrate"], check=True)
        subprocess.run([*command, "admin", "user", "create", *account], check=True)
        with listening([*command, "web"], port, tmp_path / "log"):
            yield origin


def git(folder, origin, *args):
    """Run Git with a configuration that reaches the route, and nothing of the user's."""
    settings = {
        "http.curloptResolve": f"{origin.partition('://')[2]}:127.0.0.1",
        "http.sslVerify": "false",
        "user.name": USER,
        "user.email": f"{USER}@{HOST}",
    }
    options = [word for key, value in settings.items() for word in ("-c", f"{key}={value}")]
    environment = {"PATH": os.environ["PATH"], "HOME": str(folder), "GIT_TERMINAL_PROMPT": "0"}
    subprocess.run(["git", *options, *args], cwd=folder, env=environment, check=True)


def test_prometheus_answers_queries(browser, prometheus, protocol):
    with new_page(browser) as page:

        def has_scraped():
            response = page.goto(f"{prometheus}/api/v1/query?query=up")
            return response.ok and response.json()["data"]["result"]

        until(has_scraped, 60, "Prometheus has scraped itself")
        assert protocol_of(page) == protocol

        # Chromium sends the braces, the bar and the caret of a typed URL as they are.
        for query in ('up{job="x"}', "up{job=~`x|y`}^2", 'max_over_time(up{job="x"}[1m])'):
            response = page.goto(f"{prometheus}/api/v1/query?query={query}")
            assert response.status == 200, query
            [series] = response.json()["data"]["result"]
            assert series["metric"]["job"] == "x"

        page.goto(f"{prometheus}/classic/graph")
        page.fill("textarea[name=expr]", 'up{job="x"}')
        page.get_by_role("button", name="Execute").click()
        expect(page.locator(".console_table")).to_contain_text('job="x"')


def test_gitea_hosts_a_repository(browser, gitea, protocol, tmp_path):
    repository = f"{gitea}/{USER}/notes"
    remote = repository.replace("://", f"://{USER}:{PASSWORD}@") + ".git"
    with new_page(browser) as page:
        page.goto(f"{gitea}/user/login")
        assert protocol_of(page) == protocol
        page.fill("#user_name", USER)
        page.fill("#password", PASSWORD)
        page.get_by_role("button", name="Sign In").click()
        page.wait_for_url(f"{gitea}/")

        page.goto(f"{gitea}/repo/create")
        page.fill("#repo_name", "notes")
        page.get_by_role("button", name="Create Repository").click()
        page.wait_for_url(repository)

        # Git sends a pack of more than 1 MB in chunks.
        files = {
            ODD_NAME: f"x = {SEARCHED}\n".encode(),
            "data": random.Random(0).randbytes(3 << 20),
        }
        work = tmp_path / "work"
        work.mkdir()
        for name, content in files.items():
            (work / name).write_bytes(content)
        git(work, gitea, "init", "--initial-branch=main")
        git(work, gitea, "add", ".")
        git(work, gitea, "commit", "--message=Add files")
        git(work, gitea, "push", remote, "main")
        git(tmp_path, gitea, "clone", remote, "clone")
        assert {name: (tmp_path / "clone" / name).read_bytes() for name in files} == files

        link = page.locator("#repo-files-table").get_by_role("link", name=ODD_NAME)
        until(lambda: page.goto(repository) and link.count(), 60, "Gitea lists the pushed files")
        link.click()
        expect(page.locator(".file-view")).to_contain_text(SEARCHED)
        typed_name = quote(ODD_NAME, safe="{}|[]^` ä")
        assert page.goto(f"{repository}/raw/branch/main/{typed_name}").body() == files[ODD_NAME]

        page.goto(f"{repository}/search?q={SEARCHED}")
        expect(page.locator(".repo-search-result")).to_contain_text(SEARCHED)
