"""Pruning, automatic image clean-up and the removal of task files, in a simulated swarm."""

import asyncio

from swarmpy.manager.auth.rbac import required_permissions
from swarmpy.pb import control_pb2 as api
from swarmpy.pb.storage_pb2 import GetDiskUsageRequest, PruneNodesRequest, StoredImage
from tests.support.builders import service_spec
from tests.support.fakes.runtime.runtime import FakeRuntime
from tests.support.fakes.virtual_loop import run
from tests.support.simulator.swarm.simulation import Swarm


def simulate(scenario):
    async def main(_rng):
        async with Swarm(1, managers=1, workers=2) as swarm:
            await scenario(swarm, swarm.client())

    run(main, 1)


def on_w1(name, image):
    spec = service_spec(name)
    spec.task.containers[0].image = image
    spec.task.placement.constraints.append("node.hostname == w1")
    return spec


def add_images(runtime, *names, unused_s=0.0):
    for name in names:
        runtime.images[name] = StoredImage(
            id=name, names=[name], pulled=True, size_bytes=10, unused_s=unused_s
        )


def test_prune_spares_rollback_images_and_reports_a_node_that_is_down():
    async def scenario(swarm, client):
        runtime = swarm.hosts["w1"].runtime
        await client.CreateService(api.CreateServiceRequest(spec=on_w1("web", "app:1")))
        await swarm.run_for(10)
        [old] = runtime.running()
        await client.UpdateService(
            api.UpdateServiceRequest(service="web", spec=on_w1("web", "app:2"))
        )
        await swarm.crash("w2")
        await swarm.run_for(30)
        [new] = runtime.running()
        assert runtime.files == {new}, "the files of the old task left before its container"
        add_images(runtime, "app:0", "app:1", "app:2")

        usage = {
            one.hostname: one for one in (await client.GetDiskUsage(GetDiskUsageRequest())).nodes
        }
        assert (usage["w1"].images.count, usage["w1"].images.reclaimable_bytes) == (3, 10)
        assert (usage["w1"].containers.count, usage["w1"].containers.active) == (2, 1)
        assert usage["w2"].errors == ["the node is down"]

        [planned] = (await client.PruneNodes(PruneNodesRequest(nodes=["w1"], dry_run=True))).nodes
        assert (planned.images, planned.task_ids) == (["app:0"], [old])
        assert len(runtime.images) == 3
        request = PruneNodesRequest(nodes=["w1"], keep_containers=True)
        [pruned] = (await client.PruneNodes(request)).nodes
        assert (pruned.images, pruned.task_ids, pruned.reclaimed_bytes) == (["app:0"], [], 10)
        await client.PruneNodes(PruneNodesRequest())
        await swarm.run_for(10)
        assert sorted(runtime.images) == ["app:1", "app:2"]
        assert [container.task_id for container in await runtime.containers()] == [new]
        assert runtime.running() == {new}

        runtime.available = False
        [failed] = (await client.PruneNodes(PruneNodesRequest(nodes=["w1"]))).nodes
        assert failed.errors

    simulate(scenario)


def test_a_rejected_task_leaves_no_files():
    async def scenario(swarm, client):
        spec = on_w1("web", "app:1")
        spec.task.containers[0].labels["fake.image"] = "missing"
        await client.CreateService(api.CreateServiceRequest(spec=spec))
        await swarm.run_for(20)
        assert any("no registry" in task.status.error for task in swarm.stores()["m1"].view.tasks)
        assert swarm.hosts["w1"].runtime.files == set()

    simulate(scenario)


def test_old_images_are_removed_periodically_unless_that_is_disabled(monkeypatch):
    monkeypatch.setattr(FakeRuntime, "engine", "docker 28")

    async def scenario(swarm, client):
        runtime = swarm.hosts["w1"].runtime
        await client.CreateService(api.CreateServiceRequest(spec=on_w1("web", "app:2")))
        add_images(runtime, "app:0", "app:2", unused_s=8 * 86400)
        add_images(runtime, "app:1", unused_s=3600)
        await swarm.run_for(70)
        assert sorted(runtime.images) == ["app:1", "app:2"]
        for disabled, expected in ((True, ["app:1", "app:2"]), (False, ["app:2"])):
            settings = {"image_cleanup": {"disabled": disabled, "max_age_s": 60}}
            await client.UpdateCluster(api.UpdateClusterRequest(settings=settings))
            await swarm.run_for(70 if disabled else 1)
            assert sorted(runtime.images) == expected

    simulate(scenario)


def test_old_images_are_removed_from_an_engine_that_lists_them_slowly(monkeypatch):
    storage = FakeRuntime.storage

    async def slow_storage(runtime, *, measure):
        await asyncio.sleep(45)
        return await storage(runtime, measure=measure)

    monkeypatch.setattr(FakeRuntime, "engine", "docker 28")
    monkeypatch.setattr(FakeRuntime, "storage", slow_storage)

    async def scenario(swarm, _client):
        runtime = swarm.hosts["w1"].runtime
        add_images(runtime, "app:0", unused_s=8 * 86400)
        await swarm.run_for(120)
        assert not runtime.images

    simulate(scenario)


def test_listing_nodes_allows_df_and_only_administrators_prune():
    [read] = required_permissions(None, "GetDiskUsage", GetDiskUsageRequest())
    [prune] = required_permissions(None, "PruneNodes", PruneNodesRequest())
    assert (read.verb, read.resource, prune.verb) == ("list", "nodes", "*")
