"""The variables that 0.5 has stored serve commits after an upgrade."""

import pytest

from swarmpy import __version__
from tests.e2e.cluster import until
from tests.gitops.servers import Repository
from tests.release.checkout import environment_for, release_tree

pytestmark = [pytest.mark.long, pytest.mark.timeout(400)]

STACK = "services: {web: {image: process, entrypoint: [sleep, '%d'], environment: [KEY]}}"


def test_stored_variables_survive_an_upgrade_and_stay_unreadable(swarm, tmp_path):
    repository = Repository(tmp_path)
    current = dict(swarm.environment)
    released = {**current, **environment_for(release_tree("0.5.0"))}

    def versions():
        return {row["description"]["swarmpy_version"] for row in swarm.json(1, "node", "ls")}

    def deploy_commit(seconds):
        repository.commit("Change web", {"compose.yaml": STACK % seconds})
        swarm.swarmpy(1, "stack", "follow", "shop", "--now", "--detach")
        deployed = swarm.swarmpy(1, "stack", "export", "shop").stdout
        assert str(seconds) in deployed
        return deployed

    swarm.environment = released
    swarm.init(1)
    swarm.join(2, "manager")
    swarm.until_ready(1, managers=2, nodes=2)
    repository.commit("Add web", {"compose.yaml": STACK % 901})
    follow = ("stack", "follow", "shop", str(repository.path), "--detach", "--env-file", "-")
    swarm.swarmpy(1, *follow, stdin="KEY=private")

    swarm.environment = current
    deploy = ("stack", "deploy", "--detach", "-c", str(repository.path / "compose.yaml"), "shop")
    rotate = ("stack", "env", "set", "shop", "KEY=rotated")
    for step in (swarm.stop, swarm.start):  # 0.5 cannot run beside this version
        for number in (1, 2):
            step(number)
    swarm.until_ready(1, managers=2, nodes=2)
    until(lambda: versions() == {__version__}, 60, "both nodes have reported their version")
    assert "variable KEY" in swarm.swarmpy(1, *deploy, code=2).stderr
    assert "private" in deploy_commit(902)

    listed = swarm.json(1, "stack", "env", "ls", "shop", "--show-values")
    assert listed == [{"name": "KEY", "readable": False, "value": None}]
    swarm.swarmpy(1, *rotate)
    assert "rotated" in deploy_commit(904)
    assert "variable KEY" in swarm.swarmpy(1, *deploy, code=2, environment=released).stderr
