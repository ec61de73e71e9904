"""Checks what a spec says about devices and logs."""

from __future__ import annotations

import functools

from swarmpy.core.container.devices import parse_device
from swarmpy.core.validation.errors import Faults
from swarmpy.pb.specs_pb2 import ContainerSpec

REQUESTED_MAX = 1000


def check_devices(container: ContainerSpec, faults: Faults) -> None:
    """Note what is wrong with a container's devices and its log driver."""
    for i, text in enumerate(container.devices):
        faults.check_read(f"devices[{i}]", functools.partial(parse_device, text))
    for i, request in enumerate(container.device_requests):
        at = faults.under(f"device_requests[{i}]")
        at.check_number("count", request.count, -1, REQUESTED_MAX)
        if bool(request.count) == bool(request.device_ids):
            at.add("count", "or device_ids is missing, or both are there", "one of them", "fix it")
        if not request.capabilities:
            at.add("capabilities", "is empty", "what it must be able to", "write [gpu]")
    if container.log_driver:
        faults.check_name("log_driver", container.log_driver)
