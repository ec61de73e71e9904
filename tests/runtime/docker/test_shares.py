"""The engine's volume of a share gets new options once its tasks have stopped."""

import asyncio
from contextlib import suppress

import pytest
from docker import APIClient
from docker.errors import APIError

from swarmpy.interfaces import Dependencies
from swarmpy.pb.objects_pb2 import Task, Volume
from swarmpy.pb.specs_pb2 import ContainerSpec, TaskSpec, VolumeSpec
from swarmpy.pb.types_pb2 import MOUNT_TYPE_VOLUME, Mount
from tests.conformance.conftest import IMAGE

pytestmark = pytest.mark.engine


class Share:
    """With the option `bind`, the kernel mounts a local directory, whatever the type."""

    def __init__(self, runtime, engine, node_id, directory):
        self.runtime, self.engine, self.node_id = runtime, engine, node_id
        self.directory, self.name = directory, f"share-{node_id}"

    async def start(self, number, password, wanted=()):
        options = {"type": "cifs", "device": str(self.directory), "o": f"bind,password={password}"}
        volume = Volume(id="v", spec=VolumeSpec(name=self.name, options=options))
        mount = Mount(type=MOUNT_TYPE_VOLUME, source=self.name, target="/docs")
        container = ContainerSpec(image=IMAGE, command=["sleep", "600"], mounts=[mount])
        spec = TaskSpec(containers=[container])
        task = Task(id=f"{self.node_id}t{number}", slot=number, node_id=self.node_id, spec=spec)
        needs = Dependencies({}, {}, {}, volumes={self.name: volume}, is_wanted=wanted.__contains__)
        await self.runtime.prepare(task, needs)
        await self.runtime.start(task.id)
        return task.id

    def password(self):
        return self.engine.inspect_volume(self.name)["Options"]["o"].rpartition("=")[2]


@pytest.fixture
async def share(docker_runtime, docker_host, node_id, tmp_path):
    (directory := tmp_path / "share").mkdir()
    (directory / "report").write_text("kept")
    with APIClient(docker_host) as engine:
        share = Share(docker_runtime(node_id), engine, node_id, directory)
        yield share
        await share.runtime.remove_all()
        with suppress(APIError):
            engine.remove_volume(share.name)


async def test_a_new_task_waits_for_the_stopping_one_and_gets_the_new_options(share):
    old = await share.start(1, "first")
    starting = asyncio.create_task(share.start(2, "second"))
    done, _ = await asyncio.wait([starting], timeout=1)
    assert (done, share.password()) == (set(), "first")
    await share.runtime.stop(old, 0)
    new = await share.runtime.inspect(await starting)
    assert (new.running, new.warnings, share.password()) == (True, (), "second")
    assert (share.directory / "report").read_text() == "kept"


async def test_beside_a_task_that_keeps_running_it_starts_with_a_warning(share):
    old = await share.start(1, "first")
    new = await share.runtime.inspect(await share.start(2, "second", wanted=[old]))
    [warning] = new.warnings
    assert "keeps its earlier options" in warning
    assert share.password() == "first"
    assert (await share.runtime.inspect(old)).running
