"""Determines the devices, GPUs and engine plugins (log and volume drivers) that a task needs."""

import re
from collections.abc import Iterable
from dataclasses import dataclass

from swarmpy.core.model.pod import all_containers
from swarmpy.errors import InvalidInput
from swarmpy.pb.objects_pb2 import Task
from swarmpy.pb.specs_pb2 import ContainerSpec, DeviceRequest

NO_LOG = "none"
"""The log driver that disables logging. It needs no plugin, and engines do not list it."""


def plugins_of(task: Task) -> frozenset[str]:
    """Return the engine plugins that a task requires, in the format of `plugin_name`."""
    logs = {container.log_driver for container in all_containers(task.spec)} - {"", NO_LOG}
    found = [plugin_name("log", driver) for driver in logs]
    found += [plugin_name("volume", driver) for driver in task.volume_drivers]
    return frozenset(found)


def plugin_name(kind: str, driver: str) -> str:
    """Return a name such as "log/journald". Engines treat `:latest` like no tag."""
    return f"{kind}/{driver.removesuffix(':latest')}"


GPU = "gpu"
"""The name of both the device capability and the generic resource."""
CDI = "cdi"
"""The driver that identifies devices only by name and rejects a count."""
CDI_NAME = re.compile(r"[A-Za-z][\w.-]*/[\w.-]+=[\w.:-]+?(?=$|:[A-Za-z][\w.-]*/|:[rwm]+$)")
"""A name of the Container Device Interface, such as nvidia.com/gpu=all, without a target."""
ALL = 1 << 40
"""A count that stands for all devices of a kind, and reserves them exclusively."""


@dataclass(frozen=True, slots=True)
class Device:
    path: str
    """The path on the host."""
    path_inside: str
    permissions: str
    """A subset of r (read), w (write) and m (mknod)."""


def parse_device(text: str) -> Device:
    """Parse a device mapping of the form `PATH[:PATH_INSIDE[:rwm]]`.

    Raises:
        InvalidInput: the text is not in that form.
    """
    path, *more = text.split(":")
    if len(more) == 1 and not more[0].startswith("/"):
        more = [path, more[0]]
    inside, permissions = (*more, *(path, "rwm")[len(more) :])[:2]
    is_valid = (
        len(more) <= 2
        and path.startswith("/")
        and inside.startswith("/")
        and 0 < len(set(permissions)) == len(permissions)
        and set(permissions) <= set("rwm")
    )
    if not is_valid:
        raise InvalidInput(
            f"is {text!r}, expected PATH[:PATH_INSIDE[:rwm]]", remedy="use a path such as /dev/fuse"
        )
    return Device(path, inside, permissions)


def cdi_requests(devices: Iterable[str]) -> list[DeviceRequest]:
    """Return one request for the CDI names among `devices`, if there are any."""
    names = [match[0] for text in devices if (match := CDI_NAME.match(text))]
    return [DeviceRequest(driver=CDI, device_ids=names, capabilities=[CDI])] if names else []


def gpus_of(container: ContainerSpec) -> int:
    """Return the number of GPUs that a container requests; `ALL` or more if it requests all."""
    return sum(
        _count(request) for request in container.device_requests if GPU in request.capabilities
    )


def _count(request: DeviceRequest) -> int:
    return ALL if request.count < 0 else request.count or len(request.device_ids)
