"""Devices, GPUs and logging of a Compose file."""

from pathlib import Path

import pytest

from swarmpy.errors import InvalidManifest
from swarmpy.manifest.load import load_stack
from swarmpy.pb.specs_pb2 import ContainerSpec, DeviceRequest
from swarmpy.pb.types_pb2 import PULL_POLICY_ALWAYS


def read(directory: Path, keys: str) -> ContainerSpec:
    path = directory / "stack.yaml"
    path.write_text(f"services: {{web: {{image: web, {keys}}}}}")
    loaded = load_stack([path], name="shop", environment={})
    return loaded.spec.services[0].task.containers[0]


@pytest.mark.parametrize(
    ("keys", "request_"),
    [
        ("gpus: all", DeviceRequest(count=-1, capabilities=["gpu"])),
        ("gpus: [{count: 2}]", DeviceRequest(count=2, capabilities=["gpu"])),
        (
            "gpus: [{driver: nvidia, device_ids: ['0']}]",
            DeviceRequest(driver="nvidia", device_ids=["0"], capabilities=["gpu"]),
        ),
        (
            "deploy: {resources: {reservations: {devices: "
            "[{driver: cdi, count: 1, capabilities: [gpu, compute]}]}}}",
            DeviceRequest(driver="cdi", count=1, capabilities=["gpu", "compute"]),
        ),
        (
            "deploy: {resources: {reservations: {devices: [{count: all, capabilities: [tpu]}]}}}",
            DeviceRequest(count=-1, capabilities=["tpu"]),
        ),
    ],
)
def test_device_requests(tmp_path: Path, keys: str, request_: DeviceRequest) -> None:
    assert list(read(tmp_path, keys).device_requests) == [request_]


def test_devices_logging_and_the_pull_policy(tmp_path: Path) -> None:
    container = read(
        tmp_path,
        "devices: [/dev/fuse], pull_policy: always, "
        "logging: {driver: json-file, options: {max-size: 10m, max-file: 3}}",
    )
    assert list(container.devices) == ["/dev/fuse"]
    assert container.pull_policy == PULL_POLICY_ALWAYS
    assert container.log_driver == "json-file"
    assert dict(container.log_options) == {"max-size": "10m", "max-file": "3"}


@pytest.mark.parametrize(
    ("keys", "said"),
    [
        ("gpus: some", "expected all, or a list"),
        ("deploy: {resources: {reservations: {devices: [{count: 1}]}}}", "capabilities"),
        ("deploy: {resources: {limits: {devices: []}}}", "move it to reservations"),
        ("pull_policy: hourly", "always"),
        ("logging: {level: x}", "level"),
    ],
)
def test_invalid_device_settings_are_rejected(tmp_path: Path, keys: str, said: str) -> None:
    with pytest.raises(InvalidManifest) as caught:
        read(tmp_path, keys)
    assert said in caught.value.message
