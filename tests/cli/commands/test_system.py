"""`swarmpy system df` and `prune`."""

import asyncio
import json

import pytest

from swarmpy.agent.storage.requests import REMOVAL_TIME_S
from swarmpy.pb.storage_pb2 import StoredImage


@pytest.fixture(autouse=True)
def runtime(swarm):
    """The runtime of m1. It has two unused images that it pulled, and one that a user built."""
    runtime = swarm.simulation.hosts["m1"].runtime
    for name in ("app:1", "app:2", "own:1"):
        is_pulled = name.startswith("app")
        runtime.images[name] = StoredImage(
            id=name, names=[name], size_bytes=500_000, pulled=is_pulled, unused_s=3600
        )
    return runtime


def test_df_shows_each_node_and_fails_for_one_without_figures(run, swarm, runtime, monkeypatch):
    storage = runtime.storage

    async def with_image_total(*, measure):
        measured = await storage(measure=measure)
        measured.images_bytes = 1_500_000
        return measured

    monkeypatch.setattr(runtime, "storage", with_image_total)
    swarm.call(swarm.simulation.crash, "w1")
    swarm.run_for(60)
    shown = run("system", "df")
    assert shown.exit_code == 1
    assert [" ".join(line.split()) for line in shown.stdout.splitlines()] == [
        "NODE DISK IMAGES CONTAINERS LOGS VOLUMES RECLAIMABLE",
        "m1 50% of 107GB 1.5MB (3) 0B (0) 0B 0B (0) 1MB",
    ]
    assert "node w1: the node is down" in shown.stderr
    one = run("system", "df", "m1", "--format", "json")
    assert one.exit_code == 0
    assert [node["images"]["count"] for node in json.loads(one.stdout)] == [3]


def test_prune_needs_a_confirmation(run, runtime):
    refused = run("system", "prune")
    assert refused.exit_code == 2
    assert "--force" in refused.stderr
    done = run("system", "prune", "-f")
    assert done.exit_code == 0
    assert done.stdout.startswith("m1: removed app:1\nm1: removed app:2\n")
    assert "1MB" in done.stdout
    assert list(runtime.images) == ["own:1"]


def test_prune_continues_on_a_node_that_ran_out_of_time(run, runtime, endpoint, monkeypatch):
    remove_image = runtime.remove_image

    async def remove_slowly(image_id):
        await asyncio.sleep(REMOVAL_TIME_S + 0.1)
        await remove_image(image_id)

    monkeypatch.setattr(runtime, "remove_image", remove_slowly)
    done = run("system", "prune", "-f")
    assert (done.exit_code, endpoint.calls.count("PruneNodes")) == (0, 2)
    assert done.stdout.startswith("m1: removed app:1\nm1: removed app:2\n")
    assert "1MB" in done.stdout
