"""Bind directories and project files through the life of a stack, in a whole swarm."""

from __future__ import annotations

import grpc
import pytest

from swarmpy.core.model.task import is_running
from swarmpy.kubernetes.decode.load import load_objects
from swarmpy.manifest.load import load_stack
from swarmpy.pb import control_pb2 as api
from swarmpy.pb.specs_pb2 import StackSpec
from swarmpy.pb.types_pb2 import AVAILABILITY_DRAIN
from swarmpy.testing.simulation import Swarm
from swarmpy.testing.virtual_loop import run

DATA = "/var/lib/swarmpy-projects/shop/data"
SHOP = """
services:
  db: {image: app, volumes: ["./data:/data"], deploy: {replicas: 2}}
  web: {image: app, volumes: ["./conf:/etc/web:ro"]}
"""
BASELINE = """
apiVersion: v1
kind: Namespace
metadata: {name: shop, labels: {pod-security.kubernetes.io/enforce: baseline}}
"""


class Shop:
    def __init__(self, swarm, directory):
        self.swarm, self._directory = swarm, directory
        for host in swarm.hosts.values():
            host.runtime.has_other_paths = False
        (directory / "conf").mkdir()
        self.configure("one")

    def configure(self, text):
        (self._directory / "conf/site").write_text(text)

    async def deploy(self, text=SHOP, **fields):
        file = self._directory / "compose.yaml"
        file.write_text(text)
        loaded = load_stack([file], name="shop", environment={})
        return await self.send(spec=loaded.spec, bind_sources=loaded.bind_sources, **fields)

    async def send(self, **fields):
        """Return the response, and the names of the services that change."""
        response = await self.swarm.client().DeployStack(api.DeployStackRequest(**fields))
        await self.swarm.run_for(0 if fields.get("dry_run") else 15)
        changes = (one for one in response.changes if one.action != "unchanged")
        return response, [one.name for one in changes if one.kind == "service"]

    def created(self):
        hosts = self.swarm.hosts.values()
        return {host.name: list(host.runtime.paths) for host in hosts if host.runtime.paths}

    def tasks(self, name):
        return [task for task in self.swarm.newest_view().tasks if task.service_name == name]

    def db_nodes(self):
        return [task.node_id for task in self.tasks("shop_db") if is_running(task)]


@pytest.fixture
def simulate(tmp_path):
    def simulate(scenario):
        async def main(_rng):
            async with Swarm(1, managers=1, workers=3) as swarm:
                await scenario(Shop(swarm, tmp_path))

        run(main, 1)

    return simulate


def test_data_stays_on_its_node_while_project_files_roll_and_roll_back(simulate):
    async def scenario(shop):
        planned, _ = await shop.deploy(dry_run=True)
        assert shop.created() == {}
        deployed, _ = await shop.deploy()
        [(node, paths)] = shop.created().items()
        assert (paths, shop.db_nodes()) == ([DATA], [node, node])
        assert planned.bind_notes == deployed.bind_notes
        assert {one.service: dict(one.nodes) for one in planned.forecasts}["shop_db"] == {node: 2}
        assert (await shop.deploy())[1] == []

        shop.configure("two")
        assert (await shop.deploy())[1] == ["shop_web"]
        assert (await shop.send(spec=StackSpec(name="shop"), revision=1))[1] == ["shop_web"]
        [web] = filter(is_running, shop.tasks("shop_web"))
        [secret] = shop.swarm.hosts[web.node_id].runtime.prepared[web.id].secrets.values()
        assert b"one" in next(iter(secret.spec.entries.values()))

        await shop.swarm.client().RemoveStack(api.RemoveStackRequest(stack="shop", volumes=True))
        await shop.swarm.run_for(15)
        await shop.deploy()
        assert (shop.created(), shop.db_nodes()) == ({node: [DATA]}, [node, node])

        drain = api.UpdateNodeRequest(node=node, availability=AVAILABILITY_DRAIN)
        await shop.swarm.client().UpdateNode(drain)
        await shop.swarm.run_for(15)
        assert set(shop.db_nodes()) <= {node}
        [event] = (one for one in shop.swarm.newest_view().events if one.reason == "DataStays")
        assert event.message == f"tasks that use {DATA} wait until this node is active again"
        assert any(DATA in task.pending_reason for task in shop.tasks("shop_db"))

        shop.swarm.hosts[node].runtime.paths.clear()
        assert ((await shop.deploy())[1], shop.created()) == ([], {})

    simulate(scenario)


def test_a_refused_deployment_creates_nothing(simulate):
    async def scenario(shop):
        with pytest.raises(grpc.aio.AioRpcError, match="network 'absent' not found"):
            await shop.deploy(SHOP + "networks: {default: {name: absent, external: true}}")
        await shop.swarm.client().ApplyObjects(load_objects([("ns", BASELINE)]).builder.request())
        for source in ("./data", "/srv/data"):
            with pytest.raises(grpc.aio.AioRpcError, match="violates PodSecurity"):
                await shop.deploy(SHOP.replace("./data", source))
        await shop.deploy(SHOP.replace("./data:", ""))
        assert any(map(is_running, shop.tasks("shop_web")))
        assert shop.created() == {}

    simulate(scenario)
