"""Real managers: a stack that is larger than gRPC's default message limit, through a follower."""

import hashlib
import json
import sys

from swarmpy import SyncClient
from tests.e2e.control_plane.test_failover import leader_of, three_managers
from tests.e2e.loopback import LoopbackSwarm

CONFIGS = 6


def contents(version: int) -> list[bytes]:
    return [bytes([version, number]) * (1 << 19) for number in range(CONFIGS)]


def deploy(swarm: LoopbackSwarm, number: int, version: int) -> None:
    for at, data in enumerate(contents(version)):
        (swarm.root / f"c{at}").write_bytes(data)
    configs = {f"c{at}": {"file": f"c{at}"} for at in range(CONFIGS)}
    service = {
        "image": "process",
        "entrypoint": [sys.executable, "-c", "import time; time.sleep(3600)"],
        "configs": list(configs),
    }
    file = swarm.root / "stack.json"
    file.write_text(json.dumps({"services": {"web": service}, "configs": configs}))
    swarm.swarmpy(number, "stack", "deploy", "-c", str(file), "big", "--timeout", "60s")


def digests(files) -> set[bytes]:
    return {hashlib.sha256(data).digest() for data in files}


def test_a_large_stack_is_deployed_rolled_back_and_caught_up_with(swarm: LoopbackSwarm) -> None:
    three_managers(swarm)
    with SyncClient.connect(swarm.host(1)) as client:
        assert leader_of(client) == 1
        deploy(swarm, 2, version=1)
        swarm.stop(3)
        deploy(swarm, 2, version=2)
        swarm.start(3)
        client.rollback_stack("big", 1)
        swarm.until_ready(1, managers=3, nodes=3)
        assert leader_of(client) == 1
    swarm.stop(2)  # from here on, a commit needs the manager that missed a deployment
    with SyncClient.connect(swarm.host(3)) as client:
        client.create_config("after", b"x")
        stored = {config.id: config.spec.data for config in client.configs()}
        (service,) = client.stack("big").services
        used = service.spec.task.containers[0].configs
        assert digests(stored[reference.id] for reference in used) == digests(contents(1))
        assert digests(contents(2)) <= digests(stored.values())
