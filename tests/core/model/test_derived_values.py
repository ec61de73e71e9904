"""The phase and the rules of a service, and the kind of a volume row."""

import pytest

from swarmpy.core.model.service import phase, rules_of
from swarmpy.core.model.volumes import data_kind
from swarmpy.pb.objects_pb2 import CronJob, Service, Volume
from swarmpy.pb.specs_pb2 import VOLUME_SCOPE_PINNED, VOLUME_SCOPE_SLOT, ServiceSpec


def true_fields(value):
    return {name for name, one in value._asdict().items() if one is True}


@pytest.mark.parametrize(
    ("row", "expected"),
    [
        (Service(), "is_active uses_data wants_tasks"),
        (CronJob(), "is_active uses_data wants_tasks"),
        (Service(stopped=True), "is_stopped uses_data"),
        (CronJob(stopped=True), "is_stopped uses_data"),
        (Service(retirement={}), "is_retiring is_leaving uses_data wants_tasks"),
        (Service(retirement={}, stopped=True), "is_stopped is_retiring is_leaving uses_data"),
        (Service(retirement={"stopped": True}), "is_retiring is_displaced is_leaving"),
        (Service(removing=True), "is_leaving"),
    ],
)
def test_phases(row, expected):
    assert true_fields(phase(row)) == set(expected.split())


@pytest.mark.parametrize(
    ("fields", "expected"),
    [
        ({}, "records_host_paths pulls_first reverts_failures"),
        ({"docker": {}}, "is_docker records_host_paths pulls_first reverts_failures"),
        ({"task": {"pod": {}}}, "is_kubernetes"),
        ({"task": {"pod": {}}, "docker": {}}, "is_kubernetes is_docker"),
    ],
)
def test_rules(fields, expected):
    assert true_fields(rules_of(ServiceSpec(**fields))) == set(expected.split())


@pytest.mark.parametrize(
    ("row", "expected"),
    [
        (Volume(), "is_plain"),
        (Volume(spec={"scope": VOLUME_SCOPE_PINNED}), "is_pinned"),
        (Volume(spec={"scope": VOLUME_SCOPE_SLOT}), "is_per_slot is_template"),
        (Volume(spec={"scope": VOLUME_SCOPE_SLOT}, service_id="s1"), "is_per_slot"),
        (Volume(host_path={}), "is_host_path"),
        (Volume(anonymous={}), "is_anonymous"),
    ],
)
def test_kinds(row, expected):
    assert true_fields(data_kind(row)) == set(expected.split())
