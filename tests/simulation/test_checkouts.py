"""Project files from checkouts with other modes and owners, and for a node with a slow disk."""

import asyncio

import grpc
import pytest

from swarmpy.core.storage.binds import plan
from swarmpy.core.storage.binds.deployed import content_of
from swarmpy.core.storage.binds.tree import DISK_WAIT_S
from swarmpy.manifest.load import load_stack
from swarmpy.pb.specs_pb2 import StackSpec
from tests.simulation.test_bind_mounts import simulate

pytestmark = pytest.mark.slow

__all__ = ["simulate"]

SHOP = """
services:
  db: {image: "db:1", volumes: ["./conf/site:/my.cnf"]}
  replica: {image: "replica:1", volumes: ["./conf/site:/my.cnf:ro"]}
  web: {image: "web:1", volumes: ["./conf:/conf:ro"]}
  api: {image: "api:1", volumes: ["./conf:/conf:ro"]}
"""
ALL = ["shop_api", "shop_db", "shop_replica", "shop_web"]
WRITABLE = "services: {web: {image: app, volumes: ['./conf:/conf']}}"


async def deploy(shop, directory, umask, owner, text=SHOP):
    """Return the changed services, and the number of the revision."""
    (directory / "compose.yaml").write_text(text)
    loaded = load_stack([directory / "compose.yaml"], name="shop", environment={})
    for entry in (one for source in loaded.bind_sources for one in source.content.entries):
        entry.mode = (0o777 if entry.directory else 0o666) & ~umask
        entry.uid = entry.gid = owner
    response, changed = await shop.send(spec=loaded.spec, bind_sources=loaded.bind_sources)
    return sorted(changed), response.revision


def mounted(shop, name):
    """Return the mode and the owner of the file that a service has."""
    view = shop.swarm.newest_view()
    [reference] = view.services.resolve(f"shop_{name}").spec.task.containers[0].secrets
    file = content_of(view.secrets.get(reference.id), reference).entries[-1]
    return file.mode, file.uid


def test_another_umask_or_owner_changes_nothing(simulate, tmp_path):
    async def scenario(shop):
        assert await deploy(shop, tmp_path, 0o000, 1000) == (ALL, 1)
        for umask, owner in ((0o022, 0), (0o002, 501), (0o000, 1000)):
            assert await deploy(shop, tmp_path, umask, owner) == ([], 1)
        assert await deploy(shop, tmp_path, 0o002, 7, SHOP.replace(":1", ":2")) == (ALL, 2)
        assert mounted(shop, "db") == mounted(shop, "web") == (0o644, 1000)

        shop.configure("two")
        await deploy(shop, tmp_path, 0o000, 7)
        assert mounted(shop, "db") == mounted(shop, "web") == (0o644, 7)

    simulate(scenario)


def test_the_owner_of_a_private_file_counts(simulate, tmp_path):
    async def scenario(shop):
        await deploy(shop, tmp_path, 0o022, 1000)
        assert await deploy(shop, tmp_path, 0o027, 1000) == (ALL, 2)
        assert await deploy(shop, tmp_path, 0o007, 1000) == ([], 2)
        assert await deploy(shop, tmp_path, 0o027, 999) == (ALL, 3)
        assert mounted(shop, "db") == mounted(shop, "web") == (0o640, 999)

    simulate(scenario)


def test_what_0_7_has_deployed_loses_its_write_bits_with_the_next_update(simulate, tmp_path):
    async def scenario(shop):
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(plan, "remove_shared_write_bits", lambda _tree: None)
            await deploy(shop, tmp_path, 0o000, 0)
        for umask, owner in ((0o000, 0), (0o022, 1000)):
            assert await deploy(shop, tmp_path, umask, owner) == ([], 1)

        text = SHOP.replace("db:1", "db:2").replace("web:1", "web:2")
        assert await deploy(shop, tmp_path, 0o000, 0, text) == (["shop_db", "shop_web"], 2)
        assert [mounted(shop, one)[0] for one in ("db", "replica", "api")] == [0o644, 0o666, 0o666]
        assert await deploy(shop, tmp_path, 0o000, 0, text) == ([], 2)

        await deploy(shop, tmp_path, 0o000, 0, SHOP.replace(":1", ":3"))
        assert {mounted(shop, one.removeprefix("shop_")) for one in ALL} == {(0o644, 0)}
        await shop.send(spec=StackSpec(name="shop"), revision=2)
        assert mounted(shop, "replica") == mounted(shop, "web") == (0o666, 0)

    simulate(scenario)


def slow_down(shop, method, delay_s, on_call=lambda _host: None):
    def delayed(host, original):
        async def call(request):
            on_call(host)
            await asyncio.sleep(delay_s)
            return await original(request)

        return call

    for host in shop.swarm.hosts.values():
        setattr(host.runtime, method, delayed(host, getattr(host.runtime, method)))


def test_a_deployment_waits_for_a_slow_disk(simulate):
    async def scenario(shop):
        slow_down(shop, "create_path", 20)
        assert (await shop.deploy(WRITABLE))[1] == ["shop_web"]
        slow_down(shop, "deliver", 20)
        shop.configure("two")
        response, changed = await shop.deploy(WRITABLE, reads_findings=True)
        assert changed == ["shop_web"]
        assert "FilesDelivered" in {one.code for one in response.findings}

    simulate(scenario)


@pytest.mark.parametrize("crashes", [True, False])
def test_the_wait_ends_if_the_node_is_lost_or_its_disk_hangs(simulate, crashes):
    async def scenario(shop):
        loop, asked = asyncio.get_running_loop(), asyncio.Queue()
        slow_down(shop, "create_path", 2 * DISK_WAIT_S, asked.put_nowait)
        on_worker = "]}}", "], deploy: {placement: {constraints: [node.role==worker]}}}}"
        started_s = loop.time()
        deployment = asyncio.create_task(shop.deploy(WRITABLE.replace(*on_worker)))
        host = await asked.get()
        if crashes:
            await shop.swarm.crash(host.name)
        with pytest.raises(grpc.aio.AioRpcError, match="did not respond in time"):
            await deployment
        assert (loop.time() - started_s < DISK_WAIT_S) == crashes

    simulate(scenario)
