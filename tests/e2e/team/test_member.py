"""A member who has only an invitation works in its namespace, and in no other."""

import os
import subprocess
from pathlib import Path

import pytest

from tests.e2e import command_line
from tests.e2e.cluster import until
from tests.e2e.command_line import SWARMPY, CommandResult
from tests.e2e.local_swarm import ENGINE, local_swarm

pytestmark = [pytest.mark.engine, pytest.mark.timeout(400)]

COMPOSE = """
services:
  web:
    build: .
    entrypoint: [env]
    command: [sh, -c, "while true; do cat /version; sleep 0.5; done"]
    stop_grace_period: 0s
    deploy: {update_config: {monitor: 100ms}, rollback_config: {monitor: 100ms}}
"""
UNBUILT = COMPOSE.replace("build: .", "image: swarmpy/hello:1").replace("cat /version", "echo 0")


class Member:
    """A user's machine: an empty home directory, a project, and an engine to build with."""

    def __init__(self, home: Path) -> None:
        self.home = home
        self.file = str(home / "project" / "compose.yaml")
        self.environment = {
            "PATH": os.environ["PATH"],
            "HOME": str(home),
            "DOCKER_HOST": ENGINE,
            "NO_COLOR": "1",
        }
        (home / "project").mkdir()
        (home / "project" / "Dockerfile").write_text("FROM swarmpy/hello:1\nCOPY version /\n")

    def write_project(self, version: str, compose: str = COMPOSE) -> None:
        (self.home / "project" / "version").write_text(f"{version}\n")
        Path(self.file).write_text(compose)

    def run(self, *args: str, code: int = 0) -> CommandResult:
        result = command_line.swarmpy(args, self.environment, timeout_s=120)
        assert result.returncode == code, f"{args}: {result.stdout}{result.stderr}"
        return result

    def version(self) -> str:
        """Return the version in the service's image, read by a one-off command."""
        return self.run("service", "run", "shop_web", "--", "cat", "/version").stdout

    def tool(self, *argv: str) -> str:
        environment = {name: self.environment[name] for name in ("PATH", "HOME")}
        result = subprocess.run(
            argv, env=environment, capture_output=True, text=True, timeout=60, check=False
        )
        assert result.returncode == 0, result.stderr
        return result.stdout


@pytest.fixture
def alice(tmp_path):
    """Afterwards, remove the images that she built, because other tests share the engine."""
    member = Member(tmp_path)
    yield member
    docker = ("docker", "--host", ENGINE, "image")
    if images := set(member.tool(*docker, "ls", "--quiet", "shop-web").split()):
        member.tool(*docker, "rm", "--force", *images)


def test_a_member_with_only_an_invitation_works_in_its_namespace_and_in_no_other(alice, tmp_path):
    with local_swarm(workers=0) as swarm:
        for version in ("1", "2"):  # two revisions, so that only the permission stops a rollback
            other = UNBUILT.replace("echo 0", f"echo {version}")
            swarm.must("stack", "deploy", "-c", "-", "blog", stdin=other)
        blog = swarm.rows("service", "inspect", "blog_web")
        added = swarm.must("user", "add", "alice", "--role", "edit", "--namespace", "shop")
        [command] = [line.split() for line in added.splitlines() if "user accept" in line]
        alice.run(*command[1:])

        alice.write_project("first")
        assert "pushed shop-web" in alice.run("stack", "deploy", "-c", alice.file, "shop").stderr
        assert "web" in alice.tool("kubectl", "get", "deployments")
        listed = alice.tool("docker", "--context", "shop-alice", "service", "ls")
        assert "shop_web" in listed
        assert "blog_web" not in listed

        output = tmp_path / "logs"
        with output.open("w") as file:
            argv = [SWARMPY, "service", "logs", "--follow", "shop_web"]
            follower = subprocess.Popen(argv, env=alice.environment, stdout=file, stderr=file)
        try:
            until(lambda: "first" in output.read_text(), 60, "the first version's logs")
            alice.write_project("second")
            alice.run("stack", "deploy", "-c", alice.file, "shop")
            until(lambda: "second" in output.read_text(), 60, "the second version's logs")
            assert alice.version() == "second\n"
            alice.run("stack", "rollback", "shop")
            assert alice.version() == "first\n"

            assert swarm.rows("audit", "--outcome", "denied") == []
            for denied in (
                ("stack", "deploy", "-c", alice.file, "blog"),
                ("stack", "deploy", "-c", alice.file, "new"),
                ("service", "logs", "--follow", "blog_web"),
                ("service", "run", "blog_web", "--", "true"),
                ("stack", "rollback", "blog"),
                ("service", "rollback", "blog_web"),
            ):
                assert "alice may not" in alice.run(*denied, code=1).stderr, denied
            alice.write_project("second", UNBUILT)  # without an image to push first
            denial = alice.run("stack", "deploy", "-c", alice.file, "blog", code=1)
            assert "alice may not" in denial.stderr
            assert swarm.rows("service", "inspect", "blog_web")["spec"] == blog["spec"]
            assert swarm.objects()["stacks"] == {"blog", "shop"}

            alice.write_project("second", UNBUILT + '    volumes: ["/:/host"]\n')
            denial = alice.run("stack", "deploy", "-c", alice.file, "shop", code=1)
            assert 'violates PodSecurity "baseline' in denial.stderr

            swarm.must("user", "rm", "alice")
            assert follower.wait(60) == 1
            assert "no longer exists" in output.read_text()
            assert "Traceback" not in output.read_text()
        finally:
            follower.kill()
            follower.wait()
