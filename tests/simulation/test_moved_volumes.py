"""Updates to an image that has its VOLUME at another path."""

import pytest

from swarmpy.core.model.task import is_running
from swarmpy.pb import control_pb2 as api
from swarmpy.pb.specs_pb2 import StackSpec
from tests.simulation.test_bind_mounts import simulate
from tests.simulation.test_project_edits import deploy

__all__ = ["simulate"]

OLD, NEW = "/store/data", "/store"
VOLUMES = {1: OLD, 2: NEW}
KEEP = f"volumes: [{OLD}]"
GIVE_UP = f"x-swarmpy: {{data: {{{OLD}: disposable}}}}"


def store(version, more=""):
    image = f"image: 'store:{version}', environment: {{fake.volumes: {VOLUMES[version]}}}"
    return f"services: {{db: {{{image}, {more}}}}}"


def running(shop):
    return list(filter(is_running, shop.tasks("shop_db")))


def files(shop, path):
    task = running(shop)[0]
    return shop.swarm.hosts[task.node_id].runtime.files_at(task.id, path)


def failure(shop):
    return shop.swarm.newest_view().services.resolve("shop_db").rollout.message


@pytest.mark.accepts("StartsEmpty")
@pytest.mark.sample(2)
@pytest.mark.parametrize(
    "more",
    [
        "",
        "deploy: {mode: global}",
        "deploy: {replicas: 3}",
        "x-swarmpy: {containers: {side: {image: app}}}",
        "deploy: {update_config: {order: start-first}}",
    ],
)
def test_the_update_fails_before_an_old_task_stops(simulate, more):
    async def scenario(shop):
        await deploy(shop, store(1, more))
        files(shop, OLD)["row"] = b"1"
        before = [task.id for task in running(shop)]
        for rolls_back in (True, False):
            await deploy(shop, store(2, more), rollback_on_failure=rolls_back)
            assert [task.id for task in running(shop)] == before
        assert f"add {OLD} to the service's volumes" in failure(shop)
        assert GIVE_UP in failure(shop)

    simulate(scenario)


@pytest.mark.parametrize("way", [KEEP, GIVE_UP])
def test_both_ways_forward_work(simulate, way):
    async def scenario(shop):
        await deploy(shop, store(1))
        files(shop, OLD)["row"] = b"1"
        await deploy(shop, store(2))
        await deploy(shop, store(2, way))
        [task] = running(shop)
        assert (task.spec.containers[0].image, task.status.warnings) == ("store:2", [])
        if way == KEEP:
            assert files(shop, OLD) == {"row": b"1"}

    simulate(scenario)


def test_a_stopped_service_does_not_start_without_its_files(simulate):
    async def scenario(shop):
        await deploy(shop, store(1))
        files(shop, OLD)["row"] = b"1"
        await shop.swarm.client().SetStopped(api.SetStoppedRequest(stack="shop", stopped=True))
        await shop.swarm.run_for(15)
        await deploy(shop, store(2))
        await shop.swarm.client().SetStopped(api.SetStoppedRequest(stack="shop", stopped=False))
        await shop.swarm.run_for(200)
        assert any(GIVE_UP in task.status.error for task in shop.tasks("shop_db"))
        assert "store:2" not in {task.spec.containers[0].image for task in running(shop)}
        await deploy(shop, store(2, KEEP))
        assert files(shop, OLD) == {"row": b"1"}

    simulate(scenario)


@pytest.mark.slow
@pytest.mark.parametrize("written", [{}, {"row": b"2"}])
def test_a_rollback_may_leave_a_volume_and_later_updates_do_not_require_it(simulate, written):
    async def scenario(shop):
        await deploy(shop, store(1))
        await deploy(shop, store(2))
        files(shop, NEW).update(written)
        await shop.swarm.run_for(700 if written else 0)  # beyond its probation
        await shop.send(spec=StackSpec(name="shop"), revision=1)
        [task] = running(shop)
        assert task.spec.containers[0].image == "store:1"
        assert any(NEW in text for text in task.status.warnings) == bool(written)

        await deploy(shop, store(1, "user: other"))
        assert [task.spec.containers[0].user for task in running(shop)] == ["other"]
        named = store(2, f"volumes: ['data:{NEW}']") + "\nvolumes: {data: }"
        _, found = await deploy(shop, named, dry_run=True)
        assert ("AnonymousDataLeft" in found) == bool(written)

    simulate(scenario)
