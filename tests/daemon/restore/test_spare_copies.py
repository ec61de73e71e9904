"""The files that a node cannot rebuild are repaired from their copies."""

import random

import pytest

from swarmpy.daemon.keys.data_key_file import KeyFiles
from swarmpy.daemon.keys.key_source import FileSource
from swarmpy.daemon.known_managers import KnownManagers
from swarmpy.daemon.new_node import first_identity
from swarmpy.daemon.restore.spare_copies import refresh, repair
from swarmpy.daemon.settings import Settings, save
from swarmpy.raft.storage.disk import SPARE_DIRECTORY, SPARE_NAMES, LocalDisk
from swarmpy.security.certificates import Authority
from swarmpy.security.sealed import FileCipher
from tests.support.damage import DAMAGES

NOW_S = 1_800_000_000


@pytest.fixture
def seal(tmp_path):
    disk, rng, source = LocalDisk(), random.Random(1), FileSource(tmp_path / "key")
    files, key = KeyFiles(disk, tmp_path, "n1", "c1", rng), source.create(rng)
    seal = FileCipher(files.create(source, key), "n1", rng)
    save(Settings(tmp_path, "10.0.0.1"), disk)
    first_identity(Authority.create("c1", NOW_S), "c1", "n1", NOW_S).save(disk, tmp_path, seal)
    KnownManagers(disk, tmp_path).replace(["10.0.0.9:2378"], {})
    refresh(tmp_path, seal)
    files.create_raft(key.key)
    KnownManagers(disk, tmp_path).replace(["10.0.0.2:2378"], {})
    disk.replace(tmp_path / "gossip.pb", seal.encrypt(b"keys", "gossip.pb"))
    return seal


@pytest.mark.parametrize("damage", DAMAGES)
def test_a_damaged_file_gets_its_last_content(tmp_path, seal, damage):
    for path in (tmp_path / name for name in SPARE_NAMES):
        content = path.read_bytes()
        DAMAGES[damage](path)
        refresh(tmp_path, seal)  # it must not copy the damage
        assert repair(tmp_path, seal) == [path]
        assert path.read_bytes() == content


def test_a_file_that_an_older_release_has_changed_replaces_its_copy(tmp_path, seal):
    path = tmp_path / "node.json"
    path.write_text(path.read_text().replace("10.0.0.1", "10.0.0.5"))
    assert not repair(tmp_path, seal)
    refresh(tmp_path, seal)
    assert "10.0.0.5" in (tmp_path / SPARE_DIRECTORY / path.name).read_text()


def test_deleted_keys_leave_no_copy(tmp_path, seal):
    LocalDisk().remove(tmp_path / "raft-keys.pb")
    assert not list(tmp_path.rglob("raft-keys*"))
