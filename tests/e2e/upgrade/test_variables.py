"""The variables that 0.5 has stored serve commits before, during and after an upgrade."""

import pytest

from tests.gitops.servers import Repository
from tests.release.checkout import environment_for, release_tree

pytestmark = [pytest.mark.long, pytest.mark.timeout(400)]

STACK = "services: {web: {image: process, entrypoint: [sleep, '%d'], environment: [KEY]}}"


def test_stored_variables_survive_a_rolling_upgrade_and_stay_unreadable(swarm, tmp_path):
    repository = Repository(tmp_path)
    current = dict(swarm.environment)
    released = {**current, **environment_for(release_tree("0.5.0"))}

    def upgrade(number):
        swarm.stop(number)
        swarm.start(number)
        swarm.until_ready(number, managers=2, nodes=2)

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
    for number in (1, 2):
        assert "variable KEY" in swarm.swarmpy(1, *deploy, code=2).stderr
        assert "upgrade" in swarm.swarmpy(1, *rotate, code=1).stderr
        upgrade(number)
        assert "private" in deploy_commit(901 + number)

    listed = swarm.json(1, "stack", "env", "ls", "shop", "--show-values")
    assert listed == [{"name": "KEY", "readable": False, "value": None}]
    swarm.swarmpy(1, *rotate)
    assert "rotated" in deploy_commit(904)
    assert "variable KEY" in swarm.swarmpy(1, *deploy, code=2, environment=released).stderr
