"""500 deployments, each with a new image and a new secret, use bounded disk, memory and files.

Run it with `pytest -s` to see the figures.
"""

import contextlib
import random
import subprocess
import time
from pathlib import Path

import psutil
import pytest
from docker import APIClient

from swarmpy import SyncClient
from swarmpy.core.orchestrator.restart import history_needed
from swarmpy.manager.metric_history.periods import STEPS
from swarmpy.manifest.load import load_stack
from swarmpy.pb.specs_pb2 import ClusterSpec, TaskSpec
from swarmpy.runtime.disk_space import tree_bytes
from tests.e2e.cluster import until
from tests.e2e.local_swarm import ENGINE, local_swarm
from tests.manager.metric_history.month import write_month
from tests.support.servers.registry import Registry, serving

pytestmark = [pytest.mark.engine, pytest.mark.timeout(3600)]

STACKS = [f"soak{number}" for number in range(5)]
ROUNDS, ROUNDS_PER_SAMPLE = 100, 20
TASKS_PER_SLOT = history_needed(TaskSpec().restart) + 1
"""The restart back-off keeps more tasks, and so more images, than there are revisions."""
MB = 1_000_000
STACK = """
services:
  web:
    image: $IMAGE
    command: [sh, -c, "echo started; exec sleep 3600"]
    stop_grace_period: 0s
    network_mode: none
    secrets: [key]
    deploy: {update_config: {monitor: 100ms}}
secrets: {key: {file: ./key}}
"""


def test_500_deployments_stay_within_bounds(tmp_path):
    registry, file, samples = Registry(), tmp_path / "stack.yaml", []
    file.write_text(STACK)
    with (
        local_swarm(workers=0) as swarm,
        serving(registry) as host,
        SyncClient.connect(swarm.host(1)) as client,
        contextlib.closing(APIClient(ENGINE)) as engine,
    ):
        argv = ["docker", "-H", ENGINE, "save", "swarmpy/hello:1"]
        saved = subprocess.run(argv, capture_output=True, check=True).stdout
        node, daemon = swarm.nodes[0], psutil.Process(swarm.pid(1))
        history_dir = node.state_dir / "metric-history"
        write_month(history_dir, time.time_ns() // 1_000_000, STACKS, [node.node_id])  # it is full
        own_images = len(engine.images())
        retained = node.state_dir / "retained-logs"

        def deploy(name, version):
            layer = random.Random(f"{name} {version}").randbytes(100_000)
            registry.put(name, str(version), saved, layer=layer)
            (tmp_path / "key").write_text(f"{name} {version}")
            environment = {"IMAGE": f"{host}/{name}:{version}"}
            spec = load_stack([file], name=name, environment=environment).spec
            client.deploy(spec, image_digests=client.resolve_stack_images(spec).digests)

        def is_cleaned_up():
            time.sleep(5)  # a listing keeps the engine busy, which delays the removals
            if len(engine.images()) - own_images > len(STACKS) * TASKS_PER_SLOT:
                return False
            [left] = client.prune(dry_run=True, keep_containers=True)
            return not left.images and not left.errors

        for version in range(1, ROUNDS + 1):
            for name in STACKS:
                deploy(name, version)
            for name in STACKS:
                client.wait_done(stack=name, timeout_s=300, steady_s=0)
            if version % ROUNDS_PER_SAMPLE == 0:
                assert list(retained.glob("*/*.log"))
                client.update_cluster(ClusterSpec(log_retention_s=1))
                until(lambda: not list(retained.glob("*/*.log")), 120, "the logs have expired")
                client.update_cluster(ClusterSpec(log_retention_s=3600))
                # A changed policy is applied at once.
                client.update_cluster(ClusterSpec(image_cleanup={"max_age_s": 1 + version / 1000}))
                until(is_cleaned_up, 600, "the images of expired revisions are gone")
                samples.append(
                    {
                        "deployments": version * len(STACKS),
                        "images": len(engine.images()) - own_images,
                        "containers": len(node.containers(ended=True)),
                        "secrets": len(list(Path("/dev/shm").glob(f"swarmpy-*-{node.node_id}/*"))),
                        "engine_bytes": disk_bytes(engine.info()["DockerRootDir"]),
                        "state_bytes": tree_bytes(node.state_dir),
                        "retained_log_bytes": tree_bytes(retained),
                        "rss_bytes": daemon.memory_info().rss,
                        "descriptors": daemon.num_fds(),
                        "threads": daemon.num_threads(),
                        "sample_files": len(list(history_dir.glob(f"{STEPS[0].step_ms}-*"))),
                        "history_bytes": tree_bytes(history_dir),
                    }
                )
                print(samples[-1], flush=True)
        for name in STACKS:
            client.remove_stack(name)
        until(lambda: not node.containers(ended=True), 120, "the containers are gone")
        until(lambda: not list(retained.iterdir()), 120, "the retained logs are gone")
        until(lambda: client.prune() and len(engine.images()) == own_images, 120, "all is pruned")

    warm, last = samples[1], samples[-1]
    assert last["images"] <= len(STACKS) * TASKS_PER_SLOT
    assert last["containers"] <= len(STACKS) * TASKS_PER_SLOT
    assert last["secrets"] == len(STACKS)
    assert last["engine_bytes"] <= warm["engine_bytes"] + 10 * MB, "the new layers total 60 MB"
    assert last["state_bytes"] <= 100 * MB
    assert last["retained_log_bytes"] <= warm["retained_log_bytes"] + 10_000
    assert last["rss_bytes"] <= warm["rss_bytes"] + 20 * MB
    assert last["descriptors"] <= warm["descriptors"] + 10
    assert last["threads"] <= warm["threads"] + 10
    assert last["sample_files"] <= STEPS[0].files_max + 1, "one is written before one is deleted"
    assert last["history_bytes"] <= warm["history_bytes"] + 50_000


def disk_bytes(path):
    listed = subprocess.run(["du", "-sxB1", path], capture_output=True, text=True, check=False)
    return int(listed.stdout.split()[0])
