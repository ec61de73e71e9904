"""A built service with a health check and without data starts its new task first."""

import pytest
import yaml

from swarmpy.manifest.load import load_stack
from swarmpy.pb.types_pb2 import UPDATE_ORDER_START_FIRST, UPDATE_ORDER_STOP_FIRST

WEB = {"build": ".", "ports": ["8000:8000"], "healthcheck": {"test": "true"}}
UPLOADS = {"volumes": ["uploads:/uploads"]}


def load(tmp_path, changes):
    """Return the service, and the notes about its order."""
    web = {key: value for key, value in (WEB | changes).items() if value is not None}
    networks = {"lan": {"ipam": {"config": [{"subnet": "10.9.0.0/24"}]}}}
    file = {"services": {"web": web}, "volumes": {"uploads": {}}, "networks": networks}
    (tmp_path / "Dockerfile").write_text("FROM scratch\n")
    (tmp_path / "compose.yaml").write_text(yaml.safe_dump(file))
    loaded = load_stack([tmp_path / "compose.yaml"], name="shop", environment={})
    notes = [one.message for one in loaded.findings if one.code == "UpdateOrder"]
    return loaded.spec.services[0], notes


@pytest.mark.parametrize(
    "changes",
    [
        {},
        {"ports": None, "x-swarmpy": {"ingress": {"port": 8000}}},
        UPLOADS | {"x-swarmpy": {"data": {"/uploads": "files"}}},
        {"volumes": ["uploads:/uploads:ro"]},
        {"volumes": ["/cache"], "x-swarmpy": {"data": {"/cache": "disposable"}}},
        {"deploy": {"replicas": 3, "update_config": {"parallelism": 2}}},
    ],
)
def test_the_new_task_starts_first(tmp_path, changes):
    spec, [note] = load(tmp_path, changes)
    assert spec.update.order == spec.rollback.order == UPDATE_ORDER_START_FIRST
    assert "starts the new task first" in note


@pytest.mark.parametrize(
    ("changes", "reason"),
    [
        ({"healthcheck": None}, "no health check"),
        ({"healthcheck": {"disable": True}}, "no health check"),
        (UPLOADS, "it writes to /uploads"),
        ({"volumes": ["/up"], "x-swarmpy": {"data": {"/up": "files"}}}, "anonymous volume"),
        ({"ports": [{"target": 80, "published": 80, "mode": "host"}]}, "port on the host"),
        ({"networks": {"lan": {"ipv4_address": "10.9.0.5"}}}, "static address"),
        ({"devices": ["/dev/ttyUSB0"]}, "device"),
    ],
)
def test_the_plan_says_why_the_old_task_stops_first(tmp_path, changes, reason):
    spec, [note] = load(tmp_path, changes)
    assert spec.update.order == spec.rollback.order == UPDATE_ORDER_STOP_FIRST
    assert reason in note


@pytest.mark.parametrize(
    "changes",
    [
        {"build": None, "image": "nginx"},
        {"ports": None},
        {"deploy": {"update_config": {"order": "stop-first"}}},
    ],
)
def test_pulled_images_workers_and_an_explicit_order_are_left_alone(tmp_path, changes):
    spec, notes = load(tmp_path, changes)
    assert spec.update.order == spec.rollback.order == UPDATE_ORDER_STOP_FIRST
    assert notes == []
