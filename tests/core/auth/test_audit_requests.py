"""Simulations keep no audit log, so this checks that every audited call can be described."""

import pytest
from google.protobuf.message_factory import GetMessageClass

from swarmpy.core.auth import audit
from swarmpy.pb import control_pb2
from swarmpy.pb.audit_pb2 import AuditEntry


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
