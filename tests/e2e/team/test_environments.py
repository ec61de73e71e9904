"""Two members follow the guide to staging and production, and make its mistakes in a terminal."""

import os
import re
from pathlib import Path

import pytest

from tests.e2e.cluster import until
from tests.e2e.command_line import SWARMPY
from tests.e2e.local_swarm import ENGINE, docker, local_swarm
from tests.e2e.terminal import on_terminal
from tests.support.checkouts import clone, commit, git, repository

pytestmark = [pytest.mark.engine, pytest.mark.timeout(900)]

GUIDE = (Path(__file__).parents[3] / "docs/guides/environments.md").read_text()
FILES = {
    name: text.replace("postgres:17", "swarmpy/hello:1")
    for name, text in re.findall(r"```yaml\n# (\S+)\n(.*?)```", GUIDE, re.DOTALL)
}
(*INVITATIONS, ROLE_BINDING), VARIABLES, (STAGING, PRODUCTION), _COPY_OF_DATA = (
    block.splitlines() for block in re.findall(r"```sh\n(.*?)```", GUIDE, re.DOTALL)
)
URL = "https://git.example.com/shop.git"
QUESTION = "anyway? [y/N] "
REFUSED = 6


def version(greeting):
    return {"Dockerfile": f"FROM swarmpy/hello:1\nENV GREETING={greeting}\n"}


class Member:
    def __init__(self, home):
        self.name = home.name
        self.project = home / "shop"
        self.environment = {
            "PATH": f"{Path(SWARMPY).parent}:{os.environ['PATH']}",
            "HOME": str(home),
            "USER": self.name,
            "DOCKER_HOST": ENGINE,
            "NO_COLOR": "1",
        }

    def start(self, command):
        own = command.replace("production-alice", f"production-{self.name}")
        script = f"cd {self.project}; {own}; echo exit code $?."
        return on_terminal(["bash", "-c", script], self.environment)

    def run(self, command, code=0, answer=None):
        """Return what the terminal shows. Without an `answer`, nothing may be asked."""
        with self.start(command) as terminal:
            return finish(terminal, code, answer)


def finish(terminal, code, answer):
    shown = ""
    if answer is not None:
        shown = terminal.expect(QUESTION)
        terminal.type(f"{answer}\n")
    shown += terminal.expect("exit code ")
    assert terminal.expect(".") == str(code), shown
    return shown


@pytest.fixture
def swarm():
    """Afterwards, remove the built images, because other tests share the engine."""
    with local_swarm(workers=0) as swarm:
        yield swarm
    for name in ("staging-web", "production-web"):
        if images := set(docker("image", "ls", "--quiet", name)):
            docker("image", "rm", "--force", *images)


def test_production_keeps_serving_through_each_mistake(swarm, tmp_path):
    def page(host="shop.example.com"):
        return swarm.nodes[0].get(80, host=host)

    def tasks():
        return {x["id"] for name in ("web", "db") for x in swarm.tasks(f"production_{name}")}

    alice, bob = Member(tmp_path / "alice"), Member(tmp_path / "bob")
    local = {".env": "SITE=localhost\nDB_PASSWORD=local\n", "debug.env": "DEBUG=1\n"}
    repository(alice.project, URL, FILES | local | version("old"))
    clone(alice.project, bob.project, "git@git.example.com:shop")
    wiki = {name: text.partition("\nx-swarmpy:")[0] for name, text in FILES.items()}
    repository(tmp_path / "bob/wiki", URL.replace("shop", "wiki"), wiki | version("wiki"))
    for command in INVITATIONS:
        invitation = swarm.must(*command.split()[1:], "--quiet").strip()
        (alice if "alice" in command else bob).run(f"swarmpy user accept {invitation}")
    swarm.must(*ROLE_BINDING.split()[1:])
    released = commit(alice.project, version("released"))
    for command in (*VARIABLES, STAGING):
        assert "context: " in alice.run(command)
    assert "context: production-alice" in alice.run(PRODUCTION)
    until(lambda: "released" in page(), 60, "production serves")
    running = tasks()

    def mistake(command, reason, code=REFUSED, answer=None):
        shown = bob.run(command, code, answer)
        assert reason in shown
        assert "pushed" not in shown
        assert "released" in page()

    mistake(PRODUCTION, "[StaleCheckout]")
    assert "[StaleCheckout]" not in bob.run(STAGING)
    git(bob.project, "pull", "-q", alice.project, "main")
    mistake(PRODUCTION.replace("--context production-alice", ""), "only production-*", code=2)
    mistake(PRODUCTION.replace("-c production.yaml", ""), "only staging-*", code=2)
    mistake(f"cd ../wiki; {PRODUCTION}", "[ProjectChanged]")
    mistake(f"cd ../wiki; {STAGING}", "[ProjectChanged]", answer="n")
    mistake(f"SITE=localhost {PRODUCTION}", "[VariableOverridden]")
    mistake(f"SITE=localhost {STAGING}", "[VariableOverridden]", answer="n")
    mistake(f"DB_PASSWORD=local {PRODUCTION}", "[VariableOverridden]")
    mistake(f"DB_PASSWORD=local {STAGING}", "[InitialPasswordChanged]", answer="n")
    mistake(f"{PRODUCTION} --env-file debug.env", "[FilesChanged]", answer="")
    assert tasks() == running

    # Bob's docker command waits for a line from his terminal before it builds.
    slow = tmp_path / "slow" / "docker"
    slow.parent.mkdir()
    wait = 'case " $* " in *" build "*) echo slow build >/dev/tty; read line </dev/tty;; esac'
    slow.write_text(f'#!/bin/sh\n{wait}\nPATH=${{PATH#*:}} exec docker "$@"\n')
    slow.chmod(0o755)
    commit(bob.project, version("feature"))
    with bob.start(f"PATH={slow.parent}:$PATH {PRODUCTION}") as terminal:
        terminal.expect("slow build")
        (alice.project / "Dockerfile").write_text(version("hotfix")["Dockerfile"])
        alice.run(PRODUCTION)
        terminal.type("\n")
        assert "[ConcurrentDeployment]" in finish(terminal, REFUSED, "")
    assert "hotfix" in page()

    bob.run(f"SITE=preview.example.com {STAGING}", answer="y")
    until(lambda: "feature" in page("preview.example.com"), 60, "staging has the new host")
    bob.run("swarmpy --context production-bob stack rollback production")
    assert "released" in page()
    first, hotfix, rollback = swarm.rows("stack", "history", "production")
    assert (first["origin"]["user"], first["origin"]["commit"]) == ("alice", released)
    assert hotfix["origin"]["has_changes"]
    assert rollback["deployed_by"].endswith("bob")
