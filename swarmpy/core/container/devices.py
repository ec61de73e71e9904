"""Which of a node's devices a container is given: "/dev/ttyUSB0:/dev/modem:rw", or two GPUs.

Which plugins of its engine a task needs: log drivers, and drivers of volumes.
"""

from __future__ import annotations

from dataclasses import dataclass

from swarmpy.core.model.pod import all_containers
from swarmpy.errors import InvalidInput
from swarmpy.pb.objects_pb2 import Task
from swarmpy.pb.specs_pb2 import ContainerSpec, DeviceRequest

NO_LOG = "none"
"""Engines keep no log then, so they need no driver and name none."""


def plugins_of(task: Task) -> frozenset[str]:
    """Return the plugins that a node's engine must have, as `plugin_name` says them."""
    logs = {container.log_driver for container in all_containers(task.spec)} - {"", NO_LOG}
    found = [plugin_name("log", driver) for driver in logs]
    found += [plugin_name("volume", driver) for driver in task.volume_drivers]
    return frozenset(found)


def plugin_name(kind: str, driver: str) -> str:
    """Return "log/journald"; for engines `:latest` and no tag are the same."""
    return f"{kind}/{driver.removesuffix(':latest')}"


GPU = "gpu"
"""The capability that is asked for, and the kind of generic resource that nodes count."""
ALL = 1 << 40
"""Of a kind: more than any node has. Whoever reserves all of them shares them with nobody."""


@dataclass(frozen=True, slots=True)
class Device:
    path: str
    """Of the node."""
    path_inside: str
    permissions: str
    """Some of r, w and m, which is mknod."""


def parse_device(text: str) -> Device:
    """Return the device of `PATH[:PATH_INSIDE[:rwm]]`.

    Raises:
        InvalidInput: it is none.
    """
    path, *more = text.split(":")
    if len(more) == 1 and not more[0].startswith("/"):
        more = [path, more[0]]
    inside, permissions = (*more, *(path, "rwm")[len(more) :])[:2]
    is_one = (
        len(more) <= 2
        and path.startswith("/")
        and inside.startswith("/")
        and 0 < len(set(permissions)) == len(permissions)
        and set(permissions) <= set("rwm")
    )
    if not is_one:
        raise InvalidInput(
            f"is {text!r}, expected PATH[:PATH_INSIDE[:rwm]]", remedy="write it like /dev/fuse"
        )
    return Device(path, inside, permissions)


def gpus_of(container: ContainerSpec) -> int:
    """Return how many GPUs a container asks the engine for, or at least `ALL`."""
    return sum(_count(one) for one in container.device_requests if GPU in one.capabilities)


def _count(request: DeviceRequest) -> int:
    return ALL if request.count < 0 else request.count or len(request.device_ids)
