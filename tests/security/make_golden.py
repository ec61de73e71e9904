"""Writes a node's key files and a backup, or an invitation, with whichever `swarmpy` is imported.

    python tests/security/make_golden.py tests/security/golden/version-N
    python tests/security/make_golden.py tests/security/golden/invitation-N.txt

version-1 was written by the release. Never regenerate an existing one.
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
from swarmpy.security.certificates import Authority, new_key_and_csr
from swarmpy.security.node_identity import NodeIdentity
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


def write_invitation(path):
    """The invitation has expired, and its CA's key is discarded."""
    from swarmpy.security.invitations import Invitation  # noqa: PLC0415  not in the releases

    now_s = 1_700_000_000
    authority, (key_pem, csr_pem) = Authority.create("c1", now_s), new_key_and_csr()
    certificate_pem = authority.sign(
        csr_pem, node_id="invitationa1", role=0, cluster_id="c1", ttl_s=3600, now_s=now_s
    )
    identity = NodeIdentity.read(certificate_pem, key_pem, authority.ca_certificate_pem)
    path.write_text(Invitation("alice", "shop", ("127.0.0.1:2378",), identity).text + "\n")


if __name__ == "__main__":
    target = Path(sys.argv[1])
    (write_invitation if target.suffix == ".txt" else write)(target)
