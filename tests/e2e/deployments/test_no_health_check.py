"""Without a health check, a good deployment fails no request, and a bad one ends with the previous
version serving.

Three managers run plain_app.py. Each gets requests at a published port and through a route.
"""

import importlib.util
import json
import sys
import sysconfig
import time
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from pathlib import Path

import pytest

from tests.e2e.cluster import Cluster, until
from tests.e2e.deployments.load import Load
from tests.e2e.deployments.shop import TIMEOUT_S, write_root_filesystem

pytestmark = [pytest.mark.hosts, pytest.mark.timeout(1200)]

APP = Path(__file__).with_name("plain_app.py")
IMAGE = "test/plain:1"
PACKAGES = ("uvicorn", "starlette", "anyio", "click", "h11", "idna", "typing_extensions")
ROUTE, PUBLISHED = "plain.example", 8080


def import_image(hosts, directory):
    """Give the hosts an image with this Python, uvicorn, Starlette and the application."""
    python = str(Path(sys.executable).resolve())
    library = Path(sysconfig.get_path("stdlib"))
    unused = ("test", "site-packages", "dist-packages", "config-", "lib-dynload", "sitecustomize")
    files = [python, APP, *library.glob("lib-dynload/*.so")]
    files += [path for path in library.iterdir() if not path.name.startswith(unused)]
    for spec in map(importlib.util.find_spec, PACKAGES):
        files += spec.submodule_search_locations or [spec.origin]
    archive = directory / "image.tar"
    write_root_filesystem(archive, [str(path) for path in files])
    command = f"CMD {json.dumps([python, '-PSu', str(APP)])}"
    variable = f"ENV PYTHONPATH={sysconfig.get_path('purelib')}"
    for host in hosts:
        host.docker("import", "-c", command, "-c", variable, str(archive), IMAGE)
    archive.unlink()


class Stack:
    """The stack `plain`, which has one service."""

    def __init__(self, cluster, directory):
        self.cluster, self.file = cluster, directory / "compose.yaml"
        self.version = 0
        """The version that was deployed last."""

    def swarmpy(self, *argv):
        began = time.strftime("%X")
        host = self.cluster.hosts[1]
        result = self.cluster.swarmpy(host, *argv, check=False, timeout_s=TIMEOUT_S)
        print(f"{began} $ swarmpy {' '.join(argv)}\n{result.stdout}{result.stderr}", end="")
        print(f"{time.strftime('%X')} exit {result.returncode}")
        return result

    def deploy(
        self, name="web", replicas=1, order=None, port=8000, listen=None, fault="", **settings
    ):
        """Deploy the next version. The file publishes `port`, and the server opens `listen`."""
        self.version += 1
        service = {
            "image": IMAGE,
            "restart": "always",
            "environment": {"VERSION": self.version, "PORT": listen or port, "FAULT": fault},
            "ports": [f"{PUBLISHED}:{port}"],
            "deploy": {"replicas": replicas, "update_config": {"order": order} if order else {}},
            "x-swarmpy": {"ingress": {"host": ROUTE, "port": port}},
            **settings,
        }
        volumes = {"data": {}} if "volumes" in settings else {}
        self.file.write_text(json.dumps({"services": {name: service}, "volumes": volumes}))
        flags = ("--resolve-image", "never", "-c", str(self.file))
        return self.swarmpy("stack", "deploy", *flags, "plain")

    def start(self, **settings):
        """Deploy the first version, and return a load for it once every host serves it."""
        assert self.deploy(**settings).returncode == 0
        hosts, names = self.cluster.hosts, [ROUTE, f"{ROUTE}:{PUBLISHED}"]

        def serves(host, name):
            argv = ("curl", "-sm5", "--connect-to", f"::{host.address}:", f"http://{name}/")
            return host.exec(*argv, check=False) == "version 1"

        until(lambda: all(serves(one, name) for one in hosts for name in names), 60, "it serves")
        return Load(hosts, names)

    def outcomes(self):
        history = self.cluster.json(self.cluster.hosts[1], "stack", "history", "plain")
        return [row["outcome"] for row in history if row["outcome"] != "recorded"]


@pytest.fixture(scope="module")
def cluster(make_hosts, tmp_path_factory):
    first, *others = hosts = make_hosts(3)
    import_image(hosts, tmp_path_factory.mktemp("image"))
    cluster = Cluster(hosts)
    cluster.init(first, "--hostname", first.name)
    for host in others:
        cluster.join(host, "manager", "--hostname", host.name)
    until(lambda: cluster.all_ready(first), TIMEOUT_S, "all nodes are ready")
    return cluster


@pytest.fixture
def stack(cluster, tmp_path):
    stack = Stack(cluster, tmp_path)
    yield stack
    for argv in (("stack", "history", "plain"), ("stack", "ps", "plain"), ("status",)):
        stack.swarmpy(*argv)
    stack.swarmpy("stack", "rm", "--volumes", "plain")


GOOD = [
    {},
    {"order": "start-first"},
    {"port": 9000},
    {"port": 9000, "name": "app"},
    {"port": 9000, "name": "app", "replicas": 3},
    {"port": 9000, "name": "app", "replicas": 3},
    {"port": 9000, "name": "app", "replicas": 3, "order": "start-first"},
    {"name": "app", "replicas": 3},
    {"replicas": 3},
    {},
]


def test_ten_good_deployments_fail_no_request(stack):
    with stack.start().running() as load:
        for settings in GOOD:
            assert stack.deploy(**settings).returncode == 0
            assert load.next_responses() == {(200, f"version {stack.version}")}
    assert load.failures() == []
    assert stack.outcomes()[-len(GOOD) :] == ["succeeded"] * len(GOOD)
    assert stack.swarmpy("status").returncode == 0


@pytest.mark.parametrize(
    ("name", "duration_s", "is_cut"),
    [(ROUTE, 20, False), (ROUTE, 600, True), (f"{ROUTE}:{PUBLISHED}", 600, True)],
    ids=["finishes", "cut-behind-a-route", "cut-at-a-published-port"],
)
def test_a_long_request_holds_up_no_other_visitor(stack, name, duration_s, is_cut):
    host = stack.cluster.hosts[0]
    body = json.dumps({"duration_s": duration_s})
    argv = ("curl", "-sd", body, "--connect-to", f"::{host.address}:", f"http://{name}/")
    with stack.start().running() as load, ThreadPoolExecutor() as pool:
        long_request = pool.submit(host.exec, *argv, check=False, timeout_s=TIMEOUT_S)
        load.next_responses()
        began_s = time.time()
        result = stack.deploy()
        assert result.returncode == 0
    assert load.failures() == []
    served_s = [one.began_s - began_s for one in load.requests if one.body == "version 1"]
    assert max(served_s) > 10, "the old task has served during its drain"
    assert (long_request.result() != "version 1") == is_cut
    history = stack.swarmpy("stack", "history", "plain")
    for output in (result.stderr, history.stdout):
        assert ("1 request still open" in output and "x-swarmpy.drain" in output) == is_cut


def test_no_request_fails_if_another_port_opens_first(stack):
    def with_three_ports(version):
        """Nothing listens on port 9090."""
        environment = {"VERSION": version, "PORT": 8000, "EARLY_PORT": 2222}
        return {
            "environment": environment,
            "ports": [f"{PUBLISHED}:8000", "2222:2222", "9090:9090"],
        }

    passes_at_once = {"test": ["CMD", "/bin/busybox", "true"], "interval": "1s"}
    updates = [{}, {"order": "start-first"}, {"healthcheck": passes_at_once}, {"replicas": 2}, {}]
    with stack.start(**with_three_ports(1)).running() as load:
        for version, settings in enumerate(updates, start=2):
            assert stack.deploy(**with_three_ports(version), **settings).returncode == 0
            assert load.next_responses() == {(200, f"version {version}")}
        assert stack.swarmpy("stack", "rollback", "plain").returncode == 0
        assert load.next_responses() == {(200, f"version {stack.version - 1}")}
    assert load.failures() == []
    assert max(one.duration_s for one in load.requests) < 60, "port 9090 is not awaited"
    assert stack.swarmpy("status").returncode == 0


@dataclass(frozen=True)
class Bad:
    change: dict
    code: int
    message: str = ""
    base: dict = field(default_factory=dict)
    """The settings of the version that works."""
    outcomes: tuple = ("succeeded", "failed")
    keeps_task: bool = False
    """Whether the old task never stops, so that no request may fail."""


VOLUME = {"volumes": ["data:/data"]}
BAD = {
    "exits-at-once": Bad({"fault": "exit"}, 4, "a setting is missing"),
    "exits-after-4s": Bad({"fault": "4"}, 4, "the cache is corrupt"),
    "crashes-after-20s": Bad({"fault": "20"}, 0),
    "command-not-found": Bad({"command": ["/bin/serve"]}, 4, "/bin/serve", base=VOLUME),
    "wrong-port": Bad({"listen": 9000}, 4, "9000"),
    "does-not-fit": Bad({"mem_reservation": "640g"}, 3, "memory", keeps_task=True),
    "misspelled-bind-source": Bad(
        {"volumes": ["data:/data", "./confg.yml:/conf.yml:ro"]},
        2,
        "confg",
        base={"volumes": ["data:/data", "./compose.yaml:/conf.yml:ro"]},
        outcomes=("succeeded",),
        keeps_task=True,
    ),
    "failed-rename": Bad({"name": "app", "fault": "exit"}, 4, "is missing", keeps_task=True),
}


@pytest.mark.parametrize("replicas", [1, 3], ids=["single", "replicated"])
@pytest.mark.parametrize("bad", BAD.values(), ids=BAD)
def test_a_bad_deployment_ends_with_the_previous_version_serving(stack, bad, replicas):
    previous = {(200, "version 1")}
    with stack.start(replicas=replicas, **bad.base).running() as load:
        result = stack.deploy(replicas=replicas, **(bad.base | bad.change))
        output = result.stdout + result.stderr
        # On a slow machine, the first late crash comes before the last replica is updated.
        may_crash_during_rollout = bad.code == 0 and replicas > 1
        has_seen_late_crash = may_crash_during_rollout and "terminated with exit code 1" in output
        assert result.returncode == (4 if has_seen_late_crash else bad.code)
        assert bad.message in output
        if result.returncode == 0:
            until(lambda: stack.outcomes()[-1] == "failed", TIMEOUT_S, "the probation fails")
        assert tuple(stack.outcomes()) == bad.outcomes
        until(lambda: load.next_responses() == previous, 90, "the previous version serves")
        recovered_s = time.time()
        time.sleep(10)
    late = {(one.status, one.body) for one in load.requests if one.began_s > recovered_s}
    assert late == previous
    assert tuple(stack.outcomes()) == bad.outcomes
    if bad.keeps_task:
        assert load.failures() == []
