"""Data policies and tmpfs options are validated, and follow their mount through updates."""

import pytest
import typer

from swarmpy.core.validation.stack import validate_service
from swarmpy.dockerapi.swarm.schema import decode_service_spec
from swarmpy.dockerapi.swarm.stored import read_spec, write_spec
from swarmpy.errors import InvalidInput
from swarmpy.pb.specs_pb2 import (
    DATA_POLICY_DISPOSABLE,
    DATA_POLICY_FILES,
    DATA_POLICY_SHARED,
    ContainerSpec,
    ServiceSpec,
    TaskSpec,
)
from swarmpy.pb.types_pb2 import MOUNT_TYPE_TMPFS, Mount
from tests.fields.samples import service_of
from tests.fields.test_front_ends import with_cli

SHARED = {"/d": DATA_POLICY_SHARED}


def service(**fields: object) -> ServiceSpec:
    return service_of(TaskSpec(containers=[ContainerSpec(image="app", **fields)]))


def tmpfs(*options: str) -> Mount:
    return Mount(type=MOUNT_TYPE_TMPFS, target="/d", tmpfs_options=options)


@pytest.mark.parametrize(
    ("fields", "message"),
    [
        ({"data": {"d": DATA_POLICY_SHARED}}, "normalized absolute path"),
        ({"data": {"/d/": DATA_POLICY_SHARED}}, "normalized absolute path"),
        ({"data": {"/d": 0}}, "local, shared, disposable, project or files"),
        ({"data": {"/d": 9}}, "local, shared, disposable, project or files"),
        ({"data": SHARED, "mounts": [tmpfs()]}, "is a tmpfs"),
        ({"data": {"/var/lib/postgresql/data": DATA_POLICY_FILES}}, "holds a database"),
        ({"mounts": [tmpfs("exec,bind")]}, "has 'exec,bind'"),
        ({"mounts": [Mount(target="/d", tmpfs_options=["exec"])]}, "only allowed on tmpfs"),
    ],
)
def test_invalid_settings_are_refused(fields: dict, message: str) -> None:
    with pytest.raises(InvalidInput, match=message):
        validate_service(service(**fields))


@pytest.mark.parametrize(
    ("line", "expected"),
    [
        ("--mount other:/e", SHARED),
        ("--mount other:/d", {}),
        ("--mount-rm /d", {}),
        ("--mount type=volume,target=/d,data=disposable", {"/d": DATA_POLICY_DISPOSABLE}),
    ],
)
def test_flags_replace_a_policy_with_its_mount(line: str, expected: dict[str, int]) -> None:
    stored = service(mounts=[Mount(source="v", target="/d")], data=SHARED)
    assert dict(with_cli(stored, line).task.containers[0].data) == expected


def test_the_flag_refuses_an_unknown_policy() -> None:
    with pytest.raises(typer.BadParameter, match=r"local\|shared\|disposable"):
        with_cli(service(), "--mount source=v,target=/d,data=nfs")


@pytest.mark.parametrize(
    ("change", "expected"),
    [
        ({"ReadOnly": True}, SHARED),
        ({"Source": "other"}, {}),
        ({"Type": "tmpfs", "Source": ""}, {}),
    ],
)
def test_a_docker_client_ends_a_policy_by_changing_the_source(change: dict, expected: dict) -> None:
    stored = service(mounts=[Mount(source="v", target="/d")], data=SHARED)
    shown = read_spec(stored, {}, "")
    shown["TaskTemplate"]["ContainerSpec"]["Mounts"][0] |= change
    updated = write_spec(stored, decode_service_spec(shown), {}, "")
    assert dict(updated.task.containers[0].data) == expected
