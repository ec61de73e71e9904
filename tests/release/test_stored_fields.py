"""Whatever is new in a stored row or a request is tied to a capability, or is safe to ignore."""

import json
import os
import subprocess
import sys

import pytest
from google.protobuf.descriptor_pb2 import FileDescriptorSet
from google.protobuf.descriptor_pool import DescriptorPool

from swarmpy.core.cluster.capabilities import CAPABILITIES, RELEASE_0_1, RELEASE_0_2, RELEASE_0_3
from swarmpy.core.model.field_search import PACKAGE_PREFIX, names_in
from swarmpy.pb import control_pb2
from swarmpy.store.tables import SCHEMAS
from tests.release.checkout import LATEST, RELEASES, environment_for, release_tree

SAFE_TO_IGNORE = {
    "HealthProblem.caused_by": "it shows consequences as problems of their own, as it always did",
    "NodeDescription.answers_probes": "the node's paths count as unknown",
    "NodeStatus.path_fault_ms": "it counts crashes during a broken path, as it always did",
    "LeaseTerms.source_address": "it renews the lease for any host of the node, as it always did",
    "ContainerStatus.image_id": "it shows only digests as image ids",
    "ContainerStatus.termination_message": "it shows no termination messages",
    "ContainerStatus.start_failed": "it shows the reason Error",
    "ContainerSpec.termination_message_path": "its nodes have no termination messages",
    "ContainerSpec.termination_message_from_log": "as above",
    "ContainerSpec.pod_fields": "its nodes use the values that the decoder computed, as before",
    "FileReference.pod_field": "as above",
    "FileReference.follows_pod": "as above",
    "PodIdentity.uid": "its nodes use the task's id, as they always did",
    "LogOptions.until_exit": "it follows a log until the task ends, as it always did",
    "NodeStatus.faults": "it neither reports them nor avoids the node",
    "DeployStackRequest.remove_now": "it always removes at once",
    "GetStackRequest.before_removal": "the removal's response has the same warnings",
    "DeployStackRequest.reads_outcome": "it gives no client that warning",
    "VolumeRestore.source_id": "it searches only the volume's namespace, as it always did",
    "VolumeRestore.history_start_ms": "it may use another owner's snapshot, as it always did",
    "CronJob.image_digests": "its runs use the tag, as they always did",
    "CronJobSpec.resume": "its deployments always end a suspension",
    "DeployStackRequest.refuse_emptied_secrets": "it stores an empty secret, as it always did",
    "UpdateSecretRequest.refuse_emptied_secrets": "as above",
    "Volume.origin_stack": "it takes the namespace from the volume's name, as it always did",
    "Volume.rewinds": "it does not report or repeat a migration that a restore has undone",
    "BackupStatus.keep_lowered_at_ms": "it applies a smaller keep after any backup",
    "Stack.dropped": "its deployments remove whatever the file does not list",
    "ListVolumesRequest.host_paths": "such a manager has no records of host paths",
    "DeployStackRequest.take_over": "it never waits for a migration",
    "DeployStackRequest.waiting_since_ms": "as above",
    "StackRevision.requested_at_ms": "as above",
    "StackRevision.awaited_volume_ids": "its outcomes ignore conversions, as they always did",
    "StandbyStatus.pool_limit_bytes": "it leaves the limit as it is until a newer manager leads",
    "StandbyStatus.pool_quota": "as above",
    "StandbyStatus.exceeds_quota": "it does not report that problem",
    "PoolUsage.file_bytes": "it applies no quota to pools",
    "PoolUsage.room_bytes": "it counts all free space of the host as room",
    "Revision.verdict": "clients stop waiting for a verdict that is not updated",
    "PodIdentity.file_ids": "its pods get the versions from when their template was applied",
    "UpdateConfig.on_delete": "it replaces the pods one by one, as it always did",
    "RolloutStatus.stalled_at_ms": "the update stays paused until a newer manager leads",
    "RolloutStatus.deadline_exceeded": "as above",
    "RolloutStatus.has_crash_loop": "it treats the update as any other paused one",
    "ImagePull.missing_paths": "it stops the old task without that check, as it always did",
    "Task.predecessor_node_id": "it takes any node on which the host port is free",
    "RolloutStatus.unplaceable": "it stops the old task first, as it always did",
    "RolloutStatus.unplaceable_since_ms": "as above",
    "PodOptions.subdomain": "its pods have no subdomain, as they never did",
    "PodOptions.hostname_is_fqdn": "as above",
    "PodIdentity.subdomain": "as above",
    "PodIdentity.hostname": "as above",
    "Task.learns_ports": "its tasks get traffic once they run, as they always did",
    "Task.awaited_ports": "its tasks get traffic once they run, as they always did",
    "Task.previous_listening": "as above",
    "Task.unready_since_ms": "an older leader reports no slow start",
    "TaskStatus.listening": "as above",
    "RouteBackend.fallback_port": "the route stays on port 80, as it always did",
    "Task.fallback_port": "as above",
    "TaskStatus.has_health_check": "it watches all tasks for the same time",
    "Service.crash_history": "it reports only crash loops, as it always did",
    "TaskStatus.memory_kill_ms": "it does not report child processes that are killed",
    "TaskStatus.memory_kill_container": "as above",
    "Service.gateway_error": "it does not report that problem",
    "Cluster.faults": "it neither checks nor reports webhooks and the identity provider",
    "Cluster.clock_stepped_at_ms": "it may report a backup as overdue until that has run",
    "Receiver.ignores_problems": "problems stop its heartbeats, as they always did",
    "AddReceiverRequest.stop_on_problems": "as above",
    "ReceiverState.recipients": "it sends every message to all recipients, as it always did",
    "Notification.incident": "its messages open incidents without a key, as they always did",
    "Notification.problems": "it also delivers outdated messages, as it always did",
    "VolumeLease.released": "it reports the missing lease without its cause",
}
"""New fields and enum values that a manager of release 0.3 may ignore -> why.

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


def test_every_field_since_0_3_is_tied_to_a_new_capability_or_safe_to_ignore(pools):
    new = [one for one in CAPABILITIES.values() if one.name not in RELEASE_0_3]
    tied = {name for capability in new for name in capability.fields}
    assert new_names(pools["0.3.0"], tied) == SAFE_TO_IGNORE.keys(), (
        "list the field in a new capability (core/cluster/capabilities.py) or in SAFE_TO_IGNORE"
    )


def test_the_walk_finds_new_fields_of_rows_and_requests(pools):
    found = new_names(pools["0.1.0"], {"Volume.move"})
    assert {"Volume.hold", "TaskSpec.pod", "UpdateClusterRequest.acme_external_account"} <= found
    assert not {"Volume.move", "VolumeHold.owner_id", "Volume.spec"} & found


@pytest.mark.parametrize(
    ("version", "names"), [("0.1.0", RELEASE_0_1), ("0.2.0", RELEASE_0_2), ("0.3.0", RELEASE_0_3)]
)
def test_the_capabilities_of_a_release_have_exactly_its_tables(pools, version, names):
    fields = pools[version].FindMessageTypeByName(f"{PACKAGE_PREFIX}Changes").fields_by_name
    released = {schema.name for schema in SCHEMAS if schema.field in fields}
    assert {table for name in names for table in CAPABILITIES[name].tables} == released


def test_the_capabilities_of_the_latest_release_keep_their_tables_and_fields():
    current = {
        name: [*CAPABILITIES[name].tables, *CAPABILITIES[name].fields] for name in RELEASE_0_3
    }
    assert current == json.loads(output_of(LATEST, PRINT_CAPABILITIES))
