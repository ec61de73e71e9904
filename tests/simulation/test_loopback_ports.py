"""A loopback port opens only where its service's tasks run, and never keeps one from running."""

import asyncio
import random

import pytest

from swarmpy.core.model.task import is_running
from swarmpy.core.network.loopback import ROOTLESS_ENGINE
from swarmpy.core.network.ports import closed_ports
from swarmpy.core.network.routing import Listener
from swarmpy.manifest.load import load_stack
from swarmpy.pb import control_pb2 as api
from tests.support.fakes.virtual_loop import run
from tests.support.simulator.swarm.simulation import Swarm

PORT = Listener("tcp", 8080, "127.0.0.1")


class Scene:
    def __init__(self, swarm, directory):
        self.swarm, self._file = swarm, directory / "compose.yaml"
        self.nodes = sorted(node.id for node in self.view.nodes)

    @property
    def view(self):
        return self.swarm.newest_view()

    async def submit(self, name, ports="127.0.0.1:8080:80", on="", image="a", deploy="", **options):
        placement = f"placement: {{constraints: [node.id == {on}]}}, " if on else ""
        web = f"image: {image}, ports: ['{ports}'], deploy: {{{placement}{deploy}}}"
        self._file.write_text(f"services: {{web: {{{web}}}}}")
        spec = load_stack([self._file], name=name, environment={}).spec
        request = api.DeployStackRequest(spec=spec, **options)
        return await self.swarm.client().DeployStack(request, timeout=15)

    async def deploy(self, name, *args, **options):
        await self.submit(name, *args, **options)
        await self.swarm.run_for(20)

    async def plan(self, name, *args, **options):
        [forecast] = (await self.submit(name, *args, dry_run=True, **options)).forecasts
        return forecast

    def service(self, stack):
        return self.view.services.resolve(f"{stack}_web")

    def running(self, stack):
        return list(filter(is_running, self.view.tasks.by("service_id", self.service(stack).id)))

    def ids(self, stack):
        return {task.id for task in self.running(stack)}

    def served(self, node, listener=PORT):
        """Return the tasks behind a port of a node, or None if it is not open."""
        tables = self.swarm.hosts[node].loopback_proxy.tables
        endpoints = tables[-1].endpoints.get(listener) if tables else None
        return None if endpoints is None else {one.task_id for one in endpoints}

    def warnings(self, stack):
        return list(closed_ports(self.service(stack), self.view.nodes))


@pytest.fixture
def simulate(tmp_path):
    def simulate(scenario):
        async def main(_rng: random.Random) -> None:
            async with Swarm(1, managers=1, workers=2) as swarm:
                await scenario(Scene(swarm, tmp_path))

        run(main, 1)

    return simulate


def test_the_port_opens_on_the_planned_node_only_and_stays_there(simulate):
    async def scenario(scene):
        forecast = await scene.plan("a")
        await scene.deploy("a")
        [task] = scene.running("a")
        assert forecast.loopback_notes == [f"127.0.0.1:8080 is published only on {task.node_id}"]
        assert not task.status.ports
        for name in scene.nodes:
            host = scene.swarm.hosts[name]
            assert not host.data_plane.tables[-1].endpoints
            assert host.loopback_proxy.running == (name == task.node_id)
        assert scene.served(task.node_id) == {task.id}

        await scene.deploy("a")
        assert scene.ids("a") == {task.id}
        await scene.submit("a", image="b", deploy="update_config: {order: start-first}")
        for _ in range(200):
            await asyncio.sleep(0.1)
            assert scene.served(task.node_id)
        assert scene.served(task.node_id) == scene.ids("a") != {task.id}

        moved = {"ports": "[::1]::53/udp", "image": "b"}
        assert (await scene.plan("a", **moved)).replaced == 1
        await scene.deploy("a", **moved)
        assert scene.served(task.node_id) is None
        assert scene.served(task.node_id, Listener("udp", 30000, "::1")) == scene.ids("a")
        assert not [event for event in scene.view.events if event.reason == "EmptyVolume"]

    simulate(scenario)


def test_replicas_share_a_port_and_the_first_service_on_a_node_keeps_it(simulate):
    async def scenario(scene):
        first, second, _ = scene.nodes
        await scene.deploy("a", on=second)
        await scene.deploy("z", on=first, deploy="replicas: 2")
        assert (scene.served(second), scene.served(first)) == (scene.ids("a"), scene.ids("z"))
        assert len(scene.ids("z")) == 2

        reason = "service z_web publishes this port"
        notes = (await scene.plan("a", on=first)).loopback_notes
        assert notes == [f"127.0.0.1:8080 is not published on {first}: {reason}"]
        await scene.deploy("a", on=first)
        assert [task.node_id for task in scene.running("a")] == [first]
        assert scene.warnings("a") == [f"port 8080/tcp is not open on {first}: {reason}"]
        assert (scene.served(second), scene.warnings("z")) == (None, [])

        before = len(tables := scene.swarm.hosts[first].loopback_proxy.tables)
        await scene.deploy("z", on=first, image="b")
        await scene.deploy("z", on=first, image="c")
        seen = {one.task_id for table in tables[before:] for one in table.endpoints.get(PORT, ())}
        assert scene.served(first) == scene.ids("z")
        assert not seen & scene.ids("a")

        await scene.swarm.client().RemoveStack(api.RemoveStackRequest(stack="z"), timeout=15)
        await scene.swarm.run_for(20)
        assert (scene.served(first), scene.warnings("a")) == (scene.ids("a"), [])

    simulate(scenario)


def test_other_uses_of_the_port_come_first(simulate):
    async def scenario(scene):
        node = scene.nodes[0]
        proxy = scene.swarm.hosts[node].loopback_proxy
        proxy.taken["tcp", 8080] = "in use by nginx"
        await scene.deploy("a", on=node)
        tasks = scene.ids("a")
        assert scene.warnings("a") == [f"port 8080/tcp is not open on {node}: in use by nginx"]
        proxy.taken.clear()
        await scene.swarm.run_for(10)
        assert (scene.served(node), scene.warnings("a")) == (tasks, [])

        await scene.deploy("mesh", "8080:80")
        assert (scene.served(node), scene.warnings("mesh")) == (None, [])
        assert "service mesh_web publishes" in scene.warnings("a")[0]
        assert "service mesh_web publishes" in (await scene.plan("b")).loopback_notes[0]
        assert scene.ids("a") == tasks

    simulate(scenario)


def test_a_node_with_a_rootless_engine_is_avoided_and_says_why_the_port_is_closed(simulate):
    async def scenario(scene):
        usable, rootless, _ = scene.nodes
        scene.swarm.hosts[rootless].runtime.is_rootless = True
        await scene.swarm.until(
            lambda: scene.view.nodes.get(rootless).description.rootless_engine, 120, "it is known"
        )
        await scene.deploy("a", deploy="replicas: 2")
        assert [task.node_id for task in scene.running("a")] == [usable] * 2

        notes = (await scene.plan("b", on=rootless)).loopback_notes
        assert notes == [f"127.0.0.1:8080 is not published on {rootless}: {ROOTLESS_ENGINE}"]
        await scene.deploy("b", on=rootless)
        assert (len(scene.ids("b")), scene.served(rootless)) == (1, None)
        assert scene.view.nodes.get(rootless).status.closed_ports[0].conflict == "engine"
        assert scene.warnings("b") == [
            f"port 8080/tcp is not open on {rootless}: {ROOTLESS_ENGINE}"
        ]

    simulate(scenario)
