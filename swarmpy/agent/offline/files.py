"""Reads and writes a node's stored assignments, encrypted with its data keys.

    assignments          a StoredAssignments message
    assignment-files/    one Assignment for each config and secret, so that none is written twice

The tasks themselves are in their checkpoints.
"""

import hashlib
from collections.abc import Collection, Mapping
from pathlib import Path
from typing import Any, Final

import structlog
from google.protobuf.message import DecodeError

from swarmpy.errors import StorageCorrupt
from swarmpy.interfaces import Disk
from swarmpy.pb.dispatcher_pb2 import Assignment, StoredAssignments
from swarmpy.security.sealed import FileCipher

log = structlog.get_logger()

FORMAT: Final = 1
FILE_NAME: Final = "assignments"
DIRECTORY_NAME: Final = "assignment-files"
SECRET_TABLES: Final = frozenset({"secrets", "registry_credentials"})


class AssignmentFiles:
    def __init__(self, disk: Disk, directory: Path, seal: FileCipher) -> None:
        self._disk = disk
        self._path = directory / FILE_NAME
        self._directory = directory / DIRECTORY_NAME
        self._seal = seal

    def load(self) -> StoredAssignments | None:
        """Return the record with its items. An unusable one is erased: the leader resends it."""
        try:
            stored = StoredAssignments.FromString(self._read(self._path))
            if stored.format != FORMAT:
                raise StorageCorrupt(f"{self._path} has the unknown format {stored.format}")  # noqa: TRY301
            for name in stored.file_names:
                stored.items.add().ParseFromString(self._read(self._directory / name))
        except (OSError, DecodeError, StorageCorrupt) as error:
            if not isinstance(error, FileNotFoundError):
                log.warning("assignments_unreadable", error=str(error))
            self.erase()
            return None
        del stored.file_names[:]
        return stored

    def save(self, header: StoredAssignments, tables: Mapping[str, Mapping[str, Any]]) -> None:
        """Store `header` with the objects of `tables` that its policy allows. Raises OSError."""
        stored, has_secrets = StoredAssignments(), header.policy.stores_secrets
        stored.CopyFrom(header)
        stored.format = FORMAT
        present = set(self._disk.list_dir(self._directory))
        for table, rows in tables.items():
            field = table if table in Assignment.DESCRIPTOR.fields_by_name else table[:-1]
            for row in rows.values() if has_secrets or table not in SECRET_TABLES else ():
                if table in {"configs", "secrets"}:
                    name = hashlib.sha256(f"{row.id}/{row.version}".encode()).hexdigest()[:32]
                    stored.file_names.append(name)
                    if name not in present:
                        self._write(self._directory / name, Assignment(**{field: row}))
                    continue
                copy = getattr(stored.items.add(), field)
                copy.CopyFrom(row)
                if table == "server_certificates" and not has_secrets:
                    copy.key_pem = b""
        self._write(self._path, stored)
        self._remove_files(present.difference(stored.file_names))

    def erase(self) -> bool:
        """Remove everything, and return whether that has succeeded."""
        try:
            self._disk.remove(self._path)
            self._remove_files(self._disk.list_dir(self._directory))
        except OSError as error:
            log.warning("assignments_not_erased", error=str(error))
            return False
        return True

    def _remove_files(self, names: Collection[str]) -> None:
        for name in sorted(names):
            self._disk.remove(self._directory / name)

    def _read(self, path: Path) -> bytes:
        return self._seal.decrypt(self._disk.read(path), path.name)

    def _write(self, path: Path, message: Assignment | StoredAssignments) -> None:
        self._disk.make_dir(path.parent)
        plain = message.SerializeToString(deterministic=True)
        self._disk.replace(path, self._seal.encrypt(plain, path.name))
