"""A streaming HTTP client for the local Docker Engine. Each request has its own connection."""

import asyncio
import contextlib
import json
import ssl
from collections.abc import AsyncIterable, AsyncIterator, Iterable, Mapping
from dataclasses import dataclass
from typing import Any
from urllib.parse import urlencode, urlsplit

import h11

from swarmpy.dockerapi.connection import Stream
from swarmpy.dockerapi.errors import DockerError
from swarmpy.dockerapi.target import MAX_VERSION, MIN_VERSION, Version, engine_target, parse_version

type Json = dict[str, Any]
type Head = h11.Response | h11.InformationalResponse
type HeaderList = list[tuple[bytes, bytes]]

CHUNK_BYTES = 256 << 10
HEAD_MAX_BYTES = 1 << 20
CONNECT_TIMEOUT_S = 10.0


class EngineDown(DockerError):
    """The node has no engine, or the engine does not respond."""

    def __init__(self, message: str) -> None:
        super().__init__(503, message)


@dataclass(frozen=True, slots=True)
class EngineInfo:
    """The result of a ping."""

    min_version: Version
    max_version: Version
    headers: Mapping[str, str]
    """Those that describe the engine, such as Builder-Version."""

    def nearest(self, version: Version) -> Version:
        """Return the version, of those that the engine supports, that is closest to `version`."""
        return max(self.min_version, min(version, self.max_version))


class Exchange:
    """One request to the engine and its response. Its methods raise EngineDown."""

    def __init__(self, stream: Stream) -> None:
        self.reader, self.writer = stream
        self._http = h11.Connection(h11.CLIENT, HEAD_MAX_BYTES)

    async def send(
        self, method: str, target: str, headers: HeaderList, body: bytes | AsyncIterable[bytes]
    ) -> None:
        """Send the request. A streamed body needs its framing in `headers`.

        An engine that responds early and stops reading is not an error.
        """
        if isinstance(body, bytes):
            headers = [*headers, (b"content-length", b"%d" % len(body))]
        head = h11.Request(method=method, target=target, headers=[(b"host", b"docker"), *headers])
        with contextlib.suppress(OSError):
            self.writer.write(self._http.send(head))
            if isinstance(body, bytes):
                self.writer.write(self._http.send(h11.Data(body)))
            else:
                async for chunk in body:
                    self.writer.write(self._http.send(h11.Data(chunk)))
                    await self.writer.drain()
            self.writer.write(self._http.send(h11.EndOfMessage()))
            await self.writer.drain()

    async def head(self) -> Head:
        """Return the head of the final response, or of "101 Switching Protocols"."""
        while True:
            event = await self._next_event()
            if not isinstance(event, h11.Response | h11.InformationalResponse):
                raise EngineDown("the Docker Engine closed the connection without a response")
            if event.status_code == 101 or event.status_code >= 200:
                return event

    async def chunks(self) -> AsyncIterator[bytes]:
        """Yield the response body as it arrives."""
        while isinstance(event := await self._next_event(), h11.Data):
            yield bytes(event.data)

    async def read(self) -> bytes:
        return b"".join([chunk async for chunk in self.chunks()])

    @property
    def unread(self) -> bytes:
        """What has been received after the response head."""
        return self._http.trailing_data[0]

    async def _next_event(self) -> object:
        try:
            while (event := self._http.next_event()) is h11.NEED_DATA:
                self._http.receive_data(await self.reader.read(CHUNK_BYTES))
        except (OSError, h11.RemoteProtocolError) as error:
            raise EngineDown(f"lost the connection to the Docker Engine: {error}") from error
        return event


class Engine:
    """The engine at a URL as in DOCKER_HOST. An empty URL means that the node has none."""

    def __init__(self, url: str, tls: ssl.SSLContext | None = None) -> None:
        self._url = url
        self._tls = tls
        self._info: EngineInfo | None = None

    @contextlib.asynccontextmanager
    async def exchange(self) -> AsyncIterator[Exchange]:
        """Open a connection for one request. Raises EngineDown."""
        exchange = Exchange(await self._connect())
        try:
            yield exchange
        finally:
            exchange.writer.transport.abort()

    async def info(self) -> EngineInfo:
        """Return the result of the last ping. Raises EngineDown."""
        return self._info or await self.ping()

    async def ping(self) -> EngineInfo:
        """Read the engine's API versions, which change with an upgrade. Raises EngineDown."""
        _, headers, _ = await self._fetch("GET", "/_ping", None)
        newest = parse_version(headers.get("api-version", "")) or MAX_VERSION
        if self._info is not None and self._info.max_version == newest:
            oldest = self._info.min_version
        else:
            status, _, body = await self._fetch("GET", "/version", None)
            named = json.loads(body).get("MinAPIVersion", "") if status == 200 else ""
            oldest = parse_version(named) or MIN_VERSION
        names = ("builder-version", "docker-experimental", "ostype")
        self._info = EngineInfo(oldest, newest, {k: headers[k] for k in names if k in headers})
        return self._info

    def observe(self, headers: Iterable[tuple[bytes, bytes]]) -> None:
        """Forget the engine's versions if a response shows that it has been upgraded."""
        named = dict(headers).get(b"api-version", b"").decode("latin-1")
        if self._info is not None and parse_version(named) not in {None, self._info.max_version}:
            self._info = None

    async def call(
        self,
        method: str,
        path: str,
        version: Version,
        query: Mapping[str, str] | str = "",
        body: Json | None = None,
    ) -> Any:
        """Make a request, and return its JSON response or None if it has no body.

        Raises:
            DockerError: the engine's error, or EngineDown.
        """
        encoded = query if isinstance(query, str) else urlencode(query)
        target = engine_target((await self.info()).nearest(version), path, encoded)
        status, _, content = await self._fetch(method, target, body)
        if status >= 400:
            raise error_of(status, content)
        return json.loads(content) if content else None

    async def _fetch(
        self, method: str, target: str, body: Json | None
    ) -> tuple[int, dict[str, str], bytes]:
        content = b"" if body is None else json.dumps(body).encode()
        async with self.exchange() as exchange:
            await exchange.send(method, target, [(b"content-type", b"application/json")], content)
            head = await exchange.head()
            self.observe(head.headers)
            headers = {name.decode(): value.decode("latin-1") for name, value in head.headers}
            return head.status_code, headers, await exchange.read()

    async def _connect(self) -> Stream:
        if not self._url:
            raise EngineDown(
                "this node runs plain processes and has no Docker Engine: "
                "only the swarm routes are available"
            )
        url = urlsplit(self._url)
        try:
            async with asyncio.timeout(CONNECT_TIMEOUT_S):
                if url.scheme == "unix":
                    return await asyncio.open_unix_connection(url.path, limit=CHUNK_BYTES)
                if url.scheme in {"tcp", "http", "https"}:
                    port = url.port or (2375 if self._tls is None else 2376)
                    return await asyncio.open_connection(url.hostname, port, ssl=self._tls)
        except OSError as error:
            self._info = None
            raise EngineDown(
                f"cannot connect to the Docker Engine at {self._url}: "
                f"{error.strerror or 'timed out'}; start it on that host: systemctl start docker"
            ) from error
        raise EngineDown(f"cannot pass requests to {self._url}: use a unix:// or tcp:// engine")


def error_of(status: int, content: bytes) -> DockerError:
    """Return the error that a response of the engine stands for."""
    try:
        return DockerError(status, str(json.loads(content)["message"]))
    except ValueError, KeyError, TypeError:
        return DockerError(status, content.decode(errors="replace").strip())
