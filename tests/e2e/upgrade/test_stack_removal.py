"""A leader of the last release removes more with a stack, so the client checks first."""

import pytest

from tests.release.checkout import LATEST, environment_for, release_tree

pytestmark = pytest.mark.timeout(300)

STACK = "services: {web: {image: process, entrypoint: [sleep, '900']}}"


def test_a_secret_that_is_not_from_the_file_survives_under_both_leaders(swarm):
    current = dict(swarm.environment)
    swarm.environment = {**current, **environment_for(release_tree(LATEST))}
    swarm.init(1)
    swarm.until_ready(1, managers=1, nodes=1)
    swarm.environment = current
    swarm.swarmpy(1, "stack", "deploy", "--detach", "-c", "-", "shop", stdin=STACK)
    swarm.swarmpy(1, "secret", "create", "--stack", "shop", "key", "-", stdin="only copy")

    assert "would also remove shop_key" in swarm.swarmpy(1, "stack", "rm", "shop", code=1).stderr
    assert "shop_web" in swarm.swarmpy(1, "service", "ls").stdout

    swarm.stop(1)
    swarm.start(1)
    swarm.until_ready(1, managers=1, nodes=1)
    swarm.swarmpy(1, "stack", "rm", "shop")
    assert "shop_web" not in swarm.swarmpy(1, "service", "ls").stdout
    assert "shop_key" in swarm.swarmpy(1, "secret", "ls").stdout
