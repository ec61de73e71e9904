"""Simulations keep no audit log, so this checks that every audited call can be described."""

import pytest
from google.protobuf.message_factory import GetMessageClass

from swarmpy.core.auth import audit
from swarmpy.pb import control_pb2
from swarmpy.pb.audit_pb2 import AuditEntry, AuditQuery


def test_a_request_with_any_of_its_messages_is_described():
    methods = control_pb2.DESCRIPTOR.services_by_name["Control"].methods
    for method in (one for one in methods if audit.is_always_audited(one.name)):
        for field in (one for one in method.input_type.fields if one.message_type):
            request, entry = GetMessageClass(method.input_type)(), AuditEntry()
            if not field.is_repeated:
                getattr(request, field.name).SetInParent()
            elif not field.message_type.GetOptions().map_entry:
                getattr(request, field.name).add()
            audit.describe(entry, method.name, request, str)
            assert entry.verb, field.full_name


@pytest.mark.parametrize(
    ("call", "frame", "target", "recorded"),
    [
        ("Exec", control_pb2.ExecClientFrame, {"task_id": "web.1"}, "task/web.1"),
        ("RunTask", control_pb2.RunTaskFrame, {"target": "web"}, "service/web"),
    ],
)
def test_the_user_of_a_command_is_recorded_but_no_variable(call, frame, target, recorded):
    entry, start = AuditEntry(), {**target, "user": "git", "environment": {"A": "hidden"}}
    audit.describe(entry, call, frame(start=start), str)
    assert entry.objects == [recorded, "container-user/git"]
    assert "hidden" not in str(entry)


@pytest.mark.parametrize(
    ("call", "fields", "recorded"),
    [
        ("SetStopped", {"stack": "shop", "stopped": True}, "stop stack/shop"),
        ("SetStopped", {"stack": "shop", "services": ["web"]}, "start stack/shop service/web"),
        ("SetStopped", {"services": ["shop_web"], "stopped": True}, "stop service/shop_web"),
        ("RemoveStack", {"stack": "shop"}, "remove stack/shop"),
        ("RemoveStack", {"stack": "shop", "volumes": True}, "remove stack/shop volume/shop_*"),
        ("RemoveService", {"service": "db", "volumes": True}, "remove service/db volume/db_*"),
    ],
)
def test_a_stop_a_start_and_a_removal_say_what_they_did(call, fields, recorded):
    entry = AuditEntry()
    audit.describe(entry, call, getattr(control_pb2, f"{call}Request")(**fields), str)
    assert [entry.verb, *entry.objects] == recorded.split()


@pytest.mark.parametrize(
    ("call", "fields", "details"),
    [
        ("DeployStack", {"spec": {"name": "shop"}}, []),
        ("DeployStack", {"revision": 2}, ["rollback to revision 2"]),
        ("DeployStack", {"applies_variables": True}, ["apply the stored variables"]),
        ("DeployStack", {"accept": ["StartsEmpty:shop_db"]}, ["accept StartsEmpty:shop_db"]),
        ("RollbackService", {"service": "web"}, ["rollback to the previous version"]),
        ("ScaleService", {"service": "web", "replicas": 0}, ["scale to 0"]),
        (
            "UpdateStackVariables",
            {"values": {"KEY": "hidden"}, "remove": ["OLD\n"]},
            ["set variable KEY", "remove variable OLD\\n"],
        ),
        (
            "RestoreStack",
            {"point_id": "a", "data_only": True},
            ["restore point a", "only the data"],
        ),
        ("FollowStack", {"action": "FOLLOW_ACTION_PAUSE"}, ["pause"]),
        (
            "FollowStack",
            {"action": "FOLLOW_ACTION_DEPLOY", "secrets": {"variables": "KEY=hidden"}},
            ["deploy", "set variables for commits"],
        ),
        ("UpdateNode", {"availability": "AVAILABILITY_DRAIN"}, ["availability drain"]),
        ("AddUser", {"name": "ann", "role": "view"}, ["role view"]),
    ],
)
def test_the_details_say_what_was_done_and_a_query_finds_them(call, fields, details):
    method = control_pb2.DESCRIPTOR.services_by_name["Control"].methods_by_name[call]
    entry = AuditEntry()
    audit.describe(entry, call, GetMessageClass(method.input_type)(**fields), str)
    assert entry.details == details
    assert "hidden" not in str(entry)
    for text in (entry.verb, *details):
        assert audit.matches(AuditQuery(object=text), entry)
    assert not audit.matches(AuditQuery(object="something else"), entry)
    assert audit.matches(AuditQuery(object=" ".join((entry.verb, *entry.objects))), entry)
