"""Reads and writes the archives of `docker save` and `docker load`, in constant memory.

Both image stores write a manifest.json that names the config and the layers. The classic store
exports plain tar files; the containerd store exports layers as it got them, with gzip or zstd.
All functions block.

Sources: https://github.com/moby/docker-image-spec/blob/main/spec.md and
https://github.com/opencontainers/image-spec/blob/main/image-layout.md
"""

import hashlib
import json
import re
import tarfile
import zlib
from abc import ABC, abstractmethod
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import IO, Any
lazy from compression import zstd

from swarmpy.core.container.pushed_images import CHUNK_BYTES, CONFIG_MAX_BYTES, parse_config
from swarmpy.errors import InvalidInput
from swarmpy.system.magic_numbers import GZIP_MAGIC, MAGIC_BYTES, is_zstd

GZIP_WINDOW = 31
"""The `wbits` with which zlib reads and writes the gzip format."""
GZIP_LEVEL = 1
ARCHIVE_END = bytes(2 * tarfile.BLOCKSIZE)
BLOBS = "blobs/sha256"
BLOB_NAME = re.compile(rf"{BLOBS}/([0-9a-f]{{64}})")
MANIFEST_TYPE = "application/vnd.oci.image.manifest.v1+json"
CONFIG_TYPE = "application/vnd.oci.image.config.v1+json"
PLAIN_LAYER_TYPE = "application/vnd.oci.image.layer.v1.tar"
GZIP_LAYER_TYPE = f"{PLAIN_LAYER_TYPE}+gzip"


@dataclass(frozen=True, slots=True)
class Blob:
    """A file of an image, in the form in which the containerd store keeps it."""

    digest: str
    size: int

    @property
    def name(self) -> str:
        """Its path in an OCI layout."""
        return f"{BLOBS}/{self.digest.removeprefix('sha256:')}"


class ImageFiles(ABC):
    """The config of an exported image, and some or all of its layers."""

    def __init__(self, config_data: bytes, layers: Sequence[tuple[str, int]]) -> None:
        """`layers` has the file name and size of each. Raises ValueError for a wrong number."""
        self.config_data = config_data
        self.config = parse_config(config_data)
        self._layers = dict(zip(self.config.layers, layers, strict=True))

    @abstractmethod
    def _open(self, name: str) -> IO[bytes]: ...

    @abstractmethod
    def has(self, layer: str) -> bool: ...

    def blobs(self) -> dict[str, Blob]:
        """Return the blob of each layer whose file is named by its digest."""
        names = (
            (key, BLOB_NAME.fullmatch(name), size) for key, (name, size) in self._layers.items()
        )
        return {key: Blob(f"sha256:{name[1]}", size) for key, name, size in names if name}

    def size(self, layer: str) -> int:
        return self._layers[layer][1]

    def max_size(self, layer: str) -> int:
        """Return a limit for what `read` yields. Raises as `read`.

        A zstd layer is decompressed for that, because its header need not state its size.
        """
        size = self.size(layer)
        if self.has(layer) and is_zstd(self._magic(layer)):
            size = sum(len(data) for data, _ in self._decompress_zstd(layer))
        return size + size // 1000 + 1024  # compression can add a little to random data

    def read(self, layer: str) -> Iterator[tuple[bytes, int]]:
        """Yield pieces of a layer in gzip format, each with the archive bytes that it stands for.

        A zstd layer is converted, because Engine 20.10 and the nodes of 0.7 cannot read it.

        Raises:
            InvalidInput: a zstd layer is damaged.
        """
        magic = self._magic(layer)
        pieces = self._decompress_zstd(layer) if is_zstd(magic) else self._as_stored(layer)
        if magic.startswith(GZIP_MAGIC):
            yield from pieces
            return
        compressor = zlib.compressobj(GZIP_LEVEL, wbits=GZIP_WINDOW)
        yield from ((compressor.compress(data), size) for data, size in pieces)
        yield compressor.flush(), 0

    def _magic(self, layer: str) -> bytes:
        with self._open(self._layers[layer][0]) as file:
            return file.read(MAGIC_BYTES)

    def _as_stored(self, layer: str) -> Iterator[tuple[bytes, int]]:
        return ((data, len(data)) for data in read_chunks(self._open(self._layers[layer][0])))

    def _decompress_zstd(self, layer: str) -> Iterator[tuple[bytes, int]]:
        with self._open(self._layers[layer][0]) as file, zstd.ZstdFile(file) as plain:
            position = 0
            try:
                while data := plain.read(CHUNK_BYTES):
                    yield data, file.tell() - position
                    position = file.tell()
            except (zstd.ZstdError, EOFError) as error:
                raise InvalidInput(
                    f"layer {layer} cannot be decompressed: {error}",
                    remedy="pull or build the image again",
                ) from error


class ImageArchive(ImageFiles):
    """The first image in an archive. The caller keeps the file open while it reads layers."""

    def __init__(self, file: IO[bytes]) -> None:
        """Raises InvalidInput if the archive is damaged or incomplete."""
        with _reading_export():
            self._tar = tarfile.open(fileobj=file, mode="r:")  # noqa: SIM115  it holds nothing open
            entry = json.loads(self._open("manifest.json").read(CONFIG_MAX_BYTES))[0]
            layers = [(name, self._open(name).seek(0, 2)) for name in entry["Layers"] or ()]
            super().__init__(self._open(entry["Config"]).read(CONFIG_MAX_BYTES + 1), layers)

    def has(self, layer: str) -> bool:
        return layer in self._layers

    def _open(self, name: str) -> IO[bytes]:
        file = self._tar.extractfile(name)
        if file is None:
            raise KeyError(name)
        return file


class ImageLayout(ImageFiles):
    """The first image in a directory with an OCI layout. A layer's file may be left empty."""

    def __init__(self, directory: Path) -> None:
        """Raises InvalidInput if the manifest or the config is missing or damaged."""
        self._directory = directory
        with _reading_export():
            self.manifest = _blob_of(self._json("index.json")["manifests"][0])
            manifest = self._json(self.manifest.name)
            layers = [_blob_of(one) for one in manifest["layers"]]
            config_data = (directory / _blob_of(manifest["config"]).name).read_bytes()
            super().__init__(config_data, [(blob.name, blob.size) for blob in layers])

    def has(self, layer: str) -> bool:
        if layer not in self._layers:
            return False
        name, size = self._layers[layer]
        path = self._directory / name
        return path.exists() and path.stat().st_size == size

    def _open(self, name: str) -> IO[bytes]:
        return (self._directory / name).open("rb")

    def _json(self, name: str) -> Any:
        return json.loads((self._directory / name).read_bytes())


@contextmanager
def _reading_export() -> Iterator[None]:
    try:
        yield
    except (tarfile.TarError, FileNotFoundError, ValueError, LookupError, TypeError) as error:
        raise InvalidInput(
            f"the engine exported an incomplete image: {error}",
            remedy="pull or build the image again",
        ) from error


def _blob_of(descriptor: Mapping[str, Any]) -> Blob:
    blob = Blob(str(descriptor["digest"]), int(descriptor["size"]))
    if not BLOB_NAME.fullmatch(blob.name):
        raise ValueError(f"invalid digest {blob.digest[:80]!r}")
    return blob


def read_chunks(file: IO[bytes]) -> Iterator[bytes]:
    """Yield the content of a file, and close it."""
    with file:
        while data := file.read(CHUNK_BYTES):
            yield data


class ArchiveWriter:
    """Writes an archive of one image with the tag `reference`. Layers may be compressed."""

    def __init__(
        self, reference: str, config: bytes, layers: Sequence[Path], omitted: Sequence[Blob] = ()
    ) -> None:
        """`omitted` are the lowest layers, as the engine has loaded them with another image.

        The classic store then skips their files. The containerd store needs an OCI manifest, which
        can refer to its blobs.
        """
        self._reference, self._config, self._layers = reference, config, layers
        self._omitted = omitted
        self._written: dict[Path, Blob] = {}

    def blobs(self) -> list[Blob]:
        """Return the blob of each layer. The archive must have been read to its end."""
        return [*self._omitted, *(self._written[one] for one in self._layers[len(self._omitted) :])]

    def chunks(self) -> Iterator[bytes]:
        yield archive_start(self._reference, self._config, [path.name for path in self._layers])
        for path in dict.fromkeys(self._layers[len(self._omitted) :]):
            size, digest = path.stat().st_size, hashlib.sha256()
            yield member_header(path.name, size)
            for data in read_chunks(path.open("rb")):
                digest.update(data)
                yield data
            if padding := member_padding(size):
                yield padding
            self._written[path] = Blob(f"sha256:{digest.hexdigest()}", size)
        if self._omitted:
            yield self._oci_members()
        yield ARCHIVE_END

    def _oci_members(self) -> bytes:
        """The containerd store finds a blob by its content, whatever its file's name is."""
        layers = [
            _describe(blob, GZIP_LAYER_TYPE if _is_gzip(path) else PLAIN_LAYER_TYPE)
            for blob, path in zip(self.blobs(), self._layers, strict=True)
        ]
        config = _describe(_blob_with(self._config), CONFIG_TYPE)
        manifest = {
            "schemaVersion": 2,
            "mediaType": MANIFEST_TYPE,
            "config": config,
            "layers": layers,
        }
        data = json.dumps(manifest).encode()
        entry = _describe(_blob_with(data), MANIFEST_TYPE)
        entry["annotations"] = {"io.containerd.image.name": self._reference}
        return _members(
            (_blob_with(data).name, data),
            ("index.json", json.dumps({"schemaVersion": 2, "manifests": [entry]}).encode()),
            ("oci-layout", b'{"imageLayoutVersion": "1.0.0"}'),
        )


def _is_gzip(path: Path) -> bool:
    with path.open("rb") as file:
        return file.read(len(GZIP_MAGIC)) == GZIP_MAGIC


def _blob_with(data: bytes) -> Blob:
    return Blob(f"sha256:{hashlib.sha256(data).hexdigest()}", len(data))


def _describe(blob: Blob, media_type: str) -> dict[str, Any]:
    return {"mediaType": media_type, "digest": blob.digest, "size": blob.size}


def archive_start(reference: str, config: bytes, layer_names: Sequence[str]) -> bytes:
    """Return the members that precede the layers."""
    config_name = f"{parse_config(config).content_id.removeprefix('sha256:')}.json"
    manifest = json.dumps([{"Config": config_name, "RepoTags": [reference], "Layers": layer_names}])
    return _members(("manifest.json", manifest.encode()), (config_name, config))


def _members(*members: tuple[str, bytes]) -> bytes:
    return b"".join(
        member_header(name, len(data)) + data + member_padding(len(data)) for name, data in members
    )


def member_header(name: str, size: int) -> bytes:
    entry = tarfile.TarInfo(name)
    entry.size = size
    return entry.tobuf()


def member_padding(size: int) -> bytes:
    return bytes(-size % tarfile.BLOCKSIZE)
