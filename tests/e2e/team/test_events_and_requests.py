"""After a failure, an administrator and a member look up the events and the requests of a stack."""

import contextlib
import http.client
import json
import os
import subprocess
import sys
from collections import Counter
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.e2e import command_line
from tests.e2e.cluster import until
from tests.e2e.command_line import SWARMPY, CommandResult
from tests.e2e.loopback import LoopbackSwarm, loopback_swarm

pytestmark = [pytest.mark.long, pytest.mark.timeout(900)]

HTTP = 8000
PORTS = ("--http-port", str(HTTP), "--https-port", "8443")
SECRET = "s3cret-canary"
STACK = """
services:
  web:
    image: process
    entrypoint: ["{python}", "-m", "swarmpy.testing.hello"]
    environment: {{VERSION: "{version}"}}
    deploy: {{placement: {{constraints: [node.hostname == n1]}}}}
    x-swarmpy:
      probes: {{readiness: {{http: ":80/", period: 1s}}}}
      ingress: {{host: {name}.example}}
"""
CRASHING = """
  worker:
    image: process
    entrypoint: [sh, -c, "exit 3"]
"""


def deploy(swarm: LoopbackSwarm, name: str, version: int = 1, more: str = "") -> None:
    manifest = STACK.format(python=sys.executable, name=name, version=version) + more
    swarm.swarmpy(1, "stack", "deploy", "--detach", "-c", "-", name, stdin=manifest)


def send(swarm: LoopbackSwarm, node: int, stack: str, path: str, method: str = "GET") -> int:
    """Return the status, or 0 without a response. The application responds to POST with 501."""
    connection = http.client.HTTPConnection(swarm.address(node), HTTP, timeout=10)
    with contextlib.closing(connection), contextlib.suppress(OSError):
        connection.request(method, path, headers={"Host": f"{stack}.example"})
        return connection.getresponse().status
    return 0


@pytest.fixture(scope="module")
def swarm() -> Iterator[LoopbackSwarm]:
    with loopback_swarm() as swarm:
        swarm.init(1, *PORTS)
        swarm.join(2, "worker", *PORTS)
        swarm.until_ready(1, managers=1, nodes=2)
        for name in ("shop", "blog"):
            deploy(swarm, name)
        until(
            lambda: {send(swarm, n, s, "/") for n in (1, 2) for s in ("shop", "blog")} == {200},
            120,
            "both nodes serve both stacks",
        )
        yield swarm


class Member:
    """A user's machine, which runs no node and has only an invitation to the namespace shop."""

    def __init__(self, home: Path) -> None:
        self.environment = {"PATH": os.environ["PATH"], "HOME": str(home), "NO_COLOR": "1"}

    def run(self, *args: str, code: int = 0) -> CommandResult:
        result = command_line.swarmpy(args, self.environment)
        assert result.returncode == code, f"{args}: {result.stdout}{result.stderr}"
        return result

    def rows(self, *args: str) -> list[dict]:
        return json.loads(self.run(*args, "--format", "json").stdout)

    @contextlib.contextmanager
    def start(self, output: Path, *args: str) -> Iterator[subprocess.Popen]:
        with output.open("w") as file:
            process = subprocess.Popen([SWARMPY, *args], env=self.environment, stdout=file)
        try:
            yield process
        finally:
            process.kill()
            process.wait()


@pytest.fixture(scope="module")
def alice(swarm, tmp_path_factory) -> Member:
    member = Member(tmp_path_factory.mktemp("alice"))
    added = swarm.swarmpy(1, "user", "add", "alice", "--role", "view", "--namespace", "shop", "-q")
    member.run("user", "accept", added.stdout.strip())
    return member


def with_path(entries: list[dict], path: str) -> list[dict]:
    return [entry for entry in entries if path in entry["url"]]


def test_every_error_of_both_nodes_is_found_and_a_member_sees_only_their_own(swarm, alice):
    def errors(*args):
        return with_path(swarm.json(1, "ingress", "logs", *args), "/pay")

    for node, stack in [(1, "shop"), (2, "shop"), (2, "blog")] * 10:
        assert send(swarm, node, stack, f"/pay?token={SECRET}", "POST") == 501
    until(lambda: len(errors()) == 30, 60, "all errors are stored")
    own = errors("shop_web")
    assert Counter(entry["node"] for entry in own) == {"n1": 10, "n2": 10}
    assert {entry["url"].partition("?")[2] for entry in own} == {"token=***"}
    assert errors("shop_web", "--tail", "3") == own[-3:]
    assert errors("--until", "1h") == []
    files = [*swarm.root.glob("n*/access-log/*/*"), *swarm.root.glob("n*.log")]
    assert not any(SECRET in path.read_text() for path in files)

    assert with_path(alice.rows("ingress", "logs"), "/pay") == own
    assert "blog" not in alice.run("ingress", "logs").stdout
    assert not alice.run("ingress", "logs", "blog_web", code=1).stdout
    assert "swarmpy ingress logs" in alice.run("daemon", "logs", code=1).stderr

    deploy(swarm, "shop", version=2)
    swarm.kill(2)
    try:
        assert "node n2 are missing" in alice.run("ingress", "logs").stderr
    finally:
        swarm.start(2)
    until(lambda: errors("shop_web") == own, 120, "the entries outlast a deployment and a crash")
    until(lambda: send(swarm, 2, "shop", "/") == 200, 120, "the node serves again")


def test_following_shows_each_request_once_and_stores_only_the_sample(swarm, alice, tmp_path):
    output = tmp_path / "followed"

    def followed(path):
        return [url for url in output.read_text().splitlines() if path in url]

    def is_traced(node):
        send(swarm, node, "shop", f"/start{node}")
        return len(followed(f"/start{node}")) > 5  # more than the sample

    with alice.start(output, "ingress", "logs", "--follow", "-n0", "--format", "{{.Url}}"):
        until(lambda: is_traced(1) and is_traced(2), 120, "both nodes trace")
        for number in range(200):
            for stack in ("blog", "shop"):
                assert send(swarm, 1 + number % 2, stack, f"/item/{number}") == 200
        until(lambda: len(followed("/item/")) >= 200, 60, "all requests are shown")
    paths = Counter(url.partition("/item/")[2] for url in followed("/item/"))
    assert paths == Counter(map(str, range(200)))
    assert followed("blog") == []
    assert len(with_path(swarm.json(1, "ingress", "logs"), "/item/")) <= 10


def test_top_counts_only_the_clients_of_a_members_routes(swarm, alice, tmp_path):
    def busiest_while_sending_to(stack):
        output = tmp_path / stack
        with alice.start(output, "ingress", "top", "--clients", "--format", "json") as top:
            until(lambda: send(swarm, 2, stack, "/") and top.poll() is not None, 120, "top exits")
        return json.loads(output.read_text())

    assert busiest_while_sending_to("blog") == []
    [client] = busiest_while_sending_to("shop")
    assert client["client"].startswith("127.")
    assert client["requests_per_s"] > 0


def test_a_stack_has_the_crashes_of_a_service_that_was_removed(swarm, alice):
    def crashes(events):
        return [one for one in events if one["reason"] == "TaskFailed"]

    deploy(swarm, "shop", version=3, more=CRASHING)
    until(lambda: crashes(swarm.json(1, "events", "shop")), 120, "the worker crashes")
    swarm.swarmpy(1, "service", "rm", "shop_worker")
    until(
        lambda: "shop_worker" not in swarm.swarmpy(1, "service", "ls").stdout,
        120,
        "the worker is removed",
    )
    events = alice.rows("events", "shop")
    assert "code 3" in crashes(events)[0]["message"]
    deployments = [one["message"] for one in events if one["reason"] == "StackDeployed"]
    assert "shop_worker (process)" in deployments[-1]
    assert crashes(swarm.json(1, "events", "blog")) == []
    assert alice.rows("events", "blog") == []
    assert alice.rows("events", "shop", "--until", "1h") == []
    assert "no object has the name" in alice.run("events", "shpo").stderr
