"""Which settings select data, and which changes give it concurrent writers."""

import pytest

from swarmpy.core.storage.directories import changed_paths, names_data
from swarmpy.core.storage.sharing import concurrent_writers
from swarmpy.pb.objects_pb2 import VOLUME_BINDING_SHARED, Service, Volume
from swarmpy.pb.specs_pb2 import VOLUME_SCOPE_SLOT
from swarmpy.pb.types_pb2 import MOUNT_TYPE_VOLUME, UPDATE_ORDER_START_FIRST

ONE, TWO, GLOBAL = {"replicated": {"replicas": 1}}, {"replicated": {"replicas": 2}}, {"global": {}}
SURGE = ONE | {"update": {"order": UPDATE_ORDER_START_FIRST}}


def service(image, spec=ONE, version=1, **container):
    row = Service(spec=spec, spec_version=version)
    mounts = row.spec.task.containers.add(image=image, **container).mounts
    mounts.add(type=MOUNT_TYPE_VOLUME, source="data", target="/data")
    return row


@pytest.mark.parametrize(
    ("image", "old", "new", "volume", "is_risk"),
    [
        ("web", ONE, ONE | {"autoscale": {"max_replicas": 3}}, {}, True),
        ("web", ONE, ONE | {"rollback": SURGE["update"]}, {}, True),
        ("web", ONE, GLOBAL, {"binding": VOLUME_BINDING_SHARED}, True),
        ("web", ONE, GLOBAL, {}, False),
        ("web", TWO, {"replicated": {"replicas": 3}}, {}, False),
        ("web", SURGE, SURGE, {}, False),
        ("redis:7", SURGE, SURGE, {}, True),
        ("redis:7", None, TWO, {}, True),
        ("redis:7", ONE, TWO, {"spec": {"scope": VOLUME_SCOPE_SLOT}}, False),
    ],
)
def test_an_update_that_adds_a_writer_is_a_risk(image, old, new, volume, is_risk):
    rows = old and service(image, old), service(image, new, version=2)
    assert any(concurrent_writers(*rows, lambda _: Volume(**volume), list)) == is_risk


@pytest.mark.parametrize(
    ("image", "old", "new", "is_data"),
    [
        ("redis", "", "--dir /data/new", True),
        ("postgres:18", "", "-D /var/lib/postgresql/18/docker", False),
        ("mysql", "--datadir=/var/lib/mysql/a", "", True),
        ("web", "--db /data/a.db", "--db=/data/b.db", True),
        ("web", "", "--dir /data/new", False),
        ("web", "--log-dir /data/a", "--log-dir /data/b", False),
        ("web", "--data /data/a.csv", "--data /data/b.csv", False),
        ("web", "sh /data/a", "sh /data/b", False),
    ],
)
def test_only_settings_that_select_data_count(image, old, new, is_data):
    tasks = (service(image, args=line.split()).spec.task for line in (old, new))
    assert any(names_data(name, path) for name, path, _ in changed_paths(*tasks)) == is_data
