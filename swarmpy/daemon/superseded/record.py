"""Keeps `recoveries.pb`: the history that a node follows, its peers, and their attestations.

The file is a SHA-256 checksum and a StoredRecoveries message. It has no secret, and is outside the
Raft log, so a manager reads it before it is unlocked.
"""

import hashlib
from collections.abc import Iterable
from pathlib import Path
from typing import Final

import structlog

from swarmpy.core.cluster.recoveries import recoveries_of
from swarmpy.errors import StorageCorrupt
from swarmpy.interfaces import Disk
from swarmpy.pb.recovery_pb2 import RecoveryAttestation, StoredRecoveries, SwarmHistory
from swarmpy.security.node_identity import NodeIdentity
from swarmpy.security.recovery_proof import attest, read_attestation

log = structlog.get_logger()

FILE_NAME: Final = "recoveries.pb"
FORMAT: Final = 1
CHECKSUM_BYTES: Final = 32


class RecoveryRecord:
    """A change applies at once, even if it cannot be written. `save` then tries again."""

    def __init__(self, disk: Disk, state_dir: Path) -> None:
        self._disk = disk
        self._path = state_dir / FILE_NAME
        try:
            stored = _decode(disk.read(self._path))
        except (OSError, StorageCorrupt) as error:  # the leader sends the history again
            if not isinstance(error, FileNotFoundError):
                log.warning("recoveries_unreadable", path=str(self._path), error=str(error))
            stored = StoredRecoveries()
        self._set(stored.history, stored.attestations)
        self._saved = self.stored

    def follow(self, history: SwarmHistory, identity: NodeIdentity) -> None:
        """Store what the leader has sent, and attest each recovery that is new to this node.

        An earlier attestation is kept, because old nodes may not know this node's current CA.
        """
        signed = list(self.stored.attestations)
        if history.proofs != self.stored.history.proofs:
            followed = [one for one in history.proofs if one in self.stored.history.proofs]
            signed = [one for one in signed if one.proof in followed]
            signed += [attest(identity, one) for one in history.proofs if one not in followed]
        self._set(history, signed)
        self.save()

    def add(self, signed: RecoveryAttestation) -> None:
        """Store an attestation, unless another node has already attested the same."""
        for known in self.stored.attestations:
            is_same_recovery = known.proof.recovery == signed.proof.recovery
            if is_same_recovery and known.is_override == signed.is_override:
                return
        self._set(self.stored.history, [*self.stored.attestations, signed])

    def save(self) -> bool:
        """Write any change, and return whether the file is current."""
        if self.stored != self._saved:
            try:
                self._disk.replace(self._path, _encode(self.stored))
            except OSError as error:
                log.warning("recoveries_not_saved", path=str(self._path), error=str(error))
                return False
            self._saved = self.stored
        return True

    def _set(self, history: SwarmHistory, signed: Iterable[RecoveryAttestation]) -> None:
        self.stored: StoredRecoveries = StoredRecoveries(
            format=FORMAT, history=history, attestations=signed
        )
        self.history = recoveries_of(history.proofs)
        self.attestations = [read_attestation(one) for one in self.stored.attestations]


def _encode(stored: StoredRecoveries) -> bytes:
    message = stored.SerializeToString()
    return hashlib.sha256(message).digest() + message


def _decode(data: bytes) -> StoredRecoveries:
    message = data[CHECKSUM_BYTES:]
    if hashlib.sha256(message).digest() != data[:CHECKSUM_BYTES]:
        raise StorageCorrupt("the checksum does not match")
    stored = StoredRecoveries.FromString(message)
    if stored.format != FORMAT:
        raise StorageCorrupt(f"unknown format {stored.format}")
    return stored
