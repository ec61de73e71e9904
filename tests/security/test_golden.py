"""Identity files, key files and backups of every format open; bad ones are refused."""

import hashlib
import random
import shutil
from pathlib import Path

import pytest

from swarmpy.client.transport.identity import read_identity, read_stored_identity
from swarmpy.daemon.keys.data_key_file import KeyFiles
from swarmpy.errors import InvalidInput, StorageCorrupt
from swarmpy.pb.keys_pb2 import BackupFile, BackupHeader, KeyFile, KeyRing
from swarmpy.pb.types_pb2 import NODE_ROLE_MANAGER
from swarmpy.raft.storage.disk import LocalDisk
from swarmpy.security.backup_file import MAGIC, EncryptedBackup
from swarmpy.security.node_identity import NodeIdentity
from tests.security.make_golden import CONTENT, PASSPHRASE, write

pytestmark = pytest.mark.slow

GOLDEN = Path(__file__).parent / "golden"


def key_files(directory):
    return KeyFiles(LocalDisk(), directory, "n1", "c1", random.Random(1))


@pytest.fixture
def node(tmp_path, monkeypatch):
    (tmp_path / "passphrase").write_text(PASSPHRASE)
    monkeypatch.setenv("SWARMPY_PASSPHRASE", str(tmp_path / "passphrase"))
    return shutil.copytree(GOLDEN / "version-2", tmp_path / "node")


@pytest.mark.parametrize(("version", "log_n"), [(1, 15), (2, 17)])
def test_files_of_every_version_open(version, log_n):
    directory = GOLDEN / f"version-{version}"
    files = key_files(directory)
    assert files.node_ring().label.scrypt_log_n == log_n
    _, seal = files.open_node(lambda _: PASSPHRASE)
    assert NodeIdentity.load(LocalDisk(), directory, seal).node_id == "n1"
    assert (
        EncryptedBackup("backup", (directory / "backup").read_bytes()).open(PASSPHRASE) == CONTENT
    )


def test_new_files_have_the_newest_format(tmp_path):
    write(tmp_path)
    for name in ("node-keys.pb", "backup"):
        data = (tmp_path / name).read_bytes()
        assert len(data) == len((GOLDEN / "version-2" / name).read_bytes())
    assert key_files(tmp_path).node_ring().label.scrypt_log_n == 17
    assert EncryptedBackup("backup", data).header.scrypt_log_n == 17
    assert b"PRIVATE KEY" not in (tmp_path / "node.pem").read_bytes()


def test_a_client_opens_a_sealed_identity_only_with_the_node_key(node, monkeypatch):
    assert read_identity(node) == read_identity(node / "node.pem")
    monkeypatch.delenv("SWARMPY_PASSPHRASE")
    assert read_stored_identity(node).role == NODE_ROLE_MANAGER
    with pytest.raises(InvalidInput, match="is sealed") as raised:
        read_identity(node)
    assert "create token" in raised.value.remedy


@pytest.mark.parametrize(
    ("old", "new", "message"),
    [(b"KEY V2", b"KEY V3", "newer swarmpy"), (b"V2-----\nCAEQ", b"V2-----\nAAAA", "damaged")],
)
def test_a_newer_or_damaged_identity_is_refused(node, old, new, message):
    path = node / "node.pem"
    path.write_bytes(path.read_bytes().replace(old, new))
    with pytest.raises(StorageCorrupt, match=message):
        NodeIdentity.load(LocalDisk(), node)


@pytest.mark.parametrize("log_n", [0, 14, 20, 2**32 - 1])
def test_a_scrypt_cost_out_of_bounds_is_refused(node, log_n):
    file = KeyFile.FromString((node / "node-keys.pb").read_bytes())
    ring = KeyRing.FromString(file.ring)
    ring.scrypt_log_n = log_n
    file.ring = ring.SerializeToString()
    file.sha256 = hashlib.sha256(file.ring).digest()
    (node / "node-keys.pb").write_bytes(file.SerializeToString())
    with pytest.raises(StorageCorrupt, match="damaged"):
        key_files(node).source()

    backup = BackupFile.FromString((node / "backup").read_bytes().removeprefix(MAGIC))
    header = BackupHeader.FromString(backup.header)
    header.scrypt_log_n = log_n
    backup.header = header.SerializeToString()
    summed = len(backup.header).to_bytes(8, "big") + backup.header + backup.sealed
    backup.sha256 = hashlib.sha256(summed).digest()
    with pytest.raises(InvalidInput, match="damaged"):
        EncryptedBackup("backup", MAGIC + backup.SerializeToString())
