"""A worker's state directory opens after an upgrade with all nodes stopped."""

import pytest

from swarmpy import __version__
from tests.release.checkout import LATEST, RELEASES, environment_for, release_tree

pytestmark = pytest.mark.timeout(240)


@pytest.mark.parametrize("release", [one for one in RELEASES if one != LATEST])
def test_a_worker_of_an_old_release_returns_after_its_manager(swarm, release):
    swarm.environment = environment_for(release_tree(release))
    swarm.init(1)
    swarm.join(2, "worker")
    swarm.until_ready(1, managers=1, nodes=2)
    node_ids = [node["id"] for node in swarm.json(1, "node", "ls")]
    swarm.stop(1)
    swarm.stop(2)

    swarm.environment = {}
    swarm.start(1)
    swarm.start(2)
    swarm.until_ready(1, managers=1, nodes=2)
    nodes = swarm.json(1, "node", "ls")
    versions = {node["id"]: node["description"]["swarmpy_version"] for node in nodes}
    assert versions == dict.fromkeys(node_ids, __version__)
