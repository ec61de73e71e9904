"""Backups and restores in a whole swarm: the choice of the node, and failures at every step."""

import asyncio
from contextlib import suppress

import pytest

from swarmpy.core.model.task import has_failed
from swarmpy.core.storage.volumes.archive import ArchiveVerifier
from swarmpy.errors import (
    Ambiguous,
    InUse,
    NotFound,
    StorageFull,
    SwarmPyError,
    TimedOut,
    WrongState,
)
from swarmpy.manager.storage.volumes.archives import CLIENT_STALL_S
from swarmpy.pb import control_pb2 as api
from swarmpy.pb.specs_pb2 import (
    VOLUME_SCOPE_NODE,
    VOLUME_SCOPE_PINNED,
    VOLUME_SCOPE_SLOT,
    VolumeSpec,
)
from swarmpy.pb.volume_archive_pb2 import BackupVolumeRequest, RestoreVolumeFrame
from swarmpy.rpc.grpc_errors import convert_grpc_errors
from tests.support.builders import service_spec, stateful_spec
from tests.support.conformance.volume_data import plain_tar
from tests.support.fakes.virtual_loop import run
from tests.support.simulator.swarm.simulation import Swarm

OLD, NEW = {"a": b"old", "b": b"old"}, {"a": b"new", "c": b"new"}


class Site:
    def __init__(self, swarm):
        self.swarm, self.client = swarm, swarm.client(swarm.leader().name)

    @property
    def view(self):
        return self.swarm.stores()[self.swarm.leader().name].view

    async def declare(self, scope=VOLUME_SCOPE_PINNED, **fields):
        spec = VolumeSpec(name="data", scope=scope, **fields)
        await self.client.CreateVolume(api.CreateVolumeRequest(spec=spec), timeout=15)

    async def deploy(self, spec=None, files=OLD):
        spec = spec or service_spec("db")
        spec.task.containers[0].mounts.add(source="data", target="/data")
        spec.task.containers[0].labels["fake.stop_s"] = "1"
        spec.task.placement.constraints.append("node.role == worker")
        await self.client.CreateService(api.CreateServiceRequest(spec=spec), timeout=15)
        await self.swarm.run_for(5)
        for mounted in self.mounted().values():
            mounted.update(files)

    def mounted(self):
        """Return node -> the files that its running task sees."""
        runtimes = {name: host.runtime for name, host in self.swarm.hosts.items()}
        return {
            name: runtime.volume_data.files(runtime.prepared[task_id].volumes["data"].id)
            for name, runtime in runtimes.items()
            for task_id in runtime.running()
        }

    async def backup(self, volume="data", received=None, **fields):
        with convert_grpc_errors():
            request = BackupVolumeRequest(volume=volume, **fields)
            async for event in self.client.BackupVolume(request):
                if received is not None:
                    received.update(event.data)
        return event.summary

    async def restore(self, volume="data", pause_s=0, **fields):
        async def frames():
            yield RestoreVolumeFrame(volume=volume, **fields)
            yield RestoreVolumeFrame(data=plain_tar(NEW))
            await asyncio.sleep(pause_s)
            yield RestoreVolumeFrame(end=True)

        with convert_grpc_errors():
            return [event async for event in self.client.RestoreVolume(frames())][-1].summary


def simulate(scenario, managers=1):
    async def main(_rng):
        async with Swarm(1, managers=managers, workers=3) as swarm:
            await scenario(Site(swarm))  # the last worker is tainted

    run(main, 1)


def test_a_node_scoped_volume_needs_a_node_and_only_its_tasks_stop():
    async def scenario(site):
        await site.declare(VOLUME_SCOPE_NODE)
        spec = service_spec("db", replicas=2)
        spec.task.placement.max_replicas_per_node = 1
        await site.deploy(spec)
        for call in (site.backup, site.restore):
            with pytest.raises(Ambiguous, match="exists on 2 nodes"):
                await call()
        untouched = site.swarm.running_on()["w1"]
        assert len((await site.backup(node="w2")).stopped_tasks) == 1
        await site.restore(node="w2", force=True)
        await site.swarm.run_for(5)
        assert site.mounted() == {"w1": OLD, "w2": NEW}
        assert site.swarm.running_on()["w1"] == untouched
        assert not any(map(has_failed, site.view.tasks))

    simulate(scenario)


@pytest.mark.parametrize("node", ["w1", "w2"])
def test_a_volume_without_a_node_is_bound_where_it_is_restored(node):
    async def scenario(site):
        await site.declare()
        with pytest.raises(WrongState, match="no task has used it yet"):
            await site.backup()
        restoring = asyncio.create_task(site.restore(node=node, pause_s=10))
        await site.swarm.run_for(1)
        await site.deploy()
        assert site.mounted() == {}, "no task starts on the empty volume"
        await restoring
        await site.swarm.run_for(5)
        assert site.mounted() == {node: NEW}

    simulate(scenario)


@pytest.mark.parametrize("scope", [VOLUME_SCOPE_PINNED, VOLUME_SCOPE_SLOT], ids=["pinned", "slot"])
def test_the_volume_of_a_lost_node_is_restored_on_another(scope):
    async def scenario(site):
        name = "data" if scope == VOLUME_SCOPE_PINNED else "data-db-0"
        await site.declare(scope)
        await site.deploy(stateful_spec("db", replicas=1))
        [lost] = site.mounted()
        [other] = {"w1", "w2"} - {lost}
        with pytest.raises(WrongState, match=f"is on node {lost}, not on {other}"):
            await site.restore(name, node=other)
        await site.swarm.crash(lost)
        await site.swarm.run_for(30)
        with pytest.raises(WrongState, match=f"node {lost} is not ready"):
            await site.restore(name, force=True)
        await site.client.RemoveNode(api.RemoveNodeRequest(node=lost), timeout=15)
        await site.swarm.run_for(10)
        with pytest.raises(Ambiguous, match="is on no node"):
            await site.restore(name)
        await site.restore(name, node=other)
        await site.swarm.run_for(10)
        assert site.mounted() == {other: NEW}

    simulate(scenario)


@pytest.mark.parametrize(
    ("fields", "message"),
    [
        ({"driver": "rexray"}, "belongs to the volume driver 'rexray'"),
        ({"options": {"type": "nfs", "device": ":/x"}}, r"driver options \(device, type\)"),
        ({"scope": VOLUME_SCOPE_SLOT}, "it is a template"),
    ],
)
def test_volumes_without_a_local_directory_are_refused(fields, message):
    async def scenario(site):
        await site.declare(**fields)
        for call in (site.backup, site.restore):
            with pytest.raises(WrongState, match=message):
                await call()
            with pytest.raises(NotFound):
                await call("missing")

    simulate(scenario)


def test_a_restore_that_fails_or_stalls_does_not_disturb_the_task():
    async def scenario(site):
        await site.declare()
        await site.deploy()
        running, [node] = site.swarm.running_on(), site.mounted()
        data = site.swarm.hosts[node].runtime.volume_data
        stalled = asyncio.create_task(site.restore(force=True, pause_s=2 * CLIENT_STALL_S))
        await site.swarm.run_for(1)
        with pytest.raises(InUse, match="a restore of volume 'data' is in progress"):
            await site.backup()
        with pytest.raises(TimedOut, match="transferred no data"):
            await stalled
        data.capacity_bytes = 1
        with pytest.raises(StorageFull):
            await site.restore(force=True)
        assert (site.swarm.running_on(), site.mounted()) == (running, {node: OLD})
        assert data.staging == {}

    simulate(scenario)


@pytest.mark.sample(3)
@pytest.mark.slow
@pytest.mark.parametrize("victim", ["leader", "node", "client"])
@pytest.mark.parametrize("operation", ["backup", "restore"])
@pytest.mark.parametrize("step", ["held", "stopping", "stopped", "copied"])
def test_after_a_failure_the_task_runs_on_all_old_or_all_new_data(step, operation, victim):
    async def scenario(site):
        swarm, received = site.swarm, ArchiveVerifier()
        await site.declare()
        await site.deploy()
        [node], leader = site.mounted(), swarm.leader().name
        [volume], view = site.view.volumes, site.view
        data = swarm.hosts[node].runtime.volume_data
        has_reached = {
            "held": lambda row: row.HasField("hold"),
            "stopping": lambda row: row.HasField("hold") and not row.hold.live,
            "stopped": lambda _row: not site.mounted(),
            "copied": lambda _row: received.is_complete or data.files(volume.id) == NEW,
        }[step]
        call = asyncio.create_task(
            site.backup(received=received) if operation == "backup" else site.restore(force=True)
        )
        async with asyncio.timeout(30):
            while not has_reached(view.volumes.get(volume.id)):
                await asyncio.sleep(0.001)
        if victim == "client":
            call.cancel()
        else:
            await swarm.crash(leader if victim == "leader" else node)
            await swarm.run_for(3)
            swarm.restart(leader if victim == "leader" else node)
        await swarm.run_for(40)
        expected = NEW if (operation, step) == ("restore", "copied") else OLD
        assert site.mounted() == {node: expected}
        assert not site.view.volumes.get(volume.id).HasField("hold")
        assert data.staging == {}
        assert call.done()
        with suppress(SwarmPyError, asyncio.CancelledError):
            await call
            assert received.is_complete or expected == NEW

    simulate(scenario, managers=3)
