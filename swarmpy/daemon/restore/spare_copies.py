"""Repairs the small files that a node cannot rebuild, from their spare copies.

`LocalDisk` keeps the copies current. A valid file always wins over its copy, because release 0.4
changes only the file.
"""

import ipaddress
import json
from contextlib import suppress
from dataclasses import fields
from pathlib import Path

from google.protobuf.message import DecodeError

from swarmpy.daemon.known_managers import host_of
from swarmpy.daemon.settings import REQUIREMENT_KEYS, Settings, load
from swarmpy.errors import SwarmPyError, WrongState
from swarmpy.pb.join_pb2 import JoinResponse
from swarmpy.raft.storage.disk import SPARE_DIRECTORY, SPARE_NAMES, LocalDisk
from swarmpy.rpc.address import split_address
from swarmpy.security.certificates import read_certificate
from swarmpy.security.key_file import source_name
from swarmpy.security.node_identity import StoredIdentity
from swarmpy.security.sealed import FileCipher
from swarmpy.security.trust import is_issued_by


def repairable(state_dir: Path, seal: FileCipher | None = None) -> list[Path]:
    """Return the damaged or missing files that have a valid copy.

    Damage to encrypted content is found only with `seal`.
    """
    return [
        path
        for path in _differing(state_dir)
        if not _is_valid(path, seal) and _is_valid(_spare(path), seal)
    ]


def repair(state_dir: Path, seal: FileCipher | None = None) -> list[Path]:
    """Replace the `repairable` files, and return them. This needs no free space."""
    repaired = []
    for path in repairable(state_dir, seal):
        with suppress(OSError):  # the file's reader reports it
            repaired.append(_spare(path).replace(path))
    return repaired


def refresh(state_dir: Path, seal: FileCipher) -> None:
    """Write the copies that are missing or outdated, unless the disk is full."""
    disk = LocalDisk()
    with suppress(OSError):
        disk.make_dir(state_dir / SPARE_DIRECTORY)
        for path in _differing(state_dir):
            if _is_valid(path, seal):
                disk.replace(_spare(path), disk.read(path))


def _spare(path: Path) -> Path:
    return path.parent / SPARE_DIRECTORY / path.name


def _differing(state_dir: Path) -> list[Path]:
    paths = (state_dir / name for name in SPARE_NAMES)
    return [path for path in paths if _content(path) != _content(_spare(path))]


def _content(path: Path) -> bytes:
    with suppress(OSError):
        return path.read_bytes()
    return b""


def _is_valid(path: Path, seal: FileCipher | None) -> bool:
    with suppress(SwarmPyError, OSError, ValueError, DecodeError):
        return _parses(path, path.read_bytes(), seal)
    return False


def _parses(path: Path, data: bytes, seal: FileCipher | None) -> bool:
    match path.name:
        case "node.json":
            known = {*REQUIREMENT_KEYS, *(field.name for field in fields(Settings))}
            try:
                settings = load(path.parent, LocalDisk())
            except WrongState:
                return True  # it needs a newer release
            return settings.state_dir.is_dir() and known.issuperset(json.loads(data))
        case "node.pem":
            stored = StoredIdentity.parse(path, data)
            if seal is not None:
                stored.open(seal)
            certificate = read_certificate(stored.parts.certificate_pem)
            return is_issued_by(certificate, stored.parts.ca_certificate_pem)
        case "managers.pb":
            addresses = JoinResponse.FromString(data).api_addresses
            return bool([(ipaddress.ip_address(host_of(x)), split_address(x)) for x in addresses])
        case "gossip.pb":
            return seal is None or bool(seal.decrypt(data, path.name))
        case _:
            source_name(path)  # a key file, which has a checksum
            return True
