"""Exports an image with the docker CLI and uploads the layers that the swarm lacks.

The CLI is used, as for builds, so that Docker contexts and Docker Desktop work.
"""

from __future__ import annotations

import asyncio
import secrets
import shutil
import subprocess
import tempfile
from collections import Counter
from collections.abc import AsyncIterator, Callable, Iterable
from contextlib import aclosing, asynccontextmanager, suppress
from dataclasses import dataclass
from typing import IO

import grpc

from swarmpy.client import offer_cache
from swarmpy.client.connection import Connection
from swarmpy.core.container.platforms import can_run, has_engine, parse_platform, platform_name
from swarmpy.core.container.pushed_images import ENGINE_HOST
from swarmpy.errors import (
    DaemonUnreachable,
    EngineUnavailable,
    NotFound,
    OutcomeUnknown,
    StorageFull,
    SwarmPyError,
    Unavailable,
    WrongState,
)
from swarmpy.image_archive import ImageArchive
from swarmpy.pb.images_pb2 import (
    ImageOffer,
    LayerChunk,
    PushImageRequest,
    PushImageResult,
    PushImageStart,
)
from swarmpy.pb.objects_pb2 import Node


@dataclass(frozen=True, slots=True)
class LocalImage:
    """An image on the local engine, and what to export of it."""

    name: str
    id: str
    platforms: tuple[str, ...]
    """The platforms to try before its default one."""

    @classmethod
    async def inspect(cls, name: str, nodes: Iterable[Node]) -> LocalImage:
        """Look up an image for these nodes. Raises as `exported`."""
        template = "--format={{.Os}}/{{.Architecture}} {{.Id}}{{range .RepoTags}} {{.}}{{end}}"
        default, *references = (await _docker(name, "image", "inspect", template, name)).split(" ")
        if len(references) < 2:
            raise NotFound(f"image {name} has no name", remedy="give it one with `docker tag`")
        platforms = [node.description.platform for node in nodes if has_engine(node)]
        if any(can_run(one, parse_platform(default)) for one in platforms):
            platforms = []
        counts = Counter(map(platform_name, platforms))
        return cls(name, references[0], tuple(one for one, _ in counts.most_common()))

    async def cached_offer(self) -> ImageOffer | None:
        """Return the offer of an earlier export, without an engine tag."""
        return None if self.platforms else await asyncio.to_thread(offer_cache.load, self.id)

    @asynccontextmanager
    async def export(self) -> AsyncIterator[tuple[ImageArchive, ImageOffer]]:
        """Provide the archive and its offer, and cache the latter. Raises as `exported`."""
        name, tag = self.name, f"{ENGINE_HOST}/upload:{secrets.token_hex(16)}"
        await _docker(name, "tag", self.id, tag)  # by id, because the name may have moved
        try:
            with tempfile.TemporaryFile() as file:
                for platform in self.platforms:
                    with suppress(EngineUnavailable, NotFound):  # it lacks that one, or the flag
                        await _docker(name, "save", f"--platform={platform}", tag, output=file)
                        break
                else:
                    await _docker(name, "save", tag, output=file)
                file.seek(0)
                archive = await asyncio.to_thread(ImageArchive, file)
                sizes = map(archive.max_size, archive.config.layers)
                offer = ImageOffer(config=archive.config_data, layer_sizes=sizes)
                if not self.platforms:  # otherwise a later pull may add a better platform
                    await asyncio.to_thread(offer_cache.store, self.id, offer)
                offer.engine_tag = tag
                yield archive, offer
        finally:
            with suppress(SwarmPyError):
                await _docker(name, "rmi", "--no-prune", tag)


@asynccontextmanager
async def exported(
    image: str, nodes: Iterable[Node] = ()
) -> AsyncIterator[tuple[ImageArchive, str]]:
    """Provide a local image's archive in a temporary file, and a random tag that names the image.

    Of an image with several platforms, the archive has one that some of `nodes` can run.

    Raises:
        NotFound: the engine has no such image.
        EngineUnavailable: the docker CLI is missing or fails.
        StorageFull: the temporary directory is full.
    """
    async with (await LocalImage.inspect(image, nodes)).export() as (archive, offer):
        yield archive, offer.engine_tag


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


async def upload(
    connection: Connection,
    start: PushImageStart,
    archive: ImageArchive,
    on_progress: Callable[[int, int], None],
) -> PushImageResult:
    """Run one PushImage call. `on_progress` gets the archive bytes sent and to be sent."""
    result = await _push(connection, start, archive, on_progress)
    assert result is not None, "the layers were provided"
    return result


async def push_without_layers(
    connection: Connection, start: PushImageStart
) -> PushImageResult | None:
    """Run one PushImage call, but abandon it and return None if the swarm asks for a layer."""
    return await _push(connection, start, None, lambda _sent, _total: None)


async def _push(
    connection: Connection,
    start: PushImageStart,
    archive: ImageArchive | None,
    on_progress: Callable[[int, int], None],
) -> PushImageResult | None:
    loop = asyncio.get_running_loop()
    missing: list[asyncio.Future[list[str]]] = []  # one for each attempt of the call
    failures: list[SwarmPyError] = []

    async def frames() -> AsyncIterator[PushImageRequest]:
        missing.append(requested := loop.create_future())
        yield PushImageRequest(start=start)
        try:
            async for chunk in _chunks(archive, await requested, on_progress):
                yield PushImageRequest(chunk=chunk)
        except SwarmPyError as error:  # gRPC would only cancel the call
            failures.append(error)

    try:
        async with aclosing(connection.converse(lambda c: c.PushImage, frames)) as responses:
            async for response in responses:
                if response.HasField("result"):
                    # Closing now would cancel the call, and its audited outcome would be unknown.
                    with suppress(SwarmPyError):
                        await anext(responses, None)
                    return response.result
                if archive is None and response.missing.layers:
                    return None
                missing[-1].set_result(list(response.missing.layers))
        raise OutcomeUnknown("the manager ended the call")
    except SwarmPyError as error:
        if failures:
            raise failures[0] from error
        raise _explained(error, start.name) from error
    finally:
        for requested in missing:
            requested.cancel()


def _explained(error: SwarmPyError, name: str) -> SwarmPyError:
    """Reword the errors that come from gRPC instead of from a manager."""
    cause = error.__cause__
    if isinstance(cause, grpc.aio.AioRpcError) and cause.code() is grpc.StatusCode.UNIMPLEMENTED:
        return WrongState(
            "cannot push an image: the manager runs an older version of swarmpy",
            remedy="upgrade all nodes (docs/operations/upgrades.md), or use a registry",
        )
    if isinstance(error, OutcomeUnknown | DaemonUnreachable):
        return Unavailable(
            f"the push of {name} was interrupted: {error.message}",
            remedy="push again; the layers that arrived are not sent twice",
        )
    return type(error)(error.message, remedy=error.remedy, fields=error.fields)


async def _chunks(
    archive: ImageArchive | None, layers: list[str], on_progress: Callable[[int, int], None]
) -> AsyncIterator[LayerChunk]:
    if archive is None:
        return
    sent_bytes, total_bytes = 0, sum(map(archive.size, layers))
    for layer in layers:
        pieces = archive.read(layer)
        while piece := await asyncio.to_thread(next, pieces, None):
            yield LayerChunk(data=piece[0])
            sent_bytes += piece[1]
            on_progress(sent_bytes, total_bytes)
        yield LayerChunk(last=True)
