"""Sends the events of a watch request, as one JSON object per line.

A watch has no queue, only its position in a history. One that falls behind the history gets 410.
Source: https://kubernetes.io/docs/reference/using-api/api-concepts/#efficient-detection-of-changes
"""

import asyncio
from collections.abc import AsyncGenerator, Awaitable, Callable, Sequence
from contextlib import aclosing, suppress
from typing import NamedTuple

from starlette.responses import Response
from starlette.types import Receive, Scope, Send

from swarmpy.client.streams import Changes
from swarmpy.errors import SwarmPyError
from swarmpy.kubernetes.apiserver.reading.feeds import Feed
from swarmpy.kubernetes.apiserver.reading.forms import Form
from swarmpy.kubernetes.apiserver.reading.history import (
    Event,
    compact,
    end_of_commit,
    with_version,
)
from swarmpy.kubernetes.apiserver.reading.list_options import WatchOptions
from swarmpy.kubernetes.apiserver.status import status_of
from swarmpy.kubernetes.encode.cluster import Object
from swarmpy.kubernetes.machinery.errors import Expired
from swarmpy.manager.cancel_scope import run_until_first_done

BOOKMARK_INTERVAL_S = 60.0
LAST_BOOKMARK_S = 2.0
"""How long before its timeout a watch gets a last bookmark."""
SEND_TIMEOUT_S = 60.0
"""A client that accepts no data for this long is disconnected."""
BATCH_EVENTS = 100
CHUNK_BYTES = 64 << 10
"""Events are sent together until they have this size."""
INITIAL_EVENTS_END = {"k8s.io/initial-events-end": "true"}


class _Line(NamedTuple):
    type: str
    object: Object
    json: bytes = b""
    """The object's encoding, if it is known."""


class Start(NamedTuple):
    """Where a watch starts."""

    version: int
    objects: Sequence[Object] = ()
    """They are sent first."""
    type: str = "ADDED"


class Access(NamedTuple):
    """The caller's permission to watch."""

    stream: AsyncGenerator[Changes]
    """The rest of `watch_index`, which fails when the permission or the credential is revoked."""
    version: int
    """The leader's latest resource version when the stream was opened."""
    require: Callable[[], Awaitable[None]]
    """Raises PermissionDenied."""
    checks: int
    """The value that `Feed.access_checks` had before the stream was opened, or -1."""


class WatchResponse(Response):
    def __init__(
        self,
        feed: Feed,
        start: Start,
        matches: Callable[[Object], bool],
        form: Form,
        options: WatchOptions,
        access: Access,
    ) -> None:
        self.status_code, self.raw_headers = 200, [(b"content-type", b"application/json")]
        self._feed = feed
        self._start = start
        self._matches = matches
        self._form = form
        self._options = options
        self._access = access
        self._position = start.version
        self._access_checks = access.checks

    async def __call__(self, _scope: Scope, receive: Receive, send: Send) -> None:
        async def write(data: bytes, *, more: bool = True) -> None:
            async with asyncio.timeout(SEND_TIMEOUT_S):
                await send({"type": "http.response.body", "body": data, "more_body": more})

        async def until_disconnected() -> None:
            while (await receive())["type"] != "http.disconnect":
                pass

        async def until_stalled() -> None:
            with suppress(TimeoutError):
                await self._send_events(write)

        last = b""
        async with aclosing(self._access.stream):
            await send({"type": "http.response.start", "status": 200, "headers": self.raw_headers})
            try:
                with self._feed.in_use():
                    await run_until_first_done(
                        until_stalled(),
                        until_disconnected(),
                        self._until_denied(),
                        asyncio.sleep(self._options.timeout_s),
                    )
            except SwarmPyError as error:
                last = _encode("ERROR", compact(status_of(error)))
        with suppress(TimeoutError):
            await write(last, more=False)

    async def _until_denied(self) -> None:
        async for leader in self._access.stream:
            if leader.resync and end_of_commit(leader.index) < self._access.version:
                raise Expired.of(self._position)  # the swarm was restored from a backup

    async def _send_events(self, write: Callable[[bytes], Awaitable[None]]) -> None:
        options, history = self._options, self._feed.history
        now_s = asyncio.get_running_loop().time
        last_bookmark_s = now_s() + options.timeout_s - LAST_BOOKMARK_S

        def next_bookmark_s() -> float | None:
            if not options.allows_bookmarks or last_bookmark_s <= now_s():
                return None
            return min(now_s() + BOOKMARK_INTERVAL_S, last_bookmark_s)

        if self._position > max(history.version, self._access.version):
            raise Expired.of(self._position)  # it is from another swarm, or from before a restore
        bookmark_s = next_bookmark_s()
        await self._send([_Line(self._start.type, obj) for obj in self._start.objects], write)
        self._start = Start(self._start.version)
        if options.marks_initial_events:
            await write(self._bookmark({"annotations": INITIAL_EVENTS_END}))
        while True:
            events, version = history.events_after(self._position), history.version
            lines = [line for event in events if (line := self._select(event))]
            if lines and self._access_checks != self._feed.access_checks:
                # The error of `access.stream` may arrive later than an event that follows it.
                self._access_checks = self._feed.access_checks
                await self._access.require()
            await self._send(lines, write)
            self._position = max(self._position, version)
            if bookmark_s is not None and bookmark_s <= now_s():
                bookmark_s = next_bookmark_s()
                await write(self._bookmark({}))
            with suppress(TimeoutError):
                async with asyncio.timeout_at(bookmark_s):
                    await self._feed.until(lambda: history.version > self._position)

    def _select(self, event: Event) -> _Line | None:
        """An object that enters or leaves the selection is reported as added or deleted."""
        old, new = event.objects()
        old = old if old is not None and self._matches(old) else None
        if new is not None and self._matches(new):
            return _Line("ADDED" if old is None else "MODIFIED", new, event.json)
        if old is None:
            return None
        return _Line("DELETED", with_version(old, event.version), b"" if new else event.json)

    async def _send(
        self, lines: Sequence[_Line], write: Callable[[bytes], Awaitable[None]]
    ) -> None:
        chunk = bytearray()
        for first in range(0, len(lines), BATCH_EVENTS):
            batch = lines[first : first + BATCH_EVENTS]
            payloads = await self._form.events([line.object for line in batch])
            for line, payload in zip(batch, payloads, strict=True):
                is_encoded = line.json and payload is line.object
                chunk += _encode(line.type, line.json if is_encoded else compact(payload))
                if len(chunk) >= CHUNK_BYTES or line is lines[-1]:
                    await write(bytes(chunk))
                    chunk.clear()
                    await asyncio.sleep(0)  # other requests are served between chunks

    def _bookmark(self, metadata: Object) -> bytes:
        metadata = {"resourceVersion": str(self._position), **metadata}
        return _encode("BOOKMARK", compact(self._form.bookmark(metadata)))


def _encode(event_type: str, obj: bytes) -> bytes:
    return b'{"type":"%s","object":%s}\n' % (event_type.encode(), obj)
