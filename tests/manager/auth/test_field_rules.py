"""Every field that an account can write has an authorization rule or a stated exemption."""

from collections import Counter

from google.protobuf import descriptor_pb2, descriptor_pool

from swarmpy.manager.auth.admission import TABLES
from swarmpy.manager.auth.rbac import REQUIRED_PERMISSIONS
from swarmpy.manager.auth.rules import COVERED, RULES
from swarmpy.manager.server import Method
from swarmpy.pb import control_pb2
from swarmpy.pb.specs_pb2 import StackSpec
from swarmpy.store.transaction import Transaction
from tests.manager.auth.exempt import ADMINISTRATORS_ONLY, EXEMPT
from tests.tidy.test_tree import ROOT

EXEMPTED = [
    f"{message}.{field}"
    for messages in EXEMPT.values()
    for message, fields in messages.items()
    for field in fields.split()
]
LISTED = {*COVERED, *EXEMPTED, *ADMINISTRATORS_ONLY}


def writable_fields(pool=control_pb2.DESCRIPTOR.pool):
    """Return "Message.field" for everything in the requests of accounts' mutating calls."""
    pending = [
        method.input_type
        for method in pool.FindServiceByName("swarmpy.v1.Control").methods
        if method.name in REQUIRED_PERMISSIONS
        and not Method(method.name, None, False, False, None).is_read_only
    ]
    found = set()
    while pending:
        message = pending.pop()
        for field in message.fields:
            name, inner = f"{message.name}.{field.name}", field.message_type
            if inner is not None and inner.GetOptions().map_entry:
                inner = inner.fields_by_name["value"].message_type
                assert inner is None, f"{name}: rules are not applied to the values of maps"
            if inner is not None and name not in found and name not in ADMINISTRATORS_ONLY:
                pending.append(inner)
            found.add(name)
    return found


def test_every_writable_field_has_a_rule_or_an_exemption():
    missing = sorted(writable_fields() - LISTED)
    assert missing == [], "add each to manager/auth/rules.py or tests/manager/auth/exempt.py"


def test_every_listed_field_exists_and_is_listed_once():
    fields = writable_fields()
    assert LISTED - fields == set()
    assert set(RULES) <= {field.partition(".")[0] for field in fields}
    assert [name for name, n in Counter([*COVERED, *EXEMPTED]).items() if n > 1] == []


def test_a_new_field_deep_in_a_spec_is_reported():
    pool, added = descriptor_pool.DescriptorPool(), set()

    def add(file):
        if file.name in added:
            return
        added.add(file.name)
        for dependency in file.dependencies:
            add(dependency)
        proto = descriptor_pb2.FileDescriptorProto.FromString(file.serialized_pb)
        for message in proto.message_type:
            if message.name == "Mount":
                message.field.add(name="snapshot", number=999, type="TYPE_STRING")
        pool.Add(proto)

    add(control_pb2.DESCRIPTOR)
    assert writable_fields(pool) - LISTED == {"Mount.snapshot"}


def test_every_kind_of_object_in_a_stack_is_checked():
    kinds = {field.name for field in StackSpec.DESCRIPTOR.fields if field.message_type}
    settings = {"accept", "backup", "entry_points", "labels"}
    assert kinds - set(TABLES) == {*settings, "roles", "role_bindings"}


def test_no_handler_opens_a_transaction_that_skips_admission():
    handlers = (ROOT / "swarmpy" / "manager" / "api").rglob("*.py")
    skipping = [
        path.name
        for path in handlers
        if f"{Transaction.__name__}(" in path.read_text() or "store.update(" in path.read_text()
    ]
    assert skipping == [], "use ctx.write or ctx.dry_run"
