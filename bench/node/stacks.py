"""Deploys a large stack into a swarm that already has many services.

The services have no replicas, so only the CLI and the manager are measured.
"""

import json
import tempfile
import time
from collections.abc import Sequence

from bench.node.systems import IMAGE, System, docker_swarm, swarmpy_node
from bench.report import row, title

SETTLE_S = 1.0
"""The daemon's CPU time includes the work of its controllers in this period after the command."""


def deploy(system: System, name: str, count: int, version: str = "1") -> str:
    """Deploy `count` services, of which the first has `version`, and return the cost."""
    services = {
        f"s{number}": {
            "image": IMAGE,
            "environment": {"VERSION": "1" if number else version},
            "deploy": {"replicas": 0},
        }
        for number in range(count)
    }
    subnet = f"10.{100 + sum(name.encode()) % 100}.0.0/16"
    networks = {"default": {"ipam": {"config": [{"subnet": subnet}]}}}
    with tempfile.NamedTemporaryFile("w", suffix=".yaml") as file:
        json.dump({"services": services, "networks": networks}, file)
        file.flush()
        before_s = system.cpu_s()
        cost = system.run(
            "stack", "deploy", "--detach=true", "--resolve-image", "never", "-c", file.name, name
        )
    time.sleep(SETTLE_S)
    return f"{cost}, daemon CPU {(system.cpu_s() - before_s) * 1000:,.0f} ms"


def _measure(system: System, size: int, existing: int) -> None:
    deploy(system, "old", existing)
    row(f"{system.name}: deploy", deploy(system, "new", size))
    row(f"{system.name}: deploy again, unchanged", deploy(system, "new", size))
    row(f"{system.name}: deploy with one changed service", deploy(system, "new", size, "2"))


def stacks(*, quick: bool) -> None:
    size = 30 if quick else 300
    counts: Sequence[int] = (100,) if quick else (100, 1000)
    for existing in counts:
        title(f"A stack of {size} services, in a swarm with {existing} others")
        for start in (swarmpy_node, docker_swarm):
            with start() as system:
                _measure(system, size, existing)
