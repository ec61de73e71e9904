"""Bind directories and project files through the life of a stack, in a whole swarm."""

import grpc
import pytest

from swarmpy.core.findings.finding import is_risk
from swarmpy.core.model.task import is_running
from swarmpy.kubernetes.decode.load import load_objects
from swarmpy.manifest.load import load_stack
from swarmpy.pb import control_pb2 as api
from swarmpy.pb.binds_pb2 import PATH_STATE_PRESENT
from swarmpy.pb.specs_pb2 import StackSpec
from swarmpy.pb.types_pb2 import AVAILABILITY_DRAIN
from tests.support.fakes.virtual_loop import run
from tests.support.simulator.swarm.simulation import Swarm

DATA = "/var/lib/swarmpy-projects/shop/data"
SHOP = """
services:
  db: {image: app, volumes: ["./data:/data"], deploy: {replicas: 2}}
  web: {image: app, volumes: ["./conf:/etc/web:ro"]}
"""
FOR_COMPOSE = "for Docker Compose there, use this path as the mount's source"
BASELINE = """
apiVersion: v1
kind: Namespace
metadata: {name: shop, labels: {pod-security.kubernetes.io/enforce: baseline}}
"""


class Shop:
    def __init__(self, swarm, directory):
        self.swarm = swarm
        for host in swarm.hosts.values():
            host.runtime.has_other_paths = False
        self.use_checkout(directory)

    def use_checkout(self, directory):
        self._directory = directory
        (directory / "conf").mkdir(parents=True)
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

    async def remove(self):
        response = await self.swarm.client().RemoveStack(api.RemoveStackRequest(stack="shop"))
        await self.swarm.run_for(15)
        return response.bind_notes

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


def test_a_client_that_sends_no_bind_sources_keeps_the_mounts(simulate, tmp_path):
    text = SHOP + '  api: {image: app, volumes: ["./conf/site:/site:ro"]}\n'

    async def scenario(shop):
        await shop.deploy(text)
        created = shop.created()
        for directory in (tmp_path, tmp_path / "other"):
            directory.mkdir(exist_ok=True)
            (directory / "compose.yaml").write_text(text)
            spec = load_stack([directory / "compose.yaml"], name="shop", environment={}).spec
            response, _ = await shop.send(spec=spec)
            assert {one.action for one in response.changes} == {"unchanged"}
        assert ((await shop.deploy(text))[1], shop.created()) == ([], created)

    simulate(scenario)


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
        await shop.swarm.run_for(30)
        [target] = (x.name for x in shop.swarm.hosts.values() if DATA in x.runtime.directories)
        assert (target != node, shop.db_nodes()) == (True, [target, target])

        shop.swarm.hosts[target].runtime.directories.clear()
        assert ((await shop.deploy())[1], shop.created()) == ([], {})

    simulate(scenario)


@pytest.mark.accepts("RemovedWithData")
def test_a_removed_stack_names_its_directories_and_another_checkout_finds_them(simulate, tmp_path):
    async def scenario(shop):
        host, data = shop.swarm.hosts["w1"], str(tmp_path / "data")
        host.runtime.paths[str(tmp_path / "compose.yaml")] = PATH_STATE_PRESENT
        await shop.deploy()
        host.runtime.paths[data] = PATH_STATE_PRESENT
        await shop.deploy("services: {web: {image: app}}")
        assert await shop.remove() == [f"bind directory {data} stays on {host.name}; {FOR_COMPOSE}"]

        before = shop.created()
        shop.use_checkout(tmp_path / "other")
        deployed, _ = await shop.deploy()
        assert (shop.created(), shop.db_nodes()) == (before, [host.name] * 2)
        assert f"./data is used as it exists at {data} on {host.name}" in deployed.bind_notes[1]

    simulate(scenario)


def test_the_directories_of_a_stack_that_was_deployed_without_a_plan_are_named(simulate):
    async def scenario(shop):
        for host in shop.swarm.hosts.values():
            host.runtime.has_other_paths = True
        mounts = "'/old/data:/d', '/old/conf:/c:ro', '/run/app.sock:/s'"
        await shop.deploy(f"services: {{db: {{image: app, volumes: [{mounts}]}}}}")
        [node] = shop.db_nodes()
        assert await shop.remove() == [f"bind directory /old/data stays on {node}; {FOR_COMPOSE}"]
        records = shop.swarm.newest_view().nodes.get(node).bind_directories
        assert [(one.stack, one.path) for one in records] == [("shop", "/old/data")]

    simulate(scenario)


def test_a_refused_deployment_creates_nothing(simulate):
    async def scenario(shop):
        with pytest.raises(grpc.aio.AioRpcError, match="network 'absent' not found"):
            await shop.deploy(SHOP + "networks: {default: {name: absent, external: true}}")
        await shop.swarm.client().ApplyObjects(load_objects([("ns", BASELINE)]).builder.request())
        for source in ("/srv/data", "/var/lib/swarmpy-projects/blog/data"):
            with pytest.raises(grpc.aio.AioRpcError, match="violates PodSecurity"):
                await shop.deploy(SHOP.replace("./data", source))
        await shop.deploy(SHOP.replace("./data:", ""))
        assert any(map(is_running, shop.tasks("shop_web")))
        assert shop.created() == {}

    simulate(scenario)


def test_a_seed_survives_a_rollback_under_baseline_and_no_other_path_is_revealed(simulate):
    async def scenario(shop):
        await shop.swarm.client().ApplyObjects(load_objects([("ns", BASELINE)]).builder.request())
        file = "services: {db: {image: app, volumes: ['./conf:/c'], environment: {V: '%d'}}}"
        await shop.deploy(file % 1)
        [node] = shop.db_nodes()
        files = shop.swarm.hosts[node].runtime.directories["/var/lib/swarmpy-projects/shop/conf"]
        assert files == {"site": b"one"}
        files["site"] = b"written"
        await shop.deploy(file % 2)
        assert (await shop.send(spec=StackSpec(name="shop"), revision=1))[1] == ["shop_db"]
        assert (shop.db_nodes(), files) == ([node], {"site": b"written"})

        errors = set()
        for _ in ("missing", "present"):
            with pytest.raises(grpc.aio.AioRpcError) as caught:
                await shop.deploy(SHOP.replace("./data:/data", "/srv/x:/data"), dry_run=True)
            errors.add(caught.value.details())
            shop.swarm.hosts[node].runtime.paths["/srv/x"] = PATH_STATE_PRESENT
        assert len(errors) == 1

    simulate(scenario)


def test_a_service_runs_on_the_node_with_its_device(simulate):
    async def scenario(shop):
        shop.swarm.hosts["w2"].runtime.paths["/dev/ttyUSB0"] = PATH_STATE_PRESENT
        file = "services: {db: {image: app, devices: [/dev/ttyUSB0], deploy: {replicas: 2}}}"
        deployed, _ = await shop.deploy(file)
        assert list(deployed.bind_notes) == ["shop_db will run on w2, for /dev/ttyUSB0"]
        assert shop.db_nodes() == ["w2", "w2"]
        assert (await shop.deploy(file))[1] == []
        await shop.deploy(file.replace("app", "other"))
        await shop.send(spec=StackSpec(name="shop"), revision=1)
        assert shop.db_nodes() == ["w2", "w2"]

    simulate(scenario)


def test_an_absent_file_is_mounted_once_it_exists_and_a_rollback_goes_back(simulate, tmp_path):
    text = "services:\n  db: {image: app, volumes: ['./site.pem:/site.pem:ro']}\n"

    def files(shop):
        [task] = filter(is_running, shop.tasks("shop_db"))
        return [one.target for one in task.spec.containers[0].secrets]

    async def scenario(shop):
        response, _ = await shop.deploy(text, reads_findings=True)
        assert [is_risk(one) for one in response.findings if one.code == "SourceAbsent"] == [False]
        assert (files(shop), shop.created()) == ([], {})
        spec = load_stack([tmp_path / "compose.yaml"], name="shop", environment={}).spec
        assert (await shop.send(spec=spec))[1] == []  # a client that describes no sources
        (tmp_path / "site.pem").write_text("certificate")
        await shop.deploy(text)
        assert files(shop) == ["/site.pem"]
        await shop.send(spec=StackSpec(name="shop"), revision=1)
        assert (files(shop), shop.created()) == ([], {})

    simulate(scenario)


def test_a_service_starts_and_is_updated_on_nodes_without_a_time_zone_file(simulate):
    text = "services:\n  db: {image: 'app:%d', volumes: ['/etc/timezone:/etc/timezone']}\n"

    async def scenario(shop):
        for version in (1, 2):
            await shop.deploy(text % version)
            running = filter(is_running, shop.tasks("shop_db"))
            assert [one.spec.containers[0].image for one in running] == [f"app:{version}"]
        assert shop.created() == {}

    simulate(scenario)
