"""Which running containers are reported beside a task."""

import shutil
import threading
from pathlib import Path

import pytest

from swarmpy.daemon.clock import SystemClock
from swarmpy.pb.objects_pb2 import Task
from swarmpy.pb.specs_pb2 import DATA_POLICY_SHARED
from swarmpy.pb.types_pb2 import MOUNT_TYPE_BIND, MOUNT_TYPE_VOLUME
from swarmpy.runtime.docker.config import NODE_LABEL, TASK_LABEL
from swarmpy.runtime.docker.containers import Containers
from swarmpy.runtime.docker.foreign_containers import find_foreign

SOURCES = ["files", "/srv/db", "/srv/media", "/var/run/docker.sock"]
IMAGE_VOLUME = "a" * 64
COPY_ID = "c" * 64
LABELS = {TASK_LABEL: "t1", NODE_LABEL: "n1"}


def listed(name, *sources, labels=None, writable=True):
    mounts = [
        {"Destination": f"/{index}", "RW": writable}
        | ({"Type": "bind", "Source": one} if "/" in one else {"Type": "volume", "Name": one})
        for index, one in enumerate(sources)
    ]
    return {"Id": name, "Names": [f"/{name}"], "Labels": labels, "Mounts": mounts}


@pytest.mark.parametrize(
    ("other", "reasons"),
    [
        (listed("volume", "files"), ["ForeignWriter"]),
        (listed("image-volume", IMAGE_VOLUME), ["ForeignWriter"]),
        (listed("subdirectory", "/srv/db/wal"), ["ForeignWriter"]),
        (listed("copy", labels=LABELS), ["ContainerCopy"]),
        (listed("reader", "files", writable=False), []),
        (listed("other-data", "files2", "/srv/db2", "/srv"), []),
        (listed("shared", "/srv/media", "/var/run/docker.sock"), []),
        (listed("other-node", "files", labels=LABELS | {NODE_LABEL: "n2"}), []),
    ],
)
def test_only_writers_of_a_tasks_data_and_copies_are_reported(other, reasons):
    task = Task(id="t1", service_name="shop_db")
    container = task.spec.containers.add(data={"/2": DATA_POLICY_SHARED})
    for index, source in enumerate(SOURCES):
        kind = MOUNT_TYPE_BIND if "/" in source else MOUNT_TYPE_VOLUME
        container.mounts.add(type=kind, source=source, target=f"/{index}")
    own = listed("own", *SOURCES, IMAGE_VOLUME, labels=LABELS)
    found = find_foreign([own, other], "n1", {"own"}, lambda: [task])
    assert [fault.reason for _, fault in found] == reasons


class EngineWithCopy:
    closed = threading.Event()

    async def call(self, _description, function):
        return function(self)

    def containers(self, **_filters):
        return [listed(COPY_ID, labels=LABELS)]


async def test_a_marked_copy_is_not_adopted_after_a_restart(tmp_path):
    def start(directory):
        return Containers(EngineWithCopy(), "n1", "127.0.0.1", directory, SystemClock(), None)

    assert await start(tmp_path).task_ids() == ["t1"]
    start(tmp_path).mark_as_copy(COPY_ID)
    assert await start(tmp_path).task_ids() == []
    shutil.copytree(Path(__file__).parent / "golden/copies.v1", tmp_path / "stored/copies.v1")
    assert await start(tmp_path / "stored").task_ids() == []
