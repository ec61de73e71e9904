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
from typing import IO

import grpc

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
    LayerChunk,
    PushImageRequest,
    PushImageResult,
    PushImageStart,
)
from swarmpy.pb.objects_pb2 import Node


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
    tag = f"{ENGINE_HOST}/upload:{secrets.token_hex(16)}"
    template = "--format={{.Os}}/{{.Architecture}}{{range .RepoTags}} {{.}}{{end}}"
    default, _, names = (await _docker(image, "image", "inspect", template, image)).partition(" ")
    if not names:
        raise NotFound(f"image {image} has no name", remedy="give it one with `docker tag`")
    platforms = [node.description.platform for node in nodes if has_engine(node)]
    if any(can_run(one, parse_platform(default)) for one in platforms):
        platforms = []
    await _docker(image, "tag", image, tag)
    try:
        with tempfile.TemporaryFile() as file:
            for name, _ in Counter(map(platform_name, platforms)).most_common():
                with suppress(EngineUnavailable, NotFound):  # it lacks that one, or the flag
                    await _docker(image, "save", f"--platform={name}", tag, output=file)
                    break
            else:
                await _docker(image, "save", tag, output=file)
            file.seek(0)
            yield await asyncio.to_thread(ImageArchive, file), tag
    finally:
        with suppress(SwarmPyError):
            await _docker(image, "rmi", "--no-prune", tag)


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
    archive: ImageArchive, layers: list[str], on_progress: Callable[[int, int], None]
) -> AsyncIterator[LayerChunk]:
    sent_bytes, total_bytes = 0, sum(map(archive.size, layers))
    for layer in layers:
        pieces = archive.read(layer)
        while piece := await asyncio.to_thread(next, pieces, None):
            yield LayerChunk(data=piece[0])
            sent_bytes += piece[1]
            on_progress(sent_bytes, total_bytes)
        yield LayerChunk(last=True)
