"""Exports an image with the docker CLI, if possible without the layers that the swarm has.

The CLI is used, as for builds, so that Docker contexts and Docker Desktop work.

`docker save` always writes the whole image. With the containerd store, a build that has only a
FROM line reproduces an image, and its OCI exporter skips each blob that has a file at the
destination. The result counts only if its digest is the image's. Otherwise `docker save` follows.
"""

import asyncio
import json
import secrets
import shutil
import subprocess
import tempfile
from collections import Counter
from collections.abc import AsyncIterator, Collection, Iterable, Mapping
from contextlib import ExitStack, asynccontextmanager, suppress
from dataclasses import astuple, dataclass
from pathlib import Path
from typing import IO, Any, Final

from swarmpy.client.push import offer_cache
from swarmpy.client.push.disk_cache import DiskCache
from swarmpy.core.container.images import repository_of
from swarmpy.core.container.platforms import can_run, has_engine, parse_platform, platform_name
from swarmpy.core.container.pushed_images import ENGINE_HOST
from swarmpy.errors import EngineUnavailable, NotFound, StorageFull, SwarmPyError
from swarmpy.images.archive import Blob, ImageArchive, ImageFiles, ImageLayout
from swarmpy.pb.images_pb2 import ImageOffer, ImageSummary
from swarmpy.pb.objects_pb2 import Node
from swarmpy.pb.types_pb2 import Platform

CLASSIC_DRIVER: Final = "overlay2"
"""The classic store's usual driver. Its others have the names of containerd's snapshotters."""
MIN_SKIPPED_BYTES: Final = 16 << 20
"""`docker save` writes less than this in the time that a build takes to start."""
BLOB_CACHE: Final = DiskCache("swarmpy/image-blobs-v1", offer_cache.ENTRIES_MAX)
"""By repository: the blob of each layer of its last exported image."""


@dataclass(frozen=True, slots=True)
class LocalImage:
    """An image on the local engine, and what to export of it."""

    name: str
    id: str
    platforms: tuple[str, ...]
    """The platforms to try before its default one."""
    summary: ImageSummary | None = None
    """None if only an export can tell what a push would store."""

    @classmethod
    async def inspect(cls, name: str, nodes: Iterable[Node]) -> LocalImage:
        """Look up an image for these nodes. Raises as `export`."""
        image = await _inspect(name, name)
        if not image.get("RepoTags"):
            raise NotFound(f"image {name} has no name", remedy="give it one with `docker tag`")
        default = parse_platform(platform_name(_platform_of(image)))
        platforms = [node.description.platform for node in nodes if has_engine(node)]
        if any(can_run(one, default) for one in platforms):
            platforms = []
        counts = Counter(map(platform_name, platforms))
        preferred = tuple(one for one, _ in counts.most_common())
        return cls(name, image["Id"], preferred, None if preferred else _summarize(image))

    async def cached_offer(self) -> ImageOffer | None:
        """Return the offer of an earlier export, without an engine tag."""
        return None if self.platforms else await asyncio.to_thread(offer_cache.load, self.id)

    @asynccontextmanager
    async def random_tag(self) -> AsyncIterator[str]:
        """Provide a temporary tag, which proves to a node that the client can use its engine."""
        tag = f"{ENGINE_HOST}/upload:{secrets.token_hex(16)}"
        await _docker(self.name, "tag", self.id, tag)  # by id, because the name may have moved
        try:
            yield tag
        finally:
            with suppress(SwarmPyError):
                await _docker(self.name, "rmi", "--no-prune", tag)

    @asynccontextmanager
    async def export(
        self, skipped: Mapping[str, Blob] | None = None
    ) -> AsyncIterator[tuple[ImageFiles, ImageOffer]]:
        """Provide the image in temporary files with its offer, and cache the latter.

        The files may lack the `skipped` layers. The offer has a random tag that names the image.
        Of an image with several platforms, they have one that some of the nodes can run.

        Raises:
            NotFound: the engine has no such image.
            EngineUnavailable: the docker CLI is missing or fails.
            StorageFull: the temporary directory is full.
        """
        async with self.random_tag() as tag:
            with ExitStack() as cleanup:
                files: ImageFiles | None = None
                if skipped:
                    files = await self._export_layout(tag, skipped, cleanup)
                if files is None:
                    files = await self._export_archive(tag, cleanup)
                sizes = await asyncio.to_thread(list, map(files.max_size, files.config.layers))
                offer = ImageOffer(config=files.config_data, layer_sizes=sizes)
                if not self.platforms:  # otherwise a later pull may add a better platform
                    await asyncio.to_thread(self._remember, offer, files)
                offer.engine_tag, offer.offers_layers = tag, True
                yield files, offer

    def _remember(self, offer: ImageOffer, files: ImageFiles) -> None:
        offer_cache.store(self.id, offer)
        blobs = {layer: astuple(blob) for layer, blob in files.blobs().items()}
        BLOB_CACHE.write(repository_of(self.name), json.dumps(blobs).encode())

    async def _export_archive(self, tag: str, cleanup: ExitStack) -> ImageArchive:
        file = cleanup.enter_context(tempfile.TemporaryFile())  # noqa: SIM115
        for platform in self.platforms:
            with suppress(EngineUnavailable, NotFound):  # it lacks that one, or the flag
                await _docker(self.name, "save", f"--platform={platform}", tag, output=file)
                break
        else:
            await _docker(self.name, "save", tag, output=file)
        file.seek(0)
        return await asyncio.to_thread(ImageArchive, file)

    async def _export_layout(
        self, tag: str, skipped: Mapping[str, Blob], cleanup: ExitStack
    ) -> ImageLayout | None:
        """Return None if the engine cannot export the image in this way, or it gains little."""
        with suppress(SwarmPyError, OSError, ValueError, LookupError), ExitStack() as attempt:
            image = await _inspect(self.name, tag)
            blobs = {skipped[layer] for layer in image["RootFS"]["Layers"] if layer in skipped}
            if not (_is_reproducible(image) and _is_worth_skipping(blobs)):
                return None
            directory = Path(attempt.enter_context(tempfile.TemporaryDirectory(prefix="swarmpy-")))
            arguments = await asyncio.to_thread(_prepare_build, directory, tag, image, blobs)
            await _docker(self.name, "build", *arguments)
            layout = await asyncio.to_thread(ImageLayout, directory / "layout")
            if _is_same_image(layout, image["Descriptor"]):
                cleanup.push(attempt.pop_all())
                return layout
        return None


async def _inspect(name: str, reference: str) -> dict[str, Any]:
    return dict(
        json.loads(await _docker(name, "image", "inspect", "--format={{json .}}", reference))
    )


def _platform_of(image: Mapping[str, Any]) -> Platform:
    return Platform(os=image.get("Os", ""), architecture=image.get("Architecture", ""))


def _summarize(image: Mapping[str, Any]) -> ImageSummary | None:
    """Describe an inspected image. Return None if the engine does not report its content id.

    With the classic store, that is the image's id. With the containerd store, the id is that of a
    manifest, and BuildKit records the content id in an annotation.
    """
    if (image.get("GraphDriver") or {}).get("Name") == CLASSIC_DRIVER:
        content_id = image["Id"]
    elif _is_manifest(image):
        content_id = _config_digest(image["Descriptor"])
    else:
        return None
    if not content_id:
        return None
    layers = image["RootFS"].get("Layers")
    return ImageSummary(
        content_id=content_id, platform=_platform_of(image), layers=layers, size_bytes=image["Size"]
    )


def _is_manifest(image: Mapping[str, Any]) -> bool:
    """Only the containerd store reports a descriptor. That of several platforms is an index."""
    return ".manifest.v" in (image.get("Descriptor") or {}).get("mediaType", "")


def _config_digest(descriptor: Mapping[str, Any]) -> str:
    return str((descriptor.get("annotations") or {}).get("config.digest", ""))


async def skippable_layers(image: LocalImage) -> dict[str, Blob]:
    """Return the layers of the last export from an image's repository, if it pays to skip them."""
    if image.platforms:
        return {}
    stored = await asyncio.to_thread(BLOB_CACHE.read, repository_of(image.name))
    blobs = {layer: Blob(*fields) for layer, fields in json.loads(stored or b"{}").items()}
    return blobs if _is_worth_skipping(blobs.values()) else {}


def _is_worth_skipping(blobs: Iterable[Blob]) -> bool:
    return sum(blob.size for blob in blobs) >= MIN_SKIPPED_BYTES


def _is_reproducible(image: Mapping[str, Any]) -> bool:
    """A FROM line would run ONBUILD steps."""
    return _is_manifest(image) and not (image.get("Config") or {}).get("OnBuild")


def _prepare_build(
    directory: Path, tag: str, image: Mapping[str, Any], skipped: Collection[Blob]
) -> list[str]:
    """Write the build's context and an empty file for each skipped blob. Return its arguments."""
    context, layout = directory / "context", directory / "layout"
    context.mkdir()
    (context / "Dockerfile").write_text(f"FROM {tag}\n")
    for blob in skipped:
        (layout / blob.name).parent.mkdir(parents=True, exist_ok=True)
        (layout / blob.name).touch()
    platform = "/".join(filter(None, map(image.get, ("Os", "Architecture", "Variant"))))
    has_oci_types = ".oci." in image["Descriptor"]["mediaType"]
    output = f"type=oci,tar=false,oci-mediatypes={json.dumps(has_oci_types)},dest={layout}"
    return [
        "--quiet",
        "--provenance=false",
        f"--platform={platform}",
        f"--output={output}",
        str(context),
    ]


def _is_same_image(layout: ImageLayout, descriptor: Mapping[str, Any]) -> bool:
    if layout.manifest.digest == descriptor["digest"]:
        return True
    return layout.config.content_id == _config_digest(descriptor)


def _run(argv: list[str], output: IO[bytes] | None) -> subprocess.CompletedProcess[bytes]:
    """The output goes through a pipe, because a snap may not write to a file that it inherits."""
    pipe = subprocess.PIPE
    with subprocess.Popen(argv, stdin=subprocess.DEVNULL, stdout=pipe, stderr=pipe) as process:
        if output is not None and process.stdout is not None:
            output.seek(0)
            output.truncate()
            shutil.copyfileobj(process.stdout, output)
            output.flush()
        stdout, stderr = process.communicate()
    return subprocess.CompletedProcess(argv, process.returncode, stdout, stderr)


async def _docker(image: str, *arguments: str, output: IO[bytes] | None = None) -> str:
    try:
        result = await asyncio.to_thread(_run, ["docker", *arguments], output)
    except FileNotFoundError:
        raise EngineUnavailable(
            f"cannot export image {image}: the docker command was not found",
            remedy="install the Docker CLI",
        ) from None
    except OSError as error:
        reason = str(error.strerror).lower()
    else:
        if not result.returncode:
            return result.stdout.decode(errors="replace").strip()
        reason = " ".join(result.stderr.decode(errors="replace").split())
    if "no such image" in reason.lower():
        raise NotFound(
            f"the local engine has no image {image}", remedy="build or pull it; see `docker images`"
        )
    if "no space left" in reason:
        raise StorageFull(
            f"cannot export image {image}: {reason}",
            remedy=f"free disk space in {tempfile.gettempdir()}, or set TMPDIR",
        )
    raise EngineUnavailable(
        f"cannot export image {image}: {reason}", remedy="check the engine: docker version"
    )
