"""What users see of a node after its demotion, with real daemons."""

import pytest

from tests.e2e.cluster import until
from tests.e2e.loopback import LoopbackSwarm

pytestmark = pytest.mark.timeout(240)


def test_a_demoted_manager_is_listed_as_a_worker_even_if_it_is_down(swarm: LoopbackSwarm) -> None:
    def roles() -> dict[str, str]:
        return {row["description"]["hostname"]: row["role"] for row in swarm.json(1, "node", "ls")}

    swarm.init(1)
    swarm.join(2, "manager")
    swarm.join(3, "manager")
    swarm.until_ready(1, 3, 3)
    swarm.kill(3)
    until(lambda: "(unreachable)" in swarm.swarmpy(1, "node", "ls").stdout, 60, "n3 is down")
    swarm.swarmpy(1, "node", "demote", "n3", "n2")
    until(lambda: not (swarm.dir(2) / "raft").exists(), 60, "n2 runs as a worker")
    expected = {"n1": "manager", "n2": "worker", "n3": "worker"}
    until(lambda: roles() == expected, 30, "both are listed as workers")

    swarm.start(3)
    until(lambda: not (swarm.dir(3) / "raft").exists(), 60, "n3 runs as a worker")
    assert roles() == expected

    swarm.swarmpy(1, "node", "promote", "n2")
    until(lambda: roles() == expected | {"n2": "manager"}, 60, "n2 is a manager again")
