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
    MINIMUM,
)
from swarmpy.core.model.field_search import PACKAGE_PREFIX, names_in
from swarmpy.pb import control_pb2
from swarmpy.store.tables import SCHEMAS
from tests.release.checkout import LATEST, environment_for, release_tree

REQUESTS_WITH_RISKS = (
    "AddUser", "ApplyObjects", "CreateLoadBalancer", "CreateService", "DeleteObjects",
    "RemoveStack", "RestartService", "RollbackService", "ScaleService", "UpdateConfig",
    "UpdateSecret", "UpdateService", "UpdateStackVariables", "WriteKubernetesObjects",
)  # fmt: skip
SAFE_TO_IGNORE: dict[str, str] = {
    "AccessLogQuery.slower_than": "the client filters the entries too",
    "AccessLogQuery.statuses": "the client filters the entries too",
    **{f"{name}Request.accept": "it refuses no risk" for name in REQUESTS_WITH_RISKS},
    "StackSpec.accept": "it refuses no risk, and the client reads the entries itself",
    "DeployStackRequest.kept_images": "the client keeps those digests itself",
    "BackupStatus.before_shrinkage": "its retention treats that snapshot like any other",
    "BackupStatus.is_on_same_host": "it only leads to a note",
    **{
        f"Task.{name}": "it creates a new container for each task"
        for name in ("reuses", "set_aside", "is_on_trial")
    },
    **{
        f"StackRevision.{name}": "it treats every release as a deployment, as it always has"
        for name in ("kind", "previous_release", "source_release", "stopped_names")
    },
    "StackRevision.stored_values": "its rollbacks return all variables, as they always have",
    "Stack.last_revision": "it adds a revision only in a call, and those never conflict",
    **{f"{name}.is_rotated": "it sees no rotation, as before" for name in ("Config", "Secret")},
    "DeployStackRequest.as_stored": "it deploys every revision as it is stored",
    "ListStackRevisionsRequest.with_records": "its history has none",
    "RestoreStackRequest.base_revision": "its plans return none, so a client sends none",
    "TaskStatus.serves_while_draining": "it holds the traffic during the whole drain, as before",
    **{f"{name}.cut_requests": "it is only shown" for name in ("TaskStatus", "StackRevision")},
    "Cause.CAUSE_HIDDEN_IMAGE_FILES": "it shows that warning's message",
    "Task.may_be_script": "it is only in assignments",
    "ServiceSpec.may_be_script": "it restarts the service after exit code 0, as it always has",
    "TaskStatus.changed_sources": "the node makes the task wait, and says why in its message",
    "Volume.other_options": "it only leads to a problem, and keeps a backup from failing",
    "Volume.backup_stack": "it backs that volume up by itself, outside the restore points",
    "StackBackup.exclude": "it covers no host path unless the file lists it",
    "ContainerSpec.restart": "its nodes restart that container like the others",
    "CronJobSpec.may_wait_for_data": "it lets those runs overlap, as it always has",
    "CopyCheck.removed_hostnames": "it reads the last one as removed_hostname, and keeps waiting",
    **dict.fromkeys(
        ("Cluster.former_stacks", "Stack.first_created_at_ms", "Stack.had_backups"),
        "it gives a namespace the data of its name, as it always has",
    ),
    **dict.fromkeys(
        (
            "Stack.deployed_names",
            "Stack.undeployed_names",
            "StackSpec.inactive_names",
            "PodOptions.is_strict",
        ),
        "names resolve as they always have",
    ),
    "StackSpec.entry_points": "the client has made the routes",
    "StackVariables.former_values": "no API returns that row",
    "ListRevisionsRequest.hide_stored": "it returns the values, as it always has",
    "ListStackRevisionsRequest.hide_stored": "it returns the values, as it always has",
    "VolumeRestore.is_by_member": "it selects snapshots by their namespace's name",
    "StackInputs.set_variables": "only clients read it",
    "DeploymentOrigin.unread_files": "only clients read it",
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
def latest():
    return descriptors_of(LATEST)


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


def test_every_unreleased_field_is_tied_to_a_new_capability_or_safe_to_ignore(latest):
    new = [one for one in CAPABILITIES.values() if one.name not in MINIMUM]
    tied = {name for capability in new for name in capability.fields}
    assert new_names(latest, tied) == SAFE_TO_IGNORE.keys(), (
        "list the field in a new capability (core/cluster/capabilities.py) or in SAFE_TO_IGNORE"
    )


def test_the_walk_finds_new_fields_of_rows_and_requests():
    found = new_names(descriptors_of("0.1.0"), {"Volume.move"})
    assert {"Volume.hold", "TaskSpec.pod", "UpdateClusterRequest.acme_external_account"} <= found
    assert not {"Volume.move", "VolumeHold.owner_id", "Volume.spec"} & found


def test_the_capabilities_of_the_latest_release_have_exactly_its_tables(latest):
    fields = latest.FindMessageTypeByName(f"{PACKAGE_PREFIX}Changes").fields_by_name
    released = {schema.name for schema in SCHEMAS if schema.field in fields}
    assert {table for name in MINIMUM for table in CAPABILITIES[name].tables} == released


def test_the_capabilities_of_the_latest_release_keep_their_tables_and_fields():
    current = {name: [*CAPABILITIES[name].tables, *CAPABILITIES[name].fields] for name in MINIMUM}
    assert current == json.loads(output_of(LATEST, PRINT_CAPABILITIES))
