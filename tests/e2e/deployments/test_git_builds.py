"""A team deploys by merging, with no registry and no CI."""

import json
import shutil
import signal
import time
from dataclasses import replace
from functools import partial

import pytest

from tests.e2e import command_line, hosts
from tests.e2e.cluster import Cluster, until
from tests.gitops.servers import Repository, git_daemon, http_server, self_signed
from tests.gitops.test_submodules import add_submodule
from tests.journeys import test_journeys
from tests.journeys.images import copy_engine_data
from tests.journeys.journey import Journey, Promise, create_sites, run
from tests.journeys.judge import Availability, Outcome, raise_for
from tests.journeys.sites import WAIT_S
from tests.operator_sim.real import on_bridge
from tests.support.buildx import buildx_config

pytestmark = [pytest.mark.hosts, pytest.mark.timeout(1200)]

engine_data = test_journeys.engine_data
BRIDGE = f"{hosts.NET}.1"
INTERVAL_S = 5
STAGE = "production-7f3a"
EDITS = (
    ("compose.yaml", "build: ./app", "build: {context: ./app, args: [STAGE]}"),
    ("compose.yaml", "  environment:\n", "  environment:\n    STAGE: ${STAGE:-development}\n"),
)
BROKEN = "ARG STAGE\nRUN echo no-$STAGE-here && exit 3\nCOPY"
BUSY = 'RUN python -c "import time; t = time.time(); any(iter(lambda: time.time() > t + 15, 2))"'


class Team:
    """The members alice and bob, and the site's administrator."""

    def __init__(self, site, directory):
        self.site, self.directory = site, directory
        self.repository, self.tokens = Repository(directory), ["first"]
        self.since_s = time.time()
        for user in ("alice", "bob"):
            added = site.swarmpy("user", "add", "-q", "-n", "shop", "--role", "edit", user)
            self.run(user, f"user accept --identity {directory / user} {added.stdout}")

    def run(self, user, line, code=0):
        environment = dict(self.site._environment)
        if user != "admin":
            environment["SWARMPY_HOST"] = f"{self.site.host.address}:2378"
            environment["SWARMPY_IDENTITY"] = str(self.directory / user)
        result = command_line.swarmpy(
            line.split(), environment, timeout_s=WAIT_S, namespaces=[hosts.FABRIC_FILE]
        )
        self.site.note(f"{user}: {line[:200]}\n{(output := result.stdout + result.stderr)}")
        assert result.returncode == code, output
        assert STAGE not in output
        return output

    def file(self, text):
        (path := self.directory / "argument").write_text(text)
        return path

    def merge(self, subject):
        shutil.copytree(self.site.project, self.repository.path, dirs_exist_ok=True)
        return self.repository.commit(subject, {"README.md": subject})

    def release(self, number):
        self.site.edit("app/settings.py", f"RELEASE = {number - 1}", f"RELEASE = {number}")

    def outcome(self, commit):
        """Wait for it, and check that production has its settings."""
        states = []

        def has_ended():
            time.sleep(1)
            result = self.site._run("stack", "follow", "shop", "--format", "json")
            rows = json.loads(result.stdout or "{}").get("commits", ())
            states[:] = [row["state"] for row in rows if row["id"] == commit][-1:]
            return set(states) - {"waiting", "in-progress"}

        until(has_ended, WAIT_S, "the commit has an outcome")
        self.run("admin", "stack follow shop")
        assert STAGE in self.site._run("service", "inspect", "shop_web").stdout
        return states[0]

    def serving(self):
        return {page and page.release for page in self.site.client.sample().pages}

    def assert_no_failed_request(self):
        assert [x for x in self.site.client.requests if x.error and x.began_s > self.since_s] == []

    def live_at_s(self, release):
        assert self.serving() == {release}
        return min(
            x.ended_s for x in self.site.client.requests if x.page and x.page.release == release
        )

    def logged(self, event):
        return (self.site.cluster.state_dir(self.site.host) / "daemon.log").read_text().count(event)


def follow_and_merge(team, url):
    team.release(2)
    began_s = time.time()
    team.site.deploy()
    deploy_s = team.live_at_s(2) - began_s

    team.merge("Add the shop")
    (variables := team.directory / "production.env").write_text(f"STAGE={STAGE}")
    flags = f"--every {INTERVAL_S}s --token-file {team.file('first')} --env-file {variables}"
    assert "--allow-build" in team.run("alice", f"stack follow shop {url} {flags}", 1)
    assert "trust" in team.run("admin", "stack follow shop --allow-build")

    team.release(3)
    commit, began_s = team.merge("Release 3"), time.time()
    until(lambda: team.serving() == {3}, WAIT_S, "it is live")  # commands would slow it down
    assert team.outcome(commit) == "succeeded"
    merge_s = team.live_at_s(3) - began_s
    print(f"live after: merge {merge_s:.1f} s (interval {INTERVAL_S} s), deploy {deploy_s:.1f} s")


def merge_bad_commits(team):
    site = team.site
    pages, builds = site.client.sample().pages, team.logged("git_build_started")
    assert team.outcome(team.merge("Edit the README")) == "succeeded"
    assert team.logged("git_build_started") == builds > 0

    site.edit("app/Dockerfile", "COPY", BROKEN)
    assert team.outcome(team.merge("Break the Dockerfile")) == "rejected"
    assert "no-***-here" in team.run("bob", "stack follow shop")
    assert site.client.sample().pages == pages
    site.edit("app/Dockerfile", BROKEN, "COPY")

    # The web server has a volume, so it stops before its successor starts, and requests may fail.
    team.assert_no_failed_request()
    site.edit("app/web.py", "import time", "import tiem")
    assert team.outcome(team.merge("Break the release")) == "failed"
    until(lambda: team.serving() == {3}, WAIT_S, "the previous release serves")
    team.since_s = time.time()
    site.edit("app/web.py", "import tiem", "import time")


def lose_token_owner_and_leader(team):
    site, [worker] = team.site, team.site.other_hosts

    def busy_steps():
        return hosts.run("pgrep", "-f", "^python -c import time; t =", check=False).split()

    team.tokens[:] = ["second"]
    team.run("bob", f"stack follow shop --detach --token-file {team.file('second')}")
    team.run("admin", "user rm alice")
    team.run("bob", "stack follow shop --detach --take-over")
    team.run("admin", "stack follow shop --detach --allow-build")

    team.release(4)
    site.edit("app/Dockerfile", "COPY . .", f"COPY . .\n{BUSY}")
    builds, commit = team.logged("git_build_started"), team.merge("Release 4")
    until(busy_steps, WAIT_S, "the build runs")
    site.stop_daemon(signal.SIGKILL)
    site.start_daemon()
    assert team.outcome(commit) == "succeeded"
    assert team.logged("git_build_started") >= builds + 2
    team.assert_no_failed_request()
    for host in (site.host, worker):
        assert not host.docker("images", "-q", "swarmpy.invalid/upload").strip()
        assert not list(site.cluster.state_dir(host).glob("builds/*"))


def test_two_members_and_an_administrator_deploy_by_merging(engine_data, tmp_path, monkeypatch):
    tls = self_signed(tmp_path / "git.pem", BRIDGE)
    monkeypatch.setenv("GIT_SSL_CAINFO", str(tmp_path / "git.pem"))
    monkeypatch.setenv("SWARMPY_KEY_DIR", str(tmp_path / "keys"))
    monkeypatch.setenv("DOCKER_CONFIG", buildx_config(tmp_path))

    def event(site):
        team = Team(site, tmp_path)
        server = http_server(team.repository, BRIDGE, tokens=team.tokens, tls=tls)
        with on_bridge(), server as (url, _):
            follow_and_merge(team, url)
            merge_bad_commits(team)
            lose_token_owner_and_leader(team)

    journey = Journey(
        "team", event, Promise.DEPLOYMENTS, swarmpy=Outcome(Availability.RECOVERS, release=4),
        compose=None, edits=EDITS, other_nodes=["worker"],
    )  # fmt: skip
    # The client of an uninterrupted journey waits for a held request.
    with create_sites(
        replace(journey, swarmpy=Outcome(Availability.UNINTERRUPTED)), tmp_path
    ) as sites:
        [site] = sites
        try:
            raise_for(run(journey, {site: journey.swarmpy}, engine_data), set())
        except BaseException:
            print(site.logs())
            raise
        finally:
            print(site.timeline())


def test_a_single_host_builds_without_buildx_and_keeps_its_session(
    engine_data, tmp_path, monkeypatch
):
    monkeypatch.setenv("SWARMPY_KEY_DIR", str(tmp_path / "keys"))
    compose = """
    services:
      web:
        build: .
        ports: ["8080:80"]
        healthcheck: {test: [CMD, curl, -f, "http://localhost/"], interval: 5s, start_period: 1m}
        deploy: {replicas: 3}
        x-swarmpy: {ingress: shop.example.com}
    """
    dockerfile = """
        FROM localhost:5000/python:3
        COPY . /bin/
        RUN busybox chmod +x /bin/curl
        RUN for i in $(busybox seq 32); do (while :; do :; done) & done; busybox sleep 12
        CMD ["busybox", "httpd", "-f", "-h", "/bin"]
    """
    curl = "#!/bin/sh\nwget -qO- http://127.0.0.1/"
    files = {"compose.yaml": compose, "Dockerfile": dockerfile, "curl": curl, "index.html": "built"}
    (repository := Repository(tmp_path)).commit("Add the shop", files)
    try:
        [host] = hosts.create(1)
        copy_engine_data(engine_data, host)
        host.start_engine(WAIT_S)
        (cluster := Cluster([host])).init(host)
        log = cluster.state_dir(host) / "daemon.log"
        start = len(log.read_text())
        cluster.swarmpy(host, "stack", "follow", "shop", str(repository.path), timeout_s=WAIT_S)
        assert cluster.get(host, 8080) == "built"
        events = ("git_build_started", "session_ended", "raft_leadership")
        assert [log.read_text()[start:].count(event) for event in events] == [1, 0, 0]
    finally:
        hosts.down()


def test_a_build_with_a_submodule_is_watched_repeated_and_rolled_back(tmp_path, monkeypatch):
    monkeypatch.setenv("SWARMPY_KEY_DIR", str(tmp_path / "keys"))
    compose = "services: {web: {build: ., init: true, ports: ['8080:80']}}"
    dockerfile = """
        FROM scratch
        COPY theme /
        SHELL ["/busybox", "sh", "-c"]
        RUN echo $((6 * 7))nd; /busybox sleep 5; /busybox date >> /index.html
        CMD ["/busybox", "httpd", "-f"]
    """
    theme = Repository(tmp_path, "theme")
    shutil.copy(shutil.which("busybox"), theme.path)
    repository = Repository(tmp_path)
    add_submodule(repository, "theme", "../theme", theme.commit("First", {"index.html": "theme "}))
    repository.commit("Add the shop", {"compose.yaml": compose, "Dockerfile": dockerfile})
    try:
        [host] = hosts.create(1)
        host.start_engine(WAIT_S)
        (cluster := Cluster([host])).init(host)
        stack = partial(cluster.swarmpy, host, "stack", timeout_s=WAIT_S)
        with on_bridge(), git_daemon(repository, BRIDGE) as (url, _):
            assert "42nd" in stack("follow", "shop", url).stderr
            first = cluster.get(host, 8080)
            assert first.startswith("theme ")
            print(stack("follow", "shop", "--rebuild").stderr)
            assert cluster.get(host, 8080) not in {first, None, ""}
            stack("rollback", "shop")
            assert cluster.get(host, 8080) == first
            print(stack("follow", "shop").stdout, stack("history", "shop").stdout)
    finally:
        hosts.down()
