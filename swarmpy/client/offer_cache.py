"""Remembers exported images, so that an unchanged image or layer needs no second export.

A file has the SHA-256 of its key and value, followed by the value. The cache is disposable: a file
that is missing, damaged or cannot be written only causes an export. All functions block.
"""

from __future__ import annotations

import hashlib
import json
import os
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path

from swarmpy.image_archive import Blob
from swarmpy.pb.images_pb2 import ImageOffer

DIRECTORY = "swarmpy/image-offers-v1"
ENTRIES_MAX = 256
CHECKSUM_BYTES = hashlib.sha256().digest_size


def load(key: str) -> ImageOffer | None:
    """Return the offer that was stored under a key, or None."""
    data = _read(key)
    return None if data is None else ImageOffer.FromString(data)


def store(key: str, offer: ImageOffer) -> None:
    _write(key, offer.SerializeToString())


def load_blobs(repository: str) -> dict[str, Blob]:
    """Return the blob of each layer of a repository's last exported image."""
    stored = json.loads(_read(f"blobs of {repository}") or b"{}")
    return {layer: Blob(*fields) for layer, fields in stored.items()}


def store_blobs(repository: str, blobs: Mapping[str, Blob]) -> None:
    fields = {layer: (blob.digest, blob.size) for layer, blob in blobs.items()}
    _write(f"blobs of {repository}", json.dumps(fields).encode())


def _read(key: str) -> bytes | None:
    with suppress(OSError, RuntimeError):  # the latter: there is no home directory
        path = _path(key)
        content = path.read_bytes()
        data = content[CHECKSUM_BYTES:]
        if content[:CHECKSUM_BYTES] == _checksum(key, data):
            with suppress(OSError):
                os.utime(path)
            return data
    return None


def _write(key: str, data: bytes) -> None:
    """Store a value, and remove the least recently used ones beyond `ENTRIES_MAX`."""
    with suppress(OSError, RuntimeError):
        path = _path(key)
        # An image's config has its environment, which other users must not read.
        path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        path.write_bytes(_checksum(key, data) + data)
        others = sorted({*path.parent.iterdir()} - {path}, key=lambda one: -one.stat().st_mtime_ns)
        for old in others[ENTRIES_MAX - 1 :]:
            old.unlink()


def _path(key: str) -> Path:
    root = os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache"
    return Path(root, DIRECTORY, hashlib.sha256(key.encode()).hexdigest())


def _checksum(key: str, data: bytes) -> bytes:
    return hashlib.sha256(key.encode() + b"\0" + data).digest()
