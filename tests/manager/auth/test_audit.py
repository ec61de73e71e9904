"""Managers record mutations, secret reads and denials once each, and never request content."""

import pytest
from google.protobuf.descriptor import FieldDescriptor
from google.protobuf.message_factory import GetMessageClass

from swarmpy.core.auth import audit
from swarmpy.errors import InvalidInput, NotFound, PermissionDenied
from swarmpy.pb import control_pb2
from swarmpy.pb.access_pb2 import AccessQuestion
from swarmpy.pb.audit_pb2 import AUDIT_OUTCOME_DENIED, AuditEntry, AuditOutcome, AuditQuery
from swarmpy.pb.audit_pb2_grpc import AuditStub
from swarmpy.pb.specs_pb2 import NetworkSpec, StackSpec
from swarmpy.rpc.call_metadata import KUBERNETES_SOURCE, attached
from swarmpy.rpc.grpc_errors import convert_grpc_errors
from tests.manager.tenants import stack, tenants
from tests.manager.two_managers import control
from tests.support import builders

ED = "system:serviceaccount:a:ed"
METHODS = list(control_pb2.DESCRIPTOR.services_by_name["Control"].methods)


@pytest.fixture
async def swarm(tmp_path):
    async with tenants(tmp_path) as fixture:
        yield fixture


async def entries(swarm, **filters):
    """Return what was recorded after the fixture's own call."""
    found = await swarm.admin.audit_entries(AuditQuery(**filters))
    assert list(found.warnings) == []
    return [
        (
            entry.user,
            entry.verb,
            *entry.objects,
            AuditOutcome.Name(entry.outcome).rpartition("_")[2],
        )
        for entry in found.entries
        if "account/a_ed" not in entry.objects
    ]


async def test_mutations_secret_reads_and_denials_are_recorded_but_other_reads_are_not(swarm):
    await swarm.ed.apply_objects(stack(secrets=[{"name": "a_key", "data": b"x"}]))
    await swarm.admin.scale(swarm.service("b_web").id, 2)
    await swarm.admin.services()
    await swarm.admin.secret("b_pw")
    with pytest.raises(PermissionDenied):
        await swarm.ed.service("b_web")
    with pytest.raises(NotFound):
        await swarm.admin.remove_config("missing")
    assert sorted(await entries(swarm)) == sorted([
        (ED, "apply", "secret/a_key", "SUCCEEDED"),
        ("system:admin", "scale", "service/b_web", "SUCCEEDED"),
        ("system:admin", "get", "secret/b_pw", "SUCCEEDED"),
        (ED, "get", "service/b_web", "DENIED"),
        ("system:admin", "remove", "config/missing", "FAILED"),
    ])  # fmt: skip


async def test_a_watch_is_recorded_if_it_reads_secrets(swarm):
    for resource in ("secrets", "pods"):
        reads = [AccessQuestion(verb="list", resource=resource, namespace="a")]
        async for _ in swarm.ed.watch(["secrets"], reads=reads):
            break
    assert await entries(swarm) == [(ED, "list", "secret/a_*", "STARTED")]


async def test_entries_of_all_managers_are_merged_and_a_missing_manager_is_named(swarm):
    async with swarm.managers.channel("m1") as channel:
        await control(channel).ScaleService(control_pb2.ScaleServiceRequest(service="b_web"))
        await swarm.admin.scale("b_web", 1)
        query = AuditQuery(verb="scale")
        found = await swarm.admin.audit_entries(query)
        assert sorted(entry.manager_id for entry in found.entries) == ["m1", "m2"]
        await swarm.managers.servers["m2"].stop(None)
        found = await control(channel).ListAuditEntries(query)
    assert [entry.manager_id for entry in found.entries] == ["m1"]
    assert "manager m2: its entries are missing" in found.warnings[0]


async def test_an_account_can_neither_read_the_log_nor_hide_from_it(swarm):
    with (
        attached("swarmpy-audited", "1"),
        attached(KUBERNETES_SOURCE, "192.0.2.1"),
        pytest.raises(PermissionDenied),
    ):
        await swarm.ed.audit_entries()
    [account] = swarm.store.view.accounts
    for who in (f"account:{account.id}", "worker:w1"):
        async with swarm.managers.channel("m2", who) as channel:
            with pytest.raises(PermissionDenied), convert_grpc_errors():
                await AuditStub(channel).ReadAuditLog(AuditQuery())
    denied = (await swarm.admin.audit_entries(AuditQuery(outcome=AUDIT_OUTCOME_DENIED))).entries
    assert [(entry.user, entry.source) for entry in denied] == [
        (ED, "127.0.0.1"),
        (ED, "127.0.0.1"),
        ("system:node:w1", "127.0.0.1"),
    ]


async def test_an_error_that_quotes_the_request_is_not_recorded(swarm, tmp_path):
    with pytest.raises(InvalidInput, match="canary"):
        await swarm.admin.create_network(NetworkSpec(name="n", subnet="canary"))
    assert await entries(swarm) == [("system:admin", "create", "network/n", "FAILED")]
    assert not any("canary" in path.read_text() for path in tmp_path.rglob("*.jsonl"))


async def test_revision_histories_record_the_user(swarm):
    await swarm.ed.apply_objects(stack(services=[builders.service_spec("a_web")]))
    await swarm.admin.restart("a_web")
    assert [row.deployed_by for row in await swarm.admin.revisions("a_web")] == [ED, "system:admin"]
    await swarm.admin.deploy(StackSpec(name="c", services=[builders.service_spec("c_web")]))
    assert [row.deployed_by for row in swarm.store.view.stack_revisions] == ["system:admin"]


OTHER_NAMES = {
    "ExecRequest": ["user"],
    "RunTaskRequest": ["user"],
    "SetStoppedRequest": ["services"],
    "DeployStackRequest": ["services"],
    "RestoreStackRequest": ["point_id", "source"],
    "FollowStackRequest": ["approve", "unset_variables"],
    "UpdateStackVariablesRequest": ["remove"],
}
"""The fields that have names only in these messages."""


def fill(message, depth=0):
    """Put a canary into every text field that is not a name."""
    names = {*audit.NAME_FIELDS, "name", "kind", "task_id", "declared", "tables", "namespace"}
    names.update(["accept", *OTHER_NAMES.get(message.DESCRIPTOR.name, ())])
    for field in message.DESCRIPTOR.fields:
        value = getattr(message, field.name)
        is_question = message.DESCRIPTOR is AccessQuestion.DESCRIPTOR
        text = "named" if field.name in names or is_question else "canary"
        if field.message_type is not None:
            if depth < 4 and not field.message_type.GetOptions().map_entry:
                fill(value.add() if field.is_repeated else value, depth + 1)
        elif field.type in {FieldDescriptor.TYPE_STRING, FieldDescriptor.TYPE_BYTES}:
            text = text if field.type == FieldDescriptor.TYPE_STRING else b"canary"
            value.append(text) if field.is_repeated else setattr(message, field.name, text)


@pytest.mark.parametrize("method", METHODS, ids=lambda method: method.name)
def test_audit_entries_contain_only_names(method):
    request, entry = GetMessageClass(method.input_type)(), AuditEntry()
    fill(request)
    audit.describe(entry, method.name, request, lambda reference: reference)
    assert entry.verb
    assert "canary" not in str(entry)


def test_names_are_bounded_and_cannot_control_a_terminal():
    objects = [{"kind": "secret", "name": f"\x1b[2J\n{'x' * 9000}"}] * 150
    entry = AuditEntry()
    audit.describe(entry, "DeleteObjects", control_pb2.DeleteObjectsRequest(objects=objects), str)
    assert entry.objects[0].startswith(r"secret/\x1b[2J\nxx")
    assert (len(entry.objects), entry.objects[-1]) == (101, "and 50 more")
    assert entry.ByteSize() < 60_000
