"""What a container is given of its node's devices, and where its lines go. Pure.

Source: https://docs.docker.com/reference/api/engine/version/v1.41/#tag/Container
"""

from __future__ import annotations

from typing import Any

from swarmpy.core.container.devices import parse_device
from swarmpy.pb.specs_pb2 import ContainerSpec, DeviceRequest


def device_settings(spec: ContainerSpec) -> dict[str, Any]:
    """Return the part of HostConfig that is about devices and logs; nothing where the spec asks
    for nothing.
    """
    settings: dict[str, Any] = {}
    if spec.devices:
        settings["Devices"] = [_device(text) for text in spec.devices]
    if spec.device_requests:
        settings["DeviceRequests"] = [_request(one) for one in spec.device_requests]
    if spec.log_driver or spec.log_options:
        settings["LogConfig"] = {"Type": spec.log_driver, "Config": dict(spec.log_options)}
    return settings


def _device(text: str) -> dict[str, str]:
    device = parse_device(text)
    return {
        "PathOnHost": device.path,
        "PathInContainer": device.path_inside,
        "CgroupPermissions": device.permissions,
    }


def _request(request: DeviceRequest) -> dict[str, Any]:
    return {
        "Driver": request.driver,
        "Count": 0 if request.device_ids else request.count,
        "DeviceIDs": list(request.device_ids) or None,
        "Capabilities": [list(request.capabilities)],
        "Options": dict(request.options),
    }
