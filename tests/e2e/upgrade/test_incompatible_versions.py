"""A node or client that is too old, or shares no protocol version, is refused visibly."""

import re
import shutil

import pytest

from tests.e2e.cluster import until
from tests.release.checkout import LATEST, ROOT, environment_for, release_tree

pytestmark = pytest.mark.timeout(240)

STACK = "services: {idle: {image: process, entrypoint: [sleep, '999']}}"


@pytest.fixture(scope="module")
def future(tmp_path_factory):
    """Return the environment for a copy of today's code with only Raft and gossip version 9."""
    tree = tmp_path_factory.mktemp("future")
    shutil.copytree(ROOT / "swarmpy", tree / "swarmpy")
    table = tree / "swarmpy/core/cluster/protocol_versions.py"
    text, count = re.subn(
        r"(RAFT|GOSSIP): VersionRange\(\d+, \d+\)", r"\1: VersionRange(9, 9)", table.read_text()
    )
    assert count == 2
    table.write_text(text)
    return environment_for(tree)


def doctor(swarm, number):
    return swarm.swarmpy(number, "doctor", "--state-dir", str(swarm.dir(number)), code=1).stdout


def test_node_ls_and_doctor_show_an_incompatible_manager(swarm, future):
    swarm.init(1)
    swarm.join(2, "manager")
    swarm.join(3, "manager")
    swarm.until_ready(1, managers=3, nodes=3)

    swarm.stop(3)
    swarm.environment = future
    swarm.start(3)
    swarm.environment = {}

    def listing():
        return swarm.swarmpy(1, "node", "ls", code=None)

    until(lambda: "down (incompatible version)" in listing().stdout, 60, "n3 is refused")
    reason = "node n3 supports raft version 9, the leader supports version 1"
    assert reason in listing().stderr
    assert reason in doctor(swarm, 1)
    until(lambda: reason in doctor(swarm, 3), 60, "doctor on the refused node shows the reason")
    until(lambda: "raft_peer_incompatible" in swarm.log_tail(3, 1000), 60, "the error is logged")
    swarm.swarmpy(2, "config", "create", "written-meanwhile", "-", stdin="x")

    swarm.stop(3)
    swarm.start(3)
    swarm.until_ready(1, managers=3, nodes=3)
    assert listing().stderr == ""


def test_an_incompatible_node_cannot_join_and_does_not_use_up_the_token(swarm, future):
    swarm.init(1)
    token = swarm.swarmpy(1, "token", "create", "--role", "manager", "-q").stdout.strip()
    args = ("join", f"{swarm.address(1)}:2377", "--token", token, *swarm.flags(2))
    refused = swarm.swarmpy(2, *args, environment=future, code=1)
    assert "the joining node supports raft version 9" in refused.stderr
    assert len(swarm.json(1, "node", "ls")) == 1
    assert [row["uses_left"] for row in swarm.json(1, "token", "ls")] == [1]


def test_a_worker_and_a_client_of_0_6_are_refused_until_they_are_upgraded(swarm):
    swarm.environment = old = environment_for(release_tree("0.6.0"))
    swarm.init(1)
    swarm.join(2, "worker")
    swarm.until_ready(1, managers=1, nodes=2)
    swarm.stop(1)
    swarm.environment = {}
    swarm.start(1)

    def listing():
        return swarm.swarmpy(1, "node", "ls", code=None)

    until(lambda: "down (incompatible version)" in listing().stdout, 60, "n2 is refused")
    assert "node n2 runs a version of SwarmPy before 0.7" in listing().stderr
    until(lambda: "before 0.7" in swarm.log_tail(2, 1000), 60, "the worker logs the reason")

    token = swarm.swarmpy(1, "token", "create", "-q").stdout.strip()
    args = ("join", f"{swarm.address(1)}:2377", "--token", token, *swarm.flags(3))
    refused = swarm.swarmpy(3, *args, environment=old, code=1)
    assert "before 0.7" in refused.stderr
    assert "install.sh" in refused.stderr

    deploy = ("stack", "deploy", "--detach", "--resolve-image", "never", "-c", "-", "shop")
    refused = swarm.swarmpy(1, *deploy, stdin=STACK, environment=old, code=1)
    assert refused.stderr.count("upgrade the client") == 1
    assert swarm.json(1, "stack", "ls") == []
    swarm.swarmpy(1, *deploy, stdin=STACK, environment=environment_for(release_tree(LATEST)))

    swarm.stop(2)
    swarm.start(2)
    swarm.until_ready(1, managers=1, nodes=2)


def test_a_manager_that_is_downgraded_while_it_misses_a_first_use_stops(swarm, tmp_path):
    shutil.copytree(ROOT / "swarmpy", tmp_path / "swarmpy")
    with (tmp_path / "swarmpy/core/cluster/capabilities.py").open("a") as registry:
        registry.write('_register("later", "create a config", tables=("configs",))\n')
    swarm.environment = later = environment_for(tmp_path)
    swarm.init(1)
    swarm.join(2, "manager")
    swarm.join(3, "manager")
    swarm.until_ready(1, managers=3, nodes=3)
    swarm.kill(3)
    swarm.until_ready(1, managers=2, nodes=2)

    swarm.swarmpy(1, "config", "create", "first-use", "-", stdin="x")

    swarm.environment = {}
    assert "this version of SwarmPy lacks: later" in swarm.run_expecting_failure(3)
    swarm.environment = later
    swarm.start(3)
    swarm.until_ready(1, managers=3, nodes=3)
