"""Times a rolling update of 10 replicas with default settings, beside Docker Swarm.

SwarmPy's time is that of `stack deploy`. Swarm's ends when its last task runs, without the monitor
period that its CLI adds. Its service is in no stack, because an overlay network slows its update.
"""

import json
import os
import tempfile
import time
from contextlib import closing
from statistics import median

from docker import APIClient

from bench.node.systems import IMAGE, System, docker_swarm, swarmpy_node, until
from bench.report import row, title

REPLICAS = 10
SERVER = ["sh", "-c", "trap exit TERM; httpd -f -h /tmp & wait"]


def _deploy_s(node: System, version: int) -> float:
    web = {"image": IMAGE, "command": SERVER, "restart": "always", "labels": [f"ours={version}"]}
    with tempfile.NamedTemporaryFile("w", suffix=".yaml") as file:
        json.dump({"services": {"web": {**web, "deploy": {"replicas": REPLICAS}}}}, file)
        file.flush()
        flags = ("--quiet", "--resolve-image", "never", "-c", file.name)
        return node.run("stack", "deploy", *flags, "update").wall_s


def _swarm_s(swarm: System, version: int) -> float:
    label, began_s = f"swarm={version}", time.monotonic()
    create = ("--name=web", f"--replicas={REPLICAS}", f"--container-label={label}", IMAGE, *SERVER)
    arguments = (f"--container-label-add={label}", "web") if version else create
    command = "update" if version else "create"
    swarm.run("service", command, "--detach", "--no-resolve-image", *arguments)
    with closing(APIClient(os.environ["DOCKER_HOST"])) as engine:
        until(lambda: len(engine.containers(filters={"label": label})) == REPLICAS, pause_s=0.1)
    return time.monotonic() - began_s


def update(*, quick: bool) -> None:
    with swarmpy_node() as node, docker_swarm() as swarm:
        versions = range(2 if quick else 4)
        times = [(_deploy_s(node, one), _swarm_s(swarm, one)) for one in versions][1:]
    own_s, peer_s = map(median, zip(*times, strict=True))
    title(f"An update of {REPLICAS} replicas with default settings: SwarmPy, Docker Swarm, ratio")
    row("seconds", f"{own_s:.1f}, {peer_s:.1f}, {own_s / peer_s:.2f}", "<= 0.6")
