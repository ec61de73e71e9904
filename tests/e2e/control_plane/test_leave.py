"""A manager that leaves does not take the quorum with it."""

import pytest

from tests.e2e.loopback import loopback_swarm

pytestmark = pytest.mark.timeout(300)


@pytest.mark.parametrize(("leaving", "staying"), [(2, 1), (1, 2)], ids=["follower", "leader"])
def test_the_other_of_two_managers_keeps_accepting_changes(leaving, staying):
    with loopback_swarm() as swarm:
        swarm.init(1)
        token = swarm.swarmpy(1, "token", "create", "--role", "manager", "-q").stdout.strip()
        joined = swarm.swarmpy(2, "join", swarm.address(1), "--token", token, *swarm.flags(2))
        assert "two managers" in joined.stderr
        if leaving == 1:
            swarm.until_ready(1, managers=2, nodes=2)
        left = swarm.swarmpy(leaving, "leave", "--force", "--state-dir", str(swarm.dir(leaving)))
        assert "quorum" not in left.stderr
        swarm.swarmpy(staying, "node", "rm", "--force", f"n{leaving}")
        swarm.until_ready(staying, managers=1, nodes=1)
