"""The variables that 0.5 has stored serve commits after an upgrade."""

import pytest

from tests.gitops.servers import Repository
from tests.release.checkout import environment_for, release_tree

pytestmark = [pytest.mark.long, pytest.mark.timeout(400)]

STACK = "services: {web: {image: process, entrypoint: [sleep, '%d'], environment: [KEY]}}"


def test_stored_variables_survive_an_upgrade_and_stay_unreadable(swarm, tmp_path):
    repository = Repository(tmp_path)
    current = dict(swarm.environment)

    def deploy_commit(seconds):
        repository.commit("Change web", {"compose.yaml": STACK % seconds})
        swarm.swarmpy(1, "stack", "follow", "shop", "--now", "--detach")
        deployed = swarm.swarmpy(1, "stack", "export", "--show-values", "shop").stdout
        assert str(seconds) in deployed
        return deployed

    swarm.environment = {**current, **environment_for(release_tree("0.5.0"))}
    swarm.init(1)
    swarm.until_ready(1, managers=1, nodes=1)
    repository.commit("Add web", {"compose.yaml": STACK % 901})
    follow = ("stack", "follow", "shop", str(repository.path), "--detach", "--env-file", "-")
    swarm.swarmpy(1, *follow, stdin="KEY=private")

    swarm.stop(1)
    swarm.environment = current
    swarm.start(1)
    swarm.until_ready(1, managers=1, nodes=1)
    deploy = ("stack", "deploy", "--detach", "-c", str(repository.path / "compose.yaml"), "shop")
    rotate = ("stack", "env", "set", "shop", "KEY=rotated")
    assert "variable KEY" in swarm.swarmpy(1, *deploy, code=2).stderr
    assert "private" in deploy_commit(902)

    listed = swarm.json(1, "stack", "env", "ls", "shop", "--show-values")
    assert listed == [{"name": "KEY", "readable": False, "applied": True, "value": None}]
    swarm.swarmpy(1, *rotate)
    assert "rotated" in deploy_commit(904)
