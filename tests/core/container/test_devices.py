"""Parsing and validation of device mappings and device requests."""

import contextlib

import pytest
from hypothesis import given
from hypothesis import strategies as st

from swarmpy.core.container.devices import Device, parse_device
from swarmpy.core.validation.stack import validate_service
from swarmpy.errors import InvalidInput
from swarmpy.pb.specs_pb2 import DeviceRequest
from tests.support.builders import service_spec


@pytest.mark.parametrize(
    ("text", "device"),
    [
        ("/dev/fuse", Device("/dev/fuse", "/dev/fuse", "rwm")),
        ("/dev/a:/dev/b", Device("/dev/a", "/dev/b", "rwm")),
        ("/dev/a:/dev/b:r", Device("/dev/a", "/dev/b", "r")),
        ("/dev/a:rw", Device("/dev/a", "/dev/a", "rw")),
    ],
)
def test_devices(text: str, device: Device) -> None:
    assert parse_device(text) == device


@pytest.mark.parametrize(
    "text", ["", "fuse", "/dev/a:b:r", "/dev/a:/b:x", "/dev/a:/b:rr", "/dev/a:/b:r:w", "/dev/a:"]
)
def test_an_invalid_device_is_rejected(text: str) -> None:
    with pytest.raises(InvalidInput, match="PATH"):
        parse_device(text)


@given(st.text(alphabet="/:rwmx", max_size=12))
def test_any_text_round_trips_or_is_rejected(text: str) -> None:
    with contextlib.suppress(InvalidInput):
        device = parse_device(text)
        assert parse_device(f"{device.path}:{device.path_inside}:{device.permissions}") == device


@pytest.mark.parametrize(
    ("request_", "message"),
    [
        (DeviceRequest(capabilities=["gpu"]), "count: or device_ids must be set"),
        (DeviceRequest(count=1, device_ids=["0"], capabilities=["gpu"]), "count: or device_ids"),
        (DeviceRequest(count=-2, capabilities=["gpu"]), "count: is -2, expected -1 to 1000"),
        (DeviceRequest(count=1), "capabilities: is empty"),
    ],
)
def test_an_invalid_device_request_is_rejected(request_: DeviceRequest, message: str) -> None:
    spec = service_spec("web")
    spec.task.containers[0].device_requests.append(request_)
    with pytest.raises(InvalidInput, match=message):
        validate_service(spec)
    del spec.task.containers[0].device_requests[:]
    spec.task.containers[0].devices.append("fuse")
    with pytest.raises(InvalidInput, match=r"devices\[0\]: is 'fuse'"):
        validate_service(spec)
