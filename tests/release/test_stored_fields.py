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
)
from swarmpy.core.model.field_search import PACKAGE_PREFIX, names_in
from swarmpy.pb import control_pb2
from swarmpy.store.tables import SCHEMAS
from tests.release.checkout import LATEST, RELEASES, environment_for, release_tree

RELEASED = {"0.1.0": RELEASE_0_1, "0.2.0": RELEASE_0_2, "0.3.0": RELEASE_0_3, "0.4.0": RELEASE_0_4}
SAFE_TO_IGNORE: dict[str, str] = {
    "RouteSpec.cors": "the route sends no CORS headers, as in that release",
    "NodeSpec.public_address": "its invitations and certificates name the advertised address",
    "GitCommit.findings": "they are only displayed",
    "GitCommit.author": "it is only displayed",
    "GitCommit.content_hash": "it deploys every commit",
    "GitCommit.input_hash": "it builds no image",
    "FollowStackRequest.spec_fields": "the client also sends the other stored settings",
    "DeployStackRequest.ignore_stored": "it does not report stored values",
    "GitCommit.unchanged": "the commit has the outcome of its revision",
    "GitCommit.images": "it deploys no moved tag",
    "GitCommit.moved_images": "it deploys no moved tag",
    "GitCommit.new_digest": "it deploys no moved tag",
    "GitSource.failed_digests": "it deploys no moved tag",
    "GitCommit.is_earlier": "it deploys only the newest commit",
    "GitCommit.holds": "it compares the sentences in `risks`",
    "GitSource.accepted": "it compares the sentences in `accepted_risks`",
    "GitSource.stored_variables": "it is set only in responses",
    "GitSource.stored_files": "it is set only in responses",
    "Receiver.deployments_since_ms": "it announces no deployments",
    "ReceiverState.deployed_at_ms": "it announces no deployments",
    "NetworkPolicy.covers_routes": "it exempts the router of a task's own node",
    "StackSpec.colocate": "it spreads the stack's new tasks",
    "Stack.colocate": "it spreads the stack's new tasks",
    "Stack.colocate_by_default": "it spreads the stack's new tasks",
    "Stack.data_node_ids": "it spreads the stack's new tasks",
    "HostPath.movable": "it moves no directory, and a newer leader computes the field again",
    "StackSpec.share_paths_with": "it lets all stacks share host paths",
    "StackSpec.silence": "its warnings have no codes, and are all shown",
    "DeployStackRequest.fail_on": "the client first checks has_findings in a plan",
    "DeployStackRequest.reads_findings": "it sends trailers and notes, which the client prints",
    "ClusterSpec.store_secrets": "under such a leader, no node stores secrets",
    "StackSpec.pausing": "only `stack export` reads it",
    "StackRevision.removed": "removed services do not return, as in that release",
    "StackRevision.failure": "it is read only while the outcome is failed, and has a default",
    "StackRevision.rollback": "each service follows its failure action, and the client says so",
    "StackRevision.rolled_back": "the client chooses the target of a rollback",
    "DeployStackRequest.rollback_on_failure": "the revision gets no rollback",
    "WatchRequest.outcomes": "the client waits for convergence, and then reads the history",
    "UpdateConfig.ignore_responses": "it ignores the responses of every service",
    "Service.error_responses": "it does not report them, and a newer leader counts again",
    "ResponseCounts.unavailable": "it is only displayed",
    "Verdict.response_failure": "it judges a version by its tasks",
    "Verdict.responses": "it judges a version by its tasks",
    "Verdict.routed_service_id": "it judges a version by its tasks",
    "Task.pending_cause": "it reads the message",
    "Volume.missing_cause": "it reads the message",
    "ContainerStatus.kill_cause": "it reads the message",
    "TaskStatus.cause": "it reads the message",
    "PreviousAttempt.cause": "it reads the message",
    "StandbyStatus.cause": "it reads the message",
    "RolloutStatus.cause": "it reads the message",
    "JobStatus.cause": "it reads the message",
    "TaskStatus.warning_causes": "it reads the message",
    "NodeDescription.policy_obstacle": "tasks are placed there, and status reports that",
    "Task.needs_policies": "the task is placed on any node, and status reports that",
    "Mount.selinux": "the source keeps its label, as it did in that release",
    "Task.needs": "it is set only in assignments",
    "TaskStatus.host_shutdown": "the stop uses up a restart attempt, as it did in that release",
    "Task.may_force_start": "it is set only in assignments",
    "NodeDescription.has_placeholders": "the node gets no restarts until its address is back",
    "Task.skips_image_health_check": "it is set only in assignments",
    **dict.fromkeys(
        (
            "Task.data_watch",
            "TaskStatus.data_check",
            "TaskStatus.data_changes",
            "Service.data_changed_version",
            "Service.data_changes",
            "Retirement.data_changes",
        ),
        "such a leader assumes that every task which has started has changed its data",
    ),
    "Service.released_version": "a remedy names `service rollback`, as in that release",
    "Task.last_node_id": "the restart is placed like a new task",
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
