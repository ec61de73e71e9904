import errno
import random
from pathlib import Path

import pytest

from swarmpy.daemon.clock import SystemClock
from swarmpy.daemon.keys.data_key_file import KeyFiles, RaftKeys, unlocker
from swarmpy.daemon.keys.key_source import NewNodeKey, PassphraseSource
from swarmpy.daemon.keys.rewrap import KeyRewrapper
from swarmpy.errors import InvalidInput, PermissionDenied, StorageCorrupt
from swarmpy.pb.objects_pb2 import Cluster
from swarmpy.raft.storage.disk import LocalDisk
from swarmpy.raft.storage.encryption import Encryption
from swarmpy.security.operator_keys import UNLOCK_KEY
from swarmpy.store.ids import IdSource
from swarmpy.store.store import Store
from swarmpy.store.view import View

NODE_KEY = b"n" * 32
FIRST, SECOND = b"1" * 32, b"2" * 32


class FullDisk(LocalDisk):
    def replace(self, path: Path, data: bytes) -> None:
        raise OSError(errno.ENOSPC, "no space")


def files(tmp_path: Path, disk: LocalDisk | None = None) -> KeyFiles:
    return KeyFiles(disk or LocalDisk(), tmp_path, "n1", "c1", random.Random(1))


def cluster(version: int, unlock_key: bytes = b"") -> Cluster:
    return Cluster(id="c1", version=version, unlock_key=unlock_key)


def reopen(tmp_path: Path, key: bytes) -> RaftKeys:
    """Open the Raft key ring from disk, as a starting manager does."""
    ring = files(tmp_path).raft_ring()
    assert ring is not None
    return files(tmp_path).open_raft(NODE_KEY, ring, key)


def test_create_writes_the_node_key_ring(tmp_path: Path) -> None:
    source = PassphraseSource(b"")
    keys = files(tmp_path).create(source, NewNodeKey(NODE_KEY, b"salt"))
    assert files(tmp_path).node_ring().open(NODE_KEY) == keys
    assert files(tmp_path).source() == PassphraseSource(b"salt")


def test_a_missing_key_file_is_reported(tmp_path: Path) -> None:
    with pytest.raises(StorageCorrupt, match=r"node-keys\.pb is missing"):
        files(tmp_path).node_ring()
    assert files(tmp_path).raft_ring() is None


def test_autolock_moves_the_keys_under_the_unlock_key_and_back(tmp_path: Path) -> None:
    keys = files(tmp_path).create_raft(NODE_KEY)
    assert not keys.rewrap(cluster(3)), "autolock is off, and was"
    assert keys.rewrap(cluster(4, FIRST))
    assert keys.is_autolocked
    with pytest.raises(PermissionDenied):
        reopen(tmp_path, NODE_KEY)
    assert reopen(tmp_path, FIRST).keys == keys.keys
    assert keys.rewrap(cluster(5, SECOND))
    with pytest.raises(PermissionDenied):
        reopen(tmp_path, FIRST)
    assert keys.rewrap(cluster(6))
    assert reopen(tmp_path, NODE_KEY).keys.newest_id == 4, "each change brought a new data key"


def test_an_unchanged_unlock_key_causes_no_rewrap(tmp_path: Path) -> None:
    keys = files(tmp_path).create_raft(NODE_KEY)
    assert keys.rewrap(cluster(4, FIRST))
    before = (tmp_path / "raft-keys.pb").read_bytes()
    assert not keys.rewrap(cluster(4, FIRST))
    assert not keys.rewrap(cluster(9, FIRST)), "another setting of the swarm changed"
    assert (tmp_path / "raft-keys.pb").read_bytes() == before


@pytest.mark.parametrize("old", [cluster(1), cluster(2, FIRST)], ids=["autolock off", "old key"])
def test_log_replay_does_not_restore_old_keys(tmp_path: Path, old: Cluster) -> None:
    keys = files(tmp_path).create_raft(NODE_KEY)
    keys.rewrap(cluster(3, SECOND))
    started = reopen(tmp_path, SECOND)
    assert not started.rewrap(old)
    assert reopen(tmp_path, SECOND).is_autolocked


def test_only_the_right_unlock_key_opens_the_ring(tmp_path: Path) -> None:
    keys = files(tmp_path).create_raft(NODE_KEY)
    keys.rewrap(cluster(3, FIRST))
    ring = files(tmp_path).raft_ring()
    assert ring is not None
    open_with = unlocker(files(tmp_path), NODE_KEY, ring)
    assert open_with(UNLOCK_KEY.format(FIRST)).keys == keys.keys
    with pytest.raises(PermissionDenied, match="wrong unlock key for this manager"):
        open_with(UNLOCK_KEY.format(SECOND))
    with pytest.raises(InvalidInput):
        open_with("hunter2")


def test_a_full_disk_leaves_the_keys_as_they_were(tmp_path: Path) -> None:
    files(tmp_path).create_raft(NODE_KEY)
    ring = files(tmp_path).raft_ring()
    assert ring is not None
    keys = files(tmp_path, FullDisk()).open_raft(NODE_KEY, ring, NODE_KEY)
    encryption = Encryption("c1", keys.keys, random.Random(1))
    clock = SystemClock()
    rewrapper = KeyRewrapper(Store(clock, IdSource(random.Random(1))), keys, encryption, clock)
    view = View()
    view.clusters.put("c1", cluster(3, FIRST))
    assert not rewrapper.reconcile(view), "the write must be retried"
    assert encryption.keys.newest_id == keys.keys.newest_id == 1
    assert reopen(tmp_path, NODE_KEY).keys == keys.keys


def test_new_data_is_encrypted_with_the_new_key(tmp_path: Path) -> None:
    keys = files(tmp_path).create_raft(NODE_KEY)
    encryption = Encryption("c1", keys.keys, random.Random(1))
    clock = SystemClock()
    rewrapper = KeyRewrapper(Store(clock, IdSource(random.Random(1))), keys, encryption, clock)
    view = View()
    assert rewrapper.reconcile(view), "there is no swarm yet"
    view.clusters.put("c1", cluster(3, FIRST))
    assert rewrapper.reconcile(view)
    assert encryption.keys.newest_id == 2
    assert reopen(tmp_path, FIRST).keys == encryption.keys
