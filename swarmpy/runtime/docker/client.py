"""The client for the Docker Engine API.

Ordinary calls go through docker-py, in bounded thread pools and with a timeout. Pulls and removals
have their own pools. At most two removals run at a time, because more can deadlock the engine (seen
with 20.10).

Logs, exec and statistics use `open_stream`, which needs one connection each and no thread;
docker-py would block a thread per stream and cannot be interrupted. Its GET requests use HTTP/1.0,
so that the response is not chunked and ends when the connection closes.
"""

import asyncio
import contextlib
import json
import re
import socket
import ssl
import threading
from collections.abc import AsyncGenerator, Awaitable, Callable, Hashable
from concurrent.futures import Future, ThreadPoolExecutor
from typing import Any
from urllib.parse import urlsplit

from docker import APIClient
from docker.errors import APIError, DockerException
from docker.transport import UnixHTTPAdapter
from docker.utils import kwargs_from_env
from requests import PreparedRequest, Response
from requests.adapters import BaseAdapter, HTTPAdapter
from requests.exceptions import RequestException, Timeout

from swarmpy.concurrency.task_group import shielded, uninterrupted
from swarmpy.errors import EngineUnavailable, SwarmPyError, TaskRefused
from swarmpy.runtime.docker.repeated_errors import RepeatedErrors
from swarmpy.runtime.docker.takeovers import Takeovers
from swarmpy.runtime.engine_address import engine_address
from swarmpy.runtime.id_mapping import UNMAPPED, IdMapping, engine_mapping
from swarmpy.security.private_cas import default_context

ENGINE_ERRORS = (DockerException, OSError)
PING_TIMEOUT_S = 5


class _SinglePoolAdapter(UnixHTTPAdapter):
    """docker-py keeps a pool for each URL, so it would connect again for each container."""

    def get_connection(self, url: str | bytes, proxies: Any = None) -> Any:
        return super().get_connection("http+docker://localhost", proxies)


class _DirectClient(APIClient):
    """Follows the engine's API version, which docker-py reads only once.

    It ignores proxy variables and .netrc, also for the request that its constructor sends.
    """

    def __init__(self, base_url: str, takeovers: Takeovers | None = None, **options: Any) -> None:
        self._tls_context = engine_tls(base_url)
        self._takeovers = takeovers or Takeovers()
        super().__init__(base_url, **options)

    def containers(self, *args: Any, **options: Any) -> list[Any]:
        listed: list[Any] = super().containers(*args, **options)
        for container in listed:
            self._takeovers.amend_labels(container["Id"], container.get("Labels"))
        return listed

    def inspect_container(self, container: Any) -> Any:
        inspected = super().inspect_container(container)
        self._takeovers.amend_inspection(inspected)
        return inspected

    def mount(self, prefix: str, adapter: BaseAdapter) -> None:
        if isinstance(adapter, UnixHTTPAdapter):
            adapter = _SinglePoolAdapter(
                adapter.socket_path, adapter.timeout, max_pool_size=adapter.max_pool_size
            )
        elif prefix == "https://" and isinstance(adapter, HTTPAdapter):
            adapter.poolmanager.connection_pool_kw["ssl_context"] = self._tls_context
        super().mount(prefix, adapter)

    def send(self, request: PreparedRequest, **options: Any) -> Response:
        """Repeat a request that an upgraded or downgraded engine refuses for its version."""
        response = super().send(request, **options)
        version = response.headers.get("Api-Version", "")
        if not re.fullmatch(r"\d+\.\d+", version):
            return response
        self._version = version
        used = re.match(r"/v([\d.]+)/", request.path_url)
        if response.status_code != 400 or used is None or used[1] == version:
            return response
        if not isinstance(request.body, str | bytes | None):  # a stream cannot be sent again
            return response
        response.close()
        request.url = str(request.url).replace(used[0], f"/v{version}/", 1)
        return super().send(request, **options)

    @property
    def trust_env(self) -> bool:
        return False

    @trust_env.setter
    def trust_env(self, _value: bool) -> None:
        pass


def _open_client(url: str, **options: Any) -> APIClient:
    _check_socket(url)
    return _DirectClient(**{**kwargs_from_env(), "base_url": url, **options})


def engine_version(docker_host: str | None) -> str:
    """Return the engine's version, such as "docker 20.10.24", using a temporary connection.

    `docker_host` is as for `engine_address`.

    Raises:
        EngineUnavailable: the engine does not respond.
    """
    url = engine_address(docker_host)
    try:
        with _open_client(url, timeout=PING_TIMEOUT_S) as client:
            return f"docker {client.version()['Version']}"
    except ENGINE_ERRORS as error:
        raise EngineUnavailable(
            f"cannot connect to the Docker Engine at {url}: {error}",
            remedy="start it (systemctl start docker), set DOCKER_HOST if it has another address, "
            "or choose --runtime process",
        ) from error


def masqueraded_bridge(docker_host: str | None) -> str:
    """Return the engine's default bridge, or "" if it has none or no outbound NAT for it.

    Raises:
        EngineUnavailable: the engine does not respond.
    """
    try:
        with _open_client(engine_address(docker_host), timeout=PING_TIMEOUT_S) as client:
            networks = client.networks(names=["bridge"])
    except ENGINE_ERRORS as error:
        raise EngineUnavailable(f"cannot list the Docker Engine's networks: {error}") from error
    options = next((one["Options"] or {} for one in networks if one["Name"] == "bridge"), {})
    has_nat = options.get("com.docker.network.bridge.enable_ip_masquerade") == "true"
    return str(options.get("com.docker.network.bridge.name", "")) if has_nat else ""


def is_docker_available(docker_host: str | None = None) -> bool:
    """Return whether the engine responds."""
    try:
        engine_version(docker_host)
    except EngineUnavailable:
        return False
    return True


HEAD_TIMEOUT_S = 30.0
ERROR_MAX_BYTES = 64 << 10
CHUNK_BYTES = 32 << 10

type Stream = tuple[asyncio.StreamReader, asyncio.StreamWriter]
type ErrorFactory = Callable[[int, str], SwarmPyError]
"""Builds an error from the HTTP status and the engine's message."""


@contextlib.asynccontextmanager
async def open_stream(
    url: str, target: str, to_error: ErrorFactory, body: dict[str, Any] | None = None
) -> AsyncGenerator[Stream]:
    """GET `target`; or, with a body, POST it and upgrade to a bidirectional stream.

    Raises:
        EngineUnavailable: the engine does not respond.
        SwarmPyError: the result of `to_error`, for an unexpected HTTP status.
    """
    try:
        async with asyncio.timeout(HEAD_TIMEOUT_S):
            reader, writer = await _connect(url)
    except (OSError, TimeoutError) as error:
        raise EngineUnavailable(f"cannot connect to the Docker Engine at {url}: {error}") from error
    try:
        try:
            async with asyncio.timeout(HEAD_TIMEOUT_S):
                await _send_request(reader, writer, _request(target, body), to_error)
        except (OSError, EOFError, TimeoutError, asyncio.LimitOverrunError) as error:
            raise EngineUnavailable(
                f"lost the connection to the Docker Engine at {url}: {error}"
            ) from error
        yield reader, writer
    finally:
        writer.close()
        with contextlib.suppress(OSError):
            await writer.wait_closed()


async def _connect(url: str) -> Stream:
    parts = urlsplit(url)
    if parts.scheme == "unix":
        return await asyncio.open_unix_connection(parts.path)
    if parts.scheme in {"tcp", "http"} and parts.hostname:
        return await asyncio.open_connection(parts.hostname, parts.port or 2375)
    raise EngineUnavailable(
        f"logs and exec are not supported over {url}", remedy="use a unix:// or tcp:// engine"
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


async def _send_request(
    reader: asyncio.StreamReader,
    writer: asyncio.StreamWriter,
    request: bytes,
    to_error: ErrorFactory,
) -> None:
    writer.write(request)
    await writer.drain()
    head = await reader.readuntil(b"\r\n\r\n")
    status = int(head.split(b" ", 2)[1])
    if status in {101, 200}:
        return
    body = await reader.read(ERROR_MAX_BYTES)
    try:
        message = str(json.loads(body[body.find(b"{") :].partition(b"\r\n")[0])["message"])
    except ValueError, KeyError:
        message = body.decode(errors="replace").strip()
    raise to_error(status, message)


type Work[T] = Callable[[APIClient], T]

CALL_TIMEOUT_S = 60
"""Far longer than any call takes on a loaded host, so that only a hung engine reaches it."""
MAX_CONCURRENT_CALLS = 8
"""More concurrent calls do not start containers faster; they only queue inside the engine."""
MAX_CONCURRENT_REMOVALS = 2
MAX_CONCURRENT_PULLS = 32
"""Including stalled ones; images/pull.py limits the active ones."""


REMEDY = (
    "on that host, check with `docker version` that the engine runs and this user can access it"
)


def engine_tls(url: str) -> ssl.SSLContext | None:
    """Return the TLS settings of DOCKER_CERT_PATH and DOCKER_TLS_VERIFY for a TCP engine."""
    settings = kwargs_from_env().get("tls") if url and not url.startswith("unix:") else None
    if not settings:
        return None
    context = default_context(cafile=settings.ca_cert if settings.verify else None)
    if not settings.verify:
        context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    if settings.cert:
        context.load_cert_chain(*settings.cert)
    return context


class Engine:
    """A client for one Docker Engine. It connects on first use."""

    def __init__(
        self,
        docker_host: str | None,
        errors: RepeatedErrors | None = None,
        takeovers: Takeovers | None = None,
    ) -> None:
        """`docker_host` is as for `engine_address`. `errors` records each `call` and `change`."""
        self.takeovers = takeovers or Takeovers()
        self._errors = errors
        self.url = engine_address(docker_host)
        self.is_local = self.url.startswith("unix://")
        self.calls = ThreadPoolExecutor(MAX_CONCURRENT_CALLS, "docker-call")
        self.removals = ThreadPoolExecutor(MAX_CONCURRENT_REMOVALS, "docker-remove")
        self.pulls = ThreadPoolExecutor(MAX_CONCURRENT_PULLS, "docker-pull")
        self._checks = ThreadPoolExecutor(1, "docker-check")
        self.closed = threading.Event()
        self._client: APIClient | None = None
        self._connecting = threading.Lock()
        self._reads: dict[Hashable, Future[Any]] = {}
        """The unfinished calls of `read`, by their keys."""
        self._describing = asyncio.Lock()
        self._info: dict[str, Any] | None = None
        self._id_mapping: IdMapping | None = None

    def client(self) -> APIClient:
        """Return the connected client. This blocks, so call it only from worker threads."""
        with self._connecting:
            if self._client is None:
                threads = MAX_CONCURRENT_CALLS + MAX_CONCURRENT_REMOVALS + MAX_CONCURRENT_PULLS
                self._client = _open_client(
                    self.url,
                    takeovers=self.takeovers,
                    timeout=CALL_TIMEOUT_S,
                    max_pool_size=threads + 2,
                )
            return self._client

    async def id_mapping(self, user_namespace: str = "") -> IdMapping:
        """Return the ids that a container with this `userns_mode` has on this host."""
        if user_namespace == "host" or not self.is_local:
            return UNMAPPED
        if self._id_mapping is None:
            self._id_mapping = await asyncio.to_thread(engine_mapping, await self._configuration())
        return self._id_mapping

    async def security_options(self) -> list[str]:
        return list((await self._configuration()).get("SecurityOptions") or ())

    async def _configuration(self) -> dict[str, Any]:
        """The engine runs several programs to answer this, so concurrent callers ask only once."""
        async with self._describing:
            if self._info is None:
                self._info = await self.call("describe itself", lambda client: client.info())
            return self._info

    def forget_configuration(self) -> None:
        """Call this when the engine is unreachable, because it may return with other settings."""
        self._id_mapping = self._info = None

    async def check(self) -> None:
        """Ping the engine from a dedicated thread, so that other calls cannot delay it.

        Raises:
            EngineUnavailable: the engine does not respond.
        """

        def ping(client: APIClient) -> None:
            try:
                if self.is_local:
                    _ping_socket(self.url)
                else:
                    response = client.get(f"{client.base_url}/_ping", timeout=PING_TIMEOUT_S)
                    response.raise_for_status()
            except Timeout, TimeoutError:
                raise TimeoutError(f"no response within {PING_TIMEOUT_S} s") from None

        await asyncio.wrap_future(self.submit(self._checks, "respond", ping))

    async def call[T](self, action: str, work: Work[T]) -> T:
        """Run `work` and return its result. `action` completes the message "could not ...".

        Raises:
            EngineUnavailable: the engine does not respond, or returns an error.
        """
        future = asyncio.wrap_future(self.submit(self.calls, action, work))
        return await self._recorded(action, future)

    async def read[T](self, action: str, key: Hashable, work: Work[T]) -> T:
        """Like `call`. Callers with the same action and key share a request that is still queued.

        The result is therefore never older than the call. Callers must not change it.
        """
        key = action, key
        shared = self._reads.get(key)
        if shared is None or shared.running() or shared.done():
            shared = self._reads[key] = self.submit(self.calls, action, work)
        try:
            result: T = await self._recorded(action, shielded(asyncio.wrap_future(shared)))
        finally:
            if self._reads.get(key) is shared:
                del self._reads[key]
        return result

    async def change[T](
        self, action: str, work: Work[T], *, pool: ThreadPoolExecutor | None = None
    ) -> T:
        """Like `call`, for an operation that changes the engine's state.

        If the caller is cancelled, the cancellation is delayed until the operation has finished.

        Raises:
            EngineUnavailable: the engine does not respond.
            TaskRefused: the engine rejects the operation.
        """
        future = asyncio.wrap_future(self.submit(pool or self.calls, action, work, TaskRefused))
        return await self._recorded(action, uninterrupted(future))

    async def _recorded[T](self, action: str, pending: Awaitable[T]) -> T:
        """TaskRefused is not recorded, because it becomes the error of its task."""
        if self._errors is None:
            return await pending
        try:
            result = await pending
        except EngineUnavailable as error:
            if not _is_missing_or_in_use(error.__cause__):
                self._errors.record_failure(action, error.message)
            raise
        self._errors.record_success(action)
        return result

    def submit[T](
        self,
        pool: ThreadPoolExecutor,
        action: str,
        work: Work[T],
        to_error: type[SwarmPyError] = EngineUnavailable,
    ) -> Future[T]:
        """Run `work` in a thread of `pool`. The future raises only SwarmPyError."""

        def run() -> T:
            try:
                return work(self.client())
            except (DockerException, RequestException, OSError) as error:
                raise translate_error(self.url, action, error, to_error) from error

        try:
            return pool.submit(run)
        except RuntimeError as error:
            raise EngineUnavailable(f"could not {action}: this node is shutting down") from error

    def close(self) -> None:
        """Shut down the thread pools. Running calls finish, and queued calls are cancelled."""
        self.closed.set()
        for pool in (self.calls, self.removals, self.pulls, self._checks):
            pool.shutdown(wait=False, cancel_futures=True)
        if self._client is not None:
            self._client.close()


def _is_missing_or_in_use(error: BaseException | None) -> bool:
    """Return whether an error is a working engine's answer about the state of an object."""
    return isinstance(error, APIError) and error.status_code in {404, 409}


def request_on_socket(url: str, target: str, timeout_s: float | None) -> socket.socket:
    """Send a GET request to a local engine, and return the connection. Raises OSError.

    This takes a small fraction of the CPU time that docker-py needs.
    """
    with contextlib.ExitStack() as undo:
        connection = undo.enter_context(socket.socket(socket.AF_UNIX))
        connection.settimeout(timeout_s)
        connection.connect(url.removeprefix("unix://"))
        connection.sendall(_request(target, None))
        undo.pop_all()
    return connection


def _ping_socket(url: str) -> None:
    with request_on_socket(url, "/_ping", PING_TIMEOUT_S) as connection:
        status_line = connection.recv(CHUNK_BYTES).partition(b"\r\n")[0]
    if status_line.split()[1:2] != [b"200"]:
        raise ConnectionError(status_line.decode(errors="replace") or "the connection was closed")


def _check_socket(url: str) -> None:
    """Raise OSError if nothing listens on the socket. docker-py would leak its socket then."""
    scheme, _, path = url.partition("://")
    if scheme == "unix":
        with socket.socket(socket.AF_UNIX) as probe:
            probe.settimeout(CALL_TIMEOUT_S)
            probe.connect(path)


def translate_error(
    url: str, action: str, error: Exception, to_error: type[SwarmPyError]
) -> SwarmPyError:
    """Translate a docker-py exception to a SwarmPyError.

    An error response other than 503 becomes `to_error`; anything else EngineUnavailable.
    """
    if isinstance(error, APIError) and error.status_code is not None:
        message = str(error.explanation or error).strip()
        if error.status_code != 503:
            return to_error(f"could not {action}: {message}")
        return EngineUnavailable(f"could not {action}: {message}", remedy=REMEDY)
    return EngineUnavailable(
        f"the Docker Engine at {url} did not {action}: {error}",
        remedy="start the Docker Engine; on that host, run: systemctl start docker; if it is "
        "running, check with `docker version` that this user can access it",
    )
