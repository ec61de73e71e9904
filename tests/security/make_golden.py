"""Writes a node's key files and a backup with whichever `swarmpy` is imported.

    python tests/security/make_golden.py tests/security/golden/version-N

version-1 was written by the release. Never regenerate an existing directory.
"""

import inspect
import random
import sys
from pathlib import Path

from swarmpy.daemon.keys.data_key_file import KeyFiles
from swarmpy.daemon.keys.key_source import PassphraseSource
from swarmpy.daemon.new_node import first_identity
from swarmpy.pb.keys_pb2 import BackupContent
from swarmpy.raft.storage.disk import LocalDisk
from swarmpy.security.backup_file import BackupKey, encode
from swarmpy.security.certificates import Authority
from swarmpy.security.sealed import FileCipher

PASSPHRASE = "golden passphrase"
CONTENT = BackupContent(index=7, term=2, state=b"state")
NOW_S = 1_800_000_000


def write(directory):
    disk, rng, source = LocalDisk(), random.Random(1), PassphraseSource(b"", PASSPHRASE)
    disk.make_dir(directory)
    seal = FileCipher(
        KeyFiles(disk, directory, "n1", "c1", rng).create(source, source.create(rng)), "n1", rng
    )
    identity = first_identity(Authority.create("c1", NOW_S), "c1", "n1", NOW_S)
    can_seal = "seal" in inspect.signature(identity.save).parameters
    identity.save(disk, directory, *([seal] if can_seal else []))
    key = BackupKey.from_passphrase(PASSPHRASE, rng)
    disk.replace(directory / "backup", encode(CONTENT, "c1", 0, key, rng))


if __name__ == "__main__":
    write(Path(sys.argv[1]))
