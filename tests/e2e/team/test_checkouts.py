"""One commit, deployed from clones with other umasks and owners, on a real engine."""

import os
import shutil
import subprocess
from pathlib import Path

import pytest

from swarmpy.core.model.binds import PROJECTS_DIRECTORY
from tests.e2e.local_swarm import docker, local_swarm
from tests.e2e.team.test_member import Member

pytestmark = [pytest.mark.engine, pytest.mark.timeout(400)]

FILES = {
    "my.cnf": "[mysqld]\n",
    "conf/site.conf": "site\n",
    "conf/start.sh": "#!/bin/sh\n",
    "app/index.php": "index\n",
    "compose.yaml": """
services:
  db:
    image: swarmpy/hello:1
    stop_grace_period: 0s
    volumes: ["./my.cnf:/my.cnf", "./conf:/conf:ro", "./app:/app"]
    deploy: {update_config: {monitor: 0s}}
""",
}


def commit(repository):
    for name, text in FILES.items():
        (repository / name).parent.mkdir(parents=True, exist_ok=True)
        (repository / name).write_text(text)
    (repository / "conf/start.sh").chmod(0o755)
    git = ("git", "-c", "user.name=test", "-c", "user.email=test@example.com")
    for arguments in (("init", "-q"), ("add", "."), ("commit", "-qm", "Add the shop")):
        subprocess.run((*git, *arguments), cwd=repository, check=True)


def clone(repository, directory, umask, owner):
    subprocess.run(("git", "clone", "-q", repository, directory), umask=umask, check=True)
    for path in directory.rglob("*"):
        if ".git" not in path.parts:  # Git refuses another user's repository
            os.chown(path, owner, owner)
    return str(directory / "compose.yaml")


@pytest.fixture
def member(tmp_path):
    """The node can see every clone, but under pod security it mounts none."""
    with local_swarm(workers=0) as swarm:
        member = Member(tmp_path)
        invitation = swarm.must("user", "add", "ci", "--role", "edit", "-n", "clones", "--quiet")
        member.run("user", "accept", invitation.strip())
        yield member
    shutil.rmtree(Path(PROJECTS_DIRECTORY, "clones"), ignore_errors=True)


def test_three_checkouts_of_one_commit_restart_nothing(member, tmp_path):
    repository, containers = tmp_path / "repository", set()
    commit(repository)
    for number, (umask, owner) in enumerate(((0o000, 0), (0o022, 501), (0o002, 1000))):
        file = clone(repository, tmp_path / f"clone{number}", umask, owner)
        result = member.run("stack", "deploy", "-c", file, "clones")
        assert "updated" not in result.stdout + result.stderr
        containers.update(docker("ps", "--all", "--quiet", "--filter", "name=clones_db"))

    [container] = containers
    paths = ("/my.cnf", "/conf", "/conf/site.conf", "/conf/start.sh", "/app/index.php")
    modes = docker("exec", container, "stat", "-c", "%a", *paths)
    assert modes == ["644", "755", "644", "755", "666"]
