"""A node's directory of pushed images. Every method blocks on the disk.

    v1/NAMESPACE/DIGEST.layer      a layer, plain or gzip, named by the digest of its plain form
    v1/NAMESPACE/DIGEST.config     the config of a complete image
    v1/NAMESPACE/DIGEST.engine     marks an image that was never exported from the engine
    v1/NAMESPACE/DIGEST.partial    the config of an image whose layers are still arriving
    v1/NAMESPACE/DIGEST.removed    a removed image whose tag is still on the engine
    v1/NAMESPACE/RANDOM.tmp        a file that is being written

Namespaces share no files, so that one cannot use another's layer by naming its digest. A file gets
its name only after it was verified and flushed.
"""

import hashlib
import os
import shutil
import tempfile
import zlib
from collections.abc import Collection, Iterator
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path

from swarmpy.core.container.pushed_images import (
    CHUNK_BYTES,
    GRACE_S,
    LAYER_MAX_BYTES,
    parse_config,
    split_subject,
)
from swarmpy.errors import InvalidInput, StorageCorrupt, StorageFull
from swarmpy.images.archive import GZIP_WINDOW, ImageArchive, read_chunks
from swarmpy.system.magic_numbers import GZIP_MAGIC

VERSION = "v1"
RESERVE_BYTES = 256 << 20
RESERVE_RATIO = 0.05
"""The smaller of these stays free, because the Raft log and checkpoints share the disk."""
_IMAGE_SUFFIXES = frozenset({".config", ".engine"})


class LayerDigest:
    """Computes the digest of a layer's uncompressed content from its plain or gzip form."""

    def __init__(self) -> None:
        self._hash = hashlib.sha256()
        self._size = 0
        self._head = b""
        self._is_gzip: bool | None = None
        self._inflater = zlib.decompressobj(GZIP_WINDOW)

    def update(self, data: bytes) -> None:
        """Raises StorageCorrupt if the data cannot be decompressed."""
        if self._is_gzip is None:
            self._head += data
            if len(self._head) < len(GZIP_MAGIC):
                return
            data, self._is_gzip, self._head = self._head, self._head.startswith(GZIP_MAGIC), b""
        try:
            for plain in self._inflate(data) if self._is_gzip else (data,):
                self._hash.update(plain)
                self._size += len(plain)
                if self._size > LAYER_MAX_BYTES:
                    raise StorageCorrupt(f"a layer is larger than {LAYER_MAX_BYTES >> 30} GiB")
        except zlib.error as error:
            raise StorageCorrupt(f"a layer cannot be decompressed: {error}") from error

    def verify(self, expected: str) -> None:
        """Raise StorageCorrupt unless the data is complete and has this digest."""
        is_cut = self._head or (self._is_gzip and not self._inflater.eof)
        if is_cut or f"sha256:{self._hash.hexdigest()}" != expected:
            raise StorageCorrupt(f"the content of layer {expected} does not match its digest")

    def _inflate(self, data: bytes) -> Iterator[bytes]:
        """Yield pieces of a bounded size. A gzip file can have several members."""
        while data:
            if self._inflater.eof:
                self._inflater = zlib.decompressobj(GZIP_WINDOW)
            yield self._inflater.decompress(data, CHUNK_BYTES)
            inflater = self._inflater
            data = inflater.unused_data if inflater.eof else inflater.unconsumed_tail


class LayerWriter:
    """Writes one layer. Call `close` in any case."""

    def __init__(self, temporary: Path, path: Path, digest: str, max_bytes: int) -> None:
        self._temporary, self._path, self._expected = temporary, path, digest
        self._left_bytes = max_bytes
        self._digest = LayerDigest()
        self._file = temporary.open("wb")

    def write(self, data: bytes) -> None:
        self._left_bytes -= len(data)
        if self._left_bytes < 0:
            raise StorageCorrupt(f"layer {self._expected} is larger than announced")
        self._digest.update(data)
        self._file.write(data)

    def commit(self) -> None:
        self._digest.verify(self._expected)
        self._file.flush()
        os.fsync(self._file.fileno())
        self._temporary.replace(self._path)

    def close(self) -> None:
        with suppress(OSError):  # flushing fails again on a full disk
            self._file.close()
        self._temporary.unlink(missing_ok=True)


@dataclass(slots=True)
class Swept:
    """The result of sweeping one namespace. Images are given as subjects."""

    kept: list[str] = field(default_factory=list)
    removed: list[str] = field(default_factory=list)
    to_untag: list[str] = field(default_factory=list)
    stored_bytes: int = 0
    reclaimed_bytes: int = 0


class LayerDirectory:
    """An image is given as its subject, "NAMESPACE/CONTENT_ID"."""

    def __init__(self, root: Path) -> None:
        self._root = root / VERSION

    def config(self, subject: str) -> bytes | None:
        """Return the config of a complete image; None if it is missing or damaged."""
        try:
            data = self._path(subject, "config").read_bytes()
            return data if parse_config(data).content_id == split_subject(subject)[1] else None
        except FileNotFoundError, InvalidInput:
            return None

    def is_unexported(self, subject: str) -> bool:
        """Return whether only the engine has an image's config."""
        return self._path(subject, "engine").exists()

    def record_unexported(self, subject: str) -> None:
        """Record durably that the engine has an image, unless its config is here."""
        if self.config(subject) is None:
            self.begin(subject, b"", 0)
            self._complete(subject, "engine")

    def layer_path(self, subject: str, layer: str) -> Path:
        return self._path(f"{split_subject(subject)[0]}/{layer}", "layer")

    def missing(self, subject: str, config: bytes) -> list[str]:
        """Return the layers of an image that its namespace does not have, each once."""
        layers = dict.fromkeys(parse_config(config).layers)
        return [layer for layer in layers if not self.layer_path(subject, layer).exists()]

    def has_base(self, subject: str, config: bytes) -> bool:
        """Return whether the namespace has an image's lowest layer."""
        layers = parse_config(config).layers
        return bool(layers) and self.layer_path(subject, layers[0]).exists()

    def begin(self, subject: str, config: bytes, size_bytes: int) -> None:
        """Prepare for `size_bytes` of layers. Raises StorageFull."""
        self._root.parent.mkdir(parents=True, exist_ok=True, mode=0o700)
        self._path(subject, "partial").parent.mkdir(parents=True, exist_ok=True)
        usage = shutil.disk_usage(self._path(subject, "partial").parent)
        needed = size_bytes + min(RESERVE_BYTES, int(usage.total * RESERVE_RATIO))
        if size_bytes and usage.free < needed:
            raise StorageFull(
                f"not enough disk space in {self._root.parent}: "
                f"{needed / 1e6:.0f} MB are needed and {usage.free / 1e6:.0f} MB are free"
            )
        temporary = self.temporary(subject)
        with temporary.open("wb") as file:
            file.write(config)
            file.flush()
            os.fsync(file.fileno())
        temporary.replace(self._path(subject, "partial"))

    def writer(self, subject: str, layer: str, max_bytes: int) -> LayerWriter:
        return LayerWriter(
            self.temporary(subject), self.layer_path(subject, layer), layer, max_bytes
        )

    def add_layers(self, subject: str, config: bytes, path: Path) -> None:
        """Copy an image's missing layers from an archive."""
        with path.open("rb") as file:
            archive = ImageArchive(file)
            for layer in self.missing(subject, config):
                writer = self.writer(subject, layer, archive.max_size(layer))
                try:
                    for data, _ in archive.read(layer):
                        writer.write(data)
                    writer.commit()
                finally:
                    writer.close()

    def import_archive(self, subject: str, path: Path) -> None:
        """Store the image in an archive. Raises StorageCorrupt or InvalidInput if it is damaged."""
        with path.open("rb") as file:
            archive = ImageArchive(file)
        if archive.config.content_id != split_subject(subject)[1]:
            raise StorageCorrupt(f"the config of image {subject} does not match its digest")
        missing = self.missing(subject, archive.config_data)
        self.begin(subject, archive.config_data, sum(map(archive.size, missing)))
        self.add_layers(subject, archive.config_data, path)
        self.finish(subject)

    def temporary(self, subject: str) -> Path:
        """Create an empty file. A later sweep removes it if the caller does not."""
        descriptor, name = tempfile.mkstemp(".tmp", dir=self._path(subject, "tmp").parent)
        os.close(descriptor)
        return Path(name)

    def finish(self, subject: str) -> None:
        """Mark an image as complete, durably."""
        self._complete(subject, "config")
        self._path(subject, "engine").unlink(missing_ok=True)

    def _complete(self, subject: str, kind: str) -> None:
        path = self._path(subject, kind)
        self._path(subject, "partial").replace(path)
        self.forget(subject)
        descriptor = os.open(path.parent, os.O_RDONLY)
        try:
            os.fsync(descriptor)
        finally:
            os.close(descriptor)

    def forget(self, subject: str) -> None:
        """Record that a removed image needs no more clean-up on the engine."""
        self._path(subject, "removed").unlink(missing_ok=True)

    def read(self, subject: str, layer: str) -> Iterator[bytes]:
        """Yield a layer. If it is damaged, remove it and raise StorageCorrupt."""
        path, digest = self.layer_path(subject, layer), LayerDigest()
        try:
            for data in read_chunks(path.open("rb")):
                digest.update(data)
                yield data
            digest.verify(layer)
        except StorageCorrupt:
            path.unlink(missing_ok=True)
            raise

    def remove_damaged(self, subject: str, config: bytes) -> bool:
        """Remove the damaged layers of an image, and return whether there were any."""
        for layer in set(parse_config(config).layers):
            with suppress(StorageCorrupt, FileNotFoundError):
                for _ in self.read(subject, layer):
                    pass
        return bool(self.missing(subject, config))

    def namespaces(self) -> list[str]:
        return sorted(path.name for path in self._root.glob("*/"))

    def sweep(self, namespace: str, keep: Collection[str], now_s: float, *, dry_run: bool) -> Swept:
        """Remove the images that are not in `keep`, and the layers that no other image has.

        The layers of an interrupted transfer are kept for a while, so that it can be resumed.
        Unless `dry_run` is set, no transfer may be under way in the namespace.
        """
        swept, needed = Swept(), set[Path]()
        files = self._files(namespace)
        for path, status in files.items():
            subject = f"{namespace}/sha256:{path.stem}"
            is_recent = path.suffix == ".partial" and now_s - status.st_mtime < GRACE_S
            if is_recent or (path.suffix == ".config" and subject in keep):
                with suppress(InvalidInput, FileNotFoundError):
                    layers = parse_config(path.read_bytes()).layers
                    needed.update((path, *(self.layer_path(subject, one) for one in layers)))
                    swept.kept += [] if is_recent else [subject]
            elif path.suffix == ".engine" and subject in keep:
                needed.add(path)
                swept.kept.append(subject)
            elif path.suffix in {*_IMAGE_SUFFIXES, ".removed"}:
                swept.to_untag.append(subject)
                swept.removed += [subject] if path.suffix in _IMAGE_SUFFIXES else []
        for path, status in sorted(files.items(), key=lambda item: item[0].suffix):  # configs first
            swept.stored_bytes += status.st_size
            if path in needed or path.suffix == ".removed":
                continue
            swept.reclaimed_bytes += status.st_size
            if not dry_run and path.suffix in _IMAGE_SUFFIXES:
                path.replace(path.with_suffix(".removed"))
            elif not dry_run:
                path.unlink(missing_ok=True)
        if not files and not dry_run:
            with suppress(OSError):
                (self._root / namespace).rmdir()
        return swept

    def _files(self, namespace: str) -> dict[Path, os.stat_result]:
        files = {}
        for path in (self._root / namespace).iterdir():
            with suppress(FileNotFoundError):
                files[path] = path.stat()
        return files

    def _path(self, subject: str, kind: str) -> Path:
        namespace, digest = split_subject(subject)
        return self._root / namespace / f"{digest.removeprefix('sha256:')}.{kind}"
