"""A stack follows a repository on real servers: git daemon, HTTP with a token, and sshd.

In the first test, three managers run plain_app.py under load, and the servers listen
on the hosts' bridge.
"""

import base64
import contextlib
import json
import sys
import threading
from pathlib import Path

import pytest

from tests.e2e.cluster import Cluster, until
from tests.e2e.deployments import test_no_health_check as plain
from tests.e2e.deployments.load import Load
from tests.e2e.deployments.shop import TIMEOUT_S
from tests.e2e.hosts import NET
from tests.gitops.servers import TOKEN, Repository, git_daemon, http_server, ssh_server
from tests.operator_sim.real import on_bridge
from tests.support.urls import read_url

pytestmark = pytest.mark.timeout(1200)

IMAGE = "127.0.0.1:1/plain:1"
"""Only the hosts have it. Its registry refuses connections, so nothing leaves a host."""
INTERVAL_S = 5
FLAGS = {"token": "--token-file", "ssh_key": "--ssh-key", "host_keys": "--host-key"}
NAMES = (plain.ROUTE, f"{plain.ROUTE}:{plain.PUBLISHED}")


class Stack:
    """The stack `shop` and its repository."""

    def __init__(self, cluster, directory):
        self.cluster, self.directory = cluster, directory
        self.repository = Repository(directory)
        self.hosts = list(cluster.hosts)
        """Those whose daemon is running."""
        self.version = 0
        self.output = ""
        """Everything that the commands have printed."""

    def swarmpy(self, *argv, check=True):
        result = self.cluster.swarmpy(self.hosts[0], *argv, check=check, timeout_s=TIMEOUT_S)
        self.output += result.stdout + result.stderr
        return result.stdout

    def json(self, *argv):
        return json.loads(self.swarmpy(*argv, "--format", "json", check=False) or "{}")

    def commit(self, fault=""):
        """Commit the next version, and return the commit's id.

        A bad version starts first, because only then is it promised to fail no request.
        """
        self.version += 1
        service = {
            "image": IMAGE,
            "restart": "always",
            "environment": {"VERSION": self.version, "PORT": 8000, "FAULT": fault},
            "ports": [f"{plain.PUBLISHED}:8000"],
            "deploy": {"update_config": {"order": "start-first" if fault else "stop-first"}},
            "x-swarmpy": {"ingress": {"host": plain.ROUTE, "port": 8000}},
        }
        files = {"compose.yaml": json.dumps({"services": {"web": service}})}
        return self.repository.commit(f"Release {self.version}", files)

    def deploy_by_hand(self):
        self.commit()
        file = str(self.repository.path / "compose.yaml")
        self.swarmpy("stack", "deploy", "--resolve-image", "never", "-c", file, "shop")

    def follow(self, url, credentials):
        flags = ["--every", f"{INTERVAL_S}s"]
        for name, text in credentials.items():
            (self.directory / name).write_text(text)
            flags += [FLAGS[name], str(self.directory / name)]
        assert "succeeded" in self.swarmpy("stack", "follow", "shop", url, *flags)

    def outcome(self, commit):
        """Wait until the poller has found a commit and its deployment has ended."""

        def states():
            rows = self.json("stack", "follow", "shop").get("commits", ())
            return [row["state"] for row in rows if row["id"] == commit]

        until(lambda: states() not in ([], ["in-progress"]), TIMEOUT_S, "the commit has ended")
        [state] = states()
        return state

    def problems(self):
        return self.json("status")["swarm"]["problems"]

    def is_served(self, host, name):
        argv = ("curl", "-sm5", "--connect-to", f"::{host.address}:", f"http://{name}/")
        return host.exec(*argv, check=False) == f"version {self.version}"

    @contextlib.contextmanager
    def under_load(self, hosts):
        """Send requests to these hosts, none of which may fail."""
        with Load(hosts, NAMES).running() as load:
            load.next_responses()
            yield load
        assert load.failures() == []

    def check_good_commit(self, load):
        assert self.outcome(self.commit()) == "succeeded"
        assert load.next_responses() == {(200, f"version {self.version}")}

    def check_bad_commit(self, load):
        serving, commit = self.version, self.commit(fault="exit")
        assert self.outcome(commit) == "failed"
        assert load.next_responses() == {(200, f"version {serving}")}
        problems = self.problems()
        print(*(f"{one['reason']}: {one['cause']}" for one in problems), sep="\n")
        assert {(x["name"], commit[:7] in x["cause"]) for x in problems} == {("shop_web", True)}


@contextlib.contextmanager
def command_lines():
    """Yield a set that collects the command lines of the sandbox's processes."""
    seen, stop = set(), threading.Event()

    def sample():
        while not stop.wait(0.02):
            for path in Path("/proc").glob("[0-9]*/cmdline"):
                with contextlib.suppress(OSError):  # it has exited
                    seen.add(path.read_text(errors="replace"))

    thread = threading.Thread(target=sample)
    thread.start()
    try:
        yield seen
    finally:
        stop.set()
        thread.join()


@pytest.fixture
def stack(make_hosts, tmp_path):
    first, *others = hosts = make_hosts(3)
    plain.import_image(hosts, tmp_path)
    for host in hosts:
        host.docker("tag", plain.IMAGE, IMAGE)
    cluster = Cluster(hosts)
    cluster.init(first, "--hostname", first.name)
    for host in others:
        cluster.join(host, "manager", "--hostname", host.name)
    until(lambda: cluster.all_ready(first), TIMEOUT_S, "all nodes are ready")
    stack = Stack(cluster, tmp_path)
    stack.deploy_by_hand()
    until(lambda: all(stack.is_served(x, name) for x in hosts for name in NAMES), 60, "it serves")
    return stack


def check_commits(stack):
    with stack.under_load(stack.hosts) as load:
        stack.check_bad_commit(load)
        stack.check_good_commit(load)
    until(lambda: not stack.problems(), 60, "the good commit has ended the problems")


def check_new_leader(stack):
    """The next leader has the credentials, and deploys a commit that no leader has seen."""
    cluster = stack.cluster
    leader = cluster.leader(stack.hosts[0])
    stack.hosts.remove(leader)
    with stack.under_load(stack.hosts) as load:
        cluster.kill_node(leader)
        stack.check_good_commit(load)
    cluster.start_node(leader)
    stack.hosts.append(leader)
    until(lambda: all(stack.is_served(leader, name) for name in NAMES), TIMEOUT_S, "it is back")
    until(lambda: not stack.problems(), TIMEOUT_S, "the swarm has recovered")


@pytest.mark.hosts
def test_commits_from_each_server_fail_no_request_and_the_token_stays_secret(stack):
    cluster, bridge = stack.cluster, f"{NET}.1"
    with stack.under_load(stack.hosts):
        stack.deploy_by_hand()

    with on_bridge():
        with git_daemon(stack.repository, bridge) as (url, credentials):
            stack.follow(url, credentials)
            check_commits(stack)
        with http_server(stack.repository, bridge) as (url, credentials), command_lines() as seen:
            stack.follow(url, credentials)
            check_commits(stack)
            check_new_leader(stack)
        until(lambda: stack.json("stack", "follow", "shop").get("error"), 60, "a poll has failed")
        for line in ("stack follow shop", "stack history shop", "stack ls", "events", "audit"):
            stack.swarmpy(*line.split())
        with ssh_server(stack.repository, bridge) as (url, credentials):
            stack.follow(url, credentials)
            check_commits(stack)

    outcomes = [row["outcome"] for row in stack.json("stack", "history", "shop")]
    assert outcomes.count("failed") == 3, "each bad commit was deployed once"
    assert any("git-remote-http" in line for line in seen)
    logs = [path for host in cluster.hosts for path in cluster.state_dir(host).rglob("*.log*")]
    assert len(logs) >= len(cluster.hosts)
    texts = {str(path): path.read_text(errors="replace") for path in logs if path.is_file()}
    texts |= {"output": stack.output, "arguments": "\n".join(seen)}
    forms = (TOKEN, base64.b64encode(f"git:{TOKEN}".encode()).decode())
    assert [name for name, text in texts.items() if any(form in text for form in forms)] == []


def test_a_single_node_deploys_each_new_commit(swarm, tmp_path):
    def commit(version):
        service = {
            "image": IMAGE,
            "entrypoint": [sys.executable, "-m", "swarmpy.testing.hello"],
            "environment": {"VERSION": version},
            "ports": ["8080:80"],
            "deploy": {"update_config": {"monitor": "1s"}},
        }
        files = {"compose.yaml": json.dumps({"services": {"web": service}})}
        return repository.commit(f"Release {version}", files)

    def states():
        rows = swarm.json(1, "stack", "follow", "shop")["commits"]
        return {row["id"]: row["state"] for row in rows}

    def page():
        return read_url(f"http://{swarm.address(1)}:8080/", timeout_s=60)

    repository = Repository(tmp_path)
    commit(1)
    swarm.init(1)
    with git_daemon(repository) as (url, _):
        swarm.swarmpy(1, "stack", "follow", "shop", url, "--every", f"{INTERVAL_S}s")
        assert "version 1" in page()
        second = commit(2)
        until(lambda: states().get(second) == "succeeded", 120, "the commit is deployed")
    assert "version 2" in page()
