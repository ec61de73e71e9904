"""Whatever is new in a stored row or a request is tied to a capability, or is safe to ignore."""

import json
import os
import subprocess
import sys

import pytest
from google.protobuf.descriptor_pb2 import FileDescriptorSet
from google.protobuf.descriptor_pool import DescriptorPool

from swarmpy.core.cluster.capabilities import (
    CAPABILITIES,
    RELEASE_0_1,
    RELEASE_0_2,
    RELEASE_0_3,
    RELEASE_0_4,
    RELEASE_0_5,
    RELEASE_0_6,
)
from swarmpy.core.model.field_search import PACKAGE_PREFIX, names_in
from swarmpy.pb import control_pb2
from swarmpy.store.tables import SCHEMAS
from tests.release.checkout import LATEST, RELEASES, environment_for, release_tree

RELEASED = {
    "0.1.0": RELEASE_0_1,
    "0.2.0": RELEASE_0_2,
    "0.3.0": RELEASE_0_3,
    "0.4.0": RELEASE_0_4,
    "0.5.0": RELEASE_0_5,
    "0.6.0": RELEASE_0_6,
}
SAFE_TO_IGNORE: dict[str, str] = {
    "Cluster.foreign_members": "without it, gossip accepts a copy of the swarm, as it did before",
    "Listening.open_ports": "only agents read it; without it, a task is ready on its first port",
    "BindSource.create_if_new": "without it, tasks wait for an absent source, with a warning",
    "BindSource.is_directory": "without it, tasks wait for an absent source, with a warning",
    "BindSource.has_writer": "a leader without it uses no placeholders",
    "Task.reuse_from_ms": "only in assignments; without it, a reboot replaces the task",
    "OfflineRestarts.is_on_trial": "without it, a reused container's failure is an ordinary one",
    "OfflineRestarts.closed_ports": "only agents act on it",
    "OfflineRestarts.earlier_run": "without it, connections to the task's present ports are reset",
    "ServiceSpec.no_container_reuse": "a leader without it reuses no container",
    "ImageOffer.summary": "sent only to nodes with its capability; others refuse the empty config",
    "Stack.was_guarded": "without it, a person is not asked about kept data, as before",
    "Stack.times_emptied": "without it, retained logs stay until they expire or the namespace goes",
    "Task.log_owner_id": "only agents read it, and a new leader adds it to assignments",
    "Volume.was_guarded": "without it, a person is not asked about kept data, as before",
    "DeployStackRequest.accept": "the client applies it alone if the response lacks knows_accept",
    "DeploymentOrigin.profiles": "profiles are compared only if both origins have it",
    "DeploymentOrigin.changes": "only clients read it; without it, a missing commit is reported",
    "StackRevision.inputs": "without it, stack env apply refuses and asks for a deployment",
    "DeployStackRequest.inputs": "without it, stack env apply refuses and asks for a deployment",
    "DeployStackRequest.applies_variables": "without it, the request is an ordinary deployment",
    "Service.unanswered_since_ms": "only status reads it, and the next new leader corrects it",
    "Event.stack_name": "it only selects events, and the next new leader adds it",
    "Event.service_id": "it only selects events, and the next new leader adds it",
    "Event.parent_name": "it only selects events, and the next new leader adds it",
    "StackRevision.restores": "it is only shown in the history",
    "Revision.stack_revision": "without it, a version's routes are derived from the history",
    "FailingCheck.obstacle": "without it, the remedy of every failed check is more time to start",
    "ResponseCounts.stack_revision": "without it, ErrorResponses names no deployment",
    "Repository.unreadable_snapshot_ids": "only status reads it, and each listing replaces it",
    "Cluster.raft_log": "it only goes into a tag; without tags, snapshots are ordered by time",
    "VolumeSnapshot.sequence": "it is read from the snapshot's tags, and never from a row",
    "VolumeSnapshot.raft_log": "it is read from the snapshot's tags, and never from a row",
}
"""New fields and enum values that a manager of the latest release may ignore -> why.

Such a manager keeps an unknown field when it edits a row, and drops it when it rebuilds the
message. It never acts on the field, and returns it to clients without redaction.
"""
PRINT_DESCRIPTORS = """
import sys
from google.protobuf.descriptor_pb2 import FileDescriptorSet
from swarmpy.pb import control_pb2, transaction_pb2
files, seen = FileDescriptorSet(), set()
def add(file):
    if file not in seen:
        seen.add(file)
        for dependency in file.dependencies:
            add(dependency)
        file.CopyToProto(files.file.add())
add(control_pb2.DESCRIPTOR)
add(transaction_pb2.DESCRIPTOR)
sys.stdout.buffer.write(files.SerializeToString())
"""
PRINT_CAPABILITIES = """
import json
from swarmpy.core.cluster.capabilities import CAPABILITIES
print(json.dumps({name: [*one.tables, *one.fields] for name, one in CAPABILITIES.items()}))
"""
CONTROL = control_pb2.DESCRIPTOR.services_by_name["Control"]


def output_of(version, code):
    environment = {**os.environ, **environment_for(release_tree(version))}
    return subprocess.check_output([sys.executable, "-c", code], env=environment)


def descriptors_of(version):
    pool = DescriptorPool()
    for file in FileDescriptorSet.FromString(output_of(version, PRINT_DESCRIPTORS)).file:
        pool.Add(file)
    return pool


@pytest.fixture(scope="module")
def pools():
    return {version: descriptors_of(version) for version in RELEASES}


def new_names(pool, covered):
    """Return what is new in the tables and calls that a release has, except below `covered`."""
    changes = pool.FindMessageTypeByName(f"{PACKAGE_PREFIX}Changes")
    methods = pool.FindServiceByName(CONTROL.full_name).methods
    released = names_in(changes).union(*(names_in(method.input_type) for method in methods))
    pending = [one.row.DESCRIPTOR for one in SCHEMAS if one.field in changes.fields_by_name]
    pending += [CONTROL.methods_by_name[method.name].input_type for method in methods]
    seen, found = set(pending), set()
    while pending:
        for field in pending.pop().fields:
            name = field.full_name.removeprefix(PACKAGE_PREFIX)
            found.add(name)
            if name not in released or name in covered:
                continue
            if enum := field.enum_type:
                prefix = enum.full_name.removeprefix(PACKAGE_PREFIX)
                found.update(f"{prefix}.{value.name}" for value in enum.values)
            if field.message_type and field.message_type not in seen:
                seen.add(field.message_type)
                pending.append(field.message_type)
    return found - released - covered


def test_every_unreleased_field_is_tied_to_a_new_capability_or_safe_to_ignore(pools):
    new = [one for one in CAPABILITIES.values() if one.name not in RELEASED[LATEST]]
    tied = {name for capability in new for name in capability.fields}
    assert new_names(pools[LATEST], tied) == SAFE_TO_IGNORE.keys(), (
        "list the field in a new capability (core/cluster/capabilities.py) or in SAFE_TO_IGNORE"
    )


def test_the_walk_finds_new_fields_of_rows_and_requests(pools):
    found = new_names(pools["0.1.0"], {"Volume.move"})
    assert {"Volume.hold", "TaskSpec.pod", "UpdateClusterRequest.acme_external_account"} <= found
    assert not {"Volume.move", "VolumeHold.owner_id", "Volume.spec"} & found


@pytest.mark.parametrize(("version", "names"), RELEASED.items())
def test_the_capabilities_of_a_release_have_exactly_its_tables(pools, version, names):
    fields = pools[version].FindMessageTypeByName(f"{PACKAGE_PREFIX}Changes").fields_by_name
    released = {schema.name for schema in SCHEMAS if schema.field in fields}
    assert {table for name in names for table in CAPABILITIES[name].tables} == released


def test_the_capabilities_of_the_latest_release_keep_their_tables_and_fields():
    current = {
        name: [*CAPABILITIES[name].tables, *CAPABILITIES[name].fields] for name in RELEASED[LATEST]
    }
    assert current == json.loads(output_of(LATEST, PRINT_CAPABILITIES))
