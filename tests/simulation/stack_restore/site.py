"""A stack with every kind of data on two nodes, which was upgraded after a restore point."""

import asyncio
from functools import partial

from swarmpy.manifest.load import load_stack
from swarmpy.pb import control_pb2 as api
from swarmpy.pb.restore_points_pb2 import BackupStackRequest
from swarmpy.pb.stack_restore_pb2 import CancelStackRestoreRequest, RestoreStackRequest
from swarmpy.rpc.grpc_errors import convert_grpc_errors
from tests.simulation.test_backups import BackupSite
from tests.support.fakes.virtual_loop import run
from tests.support.simulator.swarm.simulation import Swarm

SETTING = "x-swarmpy: {backup: {schedule: '@yearly'}}"
FILE = (
    SETTING
    + """
volumes: {rows: }
secrets: {key: {environment: TAG}}
services:
  db:
    image: db:$TAG
    restart: always
    volumes: ["rows:/rows", /anonymous]
    deploy: {placement: {constraints: [node.role == worker, node.hostname != w2]}}
  app:
    image: app:$TAG
    restart: always
    depends_on: [db]
    secrets: [key]
    volumes: ["./media:/media"]
    deploy: {placement: {constraints: [node.role == worker, node.hostname != w1]}}
"""
)
WORKER = "  worker: {image: 'worker:$TAG', restart: always}\n"
MOUNTS = {"db": ("/rows", "/anonymous"), "app": ("/media",)}
OLD = ({"old"}, {"old"})
NEW = ({"new"}, {"new"})


def tag_of(task):
    return task.spec.containers[0].image.rpartition(":")[2]


class Site:
    def __init__(self, swarm, directory):
        self.swarm = swarm
        self.backups = BackupSite(swarm)
        self.directory = directory
        self.point = None
        self.starts = []
        """For each start of a container: its tag, and what all the stack's volumes had then."""
        for host in swarm.hosts.values():
            self.observe(host)

    def observe(self, host):
        def on_start(earlier, task):
            earlier(task)
            if task.stack_name == "shop":
                self.starts.append(({tag_of(task)}, self.stored()))

        host.runtime.has_other_paths = False
        host.runtime.on_start = partial(on_start, host.runtime.on_start)

    def stored(self):
        """Return the contents on the disks of the members, including hosts that are off."""
        view = self.view
        hosts = (x for x in self.swarm.hosts.values() if view is None or x.name in view.nodes)
        return {
            files["shop"].decode()
            for host in hosts
            for disk in (host.runtime.volume_data.copies, host.runtime.directories)
            for files in disk.values()
            if "shop" in files
        }

    @property
    def view(self):
        return self.swarm.newest_view()

    @property
    def stack(self):
        return self.view.stacks.resolve("shop")

    async def call(self, method, request):
        with convert_grpc_errors():
            return await getattr(self.swarm.client(), method)(request, timeout=120)

    async def deploy(self, tag, text=FILE, name="shop", **fields):
        file = self.directory / "compose.yaml"
        file.write_text(text)
        loaded = load_stack([file], name=name, environment={"TAG": tag})
        request = api.DeployStackRequest(
            spec=loaded.spec, bind_sources=loaded.bind_sources, rollback_on_failure=True, **fields
        )
        await self.call("DeployStack", request)
        await self.swarm.run_for(25)

    def running(self, name="shop"):
        for host in self.swarm.hosts.values():
            for task in map(host.runtime.made.get, sorted(host.running())):
                if task.stack_name == name:
                    yield host.runtime, task

    def mounts(self, name="shop"):
        found = {
            target: runtime.files_at(task.id, target)
            for runtime, task in self.running(name)
            for target in MOUNTS.get(task.service_name.removeprefix(f"{name}_"), ())
        }
        assert len(found) == 3, [(x.service_name, x.pending_reason) for x in self.view.tasks]
        return found

    def write(self, content, name="shop"):
        for target, files in self.mounts(name).items():
            files.update(shop=content.encode(), target=target.encode())

    def state(self, name="shop"):
        """Return the tags that run, and the contents that they see."""
        mounts = self.mounts(name)
        assert all(files["target"].decode() == target for target, files in mounts.items())
        tags = {tag_of(task) for _, task in self.running(name)}
        return tags, {files["shop"].decode() for files in mounts.values()}

    async def upgrade(self, old, new):
        await self.deploy("old", old)
        self.write("old")
        self.point = await self.call("BackupStack", BackupStackRequest(stack="shop"))
        await self.deploy("new", new)
        self.write("new")
        self.starts.clear()

    async def begin(self, stack="shop", *, force=True, **fields):
        return await self.call(
            "RestoreStack", RestoreStackRequest(stack=stack, force=force, **fields)
        )

    async def finish(self, stack="shop"):
        def has_ended():
            return not self.view.stacks.resolve(stack).HasField("restore")

        await self.swarm.until(has_ended, 300, "the end of the restore")
        await self.swarm.run_for(20)
        assert not any(row.HasField("hold") for row in self.view.volumes)
        return self.view.stacks.resolve(stack).last_restore

    async def restore(self, stack="shop", **fields):
        await self.begin(stack, **fields)
        result = await self.finish(stack)
        assert not result.error
        return result

    async def cancel(self):
        await self.call("CancelStackRestore", CancelStackRestoreRequest(stack="shop"))

    async def reach(self, condition):
        """Return as soon as the leader has stored a state of the restore that matches."""
        store = self.swarm.leader().daemon.store
        async with asyncio.timeout(120):
            await store.until(
                lambda view: condition(view.stacks.resolve("shop").restore, view),
                ("stacks", "volumes"),
            )


def simulate(scenario, directory, *, managers=1, old=FILE, new=FILE + WORKER):
    """Run `scenario(site)`. Without `old`, nothing is deployed."""

    async def main(_rng):
        async with Swarm(1, managers=managers, workers=3) as swarm:
            site = Site(swarm, directory)
            await site.backups.add(state_schedule="off")
            if old:
                await site.upgrade(old, new)
            await scenario(site)

    run(main, 1)
