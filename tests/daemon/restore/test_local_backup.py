"""The local backup of an only manager."""

import shutil
from dataclasses import replace

import pytest

from swarmpy.daemon.restore.local_backup import ACCESS_TABLES, is_urgent
from swarmpy.errors import StorageCorrupt
from swarmpy.pb.objects_pb2 import Node, Task, Volume
from swarmpy.store.tables import SCHEMAS
from swarmpy.store.watch import Commit, RowChange
from tests.daemon.restore.make_golden import GOLDEN
from tests.support.damage import DAMAGES


def test_the_golden_backup_opens_and_exposes_a_shorter_log():
    assert b"".join(GOLDEN.read().state()) == b"the state"
    assert "swarmpy restore" in GOLDEN.remedy()
    GOLDEN.require_in_log(7)
    with pytest.raises(StorageCorrupt, match="had entry 7"):
        GOLDEN.require_in_log(6)


@pytest.mark.parametrize("damage", DAMAGES)
def test_a_damaged_backup_is_not_offered(tmp_path, damage):
    backup = replace(GOLDEN, state_dir=tmp_path)
    DAMAGES[damage](shutil.copy(GOLDEN.path, backup.path))
    assert not backup.remedy()


@pytest.mark.parametrize(
    ("table", "old", "new", "expected"),
    [
        ("nodes", Node(), None, True),
        ("nodes", Node(), Node(version=2), False),
        ("role_bindings", object(), None, True),
        ("volumes", Volume(node_ids=["a"]), Volume(node_ids=["b"]), True),
        ("tasks", None, Task(), False),
    ],
)
def test_revocations_and_the_place_of_data_are_written_at_once(table, old, new, expected):
    assert {schema.name for schema in SCHEMAS} >= ACCESS_TABLES
    assert is_urgent(Commit(1, (RowChange(table, "id", old, new),))) is expected
