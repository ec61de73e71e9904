"""/ui/ in Chromium, through the real `kubectl proxy` and through `swarmpy kubectl proxy`."""

import http.client
import json
import subprocess
from collections.abc import Iterator
from contextlib import closing

import pytest
from playwright.sync_api import Browser, expect
from websockets.exceptions import InvalidStatus
from websockets.sync.client import connect

from tests.e2e.dashboard.driver import check_page, go, open_tab
from tests.e2e.kubernetes.real_clients import tool
from tests.e2e.kubernetes.test_kubernetes_api import serving
from tests.e2e.loopback import LoopbackSwarm, loopback_swarm

pytestmark = pytest.mark.timeout(300)

STACK = """
services:
  web: {image: process, entrypoint: [sh, -c, "echo started; exec sleep 3600"]}
"""


@pytest.fixture(scope="module")
def swarm() -> Iterator[LoopbackSwarm]:
    with loopback_swarm() as swarm:
        swarm.init(1)
        swarm.swarmpy(1, "stack", "deploy", "-c", "-", "shop", stdin=STACK)
        yield swarm


@pytest.fixture(scope="module")
def proxy(swarm: LoopbackSwarm) -> Iterator[str]:
    """The address of a proxy that has an administrator's credential."""
    config = swarm.root / "kubeconfig"
    swarm.swarmpy(1, "kubeconfig", str(config))
    argv = [tool("SWARMPY_TEST_KUBECTL"), f"--kubeconfig={config}", "proxy", "--port=0"]
    with subprocess.Popen(argv, stdout=subprocess.PIPE, text=True) as process:
        try:
            yield process.stdout.readline().split()[-1]
        finally:
            process.terminate()


def request(proxy: str, path: str, body: str | None = None, **headers: str):
    with closing(http.client.HTTPConnection(proxy, timeout=60)) as connection:
        headers["Content-Type"] = "application/json"
        connection.request("POST" if body else "GET", path, body, headers)
        response = connection.getresponse()
        return response, response.read()


def test_the_dashboard_is_live_and_offers_no_actions(browser: Browser, swarm, proxy) -> None:
    with open_tab(browser, f"http://{proxy}/ui/") as page:
        expect(page.get_by_text("Everything is healthy")).to_be_visible()
        expect(page.locator(".account")).to_contain_text("Read-only")
        go(page, "services/shop_web?tab=logs")
        expect(page.get_by_role("log")).to_contain_text("started")
        expect(page.get_by_role("link", name="Terminal")).to_have_count(0)
        expect(page.locator(".page-head button")).to_have_count(0)
        check_page(page, "read-only")
        go(page, "stacks/shop")
        expect(page.get_by_role("row", name="shop_web")).to_contain_text("1/1")
        expect(page.get_by_role("link", name="Edit")).to_have_count(0)
        swarm.swarmpy(1, "service", "scale", "--detach", "shop_web=2")
        expect(page.get_by_role("row", name="shop_web")).to_contain_text("2/2")
        go(page, "stacks")
        expect(page.get_by_role("row", name="shop")).to_be_visible()
        expect(page.get_by_role("link", name="New stack")).to_have_count(0)
        for bookmark, text in (
            ("deployments", "Up-to-date"),
            ("deployments/shop/web", "kind: Deployment"),
            ("nodes//n1", "kind: Node"),
        ):
            page.goto(f"http://{proxy}/ui/#{bookmark}")  # as the first release wrote them
            expect(page.get_by_role("main")).to_contain_text(text, ignore_case=True)


def test_only_a_page_that_can_read_the_origin_token_gets_a_socket(proxy) -> None:
    own, other = f"http://{proxy}", "http://other.example"
    response, body = request(proxy, "/ui/api/origin-token", Origin=other)
    assert "Access-Control-Allow-Origin" not in response.headers
    assert response.headers["Cross-Origin-Resource-Policy"] == "same-origin"
    token = json.loads(body)["token"]
    with connect(f"ws://{proxy}/ui/api/live?origin_token={token}", origin=own) as live:
        assert "swarmpy-admin" in json.loads(live.recv(60))["status"]["user"]
    for origin in (own, other):
        for query in ("", "origin_token=", "origin_token=%C3%A4", f"origin_token={token[1:]}"):
            with pytest.raises(InvalidStatus, match="403"):
                connect(f"ws://{proxy}/ui/api/live?{query}", origin=origin)


def test_there_are_no_actions_and_no_terminal_even_for_the_servers_origin(swarm, proxy) -> None:
    """`kubectl proxy` refuses exec by its path, and a terminal below /ui/ would get past that."""
    origin = f"https://{swarm.address(1)}:6443"
    with connect(f"ws://{proxy}/ui/api/terminal?task=shop_web.1", origin=origin) as terminal:
        assert "read-only" in json.loads(terminal.recv(60))["error"]["message"]
    action = "/ui/api/actions/scale_service", '{"id": "shop_web", "replicas": 0}'
    response, body = request(proxy, *action, Origin=origin)
    assert (response.status, b"read-only" in body) == (403, True)


def test_the_built_in_proxy_serves_the_whole_dashboard(browser: Browser, swarm) -> None:
    with (
        serving(swarm, "kubectl", "proxy", "--port=0") as address,
        open_tab(browser, f"http://{address}/ui/#/services/shop_web") as page,
    ):
        expect(page.get_by_role("button", name="Scale")).to_be_visible()
        assert json.loads(request(address, "/ui/api/origin-token")[1]) == {"token": ""}
        with pytest.raises(InvalidStatus, match="403"):
            connect(f"ws://{address}/ui/api/live?origin_token=", origin="http://other.example")
