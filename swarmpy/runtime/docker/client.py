"""Calls the Docker Engine through docker-py: from a bounded number of threads, with a time limit.

Starts and removals have threads of their own, because an engine that removes many containers at
once may deadlock (seen with 20.10): never more than two at a time.

Opens one endless answer of the Docker Engine, on a connection of its own and without a thread.

For logs, exec and statistics: docker-py would hold a thread for each, and cannot be interrupted.
HTTP/1.0 asks the engine for an answer that simply ends when the connection does.

Finds out whether a Docker Engine answers, quickly and without keeping a connection.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
import os
import socket
import threading
from collections.abc import AsyncGenerator, Callable
from concurrent.futures import Future, ThreadPoolExecutor
from typing import Any, TypeAlias, TypeVar
from urllib.parse import urlsplit

import docker
from docker import APIClient
from docker.errors import APIError, DockerException
from docker.utils import kwargs_from_env
from requests.exceptions import RequestException, Timeout

from swarmpy.errors import EngineUnavailable, SwarmPyError, TaskRefused

ANSWER_TIMEOUT_S = 5


def engine_version(docker_host: str | None) -> str:
    """Return what answers, such as "docker 20.10.24".

    `docker_host` is a URL as in DOCKER_HOST; None asks the environment, then the usual socket.

    Raises:
        EngineUnavailable: saying why, and what to do.
    """
    try:
        if docker_host is None:
            client = docker.from_env(timeout=ANSWER_TIMEOUT_S)
        else:
            client = docker.DockerClient(base_url=docker_host, timeout=ANSWER_TIMEOUT_S)
        try:
            return f"docker {client.version()['Version']}"
        finally:
            client.close()
    except DockerException as error:
        raise EngineUnavailable(
            f"no Docker Engine answers at {docker_host or 'the usual socket'}: {error}",
            remedy="start it (systemctl start docker), or choose --runtime process",
        ) from error


def docker_answers(docker_host: str | None = None) -> bool:
    """Tell whether an engine answers."""
    try:
        engine_version(docker_host)
    except EngineUnavailable:
        return False
    return True


HEAD_TIMEOUT_S = 30.0
ERROR_MAX_BYTES = 64 << 10
CHUNK_BYTES = 32 << 10

Stream: TypeAlias = tuple[asyncio.StreamReader, asyncio.StreamWriter]
Refusal: TypeAlias = Callable[[int, str], SwarmPyError]
"""Makes the error from the HTTP status and the engine's words."""


@contextlib.asynccontextmanager
async def open_stream(
    url: str, target: str, refusal: Refusal, body: dict[str, Any] | None = None
) -> AsyncGenerator[Stream, None]:
    """Ask for `target`; with a body, POST it and take over the connection in both directions.

    Raises:
        EngineUnavailable: the engine does not answer.
        what `refusal` makes of another answer than the one asked for.
    """
    try:
        async with asyncio.timeout(HEAD_TIMEOUT_S):
            reader, writer = await _connect(url)
    except (OSError, TimeoutError) as error:
        raise EngineUnavailable(f"the Docker Engine at {url} does not answer: {error}") from error
    try:
        try:
            async with asyncio.timeout(HEAD_TIMEOUT_S):
                await _ask(reader, writer, _request(target, body), refusal)
        except (OSError, EOFError, TimeoutError, asyncio.LimitOverrunError) as error:
            raise EngineUnavailable(f"the Docker Engine at {url} broke off: {error}") from error
        yield reader, writer
    finally:
        writer.close()
        with contextlib.suppress(OSError):
            await writer.wait_closed()


async def _connect(url: str) -> Stream:
    place = urlsplit(url)
    if place.scheme == "unix":
        return await asyncio.open_unix_connection(place.path)
    if place.scheme in {"tcp", "http"} and place.hostname:
        return await asyncio.open_connection(place.hostname, place.port or 2375)
    raise EngineUnavailable(
        f"logs and exec do not work through {url}", remedy="use a unix:// or tcp:// engine"
    )


def _request(target: str, body: dict[str, Any] | None) -> bytes:
    if body is None:
        return f"GET {target} HTTP/1.0\r\n\r\n".encode()
    data = json.dumps(body)
    head = (
        f"POST {target} HTTP/1.1\r\nHost: docker\r\nConnection: Upgrade\r\nUpgrade: tcp\r\n"
        f"Content-Type: application/json\r\nContent-Length: {len(data)}\r\n\r\n"
    )
    return (head + data).encode()


async def _ask(
    reader: asyncio.StreamReader, writer: asyncio.StreamWriter, request: bytes, refusal: Refusal
) -> None:
    writer.write(request)
    await writer.drain()
    head = await reader.readuntil(b"\r\n\r\n")
    status = int(head.split(b" ", 2)[1])
    if status in {101, 200}:
        return
    said = await reader.read(ERROR_MAX_BYTES)
    try:
        words = str(json.loads(said[said.find(b"{") :].partition(b"\r\n")[0])["message"])
    except (ValueError, KeyError):
        words = said.decode(errors="replace").strip()
    raise refusal(status, words)


T = TypeVar("T")
Work = Callable[[APIClient], T]

CALL_TIMEOUT_S = 60
"""Far more than any call takes on a loaded machine; an engine that hangs is noticed after it."""
CALLS_AT_ONCE = 8
"""More do not make an engine start containers faster; they only wait inside it."""
REMOVALS_AT_ONCE = 2
PULLS_AT_ONCE = 3


USUAL_SOCKET = "unix:///var/run/docker.sock"
REMEDY = "see that it runs (docker version) and that this user may use it"


class Engine:
    """One Docker Engine. Making one does not contact it."""

    def __init__(self, docker_host: str | None) -> None:
        """`docker_host` is a URL as in DOCKER_HOST; None asks the environment, then the usual
        socket.
        """
        self.url = docker_host or os.environ.get("DOCKER_HOST") or USUAL_SOCKET
        self.calls = ThreadPoolExecutor(CALLS_AT_ONCE, "docker-call")
        self.removals = ThreadPoolExecutor(REMOVALS_AT_ONCE, "docker-remove")
        self.pulls = ThreadPoolExecutor(PULLS_AT_ONCE, "docker-pull")
        self._checks = ThreadPoolExecutor(1, "docker-check")
        self._client: APIClient | None = None
        self._connecting = threading.Lock()

    def client(self) -> APIClient:
        """Return the connected client. Only for threads: it waits for the engine."""
        with self._connecting:
            if self._client is None:
                _check_socket(self.url)
                settings: dict[str, Any] = {**kwargs_from_env(), "base_url": self.url}
                self._client = APIClient(
                    **settings,
                    timeout=CALL_TIMEOUT_S,
                    max_pool_size=CALLS_AT_ONCE + REMOVALS_AT_ONCE + PULLS_AT_ONCE + 2,
                )
            return self._client

    async def check(self) -> None:
        """Return when it answers, beside all calls under way.

        Raises:
            EngineUnavailable: it does not.
        """

        def answer(client: APIClient) -> None:
            _check_socket(self.url)
            try:
                client.get(f"{client.base_url}/_ping", timeout=ANSWER_TIMEOUT_S).raise_for_status()
            except Timeout:
                raise TimeoutError(f"it is silent for {ANSWER_TIMEOUT_S} s") from None

        await asyncio.wrap_future(self.submit(self._checks, "answer", answer))

    async def ask(self, what: str, work: Work[T]) -> T:
        """Return what `work` does. `what` completes "could not ...", for people.

        Raises:
            EngineUnavailable: it does not answer, or cannot do that now.
        """
        return await asyncio.wrap_future(self.submit(self.calls, what, work))

    async def change(
        self, what: str, work: Work[T], *, pool: ThreadPoolExecutor | None = None
    ) -> T:
        """Do the same for something that changes the engine: whoever is cancelled meanwhile
        goes on only when it has happened, or not.

        Raises:
            EngineUnavailable: it does not answer.
            TaskRefused: it will not do that.
        """
        future = asyncio.wrap_future(self.submit(pool or self.calls, what, work, TaskRefused))
        try:
            return await asyncio.shield(future)
        except asyncio.CancelledError:
            await asyncio.wait([future])
            if not future.cancelled():
                future.exception()  # whoever wanted to know it is gone
            raise

    def submit(
        self,
        pool: ThreadPoolExecutor,
        what: str,
        work: Work[T],
        refusal: type[SwarmPyError] = EngineUnavailable,
    ) -> Future[T]:
        """Do `work` in a thread of `pool`. The future raises only SwarmPyErrors."""

        def run() -> T:
            try:
                return work(self.client())
            except (DockerException, RequestException, OSError) as error:
                raise in_our_words(self.url, what, error, refusal) from error

        try:
            return pool.submit(run)
        except RuntimeError as error:
            raise EngineUnavailable(f"could not {what}: this node is closing") from error

    def close(self) -> None:
        """End the threads. Calls under way end by themselves, those that wait are dropped."""
        for pool in (self.calls, self.removals, self.pulls, self._checks):
            pool.shutdown(wait=False, cancel_futures=True)
        if self._client is not None:
            self._client.close()


def _check_socket(url: str) -> None:
    """Raise OSError when nobody listens: docker-py would leave its own socket open."""
    scheme, _, path = url.partition("://")
    if scheme == "unix":
        with socket.socket(socket.AF_UNIX) as probe:
            probe.settimeout(CALL_TIMEOUT_S)
            probe.connect(path)


def in_our_words(
    url: str, what: str, error: Exception, refusal: type[SwarmPyError]
) -> SwarmPyError:
    """Return the error of this project for what docker-py raised; `refusal` is for what an
    engine says, rather than for its silence.
    """
    if isinstance(error, APIError) and error.status_code is not None:
        words = str(error.explanation or error).strip()
        if error.status_code != 503:
            return refusal(f"could not {what}: {words}")
        return EngineUnavailable(f"could not {what}: {words}", remedy=REMEDY)
    return EngineUnavailable(f"the Docker Engine at {url} did not {what}: {error}", remedy=REMEDY)
