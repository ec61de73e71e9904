"""The files of a node's stored assignments."""

import shutil

import pytest

from swarmpy.agent.offline.files import AssignmentFiles
from swarmpy.pb.dispatcher_pb2 import StoredAssignments
from swarmpy.raft.storage.disk import LocalDisk
from tests.agent.offline.make_golden import GOLDEN, HEADER, ROWS, TABLES
from tests.support.builders import seal


@pytest.fixture
def files(tmp_path):
    shutil.copytree(GOLDEN / "format-1", tmp_path, dirs_exist_ok=True)
    return AssignmentFiles(LocalDisk(), tmp_path, seal())


def paths_in(directory):
    return sorted(path for path in directory.rglob("*") if path.is_file())


def decrypted(directory):
    return b"".join(seal().decrypt(path.read_bytes(), path.name) for path in paths_in(directory))


def test_format_1_opens_whole(files):
    stored = files.load()
    assert [item.ListFields()[0][1] for item in stored.items] == list(ROWS.values())
    del stored.items[:]
    assert stored == HEADER


def test_secrets_are_encrypted_and_are_erased_with_the_setting(files, tmp_path):
    files.erase()
    files.save(HEADER, TABLES)
    assert not any(b"hidden" in path.read_bytes() for path in paths_in(tmp_path))
    assert decrypted(tmp_path).count(b"hidden") == 3
    files.save(StoredAssignments(), TABLES)
    assert b"hidden" not in decrypted(tmp_path)
    assert b"setting" in decrypted(tmp_path)


@pytest.mark.parametrize("index", range(3))
@pytest.mark.parametrize("content", [None, b"", b"garbage"])
def test_damage_to_any_file_discards_all(files, tmp_path, index, content):
    path = paths_in(tmp_path)[index]
    path.unlink() if content is None else path.write_bytes(content)
    assert files.load() is None
    assert paths_in(tmp_path) == []
