"""Loads, exports and tags the images that were pushed to the swarm."""

import asyncio
import json
from collections.abc import Iterator, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any

from docker import APIClient
from docker.errors import APIError, NotFound

from swarmpy.errors import EngineUnavailable, ImageMissing
from swarmpy.runtime.docker.client import Engine
from swarmpy.runtime.docker.images.pull import ENGINE_STALL_S, engine_url, error_text, event_error

READ_BYTES = 1 << 20
UNPACK_ERROR = "Error unpacking image"
"""The containerd store reports this as ordinary output, and keeps the tag."""


class DockerImageStore:
    """Implements `ImageStore`."""

    def __init__(self, engine: Engine) -> None:
        self._engine = engine

    async def layers(self, reference: str) -> Sequence[str] | None:
        def inspect(client: APIClient) -> Sequence[str] | None:
            try:
                found: dict[str, Any] = client.inspect_image(reference)  # type: ignore[no-untyped-call]
            except NotFound:
                return None
            return list(found["RootFS"].get("Layers") or ())

        return await self._engine.call("inspect an image", inspect)

    async def tag(self, reference: str, new_reference: str) -> None:
        repository, _, tag = new_reference.rpartition(":")
        await self._engine.call("tag an image", lambda c: c.tag(reference, repository, tag))

    async def untag(self, reference: str) -> bool:
        def remove(client: APIClient) -> bool:
            try:
                client.remove_image(reference, noprune=True)
            except APIError as error:
                if error.status_code not in {404, 409}:
                    raise
                return error.status_code == 404
            return True

        removed = self._engine.submit(self._engine.removals, "remove an image", remove)
        return await asyncio.wrap_future(removed)

    async def load(self, reference: str, archive: Iterator[bytes]) -> None:
        def load(client: APIClient) -> None:
            if reason := _load(client, archive):
                with suppress(APIError):
                    client.remove_image(reference, noprune=True)
                raise ImageMissing(f"the engine could not load it: {reason}")

        await asyncio.wrap_future(self._engine.submit(self._engine.pulls, "load an image", load))

    async def save(self, reference: str, path: Path) -> None:
        def save(client: APIClient) -> None:
            url = engine_url(client, f"/images/{reference}/get")
            with client.get(url, stream=True, timeout=ENGINE_STALL_S) as response:
                if not response.ok:
                    raise EngineUnavailable(f"could not export an image: {error_text(response)}")
                with path.open("wb") as file:
                    file.writelines(response.iter_content(READ_BYTES))

        await asyncio.wrap_future(self._engine.submit(self._engine.pulls, "export an image", save))


def _load(client: APIClient, archive: Iterator[bytes]) -> str:
    """Return why the engine did not load the archive, or ""."""
    response = client.post(
        engine_url(client, "/images/load"),
        params={"quiet": "1"},
        data=archive,
        timeout=ENGINE_STALL_S,
    )
    if not response.ok:
        return error_text(response)
    for line in filter(None, response.text.splitlines()):
        event = json.loads(line) if line.startswith("{") else {"stream": line}
        if reason := event_error(event):
            return reason
        if UNPACK_ERROR in event.get("stream", ""):
            return str(event["stream"]).strip()
    return ""
