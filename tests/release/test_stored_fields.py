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
}
SAFE_TO_IGNORE: dict[str, str] = {
    "BackupStatus.paused_s": "it does not report long pauses",
    "Cluster.recoveries": "nodes keep the proofs that they have, which hold no secret",
    "ClosedPort.conflict": "it chooses the remedy from the text, as in that release",
    "Node.demoted_at_ms": "a host that replaces a manager which it has demoted joins as a worker",
    "ImageOffer.offers_layers": "a node that shares the engine exports the image for its copy",
    "Cluster.former_nodes": "machine add --replace does not find the nodes that it removes",
    "DeployStackRequest.knows_stack_variables": "only a followed stack has variables there",
    "DeployStackRequest.keepable_images": "the registry's image runs, as in that release",
    "StackSpec.resolve_image": "the client applies it",
    "DeployStackRequest.base_revision": "it reports no concurrent deployment",
    "DeployStackRequest.origin": "the revision has no origin, as with an older client",
    "DeployStackRequest.overrides_fail_on": "no stack can have the setting",
    "StackRevision.origin": "it is only shown, and has no credentials",
    "Event.problem": "it records no problems, and the message has the reason too",
    "Event.stack_id": "it finds the namespace through the object, or treats it as cluster-wide",
    "FileTree.kinds": "it drops them, and nodes treat the new files as possibly ignored",
    "GitCommit.build_log_offset": "it shows a log only after the build has failed",
    "GitCommit.build_queued": "it is never stored",
    "ResponseCounts.spec_version": "the problem ends when the requests do, as in that release",
    "Service.upgrade_point": "its remedies name no restore point",
    "DeployStackRequest.backup_first": "it makes no restore point, and its plan announces none",
    "StackBackup.before_deploy": "it makes no restore point before any deployment",
    "ServiceSpec.replace_unhealthy": "new tasks are replaced at once, as in that release",
    "Stack.backup_status": "it backs up each volume separately, as in that release",
    "Stack.revision_pins": "it deletes old revisions; their restore points still have the data",
    "StackRevision.had_succeeded": "it restores only the removed services that it has recorded",
    "StackRollback.restored": "it leaves the routes as they are",
    "StackRollback.excluded": "it restores only the removed services that it has recorded",
    "Retirement.successor_is_unplaceable": "it reads the text of the obstacle",
    "Volume.last_images": "a service that returns follows its tag, as in that release",
    "AnonymousVolume.only_directories": "a plan recommends the volume, as in that release",
    "Volume.task_hostnames": "an update changes the hostname, as in that release",
    "TaskStatus.sandbox_id": "it passes on no hostname",
    "Dependency.optional": "the dependency is required, as in that release",
    "Dependency.restart": "the service keeps running, as in that release",
    "ServiceSpec.container_dependencies": "they start together, as in that release",
    "ServiceSpec.engine_names": "containers have their unique names",
    "Task.container_dependencies": "it is never stored",
    "Task.engine_names": "it is never stored",
    "NodeFault.service_id": "every member who uses the node sees the fault",
    "Task.displaced_from_node_id": "the replicas stay where they are, as in that release",
    "Task.health_rule": "the task keeps running, and keeps its readiness",
    "TaskStatus.failing_checks": "it judges the task by its readiness",
    "TaskStatus.check_time_s": "the progress deadline is not extended, as in that release",
    "Task.required_volumes": "the task starts with a warning, as in that release",
    "Task.may_migrate": "the version is rolled back with its stack, as in that release",
    "StackSpec.built_images": "it gives no task time for a migration",
    "Task.migration_time_s": "it applies the progress deadline to any task that is starting",
    "TaskStatus.may_be_migrating": "status does not say why the task is awaited",
    "Verdict.migration_seen_ms": "status does not say why the version is awaited",
    "ResponseWindow.bad_gateway": "a 502 counts like any other error, as in that release",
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
