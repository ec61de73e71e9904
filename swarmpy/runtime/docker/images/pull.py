"""Runs one image pull with time limits, and translates its progress and its errors.

The engine itself waits indefinitely for a registry that stops sending. It cancels a pull when the
client closes the connection.
"""

import contextlib
import json
import queue
import re
import socket
import threading
from collections.abc import Mapping
from typing import Any

from docker import APIClient
from docker.utils import parse_repository_tag
from requests import Response
from requests.exceptions import Timeout

from swarmpy.core.container.images import registry_of
from swarmpy.core.container.logins import LOGIN_COMMAND
from swarmpy.core.findings.causes import coded
from swarmpy.errors import ImageMissing
from swarmpy.interfaces import Clock
from swarmpy.pb.causes_pb2 import CAUSE_IMAGE_NAME, CAUSE_IMAGE_PULL
from swarmpy.pb.objects_pb2 import RegistryCredential
from swarmpy.runtime.docker.images.logins import LoginRefused, auth_headers, is_refusal

MEGABYTE = 1_000_000

MAX_ACTIVE_PULLS = 3
IDLE_S = 5.0
"""A pull without progress for this long no longer counts as active, so that others can start."""
DOWNLOAD_STALL_S = 60.0
"""Limit for a pull that is waiting for the registry and makes no progress."""
ENGINE_STALL_S = 600.0
"""The same while the engine unpacks its layers or queues them behind other downloads."""
PULL_TIMEOUT_S = 7200.0
POLL_S = 0.2
ZSTD_ENGINE = 23
"""The first major version of the engine that can unpack zstd layers."""

_DOWNLOADING = ("Pulling fs layer", "Downloading", "Retrying")
RATE_LIMIT = re.compile(
    r"too ?many ?requests|\brate limit"
    r"|error from registry: .*((rate|limit|quota) exceeded|retry-after: )",
    re.IGNORECASE,
)
"""The containerd image store passes on only the registry's message, without its code."""
_WRONG_PLATFORM = re.compile(r"no matching manifest for|no match for platform")


class RateLimited(ImageMissing):
    """The registry answered 429 Too Many Requests."""


class PullProgress:
    """The progress of one pull. The pulling thread writes it, and any thread can read it."""

    def __init__(self) -> None:
        self.started = False
        self.is_abandoned = False
        """No task needs the pull any more, so it is skipped unless it has started."""
        self._layers: dict[str, tuple[int, int]] = {}
        """(downloaded bytes, total bytes) by layer id."""
        self._states: dict[str, tuple[str, int]] = {}
        """The last (status, position) by layer id."""

    def record(self, event: Mapping[str, Any]) -> bool:
        """Process one event of `POST /images/create`, and return whether it shows progress.

        With the containerd image store, the engine repeats the state of a stalled layer.
        """
        self.started = True
        layer, status = str(event.get("id", "")), str(event.get("status", ""))
        detail = event.get("progressDetail") or {}
        if status == "Downloading" and detail.get("total", 0) > 0:
            self._layers[layer] = int(detail.get("current", 0)), int(detail["total"])
        elif status in {"Download complete", "Pull complete"} and layer in self._layers:
            total = self._layers[layer][1]
            self._layers[layer] = total, total
        if not layer or status.startswith("Pulling from"):
            return False
        before, self._states[layer] = self._states.get(layer), (status, detail.get("current", 0))
        return before != self._states[layer]

    def stall_limit_s(self) -> float:
        """Return how long the pull may go without progress in its current phase."""
        statuses = [status for status, _ in self._states.values()]
        is_downloading = not statuses or any(one.startswith(_DOWNLOADING) for one in statuses)
        return DOWNLOAD_STALL_S if is_downloading else ENGINE_STALL_S

    def message(self) -> str:
        """Return a one-line progress message. The total grows as the engine discovers layers."""
        if not self.started:
            return "waiting for other image pulls to finish"
        layers = dict(self._layers).values()
        downloaded, total = (sum(layer[i] for layer in layers) for i in (0, 1))
        if not total:
            return "pulling"
        if downloaded >= total:
            return f"unpacking {_size(total)}"
        return f"pulling {100 * downloaded // total} % of {_size(total)}"


def _size(count: int) -> str:
    return f"{count / MEGABYTE:.0f} MB" if count >= MEGABYTE else f"{count / 1000:.0f} kB"


class Puller:
    """Runs pulls in the calling threads, at most `MAX_ACTIVE_PULLS` active ones at a time."""

    def __init__(self, clock: Clock, closed: threading.Event) -> None:
        """Setting `closed` aborts all pulls."""
        self._clock = clock
        self._closed = closed
        self._slots = threading.Semaphore(MAX_ACTIVE_PULLS)

    def pull(
        self,
        client: APIClient,
        reference: str,
        credential: RegistryCredential | None,
        progress: PullProgress,
    ) -> set[str]:
        """Pull an image, and return the ids of the images that the engine had before.

        Raises ImageMissing with only the reason, or the errors of a lost engine connection.
        """
        with contextlib.ExitStack() as slot:
            self._slots.acquire()
            slot.callback(self._slots.release)
            if progress.is_abandoned or self._closed.is_set():
                raise ConnectionAbortedError("no task is waiting for it")
            progress.started = True
            present = set(client.images(quiet=True))
            with contextlib.closing(_PullStream(client, reference, credential)) as stream:
                reason = self._follow(stream, progress, slot)
        if reason:
            raise ImageMissing(reason)
        return present

    def _follow(
        self, stream: _PullStream, progress: PullProgress, slot: contextlib.ExitStack
    ) -> str:
        """Process the events of a pull until it ends. Return why it failed, or ""."""
        started_s = progressed_s = self._clock.monotonic()
        while (event := stream.next_event()) is not None:
            if reason := event_error(event):
                return reason
            now_s = self._clock.monotonic()
            if event and progress.record(event):
                progressed_s = now_s
            if now_s - progressed_s >= IDLE_S:
                slot.close()
            if now_s - progressed_s >= progress.stall_limit_s():
                return f"timeout: no progress for {progress.stall_limit_s():g} s"
            if now_s - started_s >= PULL_TIMEOUT_S:
                return f"timeout: not finished after {PULL_TIMEOUT_S / 3600:g} h"
            if self._closed.is_set():
                raise ConnectionAbortedError("this node is shutting down")
        return ""


class _PullStream:
    """The events of one pull. A thread reads them, so that the caller can give up at any time."""

    def __init__(
        self, client: APIClient, reference: str, credential: RegistryCredential | None
    ) -> None:
        self._events: queue.SimpleQueue[Mapping[str, Any] | Exception | None] = queue.SimpleQueue()
        self._lock = threading.Lock()
        self._socket: Any = None
        self._is_closed = False
        arguments = (client, reference, credential)
        threading.Thread(target=self._run, args=arguments, name="docker-pull", daemon=True).start()

    def next_event(self) -> Mapping[str, Any] | None:
        """Return the next event, {} if there is none within `POLL_S`, or None at the end."""
        try:
            event = self._events.get(timeout=POLL_S)
        except queue.Empty:
            return {}
        if isinstance(event, Exception):
            raise event
        return event

    def close(self) -> None:
        """Cancel the pull, if it is still running."""
        with self._lock, contextlib.suppress(OSError):
            self._is_closed = True
            if self._socket is not None:
                self._socket.shutdown(socket.SHUT_RDWR)

    def _run(
        self, client: APIClient, reference: str, credential: RegistryCredential | None
    ) -> None:
        repository, tag = parse_repository_tag(reference)
        try:
            with client.post(
                engine_url(client, "/images/create"),
                params={"fromImage": repository, "tag": tag or "latest"},
                headers=auth_headers(reference, credential),
                stream=True,
                timeout=DOWNLOAD_STALL_S,
            ) as response:
                self._read(response)
        except Timeout:
            self._events.put({"error": f"timeout: no progress for {DOWNLOAD_STALL_S:g} s"})
        except Exception as error:  # noqa: BLE001  raised again in the caller's thread
            self._events.put(error)
        self._events.put(None)

    def _read(self, response: Response) -> None:
        if not response.ok:
            detail = {"code": response.status_code, "message": error_text(response)}
            self._events.put({"errorDetail": detail})
            return
        connection: Any = response.raw.connection
        connection.sock.settimeout(None)
        with self._lock:
            if self._is_closed:
                return
            self._socket = connection.sock
        try:
            for line in response.iter_lines(chunk_size=None):  # type: ignore[call-overload]
                if line:
                    self._events.put(json.loads(line))
        finally:
            with self._lock:
                self._socket = None  # the connection returns to the client's pool


def event_error(event: Mapping[str, Any]) -> str:
    """Return the error that a pull event reports, or "". Newer engines set only `errorDetail`."""
    detail = event.get("errorDetail")
    if not detail:
        return str(event.get("error") or "")
    message = str(detail.get("message") or event.get("error") or f"error {detail.get('code')}")
    is_unmarked = detail.get("code") == 429 and not RATE_LIMIT.search(message)
    return f"too many requests: {message}" if is_unmarked else message


def pull_error(
    image: str, reason: str, credential: RegistryCredential | None, namespace: str
) -> ImageMissing:
    """Return the error for a failed pull, with a remedy that fits its reason."""
    registry = registry_of(image)
    login = LOGIN_COMMAND.format(registry, namespace)
    cause = CAUSE_IMAGE_NAME if "invalid reference" in reason else CAUSE_IMAGE_PULL
    message = coded(cause, f"no image {image} on this node, and the pull failed: {reason}")
    if RATE_LIMIT.search(reason):
        higher_limit = "use a mirror" if credential else f"run {login} for a higher limit"
        return RateLimited(message, remedy=f"wait for the rate limit to reset, or {higher_limit}")
    if reason.startswith("timeout:"):
        return ImageMissing(message, remedy=f"check {registry} and this node's connection to it")
    if "no space left on device" in reason:
        return ImageMissing(message, remedy="free disk space on this node: swarmpy system prune")
    if _WRONG_PLATFORM.search(reason):
        return ImageMissing(
            message,
            remedy="build the image for this node's platform, or constrain node.platform.arch",
        )
    if "invalid tar header" in reason:
        return ImageMissing(
            message,
            remedy=f"Docker Engine before {ZSTD_ENGINE} cannot pull layers that are compressed "
            "with zstd: upgrade this node's engine, or use an image with gzip layers",
        )
    remedy = f"check the name, and run {login} if the image is private"
    if credential is not None:
        remedy = f"check the name and that {credential.username} has access to it at {registry}"
    error = LoginRefused if credential is not None and is_refusal(reason) else ImageMissing
    return error(message, remedy=remedy)


def engine_url(client: APIClient, path: str) -> str:
    return f"{client.base_url}/v{client.api_version}{path}"


def error_text(response: Response) -> str:
    """Return the message of the engine's error response, on one line."""
    try:
        text = str(response.json()["message"])
    except ValueError, KeyError, TypeError:
        text = response.text
    return " ".join(text.split()) or f"HTTP status {response.status_code}"
